"""Events that agents' hooks report to the node, and the node's replies.

An event is the agent's own claim: any process of the user can send one, so it never proves that a person agreed.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from mesh.base.codec import Malformed
from node.base.agents.mcp_forms import FormField, read_form_untrusted, shown_form
from node.base.agents.registry import find_hook
from node.base.operations.caller import ProcessKey
from node.hooks.protocol import LINE_BYTES_MAX, OWN_REPORTS, PARENTS_MAX, TEXT_CHARS_MAX
from node.hooks.report import (
    ELICITATION,
    FORM_FIELDS,
    TEXT_FIELDS,
    WAKE_UP_CHARS_MAX,
    WAKE_UPS_MAX,
    parse_object_untrusted,
    text_of,
)

DEPTH_MAX = 32
"""Levels of a tool's input; deeper ones become null, and the input counts as incomplete."""
ID_CHARS_MAX = 128
"""Characters of an id or a tool's name; a report with a longer session id is dropped, the others are cut."""


@dataclass(frozen=True, slots=True)
class HookEvent:
    """One call of the hook. Texts are valid Unicode and not redacted; empty means unknown.

    Attributes:
        agent: Name of an agent that has the part ``hook``.
        name: The inner name of the event, such as ``PreToolUse``.
        at_ms: Start of the hook; events can arrive in another order.
        process: The agent's process, found among the parents of the hook.
        interactive: A person sits in front of the session; None if unknown.
        complete: ``tool_input`` is whole; False if it was too large to send, or had to be repaired.
        subagent: Id of the sub-agent that the event belongs to.
        text: The prompt, the last reply, the error or the notification.
        reason: Source of a start, reason of an end, or type of a notification.
        mode: The agent's permission mode.
        background_tasks: Sub-agents that still run at the end of a turn.
        decision: The gate's decision about the tool call.
        wake_ups: Prompts that the agent has scheduled for itself, at the end of a turn.
        background_command: The latest of the other things that still run then, such as a command or a monitor.
        window_tokens: Size of the context of ``model``, as Claude Code states it at the end of a turn; 0 if unknown.
        suggestions: The lasting choices of a prompt, in the agent's own form.
        lessons: Ids of the lessons that the hook has just told, with spaces between them.
        sandboxed: It came from a sandboxed terminal; set by the node.
        form: The fields of an MCP server's question; None if it leads to a web page, or is not understood.
    """

    agent: str
    name: str
    session: str
    at_ms: int
    cwd: str = ""
    transcript: str = ""
    process: ProcessKey | None = None
    interactive: bool | None = None
    tool: str = ""
    tool_input: Mapping[str, Any] = field(default_factory=dict)
    complete: bool = True
    call_id: str = ""
    subagent: str = ""
    subagent_type: str = ""
    text: str = ""
    reason: str = ""
    background_tasks: int = 0
    decision: Mapping[str, Any] | None = None
    mode: str = ""
    wake_ups: tuple[str, ...] = ()
    background_command: str = ""
    model: str = ""
    window_tokens: int = 0
    suggestions: tuple[Mapping[str, Any], ...] = ()
    sandboxed: bool = False
    form: list[FormField] | None = None
    lessons: str = ""


@dataclass(frozen=True, slots=True)
class HookReply:
    """The node's reply to a hook that waits.

    Attributes:
        verdict: ``allow``, ``deny``, ``none`` to leave the decision to the agent, or ``advise`` to also show the text
            to the person.
        text: Reason of a denial, or a message for the agent at the end of a turn.
        tool_input: Input that replaces the call's own, with the answers to a question.
        on_taken: Called once: with True if the hook got this reply, with False if it had stopped waiting.
        context: For a hook that consults the node: text for the model's next request, whatever the verdict.
        mode: The permission mode in which Claude Code goes on after a plan that is allowed.
        lasting: The value of the lasting choice that a yes comes with.
    """

    verdict: str = "none"
    text: str = ""
    tool_input: Mapping[str, Any] | None = None
    on_taken: Callable[[bool], None] | None = field(default=None, compare=False)
    context: str = ""
    mode: str = ""
    lasting: object = None


@dataclass(frozen=True, slots=True)
class Report:
    """A line from the hooks' socket.

    Attributes:
        parents: Process ids of the hook's parents, nearest first.
        waits: The hook waits for a reply.
    """

    event: HookEvent
    parents: tuple[int, ...]
    waits: bool


def parse_report_untrusted(line: bytes, now_ms: int) -> Report:
    """Parse a hook's report; a field of the wrong type counts as unknown.

    Raises:
        Malformed: The line is no report of a known event of a session.
    """
    raw = parse_object_untrusted(line) if len(line) <= LINE_BYTES_MAX else None
    if raw is None:
        raise Malformed("a hook's report is not a JSON object")
    fields = _storable(raw, DEPTH_MAX)
    agent, name, session = (text_of(fields, key) for key in ("agent", "name", "session"))
    if (
        (hook := find_hook(agent)) is None
        or name not in (*hook.events, *OWN_REPORTS)
        or not 0 < len(session) <= ID_CHARS_MAX
        or not session.isprintable()
    ):
        raise Malformed("a hook's report names no known event of a session")

    def typed(key: str, kind: type, default: object) -> Any:
        return fields[key] if type(fields.get(key)) is kind else default

    texts: dict[str, Any] = {
        key: text_of(fields, key)[: TEXT_CHARS_MAX if key in ("cwd", "transcript", "text") else ID_CHARS_MAX].replace(
            "\0", "?"
        )
        for key in TEXT_FIELDS
    }
    tool_input = typed("tool_input", dict, {})
    event = HookEvent(
        agent,
        name,
        at_ms=max(0, min(typed("at_ms", int, now_ms), now_ms)),
        interactive=typed("interactive", bool, None),
        tool_input=tool_input,
        complete=typed("complete", bool, True) and tool_input == raw.get("tool_input", {}),
        background_tasks=max(0, min(typed("background_tasks", int, 0), 10_000)),
        decision=typed("decision", dict, None),
        wake_ups=tuple(
            one[:WAKE_UP_CHARS_MAX] for one in typed("wake_ups", list, [])[:WAKE_UPS_MAX] if isinstance(one, str)
        ),
        background_command=text_of(fields, "background_command")[:TEXT_CHARS_MAX],
        lessons=text_of(fields, "lessons")[:TEXT_CHARS_MAX],
        model=text_of(fields, "model")[:ID_CHARS_MAX],
        window_tokens=max(0, min(typed("window_tokens", int, 0), 1 << 31)),
        suggestions=tuple(entry for entry in typed("suggestions", list, []) if isinstance(entry, dict)),
        **texts,
    )
    if name == ELICITATION:
        server, message, schema, url = map(tool_input.get, FORM_FIELDS)
        event = replace(event, tool="AskUserQuestion", tool_input=shown_form(server, message, schema, url))
        if not url:
            event = replace(event, form=read_form_untrusted(server, message, schema))
    parents = tuple(pid for pid in typed("parents", list, [])[:PARENTS_MAX] if type(pid) is int and 1 < pid < 1 << 31)
    return Report(event, parents, typed("waits", bool, False))


def _storable(value: Any, depth: int) -> Any:
    """Copy a JSON value without half surrogates, and without numbers and depths that encoders refuse."""
    if isinstance(value, str):
        return value.encode(errors="replace").decode()
    if isinstance(value, dict):
        return {_storable(key, 0): _storable(inner, depth - 1) for key, inner in value.items()} if depth else None
    if isinstance(value, list):
        return [_storable(inner, depth - 1) for inner in value] if depth else None
    return None if isinstance(value, float) and not math.isfinite(value) else value
