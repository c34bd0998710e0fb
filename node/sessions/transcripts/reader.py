"""Reads the new lines of a transcript, from the position of the last reading, in blocks and with limited memory.

A replaced file is recognised by its inode and by hashes of its first bytes and of the last bytes read. If one of them
differs, or the file has become shorter, it is read again from the start. All functions block and run in a worker
thread.
"""

from __future__ import annotations

import glob
import hashlib
import io
import itertools
import os
import re
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import BinaryIO, cast

import msgspec

from hive.observation.tracker import Sighting
from hive.unit import Outcome
from mesh.base.clock import parse_rfc3339_ms
from node.base.agents.formats import sessions_of
from node.base.agents.parts.sessions import Listed, Skimming
from node.base.agents.pricing import PRICES, ModelTotal, cost_of, priced_name
from node.base.agents.transcript import LINE_BYTES_MAX, BadLine, Row, TokenUsage, load_object_untrusted, salvage
from node.sessions.transcripts.confined import database_of, open_regular
from node.sessions.transcripts.store import ReadPosition
from node.sessions.transcripts.transcript_state import (
    EMPTY,
    TIME,
    VERSION,
    PromptOutcome,
    Redact,
    TranscriptReducer,
    TranscriptState,
)
from node.sessions.transcripts.workspace import Workspace, read_place

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

BLOCK_BYTES = 120 << 10
"""Bytes read at a time; the allocator maps fresh pages for every larger block."""
HEAD_BYTES = 1_024
TAIL_BYTES = 64
ANSWERS_MAX = 1_000
"""Permission answers read from one file at a time; the rest of the file is read in the next pass."""
SIDECAR_BYTES_MAX = 128 << 10
"""Bytes read from the end of a file that describes transcripts, such as Codex's list of titles; the rest is ignored."""
PACKED_BYTES_MAX = 1 << 30
"""Unpacked bytes that are read of a transcript that Codex has compressed; the rest is ignored."""
AHEAD_MS_MAX = 86_400_000
"""Time by which a line may be newer than its file; a later time counts as unknown, since it would keep its session
listed.
"""
BRIEF_BYTES_MAX = 256 << 10
"""Bytes of an old transcript for which a long scan stores no title or last words; it is read again if they are needed.
"""

PlaceOf = Callable[[str | None], Workspace]
ReadLines = Callable[[str], Iterable[bytes]]
"""Reads some lines of the transcript with a path."""
_Freeze = Callable[[TranscriptReducer], TranscriptState]

_START = ReadPosition("", "", "", False, 0, 0, 0, 0, 0, False, 0, b"", b"", 0, 0, 0, EMPTY)
_STAMP = re.compile(rb'"timestamp" ?: ?"([^"]{10,40})"')


class TranscriptFile(msgspec.Struct, frozen=True, gc=False):
    """A transcript file on disk, or a session in opencode's database.

    Attributes:
        session: Session id from the file's path, or empty.
        helper: The path shows that the file belongs to a helper (subagent).
    """

    path: str
    agent: str
    session: str
    helper: bool
    device: int
    inode: int
    size: int
    mtime_ns: int

    @classmethod
    def of_database(cls, agent: str, database: str, one: Listed) -> TranscriptFile:
        """Describe a session in a database; its checksum stands for the size."""
        path = f"{database}/{one.session}"
        return cls(path, agent, one.session, one.helper, 0, 0, one.checksum, one.updated_ms * 10**6)


@dataclass(slots=True)
class ReadOutcome:
    """Result of reading one file.

    Attributes:
        bytes_read: Bytes read from disk.
        more: The file has more to read than the budget allowed.
        outcomes: Id of a call, its outcome, the time, and whether it is unattributed.
        times: Time of each reply, by its id; 0 if unknown.
    """

    position: ReadPosition
    fresh: bool
    usages: tuple[TokenUsage, ...]
    answers: tuple[PromptOutcome, ...]
    bytes_read: int
    lines: int
    more: bool
    observations: Sequence[Sighting] = ()
    outcomes: Sequence[tuple[str, Outcome, int, bool]] = ()
    times: Mapping[str, int] = field(default_factory=dict, compare=False)


@dataclass(slots=True)
class _Progress:
    """Intermediate results while one transcript is read.

    Attributes:
        latest_ms: Latest time that a line can have; a later one counts as unknown.
        own: The last event was not that of a sub-agent inside its parent's transcript.
    """

    reducer: TranscriptReducer
    latest_ms: int
    skimmer: Skimming | None = None
    usages: dict[str, TokenUsage] = field(default_factory=dict)
    times: dict[str, int] = field(default_factory=dict)
    answers: list[PromptOutcome] = field(default_factory=list)
    lines: int = 0
    bad: int = 0
    oversized: int = 0
    last_ms: int = 0
    priced: int = 0
    own: bool = True
    cost_micro: int | None = 0

    def take(self, lines: list[bytes]) -> None:
        """Process complete lines; an invalid one is counted, and a complete record after an incomplete one is used."""
        parse = self.skimmer.parse if self.skimmer else sessions_of(self.reducer.agent).parse
        for line in lines:
            if len(line) > LINE_BYTES_MAX:
                self.skip(line[:4096] + line[-4096:])
                continue
            try:
                rows = parse(line)
            except BadLine:
                if line.isspace():
                    continue
                self.bad += 1
                rows = _salvaged(parse, line)
            self.lines += 1
            for row in rows:
                self.apply(row)

    def apply(self, row: Row) -> None:
        """Process one event; Codex names model and speed apart from the usage, so they are added here."""
        if row.at_ms and row.at_ms > self.latest_ms:
            row.at_ms = None
        self.own = self.reducer.helper or not row.helper
        answer = self.reducer.apply(row)
        if answer is not None:
            self.answers.append(replace(answer, cost_micro=self._cost_micro()))
        if (usage := row.usage) is not None and self.reducer.counts(row):
            if not usage.model:
                prompt_tokens = 0 if row.total else usage.prompt_tokens
                model = priced_name(self.reducer.model or "unknown", self.reducer.speed, None, prompt_tokens)
                usage = msgspec.structs.replace(usage, model=model)
            for one in (usage, *row.extras):
                known = self.usages.get(one.message_id)
                self.times[one.message_id] = row.at_ms or self.reducer.last_ms or 0
                if known is None or one.output >= known.output:
                    self.usages[one.message_id] = one

    def count(self, usage: TokenUsage) -> None:
        """Process a reply that differs from the last event only in its id and usage."""
        reducer, known = self.reducer, self.usages.get(usage.message_id)
        self.times[usage.message_id] = self.skimmer.last_ms() if self.skimmer else 0
        if known is None or usage.output >= known.output:
            self.usages[usage.message_id] = usage
        if self.own:
            reducer.turns += usage.message_id != reducer.message_id
            reducer.message_id = usage.message_id
            reducer.context_tokens = sum(usage.counts)

    def _cost_micro(self) -> int | None:
        """Return the cost of the replies of this reading so far."""
        new = itertools.islice(reversed(self.usages.values()), len(self.usages) - self.priced)
        cost = cost_of([ModelTotal(u.model, *u.counts) for u in new], PRICES).micro
        self.priced = len(self.usages)
        self.cost_micro = (
            None if cost is None or self.cost_micro is None or self.reducer.totals else self.cost_micro + cost
        )
        return self.cost_micro

    def outcome(self, position: ReadPosition, fresh: bool, bytes_read: int, lines: int, more: bool) -> ReadOutcome:
        """Return the result; that of a brief reading has no ``ok`` of a call that no person answered."""
        tracker, answered = self.reducer.tracker, {answer.hook_id for answer in self.answers}
        outcomes = [
            (call_id, outcome, at_ms, call_id in tracker.unattributed)
            for call_id, (outcome, at_ms) in tracker.outcomes.items()
            if outcome != "ok" or call_id in answered or not self.skimmer
        ]
        usages, answers = tuple(self.usages.values()), tuple(self.answers)
        return ReadOutcome(
            position, fresh, usages, answers, bytes_read, lines, more, tracker.sightings, outcomes, self.times
        )

    def skip(self, ends: bytes) -> None:
        """Count a line that is too long; its time is read if it is near the start or end of the line."""
        self.oversized += 1
        self.lines += 1
        for stamp in _STAMP.findall(ends):
            if self.last_ms < (at_ms := parse_rfc3339_ms(stamp.decode(errors="replace")) or 0) <= self.latest_ms:
                self.last_ms = at_ms


def _salvaged(parse: Callable[[bytes], Sequence[Row]], line: bytes) -> Sequence[Row]:
    """Return the events of a complete record at the end of an invalid line."""
    for part in salvage(line):
        with suppress(BadLine):
            rows = parse(part)
            if rows and rows[0].at_ms is not None:
                return rows
    return ()


def time_in(line: bytes) -> int:
    """Return the first time that a line states; 0 if it has none."""
    stamp = _STAMP.search(line)
    return (parse_rfc3339_ms(stamp[1].decode(errors="replace")) or 0) if stamp else 0


def last_rows(agent: str, path: str, bytes_max: int, end_bytes: int = sys.maxsize) -> list[Row]:
    """Read the events in the last bytes of a transcript, oldest first and not redacted; empty if it cannot be read."""
    form = sessions_of(agent)
    if form.database_name:
        return database_of(agent, path).last_rows(path, bytes_max)
    data = read_end(path, bytes_max, end_bytes)
    rows: list[Row] = []
    for line in data.splitlines()[len(data) == bytes_max :]:
        try:
            rows += form.parse(line)
        except BadLine:
            rows += _salvaged(form.parse, line)
    return list({row.message_id or at: row for at, row in enumerate(rows)}.values()) if form.rewrites else rows


def each_line(path: str, offsets: Iterable[int] | None = None, *, start: int = 0) -> Iterator[tuple[int, bytes]]:
    """Yield the lines of a transcript file with their offsets, all or those at some ascending offsets; lines that are
    too long are left out.

    Raises:
        OSError: The file cannot be read.
        BadLine: It is compressed, and damaged.
    """
    offset, is_start, end = 0, True, PACKED_BYTES_MAX if path.endswith(".zst") else sys.maxsize
    with open_transcript(path) as file:
        buffer_bytes = BLOCK_BYTES if offsets is None else io.DEFAULT_BUFFER_SIZE
        lines = io.BufferedReader(cast("io.RawIOBase", file), buffer_bytes) if file else io.BytesIO()
        if offsets is not None:
            yield from ((lines.seek(one), lines.readline(LINE_BYTES_MAX)) for one in offsets)
            return
        offset = lines.seek(start)
        while offset < end and (line := lines.readline(LINE_BYTES_MAX)):
            if is_start and len(line) < LINE_BYTES_MAX:
                yield offset, line
            offset, is_start = offset + len(line), line.endswith(b"\n")


def each_row(agent: str, path: str, read: ReadLines | None = None) -> Iterator[Row]:
    """Yield the events of a whole transcript file, or of the lines that ``read`` chooses, not redacted.

    It raises like :func:`each_line`.
    """
    form = sessions_of(agent)
    if form.database_name:
        yield from database_of(agent, path).each_row(path)
        return
    parse = form.parse
    for line in read(path) if read else (line for _, line in each_line(path)):
        for one in line.splitlines():
            try:
                yield from parse(one)
            except BadLine:
                yield from _salvaged(parse, one)


def read_new(
    found: TranscriptFile,
    position: ReadPosition | None,
    budget_bytes: int,
    redact: Redact,
    place_of: PlaceOf = read_place,
    brief: bool = False,
    old_ms: int = 0,
) -> ReadOutcome | None:
    """Read the new lines of one transcript.

    Args:
        found: The file as last scanned.
        position: Position of the last reading, or None.
        budget_bytes: Number of bytes after which to stop at the end of a line.
        redact: Removes secrets and personal data from stored texts.
        place_of: Finds the project of a folder.
        brief: Leave out of the state what only the list of sessions needs.
        old_ms: A transcript that ends before this time gets no activity from this reading.

    Returns:
        The result, or None if the file cannot be opened or is not a regular file.
    """

    def freeze(reducer: TranscriptReducer) -> TranscriptState:
        """Return the state to store, with the project that the session had while its repository was there."""
        place = place_of(reducer.folder)
        before = position.state.project if position and position.state.folder == reducer.folder else None
        reducer.project = place.project if place.present else before or place.project
        if (reducer.last_ms or 0) < old_ms:
            reducer.tracker.activity.discard()
        return reducer.freeze(redact, brief=brief)

    if sessions_of(found.agent).database_name:
        return _read_messages(found, position, budget_bytes, freeze)
    with open_transcript(found.path) as file:
        try:
            return None if file is None else _read(file, found, position, budget_bytes, freeze, brief)
        except OSError:
            return None


def read_first(
    found: TranscriptFile,
    outdated: ReadPosition | None = None,
    *,
    budget_bytes: int,
    redact: Redact,
    place_of: PlaceOf,
    brief_before_ms: int,
) -> ReadOutcome | None:
    """Read a transcript from its start; briefly if it is small and older than a time, since redacting texts takes as
    long as the rest.
    """
    if brief_before_ms and found.inode != 0 and found.size <= BRIEF_BYTES_MAX and not found.path.endswith(".zst"):
        read = read_new(found, outdated, budget_bytes, redact, place_of, brief=True)
        if read is not None and read.position.last_ms < brief_before_ms:
            return read
    return read_new(found, outdated, budget_bytes, redact, place_of, False, brief_before_ms)


@contextmanager
def open_transcript(path: str) -> Iterator[BinaryIO | None]:
    """Open a transcript for a block, also one that Codex has compressed, as it does after some days.

    Yields:
        The file, or None if it is not a regular file that can be read.

    Raises:
        BadLine: The compressed file is damaged.
    """
    handle = open_regular(path)
    if handle is None:
        yield None
        return
    with io.FileIO(handle) as file:
        if not path.endswith(".zst"):
            yield file
            return
        try:
            yield cast("BinaryIO", zstd.ZstdFile(file))
        except (zstd.ZstdError, EOFError) as error:
            raise BadLine(f"the compressed file is damaged: {error}") from None


def read_end(path: str, bytes_max: int, end_bytes: int = sys.maxsize) -> bytes:
    """Read the last bytes of a transcript, or of its first ``end_bytes``; empty if it cannot be read."""
    try:
        with open_transcript(path) as file:
            if file is None:
                return b""
            end = file.seek(PACKED_BYTES_MAX) if isinstance(file, zstd.ZstdFile) else file.seek(0, os.SEEK_END)
            start = max(0, min(end, end_bytes) - bytes_max)
            return _at(file, start, min(bytes_max, end_bytes - start))
    except (OSError, BadLine):
        return b""


def _read_messages(
    found: TranscriptFile, position: ReadPosition | None, budget_bytes: int, freeze: _Freeze
) -> ReadOutcome | None:
    """Read on in a session of opencode's database; offset and tail are the time and id of its last settled message."""
    fresh = position is None or position.state.version != VERSION
    start = _START if fresh or position is None else position
    progress = _Progress(TranscriptReducer(found.agent, start.state, helper=found.helper), TIME.high)
    database = database_of(found.agent, found.path)
    read = database.read_after(found.path, (start.offset, start.tail), budget_bytes, progress.apply)
    if read is None:
        return None
    position = ReadPosition(
        found.path,
        found.agent,
        *_session_of(found, progress.reducer),
        0,
        0,
        0 if read.more else found.size,
        found.mtime_ns,
        read.cursor[0],
        False,
        0,
        b"",
        read.cursor[1],
        start.bad + read.bad,
        0,
        progress.reducer.last_ms or 0,
        freeze(progress.reducer),
    )
    return progress.outcome(position, fresh, read.bytes_read, read.messages, read.more)


def _read(
    file: BinaryIO,
    found: TranscriptFile,
    position: ReadPosition | None,
    budget_bytes: int,
    freeze: _Freeze,
    brief: bool,
) -> ReadOutcome:
    status = os.fstat(file.fileno())
    head = _at(file, 0, HEAD_BYTES)
    checked = len(head)
    fresh = position is None or not _continues(file, status, position, head)
    if not fresh and position is not None:
        checked += min(position.offset, TAIL_BYTES)
    start = _START if fresh or position is None else position
    latest_ms = max(status.st_mtime_ns, status.st_ctime_ns) // 1_000_000 + AHEAD_MS_MAX
    reducer = TranscriptReducer(found.agent, start.state, helper=found.helper)
    progress = _Progress(reducer, latest_ms)
    skimmer = sessions_of(found.agent).skimmer(reducer.tracker.skimmed, progress.count) if brief else None
    progress.skimmer = skimmer
    sidecar = _sidecar(found)
    if sidecar:  # Before the lines for its working folder, and after them because it is newer.
        progress.apply(sidecar)
    offset, skipping, count, more = _read_lines(file, start.offset, start.skipping, progress, budget_bytes)
    if sidecar:
        progress.apply(sidecar)
    more = more and not (offset >= PACKED_BYTES_MAX and isinstance(file, zstd.ZstdFile))
    moment_ms = (
        max(start.last_ms, progress.last_ms, reducer.last_ms or 0, skimmer.last_ms() if skimmer else 0)
        or status.st_mtime_ns // 1_000_000
    )
    session, helper = _session_of(found, reducer)
    tail_bytes = min(offset, TAIL_BYTES)
    position = ReadPosition(
        path=found.path,
        agent=found.agent,
        session=session,
        helper=helper,
        device=status.st_dev,
        inode=_inode(status),
        size=offset if more else status.st_size,
        mtime_ns=status.st_mtime_ns,
        offset=offset,
        skipping=skipping,
        head_bytes=len(head),
        head=_hash(head),
        tail=_hash(_at(file, offset - tail_bytes, tail_bytes)),
        bad=start.bad + progress.bad,
        oversized=start.oversized + progress.oversized,
        last_ms=moment_ms,
        state=freeze(reducer),
    )
    outcome = progress.outcome(position, fresh, count + checked + tail_bytes, progress.lines, more)
    progress.skimmer = None  # Ends a reference cycle.
    return outcome


def _sidecar(found: TranscriptFile) -> Row | None:
    form = sessions_of(found.agent)
    path = form.sidecar_of(found.path)
    return form.parse_sidecar(read_end(path, SIDECAR_BYTES_MAX), found.session) if path else None


def _continues(file: BinaryIO, status: os.stat_result, position: ReadPosition, head: bytes) -> bool:
    """Return whether the file still starts with the content that was read before."""
    shorter = status.st_size < position.offset and not isinstance(file, zstd.ZstdFile)
    if shorter or len(head) < position.head_bytes or _inode(status) != position.inode:
        return False
    if _hash(head[: position.head_bytes]) != position.head or position.state.version != VERSION:
        return False
    tail_bytes = min(position.offset, TAIL_BYTES)
    return _hash(_at(file, position.offset - tail_bytes, tail_bytes)) == position.tail


def _read_lines(
    file: BinaryIO, start: int, skipping: bool, progress: _Progress, budget_bytes: int
) -> tuple[int, bool, int, bool]:
    """Read blocks and process their complete lines; at least one line, whatever the budget.

    Returns:
        Offset after the last processed line, whether it is inside a line being skipped, number of bytes read, and
        whether the file continues.
    """
    file.seek(start)
    offset, count, rest, more = start, 0, b"", True
    while offset == start or (count < budget_bytes and len(progress.answers) < ANSWERS_MAX):
        block = file.read(max(BLOCK_BYTES, len(rest)))
        if not block:
            more = False
            break
        count += len(block)
        if skipping:
            end = block.find(b"\n")
            if end < 0:
                offset += len(block)
                continue
            progress.skip(block[max(0, end - 4096) : end])
            offset += end + 1
            block, skipping = block[end + 1 :], False
        offset += len(rest) + len(block)
        lines = io.BytesIO(rest + block).readlines()  # Several times as fast as split.
        if len(lines) == 1 and b"}\r{" in lines[0]:
            lines = lines[0].splitlines(keepends=True)
        rest = lines.pop() if lines and not block.endswith(b"\n") else b""
        offset -= len(rest)
        progress.take(lines)
        if len(rest) > LINE_BYTES_MAX:
            offset += len(rest)
            rest, skipping = b"", True
    if not skipping and _take_last(rest, progress):
        offset += len(rest)
    return offset, skipping, count, more


def _take_last(rest: bytes, progress: _Progress) -> bool:
    """Process a last line without a newline if it is complete; part of a record is never valid JSON."""
    if not rest.rstrip().endswith(b"}"):
        return False
    try:
        load_object_untrusted(rest)
    except BadLine:
        return False
    progress.take([rest])
    return True


def _session_of(found: TranscriptFile, reducer: TranscriptReducer) -> tuple[str, bool]:
    """Return the session that a file belongs to, and whether it is a helper's; from the path if possible, else from its
    lines.
    """
    session = reducer.parent or found.session or reducer.session
    if not session:
        session = reducer.session = _resumed_session(found)
    return (session or "unknown")[:64], found.helper or reducer.parent is not None


def _resumed_session(found: TranscriptFile) -> str | None:
    """Find the session of a file that names none, in the files that it continues."""
    form = sessions_of(found.agent)
    pattern = form.earlier_files(found.path)
    for other in glob.iglob(pattern) if pattern else ():
        with suppress(BadLine), open_transcript(other) as file:
            rows = form.parse((file.read(HEAD_BYTES) if file else b"").partition(b"\n")[0])
            if rows and rows[0].session:
                return rows[0].session
    return None


def _at(file: BinaryIO, offset: int, count: int) -> bytes:
    file.seek(offset)
    return file.read(count)


def _hash(data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=16).digest()


def _inode(status: os.stat_result) -> int:
    return status.st_ino & (1 << 63) - 1
