"""Messages between machines of one owner for ``session search``."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Registry, Size
from node.base.messages.sessions import TIME_MS_MAX, KnownSession

QUERY_BYTES_MAX = 1_024
"""Bytes of the text of ``session search``; a longer one is refused."""
HITS_MAX = 200
"""Sessions that ``session search`` can be asked for; a higher limit is refused."""
SNIPPET_BYTES_MAX = 800
"""Bytes of the excerpt in a hit; the rest is cut off."""

_Time = Annotated[int, Range(0, TIME_MS_MAX)]
_Number = Annotated[int, Range(0, 1 << 48)]
_TERMS = Count(4 * QUERY_BYTES_MAX)


@dataclass(frozen=True, slots=True)
class Counts:
    """What BM25 needs. ``terms`` has the messages of one session with each term; in totals, the sessions."""

    sessions: _Number = 0
    length: _Number = 0
    terms: Annotated[tuple[_Number, ...], _TERMS] = ()


@dataclass(frozen=True, slots=True)
class AskSearch:
    """Request for a search; the answer is a :class:`Hit` for each session, and a :class:`SearchEnd`.

    Attributes:
        project: Only sessions of this project are searched; None for all.
        rank_below: With fewer hits than this, the ``ranked_limit`` best sessions for the ``terms`` follow them.
        repository: The sessions of other repositories are left out, also from the totals.
    """

    text: Annotated[str, Size(1, QUERY_BYTES_MAX)]
    limit: Annotated[int, Range(1, HITS_MAX)]
    project: Annotated[str, Size(0, 256)] | None
    since_ms: _Time
    until_ms: _Time
    terms: Annotated[tuple[Annotated[str, Size(1, 64)], ...], _TERMS] = ()
    rank_below: _Number = 0
    ranked_limit: Annotated[int, Range(0, HITS_MAX)] = 0
    repository: Annotated[str, Size(0, 64)] = ""


@dataclass(frozen=True, slots=True)
class Hit:
    """The newest message of a session that matches, or the best one of a ranked session, without secrets.

    Attributes:
        by_person: It is a prompt, and no reply.
        counts: Those of a ranked session; else empty.
        rewound: The person has gone back to before it.
    """

    session: KnownSession
    at_ms: _Time
    by_person: bool
    snippet: Annotated[str, Size(0, SNIPPET_BYTES_MAX)]
    counts: Counts = Counts()
    rewound: bool = False


@dataclass(frozen=True, slots=True)
class SearchEnd:
    """Last message of a search, which names the parts that it has left out.

    Attributes:
        stopped_ms: The time ran out, and what was said until this time is not all searched; else None.
        unreadable: Number of transcripts that could not be read to their end.
        loading: The node has not found all transcripts yet.
    """

    stopped_ms: _Time | None
    unreadable: Annotated[int, Range(0, 1 << 32)]
    loading: bool
    totals: Counts = Counts()


SEARCH_MESSAGES = Registry({392: AskSearch, 393: Hit, 394: SearchEnd})
"""Messages on channels with purpose 265 only."""
