"""Limits of a whole task for memory, processes and disk space, checked regularly by its executor.

The kernel's own limits apply to single processes, of which a task can have many, so the executor adds them up. Walking
through all processes or the task's folders takes time. It is done only when a cheap figure for the whole machine shows
that a limit may be exceeded, or now and then, and for a small share of the time only.

An executor imports this module at its start, so it imports ``os`` and nothing else.
"""

from __future__ import annotations

import os

from node.base.system.processes import LINUX, parents, stat_fields

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

CHECK_S = 0.25
SCAN_S = 5.0
WALK_S = 5.0
WALK_SHARE = 20
WALK_SLICE_ENTRIES = 4_000
ENTRIES_MAX = 5_000_000
"""Files of a task that are counted for its disk limit; further files are ignored."""
COUNTED = ("tree", "repo", "home", "tmp", "run", "shm", "kept", "guest", "double", "with")
"""Folders of a task that count for its disk limit: all that it can write to."""
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
_ROLLUP_BYTES_MAX = 4_096
"""Bytes read of a file in `/proc` with figures of the machine or of a process."""
_BLOCK_BYTES = 512


class ProcessLimits:
    """Limits of one task.

    Args:
        folder: Descriptor of the task's folder.
        memory_bytes_max: Memory of all its processes together; 0 for no limit.
        processes_max: Processes and threads; 0 for no limit.
        disk_bytes_max: Size of everything the task writes; 0 for no limit.
        now_s: Present time of a monotonic clock, in seconds.
        short_disk_bytes: If not 0, the disk limit holds only while less than this is free.
    """

    def __init__(
        self,
        folder: int,
        memory_bytes_max: int,
        processes_max: int,
        disk_bytes_max: int,
        now_s: float,
        short_disk_bytes: int = 0,
    ) -> None:
        self._folder = folder
        self._memory_bytes_max = memory_bytes_max
        self._processes_max = processes_max
        self._disk_bytes_max = disk_bytes_max
        self._short_disk_bytes = short_disk_bytes
        self._scan_s = now_s + SCAN_S
        self._fewest = count_threads()
        self._walk: Iterator[int] | None = None
        self._walk_s = now_s + WALK_S / 5
        self._walked_s = 0.0

    def exceeded(self, root: int, now_s: float, clock: Callable[[], float]) -> str:
        """Check whether the task exceeds a limit.

        Args:
            root: Pid of its executor; all descendants belong to the task.
            now_s: Present time.
            clock: Reads the clock, to measure how long the walk through the folders takes.

        Returns:
            ``memory``, ``processes`` or ``disk``, or an empty string.
        """
        if LINUX and (self._memory_bytes_max or self._processes_max) and self._should_scan(now_s):
            over = self._scan(root)
            if over:
                return over
        if self._short_disk_bytes and not is_short(self._folder, self._short_disk_bytes):
            return ""
        return "disk" if self._disk_bytes_max and self._walk_on(now_s, clock) else ""

    def _should_scan(self, now_s: float) -> bool:
        """Check whether figures of the whole machine suggest that this task exceeds a limit, or the regular scan is
        due.
        """
        threads = count_threads()
        self._fewest = min(self._fewest, threads)
        many = self._processes_max and threads - self._fewest > self._processes_max // 2
        much = self._memory_bytes_max and _used_bytes() > self._memory_bytes_max
        if not (many or much or now_s >= self._scan_s):
            return False
        self._scan_s = now_s + SCAN_S
        return True

    def _scan(self, root: int) -> str:
        above = parents()
        below, found = {root}, set[int]()
        while below:
            below = {pid for pid, parent in above.items() if parent in below}
            found |= below
        fields = [stat_fields(pid) for pid in found]
        if self._processes_max and sum(int(one[17]) for one in fields if len(one) > 21) > self._processes_max:
            return "processes"
        resident = sum(int(one[21]) for one in fields if len(one) > 21) * _PAGE_BYTES
        if (
            self._memory_bytes_max
            and resident > self._memory_bytes_max
            and sum(map(_share_bytes, found)) > self._memory_bytes_max
        ):
            return "memory"
        return ""

    def _walk_on(self, now_s: float, clock: Callable[[], float]) -> bool:
        """Continue adding up the folders by one slice, and return True if they exceed the disk limit."""
        if self._walk is None:
            if now_s < self._walk_s:
                return False
            self._walk, self._walked_s = _sizes(self._folder), 0.0
        began_s = clock()
        total = next(self._walk, None)
        self._walked_s += clock() - began_s
        if total is None:
            self._walk = None
            self._walk_s = now_s + max(WALK_S, WALK_SHARE * self._walked_s)
        return total is not None and total > self._disk_bytes_max


def count_threads() -> int:
    """Count the threads of the whole machine; 0 if the figure cannot be read."""
    try:
        return int(_first_bytes("/proc/loadavg").split()[3].split(b"/")[1])
    except (IndexError, ValueError):
        return 0


def is_short(folder: int, free_bytes_min: int) -> bool:
    """Return whether a folder's disk is known to have less free space than some amount."""
    try:
        disk = os.statvfs(folder)
    except OSError:
        return False
    return disk.f_blocks > 0 and disk.f_bavail * disk.f_frsize < free_bytes_min


def _used_bytes() -> int:
    """Return the memory in use on the whole machine; 0 if the figure cannot be read."""
    values = dict(line.split(b":", 1) for line in _first_bytes("/proc/meminfo").splitlines() if b":" in line)
    try:
        return 1024 * (int(values[b"MemTotal"].split()[0]) - int(values[b"MemAvailable"].split()[0]))
    except (KeyError, IndexError, ValueError):
        return 0


def _share_bytes(pid: int) -> int:
    """Return a process's share of memory: a page that several processes use counts in part for each."""
    for line in _first_bytes(f"/proc/{pid}/smaps_rollup").splitlines():
        if line.startswith(b"Pss:"):
            return int(line.split()[1]) * 1024
    fields = stat_fields(pid)
    return int(fields[21]) * _PAGE_BYTES if len(fields) > 21 else 0


def _first_bytes(path: str) -> bytes:
    try:
        with open(path, "rb", buffering=0) as file:
            return file.read(_ROLLUP_BYTES_MAX)
    except OSError:
        return b""


def _sizes(folder: int) -> Iterator[int]:
    """Add up the disk space of the task's folders without following links; yields the sum so far after each slice, and
    at the end.
    """
    total = entries = 0
    seen: set[tuple[int, int]] = set()
    rest = list(COUNTED)
    while rest:
        path = rest.pop()
        for name, found in _entries(folder, path):
            entries += 1
            if found.st_nlink > 1 and not _is_folder(found):
                if (found.st_dev, found.st_ino) in seen:
                    continue
                seen.add((found.st_dev, found.st_ino))
            total += found.st_blocks * _BLOCK_BYTES
            if _is_folder(found):
                rest.append(f"{path}/{name}")
            if entries % WALK_SLICE_ENTRIES == 0:
                yield total
        if entries > ENTRIES_MAX:
            break
    yield total


def _is_folder(found: os.stat_result) -> bool:
    return found.st_mode & 0o170000 == 0o040000


def _entries(folder: int, path: str) -> Iterator[tuple[str, os.stat_result]]:
    """List a folder of the task; a folder that is missing or a link, and files that disappear, are skipped."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=folder)
    except OSError:
        return
    try:
        with os.scandir(fd) as entries:
            for entry in entries:
                try:
                    yield entry.name, entry.stat(follow_symlinks=False)
                except OSError:
                    continue
    finally:
        os.close(fd)
