"""Parser for the JSON lines that a coding agent prints while it works.

The format belongs to another program and changes with its versions, and models choose the text in it. So each line is
converted to a few typed events; unknown, incomplete and too long lines are ignored.

Commands import this module too, to show a run's progress; so it imports little itself.
"""

from __future__ import annotations

import json
import math
import re
import shlex
from dataclasses import dataclass
from typing import Any

LINE_BYTES_MAX = 4 << 20
"""Bytes of one line of an agent's output; a longer line is skipped."""
COUNT_MAX = 1 << 50
"""Highest number of tokens that is accepted; a higher one counts as 0."""
CALLS_MAX = 64
"""Parts read from one line of an agent's output; further ones are ignored."""
USED_CHARS_MAX = 300
"""Characters of the line that shows an agent's step; the rest is cut off."""
SHELL_CHARS_MAX = 16_384
"""Characters of a shell command that is shown without its ``sh -c``; a longer one is shown as it is."""
_DESCRIBING_KEYS = (
    "command",
    "file_path",
    "notebook_path",
    "pattern",
    "url",
    "query",
    "question",
    "description",
    "skill",
    "prompt",
)
"""Arguments of a tool that describe its use best, in order of preference."""
_SESSION = re.compile(r"[0-9a-f][0-9a-f-]{7,63}")
_OWN_TREE = re.compile(r"\A(/.*/tasks/[a-z0-9-]+/tree|/tree/[^/]+)/")


@dataclass(frozen=True, slots=True)
class SessionStarted:
    """The agent started or resumed a conversation; its id is safe to use as a file name."""

    session: str


@dataclass(frozen=True, slots=True)
class AgentText:
    """Text from the agent for the user."""

    text: str


@dataclass(frozen=True, slots=True)
class ToolUsed:
    """The agent uses a tool; the text names it and its argument, in one line."""

    text: str


@dataclass(frozen=True, slots=True)
class AgentWarning:
    """An error after which the agent continues."""

    text: str


@dataclass(frozen=True, slots=True)
class ModelReply:
    """Token usage of one reply of the model; the same reply may be reported several times.

    Attributes:
        message: Id of the reply.
        tokens: Input, read from the cache, written to the cache for five minutes, written for an hour, and output so
            far.
    """

    message: str
    model: str
    tokens: tuple[int, int, int, int, int]


@dataclass(frozen=True, slots=True)
class AgentFinished:
    """The agent has finished; if there are several such events, the last one counts.

    Attributes:
        error: Reason of a failure; empty after success.
        text: Final message of the agent, if the event repeats it.
        cost_micro: Cost of the whole conversation in millionths of a dollar; None if unknown.
        input_tokens: Input tokens of all kinds.
        denials: Number of denied permissions.
        kind: The agent's own code for the result.
    """

    error: str
    text: str
    cost_micro: int | None
    input_tokens: int
    output_tokens: int
    denials: int
    kind: str


Event = SessionStarted | AgentText | ToolUsed | AgentWarning | ModelReply | AgentFinished


class EventParser:
    """Parses an agent's output incrementally.

    Args:
        agent: Name of the agent.
    """

    def __init__(self, agent: str) -> None:
        self._read = _codex if agent == "codex" else _claude
        self._line = bytearray()
        self._skipping = False

    def take_untrusted(self, data: bytes) -> list[Event]:
        """Parse the next bytes of the output.

        Args:
            data: Bytes from the agent's standard output, split anywhere.

        Returns:
            The events in the lines that are complete now.
        """
        *ends, rest = data.split(b"\n")
        events: list[Event] = []
        for end in ends:
            self._add(end)
            events += self._events(bytes(self._line))
            self._line.clear()
            self._skipping = False
        self._add(rest)
        return events

    def _add(self, piece: bytes) -> None:
        self._skipping = self._skipping or len(self._line) + len(piece) > LINE_BYTES_MAX
        if self._skipping:
            self._line.clear()
        else:
            self._line += piece

    def _events(self, line: bytes) -> list[Event]:
        if not line.startswith(b"{"):
            return []
        try:
            found = json.loads(line)
            return self._read(found)
        except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
            return []


def _claude(found: Any) -> list[Event]:
    kind = found["type"]
    if kind == "assistant":
        return _claude_reply(found)
    if kind == "system" and found["subtype"] == "init":
        return _session_started(found["session_id"])
    if kind == "system" and found["subtype"] == "api_retry":
        return [
            AgentWarning(
                f"the model's API failed: {_text(found.get('error')) or 'unknown error'}; the agent tries again"
            )
        ]
    if kind != "result":
        return []
    models = [one for one in found.get("modelUsage", {}).values() if isinstance(one, dict)] or [{}]
    read = ("inputTokens", "cacheReadInputTokens", "cacheCreationInputTokens")
    error = ""
    if found.get("is_error"):
        errors = found.get("errors")
        error = (
            _text(found.get("result"))
            or (_text(errors[0]) if isinstance(errors, list) and errors else "")
            or _text(found["subtype"])
            or "unknown error"
        )
    denials = found.get("permission_denials")
    return [
        AgentFinished(
            error=error,
            text=_text(found.get("result")),
            cost_micro=_micro(found.get("total_cost_usd")),
            input_tokens=sum(_count(one.get(name)) for one in models for name in read),
            output_tokens=sum(_count(one.get("outputTokens")) for one in models),
            denials=len(denials) if isinstance(denials, list) else 0,
            kind=_text(found.get("subtype"))[:100],
        )
    ]


def _session_started(session: object) -> list[Event]:
    return [SessionStarted(session)] if isinstance(session, str) and _SESSION.fullmatch(session) else []


def _claude_reply(found: Any) -> list[Event]:
    """Parse a reply of the model; of the agent's helpers only the tools are shown, not their text."""
    message = found["message"]
    usage = message.get("usage") or {}
    written = usage.get("cache_creation") or {}
    write_1h = _count(written.get("ephemeral_1h_input_tokens"))
    write_5m = max(0, _count(usage.get("cache_creation_input_tokens")) - write_1h)
    tokens = (
        _count(usage.get("input_tokens")),
        _count(usage.get("cache_read_input_tokens")),
        write_5m,
        write_1h,
        _count(usage.get("output_tokens")),
    )
    events: list[Event] = [ModelReply(_text(message["id"])[:200], _text(message["model"])[:200], tokens)]
    for part in message["content"][:CALLS_MAX]:
        if part["type"] == "text" and not found.get("parent_tool_use_id") and _text(part["text"]).strip():
            events.append(AgentText(_text(part["text"]).strip()))
        elif part["type"] == "tool_use":
            events.append(ToolUsed(_use(_text(part["name"]), part.get("input"))))
    return events


def _use(name: str, given: Any) -> str:
    """Describe the use of a tool in one line."""
    named = given if isinstance(given, dict) else {}
    what = next((text for key in _DESCRIBING_KEYS if (text := _text(named.get(key)))), "")
    return _line(f"{name}: {_OWN_TREE.sub('', what)}" if what else name)


def _codex(found: Any) -> list[Event]:
    kind = found["type"]
    if kind in ("item.started", "item.completed"):
        return _codex_item(found["item"], begins=kind == "item.started")
    if kind == "thread.started":
        return _session_started(found["thread_id"])
    if kind == "error":
        return [AgentWarning(_line(_text(found["message"])))]
    if kind == "turn.failed":
        return [AgentFinished(_text(found["error"]["message"]) or "unknown error", "", None, 0, 0, 0, kind)]
    if kind == "turn.completed":
        usage = found.get("usage") or {}
        return [
            AgentFinished("", "", None, _count(usage.get("input_tokens")), _count(usage.get("output_tokens")), 0, kind)
        ]
    return []


def _codex_item(item: Any, *, begins: bool) -> list[Event]:
    """Parse a step of Codex: a command is reported when it starts, everything else when it is complete."""
    kind = item["type"]
    if kind == "command_execution":
        return [ToolUsed(_line(f"$ {_without_shell(_text(item['command']))}"))] if begins else []
    if begins:
        return []
    if kind == "agent_message":
        return [AgentText(_text(item["text"]).strip())]
    if kind == "file_change":
        return [
            ToolUsed(_line(f"{_text(one['kind'])}: {_OWN_TREE.sub('', _text(one['path']))}"))
            for one in item["changes"][:CALLS_MAX]
        ]
    if kind == "error":
        return [AgentWarning(_line(_text(item["message"])))]
    if kind == "mcp_tool_call":
        return [ToolUsed(_line(f"{_text(item['server'])}: {_text(item['tool'])}"))]
    return [ToolUsed(_line(f"search: {_text(item['query'])}"))] if kind == "web_search" else []


def _without_shell(command: str) -> str:
    """Remove the ``sh -c`` around a command; a long command is left as it is, because parsing it would take seconds."""
    words = shlex.split(command) if len(command) <= SHELL_CHARS_MAX else []
    return words[2] if len(words) == 3 and words[1] in ("-c", "-lc") else command


def _text(found: object) -> str:
    return found if isinstance(found, str) else ""


def _line(text: str) -> str:
    """Convert a text to a single line of at most USED_CHARS_MAX characters."""
    line = " ".join(text.split())
    return line if len(line) <= USED_CHARS_MAX else line[: USED_CHARS_MAX - 1] + "…"


def _count(found: object) -> int:
    return found if isinstance(found, int) and not isinstance(found, bool) and 0 <= found <= COUNT_MAX else 0


def _micro(found: object) -> int | None:
    """Convert dollars to millionths of a dollar; None if the amount is not plausible."""
    if (
        isinstance(found, bool)
        or not isinstance(found, int | float)
        or not math.isfinite(found)
        or not 0 <= found <= 1e8
    ):
        return None
    return round(found * 1_000_000)
