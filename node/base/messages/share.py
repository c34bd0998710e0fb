"""Messages about shared projects: their sessions, questions to an index, and the arrival of shares.

While another person watches shared sessions, their list is sent again at each change and after 5 s.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Registry, Size

SHARES_MAX = 128
"""Shares of one person; a further one is refused."""
SESSIONS_MAX = 100
"""Sessions that one machine shows another person; the least recently active are left out."""
ANSWER_BYTES_MAX = 48 << 10
"""Bytes of the answer of another machine's index; a larger one is invalid."""
REPEAT_S = 5.0
"""Seconds after which a watched list of sessions is sent again unchanged, as a sign of life."""

ShareKey = Annotated[bytes, Size(21, 21)]
"""Key of a share's records: ``share`` and 16 random bytes."""


@dataclass(frozen=True, slots=True)
class AskSessions:
    """Request for the sessions that are shared with the sender's owner.

    Attributes:
        watch: Send the list again after each change.
    """

    watch: bool


@dataclass(frozen=True, slots=True)
class SharedSession:
    """One session of a list.

    Attributes:
        see: Level of its share.
        body: The encoded session, with the fields of that level only.
    """

    see: Annotated[str, Size(1, 16)]
    body: Annotated[bytes, Size(1, 2_048)]


@dataclass(frozen=True, slots=True)
class Done:
    """End of a list of sessions, and the answer to :class:`AwaitShares`."""


@dataclass(frozen=True, slots=True)
class AskIndex:
    """Question to the index of a project, with other phrasings."""

    project: Annotated[str, Size(1, 64)]
    question: Annotated[str, Size(1, 8_192)]
    limit: Annotated[int, Range(1, 20)]
    also: Annotated[tuple[Annotated[str, Size(1, 1_024)], ...], Count(3)] = ()


@dataclass(frozen=True, slots=True)
class IndexAnswer:
    """Answer to :class:`AskIndex`, as ``share index ask --json`` prints it."""

    json: Annotated[bytes, Size(1, ANSWER_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class Declined:
    """Refusal of a request, without any text of the refusing machine.

    Attributes:
        reason: ``not_found``, ``limit`` or ``failed``; any other counts as ``failed``.
    """

    reason: Annotated[str, Size(1, 32)]


@dataclass(frozen=True, slots=True)
class AwaitShares:
    """Request to answer as soon as the records of these shares of the sender's owner have arrived."""

    begun: Annotated[tuple[ShareKey, ...], Count(1)]
    ended: Annotated[tuple[ShareKey, ...], Count(SHARES_MAX)]


SHARE_MESSAGES = Registry(
    {122: AskSessions, 123: SharedSession, 124: Done, 125: AskIndex, 126: IndexAnswer, 127: Declined, 128: AwaitShares}
)
"""Messages on channels with purpose 122 only."""
