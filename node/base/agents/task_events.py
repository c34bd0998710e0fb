"""The events of an agent in a task, and the helpers with which each agent's folder reads them from its output."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Any

from node.base.agents.service_errors import Cause

COUNT_MAX = 1 << 50
"""Highest number of tokens that is accepted; a higher one counts as 0."""
CALLS_MAX = 64
"""Parts read from one line of an agent's output; further ones are ignored."""
USED_CHARS_MAX = 300
"""Characters of the line that shows an agent's step; the rest is cut off."""
_DESCRIBING_KEYS = (
    "command",
    "file_path",
    "notebook_path",
    "pattern",
    "path",
    "dir_path",
    "url",
    "query",
    "question",
    "description",
    "skill",
    "prompt",
)
"""Arguments of a tool that describe its use best, in order of preference."""
_SESSION = re.compile(r"[0-9A-Za-z][0-9A-Za-z_-]{7,63}")
OWN_TREE = re.compile(r"\A(/.*/tasks/[a-z0-9-]+/tree|/tree/[^/]+)/")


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
        cause: The kind of the error that stands in place of the reply; the final event may not repeat it.
    """

    message: str
    model: str
    tokens: tuple[int, int, int, int, int]
    cause: Cause | None = None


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
        cause: The kind of the error, if the agent states it.
    """

    error: str
    text: str
    cost_micro: int | None
    input_tokens: int
    output_tokens: int
    denials: int
    kind: str
    cause: Cause | None = None


Event = SessionStarted | AgentText | ToolUsed | AgentWarning | ModelReply | AgentFinished


def session_started(session: object) -> list[Event]:
    """Return the event for a conversation's id, if that is valid."""
    return [SessionStarted(session)] if isinstance(session, str) and _SESSION.fullmatch(session) else []


def describe_use(name: str, given: Any) -> str:
    """Describe the use of a tool in one line."""
    named = given if isinstance(given, dict) else {}
    what = next((text for key in _DESCRIBING_KEYS if (text := as_text(named.get(key)))), "")
    return short_line(f"{name}: {OWN_TREE.sub('', what)}" if what else name)


def call_failed(error: object) -> list[Event]:
    """Return the event for a tool call's error, such as a denial; without it the call would seem to have run."""
    text = as_text(error.get("message") if isinstance(error, dict) else error)
    return [AgentWarning(short_line(f"failed: {text}"))] if text else []


def as_text(found: object) -> str:
    """Return a value if it is a text, else an empty one."""
    return found if isinstance(found, str) else ""


def short_line(text: str) -> str:
    """Convert a text to a single line of at most USED_CHARS_MAX characters."""
    line = " ".join(text.split())
    return line if len(line) <= USED_CHARS_MAX else line[: USED_CHARS_MAX - 1] + "…"


def as_count(found: object) -> int:
    """Return a value if it is a plausible number of tokens, else 0."""
    return found if isinstance(found, int) and not isinstance(found, bool) and 0 <= found <= COUNT_MAX else 0


def as_micro(found: object) -> int | None:
    """Convert dollars to millionths of a dollar; None if the amount is not plausible."""
    if isinstance(found, bool) or not isinstance(found, int | float) or not 0 <= found <= 1e8:
        return None
    return round(found * 1_000_000)
