"""Reads the new lines of a transcript, from the position of the last reading, in blocks and with limited memory.

A replaced file is recognised by its inode and by hashes of its first bytes and of the last bytes read. If one of them
differs, or the file has become shorter, it is read again from the start. All functions block and run in a worker
thread.
"""

from __future__ import annotations

import hashlib
import os
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import BinaryIO, cast

from mesh.base.clock import parse_rfc3339_ms
from node.agents.formats import FORMATS
from node.agents.transcript import LINE_BYTES_MAX, BadLine, Row, TokenUsage, salvage
from node.sessions.store import ReadPosition
from node.sessions.transcript_state import PromptOutcome, Redact, TranscriptReducer, TranscriptState
from node.system.files import open_plain

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

BLOCK_BYTES = 1 << 20
HEAD_BYTES = 1_024
TAIL_BYTES = 64
ANSWERS_MAX = 1_000
"""Permission answers read from one file at a time; the rest of the file is read in the next pass."""
PACKED_BYTES_MAX = 1 << 30
"""Unpacked bytes that are read of a transcript that Codex has compressed; the rest is ignored."""

_STAMP = re.compile(rb'"timestamp" ?: ?"([^"]{10,40})"')


@dataclass(frozen=True, slots=True)
class TranscriptFile:
    """A transcript file on disk.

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


@dataclass(frozen=True, slots=True)
class ReadOutcome:
    """Result of reading one file.

    Attributes:
        bytes_read: Bytes read from disk.
        more: The file has more to read than the budget allowed.
    """

    position: ReadPosition
    fresh: bool
    usages: tuple[TokenUsage, ...]
    answers: tuple[PromptOutcome, ...]
    bytes_read: int
    lines: int
    more: bool


@dataclass(slots=True)
class _Progress:
    """Intermediate results while one file is read."""

    reducer: TranscriptReducer
    parse: Callable[[bytes], Sequence[Row]]
    usages: dict[str, TokenUsage] = field(default_factory=dict)
    answers: list[PromptOutcome] = field(default_factory=list)
    lines: int = 0
    bad: int = 0
    oversized: int = 0
    last_ms: int = 0

    def take(self, line: bytes) -> None:
        """Process a complete line; an invalid one is counted, and a complete record after an incomplete one is used."""
        if not line.strip():
            return
        self.lines += 1
        rows, valid = _parse_line(self.parse, line)
        self.bad += not valid
        for row in rows:
            self._apply(row)

    def _apply(self, row: Row) -> None:
        answer = self.reducer.apply(row)
        if answer is not None:
            self.answers.append(answer)
        if self.reducer.counts(row) and row.usage is not None:
            known = self.usages.get(row.usage.message_id)
            if known is None or row.usage.output >= known.output:
                self.usages[row.usage.message_id] = row.usage

    def skip(self, ends: bytes) -> None:
        """Count a line that is too long; its time is read if it is near the start or end of the line."""
        self.oversized += 1
        self.lines += 1
        for stamp in _STAMP.findall(ends):
            self.last_ms = max(self.last_ms, parse_rfc3339_ms(stamp.decode(errors="replace")) or 0)


def _parse_line(parse: Callable[[bytes], Sequence[Row]], line: bytes) -> tuple[Sequence[Row], bool]:
    """Return the events of a line and whether it is valid; of an invalid one, those of a complete record at its end."""
    with suppress(BadLine):
        return parse(line), True
    for part in salvage(line):
        with suppress(BadLine):
            rows = parse(part)
            if rows and rows[0].at_ms is not None:
                return rows, False
    return (), False


def last_rows(agent: str, path: str, bytes_max: int) -> list[Row]:
    """Read the events in the last bytes of a transcript, oldest first and not redacted; empty if it cannot be read."""
    data = read_end(path, bytes_max)
    lines = data.split(b"\n")[len(data) == bytes_max :]
    return [row for line in lines for row in _parse_line(FORMATS[agent].parse, line)[0]]


def read_new(found: TranscriptFile, position: ReadPosition | None, budget_bytes: int, redact: Redact) -> ReadOutcome | None:
    """Read the new lines of one transcript.

    Args:
        found: The file as last scanned.
        position: Position of the last reading, or None.
        budget_bytes: Number of bytes after which to stop at the end of a line.
        redact: Removes secrets and personal data from stored texts.

    Returns:
        The result, or None if the file cannot be opened or is not a regular file.
    """
    with open_transcript(found.path) as file:
        try:
            return None if file is None else _read(file, os.fstat(file.fileno()), found, position, budget_bytes, redact)
        except OSError:
            return None


@contextmanager
def open_transcript(path: str) -> Iterator[BinaryIO | None]:
    """Open a transcript for a block, also one that Codex has compressed, as it does after some days.

    Yields:
        The file, or None if it is not a regular file that can be read.

    Raises:
        BadLine: The compressed file is damaged.
    """
    handle = open_plain(path)
    if handle is None:
        yield None
        return
    with open(handle, "rb", buffering=0) as file:
        if not path.endswith(".zst"):
            yield file
            return
        try:
            yield cast("BinaryIO", zstd.ZstdFile(file))
        except (zstd.ZstdError, EOFError) as error:
            raise BadLine(f"the compressed file is damaged: {error}") from None


def read_end(path: str, bytes_max: int) -> bytes:
    """Read the last bytes of a transcript; empty if it cannot be read."""
    try:
        with open_transcript(path) as file:
            if file is None:
                return b""
            end = file.seek(PACKED_BYTES_MAX) if isinstance(file, zstd.ZstdFile) else file.seek(0, os.SEEK_END)
            return _at(file, max(0, end - bytes_max), bytes_max)
    except (OSError, BadLine):
        return b""


def _read(
    file: BinaryIO, status: os.stat_result, found: TranscriptFile, position: ReadPosition | None, budget_bytes: int, redact: Redact
) -> ReadOutcome:
    head = _at(file, 0, HEAD_BYTES)
    checked = len(head)
    fresh = position is None or not _continues(file, status, position, head)
    if not fresh and position is not None:
        checked += min(position.offset, TAIL_BYTES)
    start = _start(found, None if fresh else position)
    progress = _Progress(TranscriptReducer(found.agent, start.state, helper=found.helper), FORMATS[found.agent].parse)
    offset, skipping, count, more = _read_lines(file, start.offset, start.skipping, progress, budget_bytes)
    more = more and not (isinstance(file, zstd.ZstdFile) and offset >= PACKED_BYTES_MAX)
    reducer = progress.reducer
    moment_ms = max(start.last_ms, progress.last_ms, reducer.last_ms or 0) or status.st_mtime_ns // 1_000_000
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
        state=reducer.freeze(redact),
    )
    usages = tuple(_with_model(usage, reducer.model) for usage in progress.usages.values())
    return ReadOutcome(position, fresh, usages, tuple(progress.answers), count + checked + tail_bytes, progress.lines, more)


def _start(found: TranscriptFile, position: ReadPosition | None) -> ReadPosition:
    """Return the position to continue from: that of the last reading, or the start of a new file."""
    if position is not None:
        return position
    return ReadPosition(
        found.path, found.agent, "", False, 0, 0, 0, 0, 0, False, 0, b"", b"", 0, 0, 0, TranscriptState()
    )  # fmt: skip


def _continues(file: BinaryIO, status: os.stat_result, position: ReadPosition, head: bytes) -> bool:
    """Return whether the file still starts with the content that was read before."""
    shorter = status.st_size < position.offset and not isinstance(file, zstd.ZstdFile)
    if shorter or len(head) < position.head_bytes or _inode(status) != position.inode:
        return False
    if _hash(head[: position.head_bytes]) != position.head:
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
        block = file.read(BLOCK_BYTES)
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
        *lines, rest = (rest + block).split(b"\n")
        for line in lines:
            offset += len(line) + 1
            if len(line) > LINE_BYTES_MAX:
                progress.skip(line[:4096] + line[-4096:])
            else:
                progress.take(line)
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
    bad = progress.bad
    progress.take(rest)
    if progress.bad == bad:
        return True
    progress.bad, progress.lines = bad, progress.lines - 1
    return False


def _session_of(found: TranscriptFile, reducer: TranscriptReducer) -> tuple[str, bool]:
    """Return the session that a file belongs to, and whether it is a helper's; from the path if possible, else from its lines."""
    session = reducer.parent or found.session or reducer.session
    return (session or "unknown")[:64], found.helper or reducer.parent is not None


def _with_model(usage: TokenUsage, model: str | None) -> TokenUsage:
    """Add the model to a usage record without one; Codex names the model only once a turn."""
    if usage.model:
        return usage
    return TokenUsage(
        usage.message_id, model or "unknown", usage.input, usage.output, usage.cache_read, usage.write_5m, usage.write_1h
    )


def _at(file: BinaryIO, offset: int, count: int) -> bytes:
    file.seek(offset)
    return file.read(count)


def _hash(data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=16).digest()


def _inode(status: os.stat_result) -> int:
    return status.st_ino & (1 << 63) - 1
