"""Searches the transcripts of this machine, the most recently active session first, for a limited time."""

from __future__ import annotations

import heapq
import math
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TypeVar

import trio

from node.base.agents.formats import sessions_of
from node.base.agents.transcript import BadLine, Row
from node.base.messages.search import AskSearch, Hit, SearchEnd
from node.base.messages.sessions import TIME_MS_MAX, KnownSession
from node.sessions.conversations import Conversations
from node.sessions.search.prose_lines import ProseLines
from node.sessions.search.query import Message, last_match, line_filter, title_in, words_of
from node.sessions.status.summary import NO_PROJECT, SessionBody
from node.sessions.transcripts import store
from node.sessions.transcripts.sandbox_home import SandboxSession

SEARCH_S = 8.0
"""Time for which a machine searches its transcripts; then it answers with what it has, and says how far back it got."""
STEP_S = 0.1
"""A search takes a multiple of this time, so that its duration does not show whether a message had to be redacted."""
_PAGE_ROWS = 500

T = TypeVar("T")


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
    _lines: ProseLines = field(default_factory=ProseLines)
    _reader: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(1))

    async def search(self, request: AskSearch) -> Found:
        """Return the sessions with the newest matches."""
        start_s = time.monotonic()
        found = await self._scan(request, start_s + self.search_s)
        await trio.sleep(STEP_S - math.fmod(time.monotonic() - start_s, STEP_S))
        return found

    async def _scan(self, request: AskSearch, end_s: float) -> Found:
        watcher, redact, words = self.conversations.watcher, self.conversations.redact, words_of(request.text)
        listed = {(state.body.agent, state.body.session): state.body for state in watcher.listed()}
        period_ms, may_match = range(request.since_ms, request.until_ms + 1), line_filter(words)
        kept = {(one.known.agent, one.known.session): one for one in self.conversations.sandboxed("")}
        others = [body for key, body in listed.items() if key not in kept]
        hits = await self._of_hooks(request, others, partial(last_match, words=words, period_ms=period_ms))
        end = SearchEnd(None, 0, watcher.progress is not None)

        def known(row: store.SessionRow) -> KnownSession:
            key = row.agent, row.session
            return _as_listed(kept[key].known if key in kept else self.conversations.known(row), listed.get(key))

        for row in self._sessions(kept.values()) if words else ():
            if row.last_ms < (hits[-1].at_ms if len(hits) == request.limit else request.since_ms):
                break
            await trio.lowlevel.checkpoint()
            own = kept.get((row.agent, row.session))
            own_ms = range(max(period_ms.start, own.since_ms), period_ms.stop) if own else period_ms
            search = partial(last_match, words=words, period_ms=own_ms, at_ms=row.last_ms, redact=redact)
            found, title = None, None
            try:
                _check_time(end_s)
                is_chosen = request.project is None or request.project == known(row).project
                if is_chosen and not self._began_after(row, request.until_ms):
                    found = await self._read(row, search, may_match, end_s)
                # No title is stored for a short session that was old when it was first read.
                if found and not (title := known(row).title):
                    title = await self._read(row, partial(title_in, redact=redact), lambda _: True, end_s)
            except (OSError, BadLine):
                end = replace(end, unreadable=end.unreadable + 1)
            except _OutOfTime:
                return Found(hits, replace(end, stopped_ms=min(row.last_ms, request.until_ms)))
            if found:
                session = await self.conversations.identified(replace(known(row), title=title))
                hit = Hit(session, min(found.at_ms, TIME_MS_MAX), found.by_person, found.text)
                hits = sorted([*hits, hit], key=lambda one: -one.at_ms)[: request.limit]
        return Found(hits, end)

    async def _of_hooks(
        self, request: AskSearch, listed: Iterable[SessionBody], search: Callable[..., Message | None]
    ) -> list[Hit]:
        """Search what hooks have reported of the sessions without a transcript here."""
        hits, conversations = [], self.conversations
        for body in listed if words_of(request.text) else ():
            rows = conversations.hook_rows.rows(body.agent, body.session)
            known = _as_listed(KnownSession(body.agent, body.session, None, None, body.last_active_ms), body)
            is_chosen = rows and request.project in (None, known.project)
            if is_chosen and not store.main_path(conversations.database.reader, body.agent, body.session):
                work = partial(search, rows, at_ms=known.last_ms, redact=conversations.redact)
                if found := await trio.to_thread.run_sync(work, limiter=self._reader):
                    hits.append(Hit(known, min(found.at_ms, TIME_MS_MAX), found.by_person, found.text))
        return sorted(hits, key=lambda one: -one.at_ms)[: request.limit]

    def _sessions(self, sandboxed: Iterable[SandboxSession]) -> Iterator[store.SessionRow]:
        """List the stored sessions and those of sandboxes, the most recently active first."""
        rows = [store.SessionRow(one.known.agent, one.known.session, one.known.last_ms, 0, 0) for one in sandboxed]
        rows.sort(key=lambda row: -row.last_ms)
        yield from heapq.merge(self._stored(), rows, key=lambda row: -row.last_ms)

    def _stored(self) -> Iterator[store.SessionRow]:
        last = None
        while page := store.sessions_before(self.conversations.database.reader, last, _PAGE_ROWS):
            yield from page
            last = page[-1]

    def _began_after(self, row: store.SessionRow, at_ms: int) -> bool:
        if row.last_ms <= at_ms or sessions_of(row.agent).spans_files:
            return False
        position = store.main_position(self.conversations.database.reader, row.agent, row.session)
        return position is not None and (position.state.first_ms or 0) > at_ms

    async def _read(
        self,
        row: store.SessionRow,
        work: Callable[[Iterable[Row]], T],
        is_wanted: Callable[[bytes], bool],
        end_s: float,
    ) -> T:
        """Let a function read a session's events in the thread; unwanted lines may be left out."""

        def lacks_prose(line: bytes) -> bool:
            _check_time(end_s)
            return sessions_of(row.agent).lacks_prose(line)

        def read(path: str) -> Iterator[bytes]:
            for line in self._lines.read(path, lacks_prose):
                _check_time(end_s)
                # Without the last version of a message, an earlier one would count.
                if sessions_of(row.agent).rewrites or is_wanted(line):
                    yield line

        def in_time(events: Iterable[Row]) -> Iterator[Row]:
            for event in events:
                trio.from_thread.check_cancelled()
                _check_time(end_s)
                yield event

        events = (await self.conversations.source(row.agent, row.session)).rows(read)
        return await trio.to_thread.run_sync(work, in_time(events), limiter=self._reader)


def _check_time(end_s: float) -> None:
    if time.monotonic() >= end_s:
        raise _OutOfTime


def _as_listed(known: KnownSession, body: SessionBody | None) -> KnownSession:
    """Take project and title from the list of sessions, which decides an agent's right to the turns."""
    if body is None:
        return known
    return replace(known, project=None if body.project == NO_PROJECT else body.project, title=body.title or known.title)
