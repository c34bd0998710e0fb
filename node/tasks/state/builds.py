"""Recognises builds and tells their age: no file is read, and no link is followed."""

from __future__ import annotations

import os
import re
import stat
from collections import deque
from collections.abc import Container, Iterable, Mapping
from contextlib import suppress
from itertools import islice
from pathlib import Path

from node.base.system.files import inner_place, opened_tree
from node.undo.build_output import TOOL_FOLDERS, is_shared_library, is_tool_folder

ENTRIES_MAX = 5_000
"""Files and folders in one build whose times a run looks up on a machine, those nearest to the top first."""
ALL_ENTRIES_MAX = 20_000
"""The same for all builds together; each further build gets FEW_ENTRIES_MAX."""
FEW_ENTRIES_MAX = 300
"""The same for a folder that its tool has marked, where the programs lie near the top."""
_FOLDERS = ("build", "_build", ".build", "dist", "target", "obj", "zig-out", "_site", "dist-newstyle", ".next")
_OF_PACKAGE = ("out", "lib", "es", "esm", "cjs")
"""Folders that are builds only beside a ``package.json``."""
_LIBRARIES = (".a", ".dll", ".exe")
_INTERMEDIATE = (".d", ".la", ".obj", ".gcno")
_DATA = re.compile(
    r"\.(pt|pth|ckpt|safetensors|gguf|h5|keras|np[yz]|pkl|joblib|rdb|(db|sqlite3?|duckdb)([-.](wal|shm|journal))?)$"
    r"|(^|/)(ckpt|checkpoint-\d+)/"
)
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


def is_data(path: str) -> bool:
    """Check for a checkpoint or a database, which is no part of a build wherever it lies."""
    return _DATA.search(path) is not None


def is_marked(folder: str) -> bool:
    """Check for a build folder that a tool such as CMake, Meson or Cargo has marked as its own."""
    is_by_marker = is_tool_folder(folder) and os.path.basename(folder) not in TOOL_FOLDERS
    return is_by_marker or is_configured_build(Path(folder))


def _is_by_product(name: str) -> bool:
    """Check for what tests and other tools write beside a build, which would make an old one look new."""
    is_hidden = name.startswith(".") and name not in _FOLDERS
    return is_hidden or name in _OF_TESTS or name.endswith(_ENDS_OF_TESTS) or is_data(name)


def _build_folder(path: str, tracked: Container[str]) -> str:
    """Return the outermost path at or above an ignored one that lies in a build folder and has no tracked files."""
    start, is_inside = "", False
    for name in path.split("/"):
        is_of_package = name in _OF_PACKAGE and os.path.join(start, "package.json") in tracked
        start = os.path.join(start, name)
        # With tracked files, such a folder holds the package's sources.
        is_inside |= name in _FOLDERS or name.startswith("cmake-build-") or (is_of_package and start not in tracked)
        if is_inside and start not in tracked:
            return start
    return ""


def is_in_build(path: str, tracked: Container[str]) -> bool:
    """Check whether an ignored path is a build folder or lies in one; ``tracked`` has the tracked files and folders."""
    return bool(_build_folder(path, tracked))


def _is_program(path: str, mode: int) -> bool:
    if is_shared_library(path):  # A build also makes links to it, under its shorter names.
        return stat.S_ISREG(mode) or stat.S_ISLNK(mode)
    return stat.S_ISREG(mode) and (path.endswith(_LIBRARIES) or bool(mode & stat.S_IXUSR))


def _is_named_like_program(path: str) -> bool:
    return "." not in os.path.basename(path) or path.endswith((*_LIBRARIES, ".out")) or is_shared_library(path)


def build_of(path: str, tracked: Container[str]) -> str:
    """Return the build folder around an ignored path, or the path if it is named like a program; else nothing."""
    folder = _build_folder(path, tracked)
    # The name of a package, such as "cache", says nothing of its build.
    start = len(os.path.dirname(folder)) if folder else 0
    if is_data(path) or any(map(_is_by_product, path[start:].split("/"))):
        return ""
    return folder or (path if _is_named_like_program(path) else "")


def find_built_files(found: Mapping[str, os.stat_result], tracked: Container[str]) -> set[str]:
    """Return those of some ignored files that are surely parts of builds."""
    built = set()
    for path, state in found.items():
        is_program = _is_named_like_program(path) and _is_program(path, state.st_mode)
        if not is_data(path) and (is_program or path.endswith(_INTERMEDIATE) or is_in_build(path, tracked)):
            built.add(path)
    return built


def last_writes(top: Path, paths: Iterable[str], skipped: Container[str] = ()) -> dict[str, int]:
    """Return the last change time, in ns, for those results of :func:`build_of` that are builds. It blocks.

    Unlike the time of modification, it also shows a build that a tool has restored from its cache.
    """
    times = {}
    left = ALL_ENTRIES_MAX
    with suppress(OSError), opened_tree(top) as start:
        for path in paths:
            with suppress(OSError, ValueError), inner_place(start, os.fsencode(path)) as (at, name):
                state = os.lstat(name, dir_fd=at)
                manifest = os.path.join(os.path.dirname(path), "package.json")
                is_inside = is_in_build(path, [manifest] if os.path.lexists(top / manifest) else [])
                if stat.S_ISDIR(state.st_mode) and is_inside:
                    count = FEW_ENTRIES_MAX if left <= 0 or is_marked(f"{top}/{path}") else ENTRIES_MAX
                    if found := _times_in(f"{top}/", path, count, skipped):
                        times[path] = max(found)
                    left -= len(found)
                elif _is_program(path, state.st_mode) or (stat.S_ISREG(state.st_mode) and is_inside):
                    times[path] = state.st_ctime_ns
    return times


def _times_in(prefix: str, path: str, left: int, skipped: Container[str]) -> list[int]:
    times = []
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
                        times.append(entry.stat(follow_symlinks=False).st_ctime_ns)
            if not left:  # Its own time shows at least the files that were added or replaced.
                times.append(os.lstat(folder).st_mtime_ns)
    return times
