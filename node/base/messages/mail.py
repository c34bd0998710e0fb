"""Messages between machines of one owner for the mail of their sessions.

One channel carries up to 64 letters and reports, which are sent again unless ``Stored`` arrives. The highest version of
a letter wins. A reported result counts only if it belongs to the newest attempt. Letters name machines by their machine
id. A machine that has never used mail closes the channel with ``no mail here``.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Malformed, Range, Registry, Size

NO_MAIL = "no mail here"
"""Reason with which a machine that never had mail closes a request, without loading the code for it."""
TEXT_BYTES_MAX = 16 * 1024
"""Bytes of a message's text or result; a longer text goes as a file, a longer result is refused."""
FILE_BYTES_MAX = 128 * 1024
"""Bytes of a text that goes as a file; a longer one is refused."""
PIECE_BYTES = 32 * 1024
DATA_BYTES_MAX = 8 * 1024
"""Bytes of the data that belongs to a message's kind; more is refused."""
REASON_BYTES_MAX = 400
"""Bytes of an explanation; the rest is cut off."""
PLACES_MAX = 256
"""Machines that offer one message; further ones do not get it."""
BATCH_MAX = 64
"""Letters and reports on one channel; the others go on the next."""
LISTED_MAX = 500
"""Messages in one list; it says that there are more."""

Id = Annotated[str, Size(1, 26)]
OptionalId = Annotated[str, Size(0, 26)]
Word = Annotated[str, Size(0, 32)]
Name = Annotated[str, Size(0, 256)]
Text = Annotated[str, Size(0, TEXT_BYTES_MAX)]
Reason = Annotated[str, Size(0, REASON_BYTES_MAX)]
Time = Annotated[int, Range(0, (1 << 47) - 1)]
Number = Annotated[int, Range(0, (1 << 47) - 1)]


@dataclass(frozen=True, slots=True)
class Party:
    """See :class:`node.coordination.roles.proven_caller.Party`."""

    kind: Word
    node: Id
    name: Name
    agent: Word
    session: Name
    task: Name
    role: Name
    project: Name
    repository: Name = ""


@dataclass(frozen=True, slots=True)
class Address:
    """See :class:`node.coordination.mail.message.Address`."""

    role: Name
    project: Name
    session: Name
    node: OptionalId
    repository: Name = ""


@dataclass(frozen=True, slots=True)
class Letter:
    """A message as its home has it; see :class:`node.coordination.mail.message.Message`."""

    id: Id
    kind: Word
    sender: Party
    to: Address
    text: Text
    created_ms: Time
    expires_ms: Time
    thread: OptionalId
    reply_to: OptionalId
    project: Name
    when: Word
    priority: Word
    any: bool
    dedupe: Name
    data: Annotated[str, Size(0, DATA_BYTES_MAX)]
    size: Annotated[int, Range(0, FILE_BYTES_MAX)]
    hops: Number
    streak: Number
    state: Word
    reason: Reason
    held: Word
    places: Annotated[tuple[Id, ...], Count(PLACES_MAX)]
    version: Number
    reader: Party | None
    attempt: Number
    result: Text
    arrived_ms: Time
    shown_ms: Time
    taken_ms: Time
    taken_until_ms: Time
    ended_ms: Time
    home: Id


@dataclass(frozen=True, slots=True)
class Report:
    """The state of a copy, for the message's home; see :class:`node.coordination.mail.state.Report`."""

    id: Id
    state: Word
    reason: Reason
    reader: Party | None
    attempt: Number
    result: Text
    arrived_ms: Time
    shown_ms: Time
    ended_ms: Time


@dataclass(frozen=True, slots=True)
class Post:
    """Opens a channel on which letters and reports follow, then ``End``; the reply is ``Stored``.

    Attributes:
        now_ms: The sender's clock, by which the receiver corrects the deadlines.
    """

    now_ms: Time


@dataclass(frozen=True, slots=True)
class Piece:
    """Part of the whole text of the next letter."""

    data: Annotated[bytes, Size(1, PIECE_BYTES)]


@dataclass(frozen=True, slots=True)
class End:
    """End of the letters and reports on a channel."""


@dataclass(frozen=True, slots=True)
class Stored:
    """Confirms that all letters and reports of a channel are committed."""


@dataclass(frozen=True, slots=True)
class Order:
    """Request to act on one message for a party of the asking machine; the reply is a letter, then ``End``.

    Attributes:
        verb: ``take``; or, for a person, ``show``, ``ack`` or ``shown``.
        ids: The message, or its start; for ``shown`` several.
    """

    verb: Word
    ids: Annotated[tuple[Id, ...], Count(LISTED_MAX)]
    party: Party
    result: Text


@dataclass(frozen=True, slots=True)
class Search:
    """A person's request for the open messages, of one role or all; the reply is letters, then ``End``.

    Attributes:
        kinds: Empty for all.
        unread: Only those that nobody has read.
    """

    role: Name
    project: Name
    kinds: Annotated[tuple[Word, ...], Count(32)]
    unread: bool
    limit: Annotated[int, Range(1, LISTED_MAX + 1)]


@dataclass(frozen=True, slots=True)
class Failed:
    """Reply to a request that was not carried out."""

    reason: Word
    message: Reason


MAIL_MESSAGES = Registry(
    {282: Post, 283: Letter, 284: Report, 285: Piece, 286: End, 287: Stored, 288: Order, 289: Search, 290: Failed}
)
"""Messages on channels with purpose 255 only."""


def is_post_untrusted(request: bytes) -> bool:
    """Tell whether a channel was opened to bring letters or reports."""
    try:
        return isinstance(MAIL_MESSAGES.decode_untrusted(request, bytes_max=64), Post)
    except Malformed:
        return False
