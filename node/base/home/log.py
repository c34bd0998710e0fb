"""The node's log: JSON lines in rotated files of limited total size, with repeated messages and secrets removed.

All modules log through the standard library; this module decides what is written to disk.
"""

from __future__ import annotations

import json
import logging
import logging.handlers
import os
import re
import time
from collections import OrderedDict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from io import TextIOWrapper
from pathlib import Path

from mesh.base.clock import rfc3339
from mesh.base.errors import write_fault

BACKUPS = 3
"""Rotated log files kept beside the current one; each of the four may have a quarter of ``log.bytes_max``."""
LINE_BYTES_MAX = 16 * 1024
"""Bytes of one log line; of a longer text, such as a deep traceback, only the start and the end are kept."""
BURST = 3
"""Times that the same message is written within WINDOW_S; further ones are only counted."""
WINDOW_S = 60.0
"""Seconds in which a repeated message is written BURST times; further ones are counted and reported in one line."""
KINDS_MAX = 256
"""Different messages that are counted at one time; beyond it the count of the least recent one is written early."""

_SECRETS = re.compile(r"\b(hm[a-z]_)[A-Za-z0-9_\-]{6,}|(?i:\b(bearer )\s*)[A-Za-z0-9._~+/\-]{8,}=*")


def without_secrets(text: str) -> str:
    """Replace HiveMesh tokens, invites and bearer headers, in case a message contains one by mistake."""
    return _SECRETS.sub(lambda found: f"{found[1] or found[2]}[removed]", text)


@dataclass(slots=True)
class _Seen:
    """Counts of one message in the current time window."""

    since_s: float
    written: int = 0
    suppressed: int = 0


class RepeatFilter:
    """Limits how often a repeated message is written; a pure function of messages and time.

    An operation that fails every second for a week causes only BURST lines in each window, and one with the number of
    further failures.
    """

    def __init__(self) -> None:
        self._seen: OrderedDict[tuple[str, int, str], _Seen] = OrderedDict()

    def admit(self, key: tuple[str, int, str], now_s: float) -> tuple[bool, list[tuple[tuple[str, int, str], int]]]:
        """Decide whether to write one message.

        Args:
            key: The message's logger, level and template; its arguments do not matter.
            now_s: A steady clock.

        Returns:
            True if the message is to be written; and earlier messages to report first, each with the number of times
            it was suppressed.
        """
        due: list[tuple[tuple[str, int, str], int]] = []
        seen = self._seen.get(key)
        if seen is None or now_s - seen.since_s >= WINDOW_S:
            if seen is not None and seen.suppressed:
                due.append((key, seen.suppressed))
            seen = self._seen[key] = _Seen(now_s)
        self._seen.move_to_end(key)
        while len(self._seen) > KINDS_MAX:
            gone, old = self._seen.popitem(last=False)
            if old.suppressed:
                due.append((gone, old.suppressed))
        if seen.written < BURST:
            seen.written += 1
            return True, due
        seen.suppressed += 1
        return False, due

    def settle(self) -> list[tuple[tuple[str, int, str], int]]:
        """Return all suppressed messages with their numbers, when the log is closed."""
        due = [(key, seen.suppressed) for key, seen in self._seen.items() if seen.suppressed]
        self._seen.clear()
        return due


class JsonLines(logging.Formatter):
    """Formats log records as JSON lines without secrets."""

    def format(self, record: logging.LogRecord) -> str:
        """Format one record; the middle of a text over LINE_BYTES_MAX is cut out."""
        line: dict[str, object] = {
            "at": rfc3339(int(record.created * 1000)),
            "level": record.levelname.lower(),
            "room": record.name,
            "text": _cut(without_secrets(record.getMessage())),
        }
        if record.exc_info and record.exc_info[0] is not None:
            line["error"] = _cut(without_secrets(self.formatException(record.exc_info)))
        return json.dumps(line)


def _cut(text: str) -> str:
    half = LINE_BYTES_MAX // 4
    return text if len(text) <= 2 * half else f"{text[:half]} [...] {text[-half:]}"


class LogFile(logging.handlers.RotatingFileHandler):
    """Log file with mode 0600, rotated at a quarter of the total size; errors such as a full disk are ignored."""

    def __init__(self, path: Path, bytes_max: int, steady_s: Callable[[], float] = time.monotonic) -> None:
        self._repeats = RepeatFilter()
        self._steady_s = steady_s
        super().__init__(path, maxBytes=bytes_max // (BACKUPS + 1), backupCount=BACKUPS, encoding="utf-8")
        self.setFormatter(JsonLines())

    def _open(self) -> TextIOWrapper:
        handle = os.open(self.baseFilename, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW, 0o600)
        return os.fdopen(handle, "a", encoding=self.encoding)

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record unless it repeats too often, after a summary of records suppressed before."""
        write, due = self._repeats.admit((record.name, record.levelno, str(record.msg)[:200]), self._steady_s())
        for key, count in due:
            self._write_summary(key, count, record.created)
        if write:
            super().emit(record)

    def _write_summary(self, key: tuple[str, int, str], count: int, created: float) -> None:
        name, level, template = key
        record = logging.LogRecord(name, level, "", 0, "%d more like: %s", (count, template), None)
        record.created = created
        super().emit(record)

    def handleError(self, record: logging.LogRecord) -> None:
        """Ignore the error: a full disk must not stop the node, and it could not be logged anyway."""

    def close(self) -> None:
        """Write summaries of suppressed records, and close the file."""
        for key, count in self._repeats.settle():
            self._write_summary(key, count, time.time())
        super().close()


@contextmanager
def open_log(path: Path, level: str, bytes_max: int) -> Iterator[LogFile]:
    """Write everything that this process logs to the log file while the context is open.

    Args:
        path: The file, in an existing folder.
        level: ``debug``, ``info``, ``warning`` or ``error``.
        bytes_max: Total size of all log files.

    Raises:
        OurFault: The file cannot be opened.
    """
    try:
        handler = LogFile(path, bytes_max)
    except OSError as error:
        raise write_fault(f"the log file {path}", error) from None
    root = logging.getLogger()
    before = root.level
    root.addHandler(handler)
    root.setLevel(level.upper())
    try:
        yield handler
    finally:
        root.removeHandler(handler)
        root.setLevel(before)
        handler.close()
