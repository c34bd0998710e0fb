"""Incremental reading of the agents' transcripts into ``sessions.db``.

Each pass finds changed files, reads a limited number of new bytes in a worker thread, and stores the results with the
new offsets in one transaction.
"""

from __future__ import annotations

import functools
import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from itertools import accumulate
from pathlib import Path

import trio

from mesh.base.clock import Now
from mesh.base.db import Connection, Database, SqlError
from mesh.base.errors import Damaged, MeshError, OurFault
from mesh.base.printable import escaped
from mesh.base.throttle import throttle
from node.base.agents.formats import AgentFolders, sessions_of
from node.base.agents.transcript import fit
from node.base.supervisor import contained
from node.sessions.transcripts import deleted_files, store, token_usage
from node.sessions.transcripts.failures_and_corrections import CallOutcome, Origin
from node.sessions.transcripts.read_ahead import ReadAhead
from node.sessions.transcripts.reader import ReadOutcome, TranscriptFile, read_first, read_new
from node.sessions.transcripts.scan import TranscriptScan, roots
from node.sessions.transcripts.store import (
    FileReading,
    Key,
    PromptDecision,
    ReadPosition,
    StoredSession,
    StoredSubagent,
)
from node.sessions.transcripts.stored_text import redacted_name, redacted_subject
from node.sessions.transcripts.transcript_state import VERSION, Redact, with_cost
from node.sessions.transcripts.workspace import read_place

PASS_BYTES_MAX = 48 << 20
"""Bytes of transcripts read in one pass; the rest is read in the next."""
PASS_FILES_MAX = 500
"""Transcripts read in one pass, most recently changed first; the others are read in the next."""
BRIEF_AFTER = 50
"""Transcripts older than a day after which a scan counts as long."""
SUBAGENTS_MAX = 64
"""Most recently active sub-agents of a session that are loaded; the others are only counted."""
GATHER_S = 0.1
"""Seconds between the notification of a change and the pass that reads it, so that a burst of lines is read at once."""
PRUNE_PERIOD_S = 86_400.0
"""Seconds between two deletions of old rows in the database."""
_READING = "reading a transcript"
_STORAGE = (OurFault, Damaged, SqlError)
"""Errors of the database, for which no transcript is left out."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ReadPass:
    """Result of one pass.

    Attributes:
        files: Number of transcripts read.
        bytes_read: Bytes read from transcripts, including those for recognising replaced files.
        decisions: Number of new answers by the user to permission prompts.
        touched: Sessions whose stored data has changed, with the time of the newest line that was read; 0 if none was.
        deleted: A transcript has disappeared.
        more: There is more to read at once.
    """

    files: int
    bytes_read: int
    lines: int
    decisions: int
    touched: Mapping[Key, int]
    deleted: bool
    more: bool


class Transcripts:
    """The transcripts of all agents on this machine.

    Args:
        database: ``sessions.db``, opened with :data:`node.sessions.transcripts.store.SCHEMA`.
        folders: The agents' folders.
        redact: Removes secrets and personal data from a text; called in a worker thread.

    Attributes:
        progress: The number of transcripts that are read, and of all; None if the last pass left nothing to read.
        arrived_ms: For each session that came from another machine, when it did.
        own_parts: Takes the part of other machines out of readings, given the time; called in a worker thread.
    """

    def __init__(self, database: Database, folders: AgentFolders, redact: Redact) -> None:
        self._database = database
        self._redact = redact
        self._scan = TranscriptScan(roots(folders), store.known_files(database.reader))
        self._next_prune_s = float("-inf")
        self._left_out: dict[str, str] = {}
        self._reported: dict[str, str] = {}
        self._stale: set[Key] = set()
        self._misfiled = store.misfiled(database.reader)
        self._outdated = set(self._misfiled.values())
        self._old_files = 0
        self.progress: tuple[int, int] | None = (0, 0)
        self.arrived_ms: Mapping[Key, int] = {}
        self.own_parts: Callable[[list[FileReading], int], list[FileReading]] = lambda readings, now_ms: readings
        self._ahead = ReadAhead()
        self._place_of = functools.lru_cache(PASS_FILES_MAX)(read_place)

    @property
    def trouble(self) -> str:
        """Reason why a transcript is left out, or empty."""
        return next(iter(self._left_out.values()), "") or self._scan.trouble

    @property
    def is_watched(self) -> bool:
        """True if the system reports the changes of all known transcripts."""
        return self._scan.is_watched

    async def cancel_on_change(self, pause: trio.CancelScope) -> None:
        """End a pause when the system reports a change; not every change is reported, so passes must also run
        periodically.
        """
        if self._scan.watches.handle >= 0:
            await trio.lowlevel.wait_readable(self._scan.watches.handle)
            await throttle(GATHER_S)
            pause.cancel()

    def follow(self, paths: Iterable[str]) -> None:
        """Name the transcripts of running sessions, which are checked in every pass."""
        self._scan.live = list(paths)

    def load(self, key: Key) -> StoredSession | None:
        """Load a session from the database; None if it has no transcript."""
        reader = self._database.reader
        row = store.session_row(reader, *key)
        position = store.main_position(reader, *key)
        if row is None or position is None or key[1] in self._misfiled:
            return None
        deleted = position.helper or store.is_gone(reader, position.path)
        found = store.subagents_of(reader, *key, SUBAGENTS_MAX) if row.helpers else []
        self._outdated.update(one.path for one in found if one.state.version != VERSION)
        if position.state.version != VERSION and not deleted:
            self._outdated.add(position.path)
        subagents = tuple(
            StoredSubagent(one.id, one.parent, one.state.role, one.state.title, one.state, one.ended_ms is not None)
            for one in found
            if one.id
        )
        seen = position.state
        if found and not position.helper and sessions_of(key[0]).knows_prices:  # Each sub-agent states its own cost.
            costs = (cost for one in found for cost in one.state.costs)
            seen = replace(seen, costs=functools.reduce(with_cost, costs, seen.costs))
        return StoredSession(
            *key, seen, store.totals_of(reader, *key), row.last_ms, row.helpers, row.bad, deleted, subagents
        )

    async def read(self, now: Now) -> ReadPass:
        """Run one pass: find changes, read new lines, store the results. Passes must not overlap.

        Raises:
            StorageFull, OurFault, Damaged: Nothing of this pass was stored; the next one reads the same bytes again.

        If cancelled: the results are stored completely or not at all.
        """
        while self._outdated:
            self._scan.read_again(self._outdated.pop())
        gone, files, later = await trio.to_thread.run_sync(self._look, now)
        work = [(found, self._position_for(found)) for found in files]
        later = [found for found in later if store.is_unread(self._database.reader, found.path)]
        tried = {*gone, *(found.path for found, _ in work)}
        self._reported, self._left_out = (
            self._left_out,
            {path: text for path, text in self._left_out.items() if path not in tried},
        )
        readings, reads, unreadable = (
            await trio.to_thread.run_sync(self._read_batch, work, later, now) if work else ([], [], [])
        )
        moved = [
            (position.path, found.path)
            for found, position in work
            if position is not None and position.path != found.path
        ]
        decisions = 0
        if readings or gone or moved or now.steady_s >= self._next_prune_s:
            decisions = await self._store(readings, gone, moved, now)
        self._scan.forget(gone)
        for found in unreadable:
            self._scan.note_read(found.path, found.size, found.mtime_ns, found.inode, more=False)
        touched = dict.fromkeys(self._stale, 0)
        self._stale = set()
        for read in reads:
            position = read.position
            self._scan.note_read(position.path, position.size, position.mtime_ns, position.inode, more=read.more)
            key = position.agent, position.session
            touched[key] = max(touched.get(key, 0), position.last_ms)
        self.progress = self._scan.progress if self._scan.waiting else None
        if not self._scan.waiting:
            self._old_files = 0
            self._place_of.cache_clear()
            self._ahead.close()
        size, lines = sum(read.bytes_read for read in reads), sum(read.lines for read in reads)
        return ReadPass(len(reads), size, lines, decisions, touched, bool(gone), self._scan.waiting)

    def _look(self, now: Now) -> tuple[list[str], list[TranscriptFile], list[TranscriptFile]]:
        """Return the paths that have disappeared, the files of this pass, and those of the next."""
        gone, files = self._scan.look(now), self._scan.next_files(2 * PASS_FILES_MAX, 2 * PASS_BYTES_MAX)
        before = accumulate((found.size if found.inode else 0 for found in files[: PASS_FILES_MAX - 1]), initial=0)
        count = sum(size < PASS_BYTES_MAX for size in before)
        return gone, files[:count], files[count:]

    def _position_for(self, found: TranscriptFile) -> ReadPosition | None:
        """Return the position of the last reading of a file, even if the file was renamed or compressed since."""
        position = store.position_of(self._database.reader, found.path)
        if position is None and found.inode:
            before = store.position_by_inode(self._database.reader, found.device, found.inode)
            if (
                before is not None
                and Path(before.path).name != Path(found.path).name
                and before.mtime_ns != found.mtime_ns
            ):
                before = None  # The inode of a deleted transcript was used again.
            if before is None and found.path.endswith(".zst"):
                before = store.position_of(self._database.reader, found.path.removesuffix(".zst"))
            if before is not None and not self._scan.stands(before.path, before.inode):
                position = before
        if position is not None and not position.helper and found.session not in ("", position.session):
            return replace(position, head=b"")  # It is read again from its start, for its true session.
        return position

    def _read_batch(
        self, work: list[tuple[TranscriptFile, ReadPosition | None]], later: list[TranscriptFile], now: Now
    ) -> tuple[list[FileReading], list[ReadOutcome], list[TranscriptFile]]:
        """Read the new lines of several files within the budget of one pass. Runs in a worker thread.

        Returns:
            Results to store, reports, and files that could not be read.
        """
        budget_bytes, old_ms = PASS_BYTES_MAX, now.wall_ms - store.DAY_MS
        old_later = sum(found.mtime_ns < old_ms * 1_000_000 for found in later)
        ready = self._ahead.exchange(later, self._first_reader(budget_bytes, old_ms, old_later))
        readings, reads, unreadable = [], [], []
        for found, position in work:
            if budget_bytes <= 0:
                break
            with contained(_READING, but=_STORAGE) as failure:
                # New, or after an upgrade.
                if position is None or (position.size == 0 and position.state.version != VERSION):
                    read = ready.get(found)
                    if read is None or (position and position.state.project not in (None, read.position.state.project)):
                        read = self._first_reader(budget_bytes, old_ms)(found, position, place_of=self._place_of)
                else:
                    read = read_new(found, position, budget_bytes, self._redact, self._place_of)
                reading = None if read is None else self._reading_of(read)
            if failure.error is not None:
                self._leave_out(found.path, failure.error)
                read = reading = None
            if read is None or reading is None:
                unreadable.append(found)
                continue
            self._old_files += read.position.last_ms < old_ms
            budget_bytes -= read.bytes_read
            reads.append(read)
            readings.append(reading)
        return self.own_parts(readings, now.wall_ms), reads, unreadable

    def _first_reader(self, budget_bytes: int, old_ms: int, old_later: int = 0) -> Callable[..., ReadOutcome | None]:
        brief_before_ms = old_ms if self._old_files + old_later >= BRIEF_AFTER else 0
        return functools.partial(
            read_first, budget_bytes=budget_bytes, redact=self._redact, brief_before_ms=brief_before_ms
        )

    def _leave_out(self, path: str, error: MeshError) -> None:
        """Report a transcript whose content causes an error; the node goes on without it until the file changes."""
        text = f"the transcript {escaped(path)} cannot be read and is left out: {error.message}"
        self._left_out[path] = text
        if self._reported.get(path) != text:  # A running session's file changes every few seconds.
            log.error("%s", text)

    def _reading_of(self, read: ReadOutcome) -> FileReading:
        position, state = read.position, read.position.state
        if state.project is None:
            return FileReading(position, read.fresh, read.usages, (), times=read.times, more=read.more)
        origin = Origin(
            position.agent, position.session, state.project, self._place_of(state.folder).top or state.folder or ""
        )
        outcomes = [CallOutcome(position.agent, position.session, *outcome) for outcome in read.outcomes]
        decisions = tuple(self._decisions_of(read, state.project))
        return FileReading(
            position,
            read.fresh,
            read.usages,
            decisions,
            origin.stored(read.observations),
            outcomes,
            read.times,
            read.more,
        )

    def _decisions_of(self, read: ReadOutcome, project: str) -> Iterable[PromptDecision]:
        outcomes = {one[0]: one[1] for one in read.outcomes}
        for answer in read.answers:
            yield PromptDecision(
                source_id=store.source_id(read.position.agent, answer.hook_id),
                agent=read.position.agent,
                session=read.position.session,
                project=project,
                cwd=fit(answer.cwd or "", 4_096),
                tool=redacted_name(answer.tool, self._redact),
                subject=redacted_subject(answer.subject, self._redact),
                verdict=answer.verdict,
                at_ms=answer.at_ms,
                call_id=answer.hook_id,
                branch=redacted_name(answer.branch, self._redact),
                cost_micro=answer.cost_micro,
                errors=answer.errors,
                outcome=outcomes.get(answer.hook_id, ""),
                former_id=b""
                if answer.call_id == answer.hook_id
                else store.source_id(read.position.agent, answer.call_id),
            )

    async def _store(self, readings: list[FileReading], gone: list[str], moved: list[tuple[str, str]], now: Now) -> int:
        """Store the results of a pass; if one of them cannot be stored, the others are."""
        with contained(_READING, but=_STORAGE):
            return await self._commit(readings, gone, moved, now)
        found = await self._commit([], gone, moved, now)
        for reading in readings:
            with contained(_READING, but=_STORAGE) as failure:
                found += await self._commit([reading], [], [], now)
            if failure.error is not None:
                self._leave_out(reading.position.path, failure.error)
        return found

    async def _commit(
        self, readings: list[FileReading], gone: list[str], moved: list[tuple[str, str]], now: Now
    ) -> int:
        prune = now.steady_s >= self._next_prune_s

        def work(connection: Connection) -> tuple[int, set[Key]]:
            for old_path, new_path in moved:
                store.rename_file(connection, old_path, new_path)
            renamed = {old_path for old_path, _ in moved}
            deleted_files.note_gone(connection, [path for path in gone if path not in renamed], now.wall_ms)
            if prune:
                store.prune(connection, now.wall_ms)
                token_usage.prune(connection, now.wall_ms)
            token_usage.charge(connection, readings, self.arrived_ms, now.wall_ms)
            return store.commit_readings(connection, readings, now.wall_ms)

        found, losers = await self._database.write(work)
        self._stale |= losers
        if prune:
            self._next_prune_s = now.steady_s + PRUNE_PERIOD_S
        return found
