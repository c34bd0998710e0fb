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

PROMISES = (
    "tests/process/tasks/test_walk.py",
    "tests/process/web/rights/test_effects.py",
    "tests/process/web/rights/test_local_agents.py",
    "tests/process/web/rights/test_rows.py",
    "tests/process/tasks/test_installs_differential.py",
    "tests/process/tasks/test_crash_matrix.py",
    "tests/lan/test_fleet_life.py",
    "tests/lan/test_core_alone.py",
    "tests/released/test_released.py",
    "tests/released/test_update.py",
    "tests/released/test_other_revision.py",
)
"""The tests of promises that cross all rooms. Every run begins with them, and is red unless they finish."""
SHARDS = 16
"""Parts into which the workflow divides the queue, to run them side by side."""
OLDEST_SHARE = 1 / 4
"""The part of the time that goes to the files that passed longest ago, however much has changed."""
USUAL_FILE_S = 30
"""The time that is assumed for a file without a recorded pass."""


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


def _share_time(urgent: Sequence[str], oldest: Sequence[str], memory: Memory) -> list[str]:
    """Merge two orders, so that the second has its share of the time wherever the run ends."""
    waiting = dict.fromkeys(oldest)
    merged = []
    total_s = 0.0
    oldest_s = 0.0
    while waiting:
        file = next((file for file in urgent if file in waiting), None)
        is_turn_of_oldest = file is None or oldest_s < total_s * OLDEST_SHARE
        if is_turn_of_oldest:
            file = next(iter(waiting))
        time_s = memory.of(file).time_s or USUAL_FILE_S
        total_s += time_s
        if is_turn_of_oldest:
            oldest_s += time_s
        del waiting[file]
        merged.append(file)
    return merged


def make_queue(files: Sequence[str], changed: Iterable[str], memory: Memory, commit: str) -> Queue:
    """Order the files: promises, last failures, changed files and changed rooms; between those the oldest passes."""
    promises = [file for file in PROMISES if file in files]
    files = [file for file in files if file not in PROMISES]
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
    oldest = sorted(set(files).difference(failed), key=oldest_then_by_lot)
    others = _share_time([*edited, *of_rooms], oldest, memory)
    return Queue([*promises, *failed, *others], rooms, {*edited, *of_rooms})
