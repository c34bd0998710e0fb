"""Searches the transcripts of this machine, the most recently active session first, for a limited time."""

from __future__ import annotations

import heapq
import math
import os
import time
from array import array
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TypeVar

import trio

from node.base.agents.formats import sessions_of
from node.base.agents.parts.plugin import file_stamps
from node.base.agents.transcript import BadLine, Row
from node.base.messages.search import AskSearch, Counts, Hit, SearchEnd
from node.base.messages.sessions import TIME_MS_MAX, KnownSession
from node.base.repository_marks import differs
from node.sessions.conversations import Conversations
from node.sessions.search.query import Message, each_message, excerpt, last_match, line_filter, title_in, words_of
from node.sessions.search.ranking import Hashed, TermCache, added, count_terms, score
from node.sessions.status.summary import NO_PROJECT, SessionBody
from node.sessions.transcripts import store
from node.sessions.transcripts.reader import each_line

REMEMBERED_BYTES_MAX = 16 << 20
"""Memory for the places of lines with prose; further transcripts are read whole for each search."""
_ENTRY_BYTES = 500

SEARCH_S = 8.0
"""Time for which a machine searches its transcripts; then it answers with what it has, and says how far back it got."""
STEP_S = 0.1
"""A search takes a multiple of this time, so that its duration does not show whether a message had to be redacted."""
EXCERPTS_S = 1.0
"""The last part of a ranking's time, in which it reads the excerpts of the best sessions."""
_PAGE_ROWS = 500

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class _Places:
    stamp: tuple[int, int, int]
    offsets: array[int]

    @property
    def size_bytes(self) -> int:
        return _ENTRY_BYTES + self.offsets.itemsize * len(self.offsets)


@dataclass(slots=True)
class ProseLines:
    """The offsets of such lines in each file, which hold until it changes. For one thread at a time."""

    _files: dict[str, _Places] = field(default_factory=dict)
    _size_bytes: int = 0

    def read(self, path: str, lacks_prose: Callable[[bytes], bool]) -> Iterator[bytes]:
        """Yield the lines of a file but those that lack prose; raises like ``each_line``."""
        try:
            status = os.stat(path)
        except FileNotFoundError:
            return
        new = _Places((status.st_ino, status.st_size, status.st_ctime_ns), array("Q"))
        old = self._files.get(path)
        if old and old.stamp == new.stamp:
            yield from (line for _, line in each_line(path, old.offsets))
            return
        if not os.access(path, os.R_OK):
            raise PermissionError(path)
        for offset, line in each_line(path):
            if not lacks_prose(line):
                new.offsets.append(offset)
                yield line
        size_bytes = self._size_bytes + new.size_bytes - (old.size_bytes if old else 0)
        # Without any line the file may not have opened, which need not last.
        if new.offsets and size_bytes <= REMEMBERED_BYTES_MAX:
            self._files[path], self._size_bytes = new, size_bytes


class _OutOfTime(Exception):
    """The search has used up its time."""


@dataclass(frozen=True, slots=True)
class Found:
    """The answer of one machine; its hits are the newest or the best first."""

    hits: list[Hit]
    end: SearchEnd


@dataclass(frozen=True, slots=True)
class _Session:
    row: store.SessionRow
    period_ms: range
    known: Callable[[], KnownSession]


@dataclass(frozen=True, slots=True)
class Scanner:
    """Runs the searches of this machine; they take turns, session by session, in one thread."""

    conversations: Conversations
    search_s: float = SEARCH_S
    _lines: ProseLines = field(default_factory=ProseLines)
    _lines_with_commands: ProseLines = field(default_factory=ProseLines)
    _terms: TermCache = field(default_factory=TermCache)
    _reader: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(1))

    async def search(self, request: AskSearch) -> Found:
        """Return the sessions with the newest matches, or the best ones for the terms of a ranking."""
        start_s = time.monotonic()
        scan = self._rank if request.terms else self._scan
        found = await scan(request, start_s + min(self.search_s, request.within_ms / 1_000))
        await trio.sleep(STEP_S - math.fmod(time.monotonic() - start_s, STEP_S))
        return found

    async def _scan(self, request: AskSearch, end_s: float) -> Found:
        words = words_of(request.text)
        may_match = line_filter(words)
        hits: list[Hit] = []
        end = SearchEnd(None, 0, self.conversations.watcher.progress is not None)
        search = partial(last_match, words=words, redact=self.conversations.redact)
        for session in self._sessions(request) if words else ():
            if len(hits) == request.limit and session.row.last_ms < hits[-1].at_ms:
                break
            work = partial(search, period_ms=session.period_ms, at_ms=session.row.last_ms)
            try:
                _check_time(end_s)
                is_chosen = await self._is_chosen(session, request)
                if is_chosen and (last := await self._read(session, work, end_s, may_match)):
                    hits.append(await self._hit(session, last, end_s))
                    hits = sorted(hits, key=lambda one: -one.at_ms)[: request.limit]
            except (OSError, BadLine):
                end = replace(end, unreadable=end.unreadable + 1)
            except _OutOfTime:
                return Found(hits, replace(end, stopped_ms=min(session.row.last_ms, request.until_ms)))
        return Found(hits, end)

    async def _rank(self, request: AskSearch, end_s: float) -> Found:
        counted: list[tuple[_Session, Counts]] = []
        end = SearchEnd(None, 0, loading=False)
        for session in self._sessions(request):
            try:
                if await self._is_chosen(session, request):
                    _check_time(end_s - EXCERPTS_S)
                    hashed = await self._hashed(session, end_s - EXCERPTS_S)
                    counted.append((session, count_terms(b"".join(hashed.values()), request.terms)))
            except (OSError, BadLine):
                continue  # The search for all words has reported it.
            except _OutOfTime:
                end = replace(end, stopped_ms=min(session.row.last_ms, request.until_ms))
                break
        totals = added([counts for _, counts in counted if counts.length])
        hits = []
        for session, counts in heapq.nlargest(request.limit, counted, key=lambda pair: score(pair[1], totals)):
            try:
                if any(counts.terms) and (best := await self._quote(session, request.terms, totals, end_s)):
                    hits.append(replace(await self._hit(session, best, end_s), counts=counts))
            except (OSError, BadLine, _OutOfTime):
                end = replace(end, stopped_ms=end.stopped_ms or session.row.last_ms)
        return Found(hits, replace(end, totals=totals))

    async def _hashed(self, session: _Session, end_s: float) -> Hashed:
        row = session.row
        key = row.agent, row.session
        paths = (await self.conversations.source(*key)).paths
        stamp = None if sessions_of(row.agent).database_name else file_stamps(paths)

        def read(rows: Iterable[Row]) -> Hashed:
            # Commands count only from transcripts, which a task with variables does not show.
            messages = each_message(rows, row.last_ms, commands=bool(paths))
            return self._terms.read(key, row.last_ms, stamp, messages, self.conversations.redact)

        old = self._terms.entries.get(key)
        hashed = old.hashed if old and stamp and stamp == old.stamp else await self._read(session, read, end_s)
        return {name: hashes for name, hashes in hashed.items() if name[0] in session.period_ms}

    async def _quote(self, session: _Session, terms: tuple[str, ...], totals: Counts, end_s: float) -> Message | None:
        hashed = await self._hashed(session, end_s)
        rarest_first = [term for _, term in sorted(zip(totals.terms, terms, strict=True))]

        def quote(rows: Iterable[Row]) -> Message | None:
            best = max(hashed, key=lambda name: score(count_terms(hashed[name], terms), totals), default=None)
            for message in each_message(rows, session.row.last_ms, commands=True):
                if (message.at_ms, hash(message)) == best:
                    return excerpt(message, rarest_first, self.conversations.redact)
            return None

        return await self._read(session, quote, end_s)

    async def _hit(self, session: _Session, message: Message, end_s: float) -> Hit:
        known = await self.conversations.identified(session.known())
        if not known.title:  # None is stored for a short session that was old when it was first read.
            title = await self._read(
                session, partial(title_in, redact=self.conversations.redact), end_s, lambda _: True
            )
            known = replace(known, title=title)
        source = await self.conversations.with_lineage(await self.conversations.source(known.agent, known.session))
        is_rewound = source.lineage.is_rewound(message.at_ms)
        return Hit(known, min(message.at_ms, TIME_MS_MAX), message.by_person, message.text, rewound=is_rewound)

    async def _is_chosen(self, session: _Session, request: AskSearch) -> bool:
        await trio.lowlevel.checkpoint()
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

    async def _read(
        self,
        session: _Session,
        work: Callable[[Iterable[Row]], T],
        end_s: float,
        is_wanted: Callable[[bytes], bool] | None = None,
    ) -> T:
        """Let a function read a session's events in the thread: the wanted prose, or else all prose and commands."""
        form = sessions_of(session.row.agent)
        lines = self._lines if is_wanted else self._lines_with_commands

        def is_needless(line: bytes) -> bool:
            _check_time(end_s)
            return form.lacks_prose(line) and (is_wanted is not None or form.command_mark not in line[:2_048])

        def read(path: str) -> Iterator[bytes]:
            for line in lines.read(path, is_needless):
                _check_time(end_s)
                # Without the last version of a message, an earlier one would count.
                if is_wanted is None or form.rewrites or is_wanted(line):
                    yield line

        def in_time(events: Iterable[Row]) -> Iterator[Row]:
            for event in events:
                trio.from_thread.check_cancelled()
                _check_time(end_s)
                yield event

        source = await self.conversations.source(session.row.agent, session.row.session)
        return await trio.to_thread.run_sync(work, in_time(source.rows(read)), limiter=self._reader)


def _check_time(end_s: float) -> None:
    if time.monotonic() >= end_s:
        raise _OutOfTime


def _as_listed(known: KnownSession, body: SessionBody | None) -> KnownSession:
    """Take project and title from the list of sessions, which decides an agent's right to the turns."""
    if body is None:
        return known
    project = None if body.project == NO_PROJECT else body.project
    repository = known.repository or body.repository
    return replace(known, project=project, title=body.title or known.title, repository=repository)
