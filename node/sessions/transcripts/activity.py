"""Activity of a transcript: its latest calls, replies and minutes of work, from which the health checks are computed.

They are stored with the transcript's state, as packed numbers and checksums without any output. A reading only queues
what it sees and folds it at its end, so that a long or old transcript costs next to nothing.
"""

from __future__ import annotations

import re
import struct
from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated, NamedTuple

from hive.observation.command_kinds import checksum
from hive.observation.tracker import Checksum
from hive.shell.pattern import tool_name
from mesh.base.codec import Count, Range, Size
from node.base.agents.transcript import MODELS_MAX, TokenUsage, ToolResult, fit
from node.sessions.transcripts.stored_text import redacted_line

CALLS_MAX = 32
"""Latest tool calls of a transcript among which repeats are counted."""
REPLIES_MAX = 10
"""Latest replies of a transcript whose cache hits are counted."""
MINUTES_MAX = 120
"""Latest minutes with a reply whose tokens are remembered for a transcript."""
QUEUED_MAX = 4_096
"""Latest lines with token usage that one reading takes into the activity."""
REPEATS = 3
"""Number of equal calls with equal results that make a loop, or rereads."""
LABEL_BYTES_MAX = 64
"""Bytes of a repeated call's description; the rest is cut off."""
CACHEABLE_TOKENS = 1_024
"""Size of the smallest request that Anthropic and OpenAI cache."""
MINUTE_MS = 60_000

_CALL, _REPLY, _MINUTE = struct.Struct(">QIIB"), struct.Struct(">QQQ"), struct.Struct(">IB5I")
_NUMBER = Range(0, 1 << 53)
_ENDS_CHARS = 1_000
_VARYING = re.compile(r"\A(?:(?:Chunk ID|Wall time|Original token count|Process exited|Exit code:|Output:).*\n)+")
_NOISE = re.compile(r"\b(?:0x)?[0-9a-f]{7,}\b|[0-9]+(?:[.:][0-9]+)+|[0-9]+ ?[mµn]?s\b|[0-9]{4,}|/tmp/\S+")
"""Parts of an error that differ between two runs: addresses, ids, times and temporary files."""
_READER = re.compile(r"(?:(?:/\S*/)?(?:ba|z)?sh -l?c )?(?:cat|head|nl|sed -n) [^<>;&]*\Z")
_UNCHANGED = re.compile(r".{0,40}unchanged since (?:your )?last read", re.IGNORECASE)
"""Claude Code's answer in place of a file that is still in the context."""
_READ_FIRST = ("<tool_use_error>File has not been read yet", "<tool_use_error>File has been modified since read")
"""Claude Code's answers to each edit of a batch that needs a Read first, which is routine."""


class Result(IntEnum):
    """Kinds of finished calls."""

    OTHER = 0
    READ = 1
    FAILED = 2
    MISSED = 3
    """A lookup that failed, which is no error by itself."""


class Call(NamedTuple):
    """A finished call, with the checksums of its main argument and of its error or of the text that it read."""

    at_ms: int
    mark: int
    output: int
    result: int


class Reply(NamedTuple):
    """A request that could have been cached: its tokens, and how many of them came from the cache."""

    at_ms: int
    sent: int
    cached: int


class Minute(NamedTuple):
    """Tokens of one model, by its index, in one minute since 1970."""

    minute: int
    model: int
    input: int
    output: int
    cache_read: int
    write_5m: int
    write_1h: int


@dataclass(frozen=True, slots=True)
class Label:
    """Redacted description of a call that was repeated."""

    mark: Checksum
    text: Annotated[str, Size(0, LABEL_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class Activity:
    """Stored activity; the packed lists have the oldest first.

    Attributes:
        finished: Number of all calls.
        failed: Number of those that failed.
        message: Checksum of the id of the last reply, which further lines may repeat with higher counts.
        counted: The five counts of that reply so far.
    """

    calls: Annotated[bytes, Size(0, CALLS_MAX * _CALL.size)] = b""
    replies: Annotated[bytes, Size(0, REPLIES_MAX * _REPLY.size)] = b""
    minutes: Annotated[bytes, Size(0, MINUTES_MAX * _MINUTE.size)] = b""
    models: Annotated[tuple[Annotated[str, Size(0, 800)], ...], Count(MODELS_MAX)] = ()
    labels: Annotated[tuple[Label, ...], Count(CALLS_MAX)] = ()
    finished: Annotated[int, _NUMBER] = 0
    failed: Annotated[int, _NUMBER] = 0
    message: Checksum = 0
    counted: Annotated[tuple[Annotated[int, _NUMBER], ...], Count(5)] = ()

    def last_calls(self) -> list[Call]:
        """Return the latest calls."""
        return list(map(Call._make, _unpacked(_CALL, self.calls)))

    def last_replies(self) -> list[Reply]:
        """Return the latest replies, without the first of the transcript, for which no cache can exist."""
        return list(map(Reply._make, _unpacked(_REPLY, self.replies)))

    def last_minutes(self) -> list[Minute]:
        """Return the latest minutes of work."""
        return [one for one in map(Minute._make, _unpacked(_MINUTE, self.minutes)) if one.model < len(self.models)]


NO_ACTIVITY = Activity()


def _unpacked(form: struct.Struct, data: bytes) -> Iterable[tuple[int, ...]]:
    return form.iter_unpack(data[: len(data) - len(data) % form.size])


class ActivityRecorder:
    """Collects the calls and replies of one reading.

    Attributes:
        usages: Time, usage and model of each line that has a usage, and whether that is a running total.
    """

    def __init__(self, state: Activity) -> None:
        self.usages: deque[tuple[int | None, TokenUsage, str | None, bool]] = deque(maxlen=QUEUED_MAX)
        self._state = state
        self._calls: deque[tuple[int, str, str, int, str, bool, bool]] = deque(maxlen=CALLS_MAX)
        self._finished, self._failed = state.finished, state.failed

    def called(self, tool: str, subject: str, mark: int, result: ToolResult, at_ms: int, failed: bool) -> None:
        """Take a call that ran to its end.

        Args:
            tool: The agent's name of the tool.
            subject: Its main argument, which is redacted if the call was open at the end of the last reading.
            mark: Checksum of the argument as it was written; 0 if there was none.
            result: Its result.
            at_ms: Time of the result.
            failed: It counts as an error, whatever its exit status.
        """
        text = result.output or result.text
        if text.startswith(_READ_FIRST):
            return
        ends = text if len(text) <= 2 * _ENDS_CHARS else text[:_ENDS_CHARS] + text[-_ENDS_CHARS:]
        self._calls.append((at_ms, tool, subject, mark, ends, failed, result.failed))
        self._finished += 1
        self._failed += failed

    def discard(self) -> None:
        """Drop what this reading has queued."""
        self._calls.clear()
        self.usages.clear()

    def freeze(self, redact: Callable[[str], str]) -> Activity:
        """Return the activity to store."""
        old = self._state
        if not self._calls and not self.usages:
            return old
        calls, labels = self._fold_calls(redact)
        tokens = _Tokens(old)
        for queued in self.usages:
            tokens.add(*queued)
        minutes = (
            _MINUTE.pack(*key, *(min(count, 0xFFFF_FFFF) for count in counts))
            for key, counts in sorted(tokens.minutes.items())[-MINUTES_MAX:]
        )
        replies = b"".join(_REPLY.pack(*reply) for reply in tokens.replies)
        counts = self._finished, self._failed, tokens.message, tokens.counted
        return Activity(
            b"".join(_CALL.pack(*call) for call in calls),
            replies,
            b"".join(minutes),
            tuple(tokens.models),
            labels,
            *counts,
        )

    def _fold_calls(self, redact: Callable[[str], str]) -> tuple[list[Call], tuple[Label, ...]]:
        calls, named = self._state.last_calls(), {}
        for at_ms, tool, subject, written, output, failed, refused in self._calls:
            name = tool_name(tool)
            mark, result, content = (written or checksum(subject)) ^ checksum(name), Result.OTHER, 0
            if failed or refused:
                result, content = (
                    Result.FAILED if failed else Result.MISSED,
                    checksum(_NOISE.sub("", _VARYING.sub("", output))),
                )
            elif name == "Read" or (name == "Bash" and _READER.match(subject)):
                result, content = Result.READ, checksum(_VARYING.sub("", output))
                if _UNCHANGED.match(output):
                    content = next((call.output for call in reversed(calls) if call.mark == mark), content)
            calls.append(Call(max(0, at_ms), mark, content, result))
            named[mark] = subject if name == "Bash" else f"{name} {subject}"
        calls = calls[-CALLS_MAX:]
        counts = Counter((call.mark, call.output) for call in calls if call.result != Result.OTHER)
        repeated = sorted({mark for (mark, _), count in counts.items() if count >= REPEATS})
        known = {label.mark: label.text for label in self._state.labels}
        return calls, tuple(Label(mark, known.get(mark) or _label(named.get(mark), redact)) for mark in repeated)


def _label(text: str | None, redact: Callable[[str], str]) -> str:
    return fit(redacted_line(text, None, 2 * LABEL_BYTES_MAX, redact) or "", LABEL_BYTES_MAX)


class _Tokens:
    """Sums the usage of replies by minute; a line that repeats a reply, or has running totals, adds only what has
    grown.
    """

    def __init__(self, state: Activity) -> None:
        self.models, self.message, self.counted = list(state.models), state.message, state.counted
        self.minutes: dict[tuple[int, int], Sequence[int]] = {
            (one.minute, one.model): one[2:] for one in state.last_minutes()
        }
        self.replies = deque(state.last_replies(), REPLIES_MAX)

    def add(self, at_ms: int | None, usage: TokenUsage, model: str | None, total: bool) -> None:
        counts: tuple[int, ...] = usage.counts
        message, before = checksum(usage.message_id), self.counted
        again = message == self.message and len(before) == len(counts)
        if again and counts == before:
            return
        self.message, self.counted = message, tuple(map(max, counts, before)) if again else counts
        if again:
            counts = tuple(new - old for new, old in zip(self.counted, before, strict=True))
        if at_ms is None or at_ms <= 0 or (total and not again):  # The first total may be that of a long history.
            return
        if before and (total or not again) and (sent := sum(counts) - counts[1]) >= CACHEABLE_TOKENS:
            self.replies.append(Reply(at_ms, sent, counts[2]))
        name = fit(usage.model or model or "unknown", 800)
        if name not in self.models and len(self.models) < MODELS_MAX:
            self.models.append(name)
        if name in self.models:
            key = at_ms // MINUTE_MS, self.models.index(name)
            known = self.minutes.get(key)
            self.minutes[key] = tuple(map(int.__add__, known, counts)) if known else counts
