"""Messages between machines of one owner about agent sessions."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Registry, Size

EVENTS_MAX = 20
"""Recent events that ``session show`` lists; older ones are left out."""
EVENT_BYTES_MAX = 200
"""Bytes of the text of one event; the rest is cut off."""
PARTS_MAX = 400
"""Prompts, texts and tool calls that ``session show --turns`` returns; older ones are left out."""
TURNS_BYTES_MAX = 256 << 10
"""Bytes of all these parts; older ones are left out."""
PROSE_BYTES_MAX = 15_800
"""Bytes of a prompt or a reply in a turn; a longer prompt is cut off, and a reply loses its middle."""
DIFF_BYTES_MAX = 8_000
"""Bytes of the diff of one tool call in a turn; the rest is cut off."""
RESULT_BYTES_MAX = 1_800
"""Bytes of the result of one tool call in a turn; the middle of a longer one is left out."""
OUTPUT_BYTES_MAX = 100_000
"""Bytes of a result or reply that is asked for by itself; the middle of a longer one is left out."""
ARGUMENTS_MAX = 16
"""Arguments of one tool call in a turn; further ones are left out."""
ARGUMENT_BYTES_MAX = 1_800
"""Bytes of one argument; the rest is cut off."""
DIFF_PART_CHARS = 12_000
SESSIONS_NAMED_MAX = 6
"""Sessions that a machine names for the start of an id; further ones are left out."""
NAME_BYTES_MAX = 128
"""Bytes of the name of a tool, argument or sub-agent; the rest is cut off."""
TIME_MS_MAX = (1 << 47) - 1
"""Latest time in a message; a later one is sent as unknown."""

_Agent = Annotated[str, Size(1, 32)]
_Session = Annotated[str, Size(1, 128)]
_Time = Annotated[int, Range(0, TIME_MS_MAX)]


@dataclass(frozen=True, slots=True)
class AskRecent:
    """Request for the latest events of a session.

    Attributes:
        agent: Name of the agent, such as ``claude``.
        session: Id of the session.
    """

    agent: _Agent
    session: _Session


@dataclass(frozen=True, slots=True)
class RecentEvent:
    """One event: a prompt, a reply, a tool call or the user's answer to it.

    Attributes:
        at_ms: Time of the event, or None.
        kind: Kind of the event, such as ``prompt``.
        text: One line without secrets.
    """

    at_ms: _Time | None
    kind: Annotated[str, Size(1, 32)]
    text: Annotated[str, Size(0, EVENT_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class Recent:
    """Answer to :class:`AskRecent`: the events, oldest first."""

    events: Annotated[tuple[RecentEvent, ...], Count(EVENTS_MAX)]


@dataclass(frozen=True, slots=True)
class AskTurns:
    """Request for the last parts of a conversation; the answer is one :class:`TurnPart` for each, oldest first.

    Attributes:
        subagent: Start of the id of the sub-agent whose conversation is wanted; empty for the session's own.
        output_of: Id of a call. The answer is then that call's part, repeated with each piece of its whole result.
    """

    agent: _Agent
    session: _Session
    subagent: Annotated[str, Size(0, NAME_BYTES_MAX)]
    count: Annotated[int, Range(1, PARTS_MAX)]
    output_of: Annotated[str, Size(0, NAME_BYTES_MAX)] = ""


@dataclass(frozen=True, slots=True)
class Argument:
    """One argument of a tool call; a value that is no text is written as JSON."""

    name: Annotated[str, Size(0, NAME_BYTES_MAX)]
    value: Annotated[str, Size(0, ARGUMENT_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class TurnPart:
    """One part of a turn, without secrets.

    Attributes:
        first: It begins a turn.
        role: Of its turn: ``user`` or ``assistant``.
        state: Of its turn: ``running``, ``done``, ``interrupted`` or ``failed``.
        kind: ``text``, ``call``, ``agent`` (a call that starts a sub-agent) or ``notice``.
        text: The text, or the main argument of a call.
        ok: The call succeeded; None without a result.
        agent: Id of the sub-agent.
        outcome: ``asked``, ``denied`` or ``stopped``, if that is why the call did not succeed.
        rewound: The person has gone back to before it, so the agent no longer knows of it.
        output_id: Id by which the whole result can be asked for, if its middle is left out.
    """

    first: bool
    role: Annotated[str, Size(1, 16)]
    state: Annotated[str, Size(1, 16)]
    at_ms: _Time | None
    kind: Annotated[str, Size(1, 16)]
    text: Annotated[str, Size(0, PROSE_BYTES_MAX)]
    tool: Annotated[str, Size(0, NAME_BYTES_MAX)] | None = None
    input: Annotated[tuple[Argument, ...], Count(ARGUMENTS_MAX)] = ()
    diff: Annotated[str, Size(0, DIFF_BYTES_MAX)] | None = None
    result: Annotated[str, Size(0, RESULT_BYTES_MAX)] | None = None
    ok: bool | None = None
    agent: Annotated[str, Size(0, NAME_BYTES_MAX)] | None = None
    outcome: Annotated[str, Size(1, 16)] | None = None
    rewound: bool = False
    output_id: Annotated[str, Size(1, NAME_BYTES_MAX)] | None = None


@dataclass(frozen=True, slots=True)
class AskState:
    """Request for the state of a session at this moment, which its record may not show yet."""

    agent: _Agent
    session: _Session


@dataclass(frozen=True, slots=True)
class PresentState:
    """Answer to :class:`AskState`; none is sent for a session that is not listed.

    Attributes:
        body: The encoded body of the session's record.
        message_pending: The user has sent it a message whose turn has not begun.
    """

    body: Annotated[bytes, Size(1, 32 << 10)]
    message_pending: bool


@dataclass(frozen=True, slots=True)
class AskDiff:
    """Request for the commits and the uncommitted changes in a session's work tree."""

    agent: _Agent
    session: _Session


@dataclass(frozen=True, slots=True)
class DiffPart:
    """Part of the answer to :class:`AskDiff`.

    Attributes:
        kind: ``text`` for the next piece of the diff, ``note`` for a remark, ``cut`` if it goes on, ``error`` if there
            is none. ``commit`` has an id and a subject; the ``patch`` pieces and ``patch_cut`` after it are its own.
    """

    kind: Annotated[str, Size(1, 16)]
    text: Annotated[str, Size(0, 4 * DIFF_PART_CHARS)]


@dataclass(frozen=True, slots=True)
class AskKnown:
    """Request for the sessions, however old, whose id has a prefix; the answer is one :class:`KnownSession` each."""

    prefix: Annotated[str, Size(1, 128)]


@dataclass(frozen=True, slots=True)
class KnownSession:
    """A session whose transcript a machine has read, without secrets."""

    agent: _Agent
    session: Annotated[str, Size(1, 256)]
    project: Annotated[str, Size(0, 64)] | None
    title: Annotated[str, Size(0, 120)] | None
    last_ms: _Time
    repository: Annotated[str, Size(0, 64)] = ""


SessionRequest = AskRecent | AskTurns | AskState | AskDiff | AskKnown

SESSION_MESSAGES = Registry(
    {
        100: AskRecent,
        101: Recent,
        116: AskTurns,
        117: TurnPart,
        118: AskState,
        119: PresentState,
        120: AskDiff,
        121: DiffPart,
        390: AskKnown,
        391: KnownSession,
    }
)
"""Messages on channels with purpose 100 only."""
