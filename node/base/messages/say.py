"""Messages between machines of one owner for ``say`` to a session."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Registry, Size

TEXT_BYTES_MAX = 8_000
"""Bytes of a message, and of all that one hook hands over, because agents cut longer output; a longer message is
refused.
"""
QUEUED_MAX = 50
"""Messages that wait on one machine; a further one is refused."""
PREVIEW_BYTES_MAX = 400
"""Bytes of a message that are listed; the rest is cut off."""
REASON_BYTES_MAX = 400
"""Bytes of an explanation; the rest is cut off."""
CHOSEN_ID_CHARS = 16
"""Length of an id that a message's sender has chosen; those that a node makes are shorter."""
DIRECT_PHONE = "direct"
RELAYED_PHONE = "relayed"


@dataclass(frozen=True, slots=True)
class Say:
    """Request to queue a message for a session.

    Attributes:
        typed: A person wrote it, so it is typed into the session's terminal if the sender may type there.
        phone: DIRECT_PHONE or RELAYED_PHONE, if a phone that may start agents wrote it. ``typed`` is then False.
        full_control: That phone has full control of the agents.
        after_turn: A person's words wait for the end of a running turn, as all others do.
        message: The id that the sender has chosen, or empty. A message with this id is taken only once.
    """

    agent: Annotated[str, Size(1, 16)]
    session: Annotated[str, Size(1, 64)]
    text: Annotated[str, Size(1, TEXT_BYTES_MAX)]
    typed: bool = False
    phone: Annotated[str, Size(0, 16)] = ""
    full_control: bool = False
    after_turn: bool = False
    message: Annotated[str, Size(0, CHOSEN_ID_CHARS)] = ""


@dataclass(frozen=True, slots=True)
class ListQueued:
    """Request for the waiting messages of the sessions whose id has this start.

    Attributes:
        message: Id of the one message to list, also if it has lately ended.
        draft: A message that is not sent; the reply lists only it, with the way that it would go.
        unread: Also list those that the agent has, but its model has not read.
    """

    session: Annotated[str, Size(0, 64)]
    message: Annotated[str, Size(0, 16)] = ""
    draft: Say | None = None
    unread: bool = False


@dataclass(frozen=True, slots=True)
class DropQueued:
    """Request to delete a waiting message. One with a chosen id that has not arrived is never taken afterwards."""

    message: Annotated[str, Size(1, 16)]


@dataclass(frozen=True, slots=True)
class MessageState:
    """A message and how far it has come.

    Attributes:
        text: Its start, without secrets.
        by: Name of the machine that sent it, or ``rule``.
        state: ``queued``, ``handed`` (the agent has it, but its model has not read it), ``delivered``, ``dropped``
            or ``unknown`` (it was handed before a restart).
        reason: Explanation of the state, or empty.
        way: ``typed``, also through a mod, or a word for the reason why it goes as text.
        steers: Of a draft: it would reach the agent during a turn.
    """

    message: Annotated[str, Size(1, 16)]
    agent: Annotated[str, Size(1, 16)]
    session: Annotated[str, Size(1, 64)]
    project: Annotated[str, Size(0, 64)]
    text: Annotated[str, Size(0, PREVIEW_BYTES_MAX)]
    by: Annotated[str, Size(0, 64)]
    at_ms: Annotated[int, Range(0, (1 << 47) - 1)]
    state: Annotated[str, Size(1, 16)]
    reason: Annotated[str, Size(0, REASON_BYTES_MAX)]
    way: Annotated[str, Size(0, 16)] = ""
    steers: bool = False


@dataclass(frozen=True, slots=True)
class MessageStates:
    """Reply to every request: the messages that it concerns, oldest first."""

    messages: Annotated[tuple[MessageState, ...], Count(QUEUED_MAX)]


@dataclass(frozen=True, slots=True)
class SayRefused:
    """Reply to a request that was not carried out."""

    reason: Annotated[str, Size(1, 32)]
    message: Annotated[str, Size(0, REASON_BYTES_MAX)]
    hint: Annotated[str, Size(0, REASON_BYTES_MAX)] = ""


SAY_MESSAGES = Registry({110: Say, 111: ListQueued, 112: DropQueued, 113: MessageStates, 114: SayRefused})
"""Messages on channels with purpose 110 only."""
