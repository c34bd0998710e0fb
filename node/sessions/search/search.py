"""One search through the conversations of this machine, from their candidates to the hits and the best sessions.

Everything here blocks, and is for one thread at a time.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable
from typing import Generic, NamedTuple, TypeVar

from node.base.agents.transcript import BadLine
from node.base.messages.search import AskSearch, Counts
from node.sessions.search.candidates import Batch, Finder, Transcript, literal
from node.sessions.search.query import Message, last_match, longest_pieces, words_of
from node.sessions.search.ranking import Rarity, Terms, score, term_pattern
from node.sessions.transcripts.transcript_state import Redact

_PIECES_MAX = 3
"""Pieces of the words that a candidate must have; the others are looked for in its text."""
_PIECE_CHARS_MAX = 64

S = TypeVar("S")


class Match(NamedTuple, Generic[S]):
    """A session with a redacted excerpt, and with its counts if it was ranked."""

    session: S
    message: Message
    counts: Counts = Counts()


class Search(Generic[S]):
    """Takes sessions, the last active first.

    Attributes:
        hits: The newest matches of all words.
        unreadable: Number of conversations that could not be read to their end.
    """

    def __init__(self, request: AskSearch, redact: Redact, check: Callable[[], None]) -> None:
        self.hits: list[Match[S]] = []
        self.unreadable = 0
        self._request = request
        self._redact = redact
        self._words = words_of(request.text)
        # Every line matches the last resort, which is for words such as a lone slash.
        pieces = [literal(piece[:_PIECE_CHARS_MAX]) for piece in longest_pieces(self._words, _PIECES_MAX)] or [b"."]
        self._finder = Finder([*map(term_pattern, request.terms), *pieces], check)
        self._terms = Terms(request.terms, self._finder, redact)
        self._pieces = set(range(len(request.terms) + 1, len(self._finder.patterns) + 1))
        self._rarities = {number: Rarity() for number in self._terms.numbers}
        self._bounds: list[tuple[S, Transcript, Counts]] = []
        self._sessions = 0
        self._length = 0

    @property
    def is_ranking(self) -> bool:
        """True while there are so few hits that sessions must be ranked too."""
        return len(self.hits) < self._request.rank_below

    def needs(self, last_ms: int) -> bool:
        """Return whether a session that was last active at a time can change the result."""
        return self.is_ranking or len(self.hits) < self._request.limit or last_ms >= self.hits[-1].message.at_ms

    def add(self, session: S, transcript: Transcript) -> None:
        """Search one session."""
        is_ranking = self.is_ranking
        last = None
        length = 0
        possible: Counter[int] = Counter()
        unproven = Counter(number for number, rarity in self._rarities.items() if not rarity.skips)
        try:
            for batch in self._finder.each_batch(transcript):
                last = self._last_match(batch) or last
                if is_ranking:
                    length += batch.length
                    possible.update(number for candidate in batch.candidates for number in candidate.found)
                    self._terms.count_down(batch.candidates, unproven)
        except (OSError, BadLine):
            self.unreadable += 1
            return
        if last is not None:
            self.hits.append(Match(session, last))
            self.hits = heapq.nlargest(self._request.limit, self.hits, key=lambda hit: hit.message.at_ms)
        if length:
            self._sessions += 1
            self._length += length
            for number, rarity in self._rarities.items():
                rarity.add(number not in unproven)
            # A term that was looked for in vain is not there.
            bound = self._terms.counts(length, Counter({n: possible[n] for n in possible if n not in unproven}))
            if any(bound.terms):
                self._bounds.append((session, transcript, bound))

    def totals(self) -> Counts:
        """Return the counts of all sessions; none if there is no ranking."""
        if not self.is_ranking or not self._sessions:
            return Counts()
        return Counts(self._sessions, self._length, tuple(rarity.sessions for rarity in self._rarities.values()))

    def best(self) -> list[Match[S]]:
        """Return the best sessions, in order.

        The session with the highest bound is read for a closer one, and then for its true counts. If it is still the
        highest, no other can beat it.
        """
        totals = self.totals()
        heap = [(-score(bound, totals), index, 0, bound) for index, (_, _, bound) in enumerate(self._bounds)]
        heapq.heapify(heap)
        best: list[Match[S]] = []
        while self.is_ranking and heap and len(best) < self._request.ranked_limit:
            _, index, readings, counts = heapq.heappop(heap)
            session, transcript, _ = self._bounds[index]
            try:
                if readings < 2:
                    counts = self._terms.recount(transcript, counts, is_exact=readings == 1)
                    if any(counts.terms):
                        heapq.heappush(heap, (-score(counts, totals), index, readings + 1, counts))
                elif message := self._terms.quote(transcript, totals):
                    best.append(Match(session, message, counts))
            except (OSError, BadLine):
                self.unreadable += 1
        return best

    def _last_match(self, batch: Batch) -> Message | None:
        for candidate in reversed(batch.candidates):
            if not self._pieces <= candidate.found:
                continue
            if last := last_match(candidate.messages(), self._words, self._redact):
                return last
        return None
