"""Tells the age of build output, which is neither sent nor compared: no file is read, and no link is followed."""

from __future__ import annotations

import os
import stat
from collections import deque
from collections.abc import Callable, Collection, Container, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path

from node.base.system.files import inner_place, opened_folder
from node.tasks.state.task import Key, Task

ENTRIES_MAX = 500
"""Files and folders in build output whose times one run looks up on a machine, those nearest to the top first."""
REMEMBERED_MAX = 1_000
_FOLDERS = ("build", "_build", ".build", "dist", "out", "target", "obj", "zig-out", "_site", "dist-newstyle", ".next")
_LINKED = (".a", ".so", ".dylib", ".dll", ".exe", ".out")
_OF_TESTS = ("Testing", "meson-logs", "test-results", "coverage", "tmp", "node_modules", "vendor")
_ENDS_OF_TESTS = (".log", ".pid", ".trs", ".xml", ".gcda", ".pyc", "reports", "cache", "__pycache__")
BUILD_MARKS = ("CMakeCache.txt", "meson-private")
_NO_CONTENT = (".gitignore", ".gitkeep", ".keep", ".DS_Store", ".log")


def is_configured_build(folder: Path) -> bool:
    """Check for a build folder of CMake or Meson, which holds absolute paths and so works only where it was made."""
    is_marked = any(os.path.lexists(folder / name) for name in BUILD_MARKS)
    return is_marked and not os.path.lexists(folder / "CMakeLists.txt")


def is_bare_folder(top: Path) -> bool:
    """Check that a folder is missing, or empty but for what a test runner leaves that found no tests. It blocks."""
    for _, folders, names in os.walk(top):
        if not all(name.endswith(_NO_CONTENT) for name in names):
            return False
        folders[:] = [name for name in folders if name not in ("Testing", "meson-logs", ".pytest_cache")]
    return True


def _is_by_product(name: str) -> bool:
    """Check for what tests and other tools write beside a build, which would make an old one look new."""
    return name in _OF_TESTS or name.endswith(_ENDS_OF_TESTS) or (name.startswith(".") and name not in _FOLDERS)


def _is_in_build(path: str) -> bool:
    return any(name in _FOLDERS or name.startswith("cmake-build-") for name in path.split("/"))


def build_of(path: str, ignored: Container[str]) -> str:
    """Return the ignored build folder around a path, or the path if it is named like a program; else nothing."""
    names = path.split("/")
    if any(map(_is_by_product, names)):
        return ""
    is_ignored = False
    for depth in range(1, len(names) + 1):
        start = "/".join(names[:depth])
        is_ignored = is_ignored or start in ignored
        if is_ignored and _is_in_build(start):
            return start
    return path if is_ignored and ("." not in names[-1] or path.endswith(_LINKED)) else ""


def last_writes(
    top: Path, paths: Collection[str], counts: Callable[[int], bool] = bool, skipped: Container[str] = ()
) -> dict[str, int]:
    """Return the latest time that counts, in ns, for those of some paths that are builds; call it in a thread."""
    times = {}
    folders = []
    with suppress(OSError), opened_folder(top) as start:
        for path in paths:
            with suppress(OSError, ValueError), inner_place(start, os.fsencode(path)) as (at, name):
                state = os.lstat(name, dir_fd=at)
                is_built = state.st_mode & stat.S_IXUSR or path.endswith(_LINKED) or _is_in_build(path)
                if stat.S_ISDIR(state.st_mode) and _is_in_build(path):
                    folders.append(path)
                elif stat.S_ISREG(state.st_mode) and is_built and counts(state.st_mtime_ns):
                    times[path] = state.st_mtime_ns
    for path in folders:
        if counted := list(filter(counts, _times_in(f"{top}/", path, ENTRIES_MAX // len(folders), skipped))):
            times[path] = max(counted)
    return times


def _times_in(prefix: str, path: str, left: int, skipped: Container[str]) -> Iterator[int]:
    waiting = deque([prefix + path])
    while waiting:
        folder = waiting.popleft()
        with suppress(OSError):
            if left:
                with os.scandir(folder) as entries:
                    own = (entry for entry in entries if entry.path.removeprefix(prefix) not in skipped)
                    listed = list(islice(own, left))
                left -= len(listed)
                for entry in listed:
                    if _is_by_product(entry.name):
                        continue
                    if entry.is_dir(follow_symlinks=False):
                        waiting.append(entry.path)
                    else:
                        yield entry.stat(follow_symlinks=False).st_mtime_ns
            if not left:  # Its own time shows at least the files that were added or replaced.
                yield os.lstat(folder).st_mtime_ns


@dataclass(slots=True)
class KnownBuilds:
    """What a requester has learned about builds since its node started.

    Attributes:
        makers: The last task that wrote each build, by the work tree's name for workspaces and the path.
    """

    makers: dict[tuple[bytes, bytes], tuple[int, Key]] = field(default_factory=dict)

    def note_report(self, task: Task) -> None:
        """Remember the builds that a requested task wrote."""
        if task.ignored is None or task.spec.workspace is None:
            return
        for build in task.ignored.builds:
            if build.task == task.key.task:
                place = (task.spec.workspace.name, build.path)
                maker = (task.created_ms, task.key)
                self.makers[place] = max(maker, self.makers.pop(place, maker), key=lambda pair: pair[0])
        while len(self.makers) > REMEMBERED_MAX:
            del self.makers[next(iter(self.makers))]
