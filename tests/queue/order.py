"""The order of the queue. No I/O."""

from __future__ import annotations

import hashlib
import re
import zlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import zip_longest

from tests.queue.memory import Memory
from tests.queue.rooms import is_test_file, rooms_of
from tests.queue.runs import FOLDERS, folder_of

SHARDS = 16
"""Parts into which the workflow divides the queue, to run them side by side."""


@dataclass(frozen=True)
class Queue:
    """Test files in their order.

    Attributes:
        rooms: The changed rooms.
        concerned: The changed test files, and those of the changed rooms.
    """

    files: list[str]
    rooms: list[str]
    concerned: set[str]


def shard_of(file: str) -> int:
    """Return a file's shard, from 1. It depends on the path alone, so a new file moves no other."""
    return zlib.crc32(file.encode()) % SHARDS + 1


def _words(path: str) -> set[str]:
    return set(re.split(r"[/_.]", path)) - {"node", "py"}


def _nearest_first(room: str, files: Sequence[str], changed: Sequence[str]) -> list[str]:
    """List a room's files, first those whose paths share the most words with one that changed there."""
    changed_words = [_words(path) for path in changed if room in rooms_of(path)]

    def shared_words(file: str) -> int:
        words = _words(file) - {room, "tests"}
        return max(len(words & other) for other in changed_words)

    return sorted((file for file in files if room in rooms_of(file)), key=shared_words, reverse=True)


def make_queue(files: Sequence[str], changed: Iterable[str], memory: Memory, commit: str) -> Queue:
    """Order the files: last failures, changed files, those of changed rooms, and then by the age of their last pass."""
    changed = set(changed)
    sources = [path for path in changed if not is_test_file(path)]
    rooms = sorted({room for path in sources for room in rooms_of(path)})

    def oldest_then_quickest(file: str) -> tuple[float, float, int]:
        record = memory.of(file)
        return record.passed_at, record.time_s, -FOLDERS.index(folder_of(file))

    def oldest_then_by_lot(file: str) -> tuple[float, bytes]:
        # By lot, so that a machine without a memory does not always miss the same files.
        return memory.of(file).passed_at, hashlib.sha256(f"{commit}{file}".encode()).digest()

    ranked = sorted(files, key=oldest_then_quickest)
    failed = [file for file in ranked if memory.of(file).has_failed]
    edited = [file for file in ranked if file in changed]
    by_room = [_nearest_first(room, ranked, sources) for room in rooms]
    # The rooms take turns, so that a large one does not use up the time of the others.
    of_rooms = [file for turn in zip_longest(*by_room) for file in turn if file]
    rest = sorted(files, key=oldest_then_by_lot)
    return Queue(list(dict.fromkeys([*failed, *edited, *of_rooms, *rest])), rooms, {*edited, *of_rooms})
