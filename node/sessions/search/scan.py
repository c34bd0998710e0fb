"""Chooses the sessions of this machine for a search, the most recently active first, and describes the hits."""

from __future__ import annotations

import heapq
import math
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice

import trio

from node.base.agents.formats import sessions_of
from node.base.agents.transcript import BadLine
from node.base.messages.search import AskSearch, Hit, SearchEnd
from node.base.messages.sessions import TIME_MS_MAX, KnownSession
from node.base.repository_marks import differs
from node.sessions.conversations import Conversations, Source
from node.sessions.search.candidates import Transcript
from node.sessions.search.query import title_in
from node.sessions.search.search import Match, Search
from node.sessions.status.summary import NO_PROJECT, SessionBody
from node.sessions.transcripts import store
from node.sessions.transcripts.reader import each_line

SEARCH_S = 30.0
"""Time after which a machine begins no further session; then it says how far back it got."""
STEP_S = 0.1
"""A search takes a multiple of this time, so that its duration does not show whether a message had to be redacted."""
_PAGE_ROWS = 500
_TURN_SESSIONS = 32


@dataclass(frozen=True, slots=True)
class Found:
    """The answer of one machine: its hits, the newest first, and its ranked sessions, the best first."""

    hits: list[Hit]
    end: SearchEnd
    ranked: list[Hit] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class _Session:
    row: store.SessionRow
    period_ms: range
    known: Callable[[], KnownSession]


@dataclass(frozen=True, slots=True)
class Scanner:
    """Runs the searches of this machine; they take turns in one thread."""

    conversations: Conversations
    search_s: float = SEARCH_S
    _reader: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(1))

    async def search(self, request: AskSearch) -> Found:
        """Return the sessions with the newest matches, and if those are few, the best ones for the terms."""
        start_s = time.monotonic()
        is_loading = self.conversations.watcher.progress is not None
        search: Search[_Session] = await trio.to_thread.run_sync(
            Search, request, self.conversations.redact, trio.from_thread.check_cancelled, limiter=self._reader
        )
        stopped_ms = await self._scan(search, request, start_s + self.search_s)
        best = await trio.to_thread.run_sync(search.best, limiter=self._reader)
        hits = [await self._hit(match) for match in search.hits]
        ranked = [await self._hit(match) for match in best]
        await trio.sleep(STEP_S - math.fmod(time.monotonic() - start_s, STEP_S))
        return Found(hits, SearchEnd(stopped_ms, search.unreadable, is_loading, search.totals()), ranked)

    async def _scan(self, search: Search[_Session], request: AskSearch, end_s: float) -> int | None:
        """Give a search the sessions that it needs; if the time runs out, return how far back it got."""

        def add_all(chosen: list[tuple[_Session, Source]]) -> int | None:
            for session, source in chosen:
                if not search.needs(session.row.last_ms):
                    break
                if time.monotonic() >= end_s:
                    return min(session.row.last_ms, request.until_ms)
                search.add(session, Transcript(source, session.period_ms, session.row.last_ms))
            return None

        sessions = self._sessions(request)
        while (turn := list(islice(sessions, _TURN_SESSIONS))) and search.needs(turn[0].row.last_ms):
            await trio.lowlevel.checkpoint()
            chosen = [
                (session, await self.conversations.source(session.row.agent, session.row.session))
                for session in turn
                if await self._is_chosen(session, request)
            ]
            stopped_ms = await trio.to_thread.run_sync(add_all, chosen, limiter=self._reader)
            if stopped_ms is not None:
                return stopped_ms
        return None

    async def _hit(self, match: Match[_Session]) -> Hit:
        session, message, counts = match
        known = await self.conversations.identified(session.known())
        source = await self.conversations.source(known.agent, known.session)
        if not known.title:  # None is stored for a short session that was old when it was first read.
            with suppress(OSError, BadLine):
                known = replace(known, title=await trio.to_thread.run_sync(self._title, source))
        is_rewound = (await self.conversations.with_lineage(source)).lineage.is_rewound(message.at_ms)
        return Hit(known, min(message.at_ms, TIME_MS_MAX), message.by_person, message.text, counts, is_rewound)

    def _title(self, source: Source) -> str | None:
        lacks_prose = sessions_of(source.agent).lacks_prose
        rows = source.rows(lambda path: (line for _, line in each_line(path) if not lacks_prose(line)))
        return title_in(rows, self.conversations.redact)

    async def _is_chosen(self, session: _Session, request: AskSearch) -> bool:
        if request.project is not None and request.project != session.known().project:
            return False
        if request.repository:
            known = await self.conversations.identified(session.known())
            if differs(request.repository, known.repository):
                return False
        return not self._began_after(session.row, request.until_ms)

    def _sessions(self, request: AskSearch) -> Iterator[_Session]:
        """List the stored sessions, those of sandboxes and those that only hooks report, the last active first."""
        conversations = self.conversations
        listed = {state.body.key: state.body for state in conversations.watcher.listed()}
        kept = {(one.known.agent, one.known.session): one for one in conversations.sandboxed("")}
        others = [store.SessionRow(*key, session.known.last_ms, 0, 0) for key, session in kept.items()]
        for key, body in listed.items():
            heard = conversations.hook_rows.rows(*key)
            if heard and key not in kept and not store.main_path(conversations.database.reader, *key):
                others.append(store.SessionRow(*key, max(body.last_active_ms, heard[-1].at_ms or 0), 0, 0))
        others.sort(key=lambda row: -row.last_ms)

        def known(row: store.SessionRow) -> KnownSession:
            key = row.agent, row.session
            return _as_listed(kept[key].known if key in kept else conversations.known(row), listed.get(key))

        for row in heapq.merge(self._stored(), others, key=lambda row: -row.last_ms):
            if row.last_ms < request.since_ms:
                return
            own = kept.get((row.agent, row.session))
            since_ms = max(request.since_ms, own.since_ms if own else 0)
            yield _Session(row, range(since_ms, request.until_ms + 1), partial(known, row))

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


def _as_listed(known: KnownSession, body: SessionBody | None) -> KnownSession:
    """Take project and title from the list of sessions, which decides an agent's right to the turns."""
    if body is None:
        return known
    project = None if body.project == NO_PROJECT else body.project
    repository = known.repository or body.repository
    return replace(known, project=project, title=body.title or known.title, repository=repository)
