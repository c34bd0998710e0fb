"""Finds the events of a conversation that may have some words, in the raw bytes of its transcripts.

Parsing takes ten times as long as this, and redacting a thousand times. A candidate may lack its words, or have them
only in a secret; but no event whose redacted text has them is missed.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from node.base.agents.formats import sessions_of
from node.base.agents.transcript import LINE_BYTES_MAX, Row
from node.sessions.conversations import Source
from node.sessions.search.query import Message, folded_text, may_change, messages_of
from node.sessions.show.turns import visible
from node.sessions.transcripts.reader import BLOCK_BYTES, PACKED_BYTES_MAX, each_row, open_transcript

BATCH_BYTES = 4 << 20
"""Bytes of candidates that are in memory at a time."""
_ESCAPE = rb"\\[ub]|\x7f"
"""In a line of JSON, a character in another spelling, or a hidden one that may stand inside a word."""
_ESCAPE_ID = 0
_RETURN = ord("\r")
CPU_INFO = "/proc/cpuinfo"


def literal(text: str) -> bytes:
    """Return the pattern that matches a text, whatever the case of its ASCII letters."""
    return b"(?i:%s)" % b"".join(b"\\x%02x" % byte for byte in text.encode())


class _Patterns:
    """Regular expressions that are all searched in one pass. For one thread at a time."""

    def __init__(self, patterns: Sequence[bytes], *, once: bool) -> None:
        import hyperscan  # A node that never searches saves its memory.

        flags = hyperscan.HS_FLAG_SINGLEMATCH if once else 0
        self._database = hyperscan.Database()
        self._database.compile(list(patterns), ids=list(range(len(patterns))), flags=flags)

    def indexes(self, data: bytes) -> set[int]:
        found: set[int] = set()
        self._database.scan(data, lambda index, _start, _end, _flags, _context: found.add(index))
        return found

    def ends(self, data: bytes) -> list[int]:
        found: list[int] = []
        self._database.scan(data, lambda _index, _start, end, _flags, _context: found.append(end))
        return sorted(found)


class _SlowPatterns:
    """The same for a machine that cannot run hyperscan."""

    def __init__(self, patterns: Sequence[bytes]) -> None:
        self._patterns = [re.compile(pattern) for pattern in patterns]

    def indexes(self, data: bytes) -> set[int]:
        return {index for index, pattern in enumerate(self._patterns) if pattern.search(data)}

    def ends(self, data: bytes) -> list[int]:
        return sorted(match.end() for pattern in self._patterns for match in pattern.finditer(data))


def _compile(patterns: Sequence[bytes], *, once: bool) -> _Patterns | _SlowPatterns:
    if not _lacks_sse4():
        with suppress(ImportError):
            return _Patterns(patterns, once=once)
    return _SlowPatterns(patterns)


def _lacks_sse4() -> bool:
    """Check for an x86 processor such as QEMU's default one, on which hyperscan would end the node with SIGILL."""
    with suppress(OSError), open(CPU_INFO, "rb") as file:
        for line in file:
            if line.startswith(b"flags"):
                return not {b"sse4_2", b"popcnt"} <= set(line.split())
    return False


@dataclass(slots=True)
class Candidate:
    """An event, with the numbers of the patterns that its text may match."""

    found: set[int]
    size: int
    parse: Callable[[], list[Message]]
    _messages: list[Message] | None = None

    def messages(self) -> list[Message]:
        """Return its messages, not redacted."""
        if self._messages is None:
            self._messages = self.parse()
        return self._messages


class Batch(NamedTuple):
    """A part of a conversation: the number of its events with a message, and the candidates among them."""

    length: int
    candidates: list[Candidate]


class Transcript(NamedTuple):
    """A conversation, the period that is searched, and the time of messages that state none."""

    source: Source
    period_ms: range
    last_ms: int


@dataclass(slots=True)
class Finder:
    """Finds candidates for one search. For one thread at a time.

    Attributes:
        patterns: Regular expressions for a text in JSON. They are numbered from 1.
        check: Called often, to end the work by an exception.
    """

    patterns: Sequence[bytes]
    check: Callable[[], None]
    _compiled: _Patterns | _SlowPatterns = field(init=False)
    _marks: dict[bytes, _Patterns | _SlowPatterns] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._compiled = _compile([_ESCAPE, *self.patterns], once=True)

    def found_in(self, message: Message) -> set[int]:
        """Return the numbers of the patterns that a message matches before it is redacted."""
        line = _as_json(message.text)
        found = self._compiled.indexes(line)
        if _ESCAPE_ID in found or may_change(line):
            # Only the text that is not folded shows where the parts of a camel-case word begin.
            found = self._compiled.indexes(_as_json(f"{visible(message.text)} {folded_text(message.text)}"))
        return found - {_ESCAPE_ID}

    def each_batch(self, transcript: Transcript) -> Iterator[Batch]:
        """Yield a conversation in parts, oldest first.

        Raises:
            OSError: A transcript cannot be read.
            BadLine: It is damaged.
        """
        form = sessions_of(transcript.source.agent)
        # Where a line can replace an earlier one, only the parser knows which counts.
        is_raw = transcript.source.paths and form.message_mark and not form.rewrites
        length, size = 0, 0
        candidates = []
        for candidate in self._of_lines(transcript) if is_raw else self._of_rows(transcript):
            length += 1
            if candidate is not None:
                candidates.append(candidate)
                size += candidate.size
            if size >= BATCH_BYTES:
                yield Batch(length, candidates)
                length, size, candidates = 0, 0, []
        yield Batch(length, candidates)

    def _of_rows(self, transcript: Transcript) -> Iterator[Candidate | None]:
        for row in transcript.source.rows():
            self.check()
            if messages := _messages_in(transcript, row):
                yield self._of_messages(messages)

    def _of_messages(self, messages: list[Message]) -> Candidate | None:
        found = {number for message in messages for number in self.found_in(message)}
        if not found:
            return None
        return Candidate(found, sum(len(message.text) for message in messages), lambda: messages)

    def _of_lines(self, transcript: Transcript) -> Iterator[Candidate | None]:
        form = sessions_of(transcript.source.agent)
        if form.message_mark not in self._marks:
            self._marks[form.message_mark] = _compile([form.message_mark], once=False)
        for path in transcript.source.paths:
            for block in _each_block(path):
                self.check()
                for line in _lines_at(block, self._marks[form.message_mark].ends(block)):
                    if form.lacks_message(line):
                        continue
                    found = self._compiled.indexes(line)
                    if _ESCAPE_ID in found or may_change(line):
                        yield self._of_messages(_parse(transcript, line))
                    elif found:
                        yield Candidate(found, len(line), partial(_parse, transcript, line))
                    else:
                        yield None


def _as_json(text: str) -> bytes:
    return json.dumps([text], ensure_ascii=False).encode(errors="backslashreplace")


def _messages_in(transcript: Transcript, row: Row) -> list[Message]:
    # Commands count only from transcripts, which a task with variables does not show.
    messages = messages_of(row, transcript.last_ms, commands=bool(transcript.source.paths))
    return [message for message in messages if message.at_ms in transcript.period_ms]


def _parse(transcript: Transcript, line: bytes) -> list[Message]:
    source = transcript.source
    rows = (source.as_given(row) for row in each_row(source.agent, "", lambda _: [line]) if not row.helper)
    return [message for row in rows for message in _messages_in(transcript, row)]


def _each_block(path: str) -> Iterator[bytes]:
    """Yield a transcript in blocks of whole lines; lines that are too long are left out, as everywhere."""
    with open_transcript(path) as file:
        if file is None:
            if os.path.exists(path) and not os.access(path, os.R_OK):
                raise PermissionError(path)
            return
        start: list[bytes] = []
        start_bytes = 0
        while block := file.read(BLOCK_BYTES):
            end = block.rfind(b"\n") + 1
            if end:
                if start_bytes + block.find(b"\n") < LINE_BYTES_MAX:
                    yield b"".join([*start, memoryview(block)[:end]])
                else:
                    yield block[block.find(b"\n") : end]
                start, start_bytes = [], 0
            start_bytes += len(block) - end
            start = [*start, block[end:]] if start_bytes < LINE_BYTES_MAX else []
            if path.endswith(".zst") and file.tell() >= PACKED_BYTES_MAX:
                return
        yield b"".join(start)


def _lines_at(block: bytes, offsets: list[int]) -> Iterator[bytes]:
    """Yield once each line that has one of some ascending offsets."""
    end = 0
    for offset in offsets:
        if offset > end:
            start = block.rfind(b"\n", 0, offset) + 1
            end = block.find(b"\n", offset) + 1 or len(block)
            line = block[start:end]
            if _RETURN in line:
                yield from line.splitlines()
            else:
                yield line
