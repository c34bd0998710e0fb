"""Searches the transcripts of this machine, the most recently active session first, for a limited time."""

from __future__ import annotations

import math
import time
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

import trio

from node.base.agents.formats import FORMATS
from node.base.agents.transcript import BadLine
from node.base.messages.search import AskSearch, Hit, SearchEnd
from node.base.messages.sessions import TIME_MS_MAX, KnownSession
from node.sessions.conversations import Conversations
from node.sessions.search.query import ConversationSearch, words_of
from node.sessions.status.summary import NO_PROJECT, SessionBody
from node.sessions.transcripts import store

SEARCH_S = 8.0
"""Time for which a machine searches its transcripts; then it answers with what it has, and says how far back it got."""
STEP_S = 0.1
"""A search takes a multiple of this time, so that its duration does not show whether a message had to be redacted."""
_PAGE_ROWS = 500


class _OutOfTime(Exception):
    """The search has used up its time."""


@dataclass(frozen=True, slots=True)
class Found:
    """The answer of one machine; its hits are the newest first."""

    hits: list[Hit]
    end: SearchEnd


@dataclass(frozen=True, slots=True)
class Scanner:
    """Runs the searches of this machine; they take turns, session by session, in one thread."""

    conversations: Conversations
    search_s: float = SEARCH_S
    _reader: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(1))

    async def search(self, request: AskSearch) -> Found:
        """Return the sessions with the newest matches."""
        start_s = time.monotonic()
        found = await self._scan(request, start_s + self.search_s)
        await trio.sleep(STEP_S - math.fmod(time.monotonic() - start_s, STEP_S))
        return found

    async def _scan(self, request: AskSearch, end_s: float) -> Found:
        watcher, words = self.conversations.watcher, words_of(request.text)
        listed = {(state.body.agent, state.body.session): state.body for state in watcher.listed()}
        hits: list[Hit] = []
        end = SearchEnd(None, 0, watcher.progress is not None)
        for row in self._sessions() if words else ():
            if row.last_ms < (hits[-1].at_ms if len(hits) == request.limit else request.since_ms):
                break
            await trio.lowlevel.checkpoint()
            search = ConversationSearch(
                words, range(request.since_ms, request.until_ms + 1), row.last_ms, self.conversations.redact
            )
            known = _as_listed(self.conversations.known(row), listed.get((row.agent, row.session)))
            try:
                _check_time(end_s)
                if request.project in (None, known.project) and not self._began_after(row, request.until_ms):
                    await self._read(row, search, end_s)
            except (OSError, BadLine):
                end = replace(end, unreadable=end.unreadable + 1)
            except _OutOfTime:
                end = replace(end, stopped_ms=min(row.last_ms, request.until_ms))
            if hit := await trio.to_thread.run_sync(_hit, known, search, limiter=self._reader):
                hits = sorted([*hits, hit], key=lambda one: -one.at_ms)[: request.limit]
            if end.stopped_ms is not None:
                break
        return Found(hits, end)

    def _sessions(self) -> Iterator[store.SessionRow]:
        last = None
        while page := store.sessions_before(self.conversations.database.reader, last, _PAGE_ROWS):
            yield from page
            last = page[-1]

    def _began_after(self, row: store.SessionRow, at_ms: int) -> bool:
        if row.last_ms <= at_ms or row.agent == "gemini":  # Its conversation may have begun in another file.
            return False
        position = store.main_position(self.conversations.database.reader, row.agent, row.session)
        return position is not None and (position.state.first_ms or 0) > at_ms

    async def _read(self, row: store.SessionRow, search: ConversationSearch, end_s: float) -> None:
        form = FORMATS.get(row.agent)

        def skips(line: bytes) -> bool:
            _check_time(end_s)
            return form is not None and form.lacks_prose(line)

        def read() -> None:
            for event in events:
                trio.from_thread.check_cancelled()
                _check_time(end_s)
                search.add(event)

        events = self.conversations.all_rows(row.agent, row.session, skips)
        await trio.to_thread.run_sync(read, limiter=self._reader)


def _check_time(end_s: float) -> None:
    if time.monotonic() >= end_s:
        raise _OutOfTime


def _as_listed(known: KnownSession, body: SessionBody | None) -> KnownSession:
    """Take project and title from the list of sessions, which decides an agent's right to the turns."""
    if body is None:
        return known
    return replace(known, project=None if body.project == NO_PROJECT else body.project, title=body.title or known.title)


def _hit(known: KnownSession, search: ConversationSearch) -> Hit | None:
    if (found := search.found()) is None:
        return None
    titled = known if known.title else replace(known, title=search.title())
    return Hit(titled, min(found.at_ms, TIME_MS_MAX), found.by_person, found.text)
