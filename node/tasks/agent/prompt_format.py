"""Format of an agent's prompts and of the answers to them.

The agent's hook writes each prompt to a file in the task's home and waits for an answer file beside it. Any process
of the task can write there too. So a prompt is parsed as untrusted input, and an answer is bound to exactly the
bytes that were read.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from mesh.base.codec import Malformed
from mesh.base.crypto import digest
from mesh.base.printable import escaped_exactly, truncate
from node.base.agents.transcript import encodable
from node.base.messages.inbox import PERMISSION, QUESTION, Picks
from node.base.messages.tasks import GATE_ASKS, SHOWN_BYTES_MAX, WHAT_BYTES_MAX, WaitingBody
from node.hooks.protocol import BY_OWN_RULES, TEXT_CHARS_MAX
from node.hooks.report import text_of
from node.inbox.items.call_text import ASKING_TOOL, PLAIN_FIELDS, questions_of, with_answers
from node.inbox.items.choices import Spans, after_escape, as_one_line
from node.tasks.state.task import Task

QUESTION_BYTES_MAX = 256 * 1024
"""Size of a prompt; a larger one is denied, since nobody could read it."""
WHY_CHARS_MAX = 200
"""Characters of the gate's reason that are shown; the rest is cut off."""


@dataclass(frozen=True, slots=True)
class AgentQuestion:
    """A permission or question that an agent waits for.

    Attributes:
        request: 16-byte id, equal for the same file also after a restart of the node.
        tool: Tool that the agent wants to use.
        command: Complete input of the tool, with control characters escaped.
        digest: Digest of everything that was read.
        tool_input: Input of a question that needs text as an answer; None for a permission.
        why: The gate's reason for asking, as the task states it; escaped and cut.
        subject: Its command line, path or URL, not escaped.
        folder: The agent's folder, as the task states it.
        decision: Id of the gate's decision to ask, as the task states it.
        asked: Positions of the questions and choices in ``command``.
        by_own_rules: Only the worker's own ``ask`` rules ask, as the task states it.
    """

    request: bytes
    tool: str
    command: str
    digest: bytes
    tool_input: Mapping[str, Any] | None = None
    why: str = ""
    subject: str = ""
    folder: str = ""
    decision: str = ""
    asked: Spans = ()
    by_own_rules: bool = False

    @property
    def kind(self) -> str:
        """Kind of the inbox item."""
        return PERMISSION if self.tool_input is None else QUESTION


def read_question_untrusted(data: bytes, name: str, task: Task) -> AgentQuestion:
    """Parse the file that an agent's hook wrote.

    Args:
        data: Content of the file, up to one byte more than QUESTION_BYTES_MAX.
        name: Name of the file.
        task: Task of the agent.

    Returns:
        The prompt.

    Raises:
        Malformed: The file is not a valid prompt.
    """
    if len(data) > QUESTION_BYTES_MAX:
        raise Malformed("the request is too long to be shown to a person")
    spans: Spans = ()
    try:
        found = json.loads(data)
        tool, given = found["tool_name"], found["tool_input"]
        needs_text = tool == ASKING_TOOL
        if needs_text:
            command, spans = _format_questions(given)
        else:
            command = (
                given["command"]
                if PLAIN_FIELDS.issuperset(given) and isinstance(given.get("command"), str)
                else json.dumps(given, ensure_ascii=False)
            )
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        raise Malformed("the request of the agent cannot be read") from None
    if not isinstance(tool, str) or not 0 < len(tool) <= 200:
        raise Malformed("the request of the agent names no tool")
    seen = digest(
        data,
        name.encode("utf-8", "replace"),
        task.key.requester,
        task.key.task,
        b"%d" % task.key.attempt,
        person=b"hivemesh-step",
    )
    why = escaped_exactly(reason[:WHY_CHARS_MAX]) if isinstance(reason := found.get("reason"), str) else ""
    subject = text_of(given, "command", "file_path", "notebook_path", "path", "url") if isinstance(given, dict) else ""
    return AgentQuestion(
        seen[:16],
        escaped_exactly(tool),
        _escaped(command),
        seen,
        given if needs_text else None,
        why,
        subject=encodable(subject),
        folder=encodable(text_of(found, "cwd")[:TEXT_CHARS_MAX]),
        decision=encodable(text_of(found, "decision")[:16]),
        asked=after_escape(spans, command, _escaped),
        by_own_rules=found.get(BY_OWN_RULES) is True,
    )


def _escaped(text: str) -> str:
    return escaped_exactly(text.replace("\\u{", "\\u{5c}u{"))  # So that no text passes for an escaped line end.


def _format_questions(tool_input: Mapping[str, Any]) -> tuple[str, Spans]:
    """Format questions with their choices; the choices' descriptions are included if there is room.

    Raises:
        ValueError, KeyError, TypeError, AttributeError: The input is malformed.
    """
    questions = questions_of(tool_input)
    text, spans = as_one_line(questions, explained=True)
    return (text, spans) if len(_escaped(text).encode()) <= SHOWN_BYTES_MAX else as_one_line(questions, explained=False)


def question_body(
    question: AgentQuestion, task: Task, requester_name: str, since_ms: int, *, full: bool = False
) -> WaitingBody:
    """Build the inbox item of an agent's prompt.

    Args:
        question: The prompt.
        task: Task of the agent.
        requester_name: Machine that requested the task.
        since_ms: Time since which the prompt waits.
        full: Keep the complete text, for this machine's own screen; otherwise shorten it to fit into a record.
    """
    agent = task.spec.agent.agent if task.spec.agent else "an agent"
    what = escaped_exactly(
        f"{agent}, working on {task.spec.project or 'a task without a project'} for {requester_name}, "
        f"{'asks a question' if question.tool_input else f'wants to use {question.tool}'}"
    )
    clipped = (
        (what, question.command)
        if full
        else (truncate(what, WHAT_BYTES_MAX), truncate(question.command, SHOWN_BYTES_MAX))
    )
    fits = len(what.encode()) < WHAT_BYTES_MAX
    return WaitingBody(
        kind=question.kind,
        request=question.request,
        session=None,
        task=task.key.task,
        requester=task.key.requester,
        what=truncate(f"{what}{GATE_ASKS}{question.why}", WHAT_BYTES_MAX) if question.why and fits else clipped[0],
        command=clipped[1],
        complete=clipped == (what, question.command),
        digest=question.digest,
        since_ms=since_ms,
        asked=question.asked if clipped[1] == question.command else (),
        dangerous=bool(question.why),
        by_own_rules=question.by_own_rules,
    )


def encode_answer(question: AgentQuestion | None, allowed: bool, words: str, picks: Picks = ()) -> bytes:
    """Encode an answer for the agent's hook. It never changes the input of the tool that the agent wants to use.

    Args:
        question: The prompt; None if it could not be parsed.
        allowed: The decision; a question that needs text is "allowed" by answering it.
        words: Reason for a denial, or the answer. If there are several questions and as many lines, each question
            gets its own line.
        picks: The answer to each question, in place of ``words``.
    """
    decision: dict[str, object] = (
        {"behavior": "allow"} if allowed else {"behavior": "deny", "message": words or "a person denied this"}
    )
    if allowed and question is not None and question.tool_input is not None:
        decision["updatedInput"] = with_answers(question.tool_input, words, picks)
    return json.dumps({"hookSpecificOutput": {"hookEventName": "PermissionRequest", "decision": decision}}).encode()
