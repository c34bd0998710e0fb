"""Compares ignored files with the tracked ones, which are sent anyway, and with those that stay at home.

No answer is stored, so a file is judged again when the others change. Only what was read from a file is remembered.
All of it blocks.
"""

from __future__ import annotations

import os
import stat
import time
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable
from contextlib import suppress
from functools import cached_property, lru_cache
from typing import Any, TypeVar

from node.base.git.bare import object_id
from node.base.system.files import read_plain
from node.tasks.requester.ignored_secrets import has_private_name
from node.tasks.state.ignored_files import SETTLED_NS
from node.tasks.state.left_output import parents
from node.undo.build_output import TOOL_FOLDERS

VERDICTS_MAX = 50_000
ENTRIES_MAX = 100_000
"""Withheld files and folders that are listed; with more, any ignored file may be a copy of one."""
_PACKAGES = (".jar", ".war", ".aar", ".apk", ".whl", ".nupkg")
"""Archives with libraries, whose certificates and schemas are nobody's secret."""
_LIBRARIES = {"node_modules", "site-packages", "vendor"}
_Result = TypeVar("_Result")

Member = tuple[str, int, bool]
"""The name and size of a file in an archive, and whether its path is a private one."""


def read_once(read: Callable[..., _Result], place: str, state: os.stat_result, *more: Hashable) -> _Result:
    """Return ``read(place, size, *more)``, and call it only once for each version of a file."""
    if state.st_ctime_ns >= time.time_ns() - SETTLED_NS:
        return read(place, state.st_size, *more)
    version = state.st_mode, state.st_ino, state.st_mtime_ns, state.st_ctime_ns
    return _remembered(version, read, place, state.st_size, *more)  # type: ignore[no-any-return]


@lru_cache(VERDICTS_MAX)
def _remembered(version: Hashable, read: Callable[..., Any], *arguments: Hashable) -> Any:
    return read(*arguments)


def _blob_id(place: str, size_bytes: int) -> str:
    """Return git's id of a file; empty for one that says nothing, such as ``{}``."""
    content = read_plain(place, size_bytes) or b""
    if not content.strip(b"{}[] \t\r\n"):
        return ""
    return object_id("blob", content, sha256=False)


class TrackedFiles:
    """The files in git's index, from the entries that ``ls-files --stage`` prints."""

    def __init__(self, top: str, entries: Iterable[str]) -> None:
        self._top = top
        self._ids = set()
        self.by_name: dict[str, list[str]] = {}
        for entry in entries:
            head, _, path = entry.partition("\t")
            self._ids.add(head.split()[1])
            self.by_name.setdefault(path.rpartition("/")[2], []).append(path)

    def has_copy(self, path: str, state: os.stat_result, *, by_any_name: bool) -> bool:
        """Check for a tracked file with the same content. The index lacks edits, so a namesake on disk counts too."""
        namesakes = self.by_name.get(os.path.basename(path), [])
        if not (namesakes or by_any_name):
            return False
        blob_id = read_once(_blob_id, f"{self._top}/{path}", state)
        if by_any_name and blob_id in self._ids:
            return True
        for namesake in namesakes:
            with suppress(OSError):
                other = os.lstat(place := f"{self._top}/{namesake}")
                if other.st_size == state.st_size and read_once(_blob_id, place, other) == blob_id:
                    return True
        return False


class WithheldFiles:
    """The files that stay at home, given their paths and those of such folders. Only one of the same size is read.

    Attributes:
        is_complete: False if there are too many to list.
    """

    def __init__(self, top: str, paths: Iterable[str], tracked: Callable[[], TrackedFiles]) -> None:
        self._top = top
        self._tracked = tracked
        self._named = {path.removesuffix("/") for path in paths}
        self.files: dict[str, os.stat_result] = {}
        self.is_complete = self._add(list(self._named))
        self._by_size = defaultdict[int, list[str]](list)
        for path, state in self.files.items():
            self._by_size[state.st_size].append(path)

    def _add(self, waiting: list[str]) -> bool:
        for path in waiting:
            if len(waiting) > ENTRIES_MAX:
                return False
            with suppress(OSError):
                state = os.lstat(f"{self._top}/{path}")
                if stat.S_ISREG(state.st_mode) and state.st_size:
                    self.files[path] = state
                # An agent's folder may have another work tree, with the same builds.
                if stat.S_ISDIR(state.st_mode) and ".git" not in (names := os.listdir(f"{self._top}/{path}")):
                    waiting += [f"{path}/{name}" for name in names if name not in TOOL_FOLDERS]
        return True

    def has_copy(self, path: str, state: os.stat_result) -> bool:
        """Check whether a file has the content of one of them, and not that of a tracked file."""
        if state.st_size not in self._by_size or not stat.S_ISREG(state.st_mode):
            return False
        blob_id = read_once(_blob_id, f"{self._top}/{path}", state)
        others = (read_once(_blob_id, f"{self._top}/{one}", self.files[one]) for one in self._by_size[state.st_size])
        return bool(blob_id) and blob_id in others and not self._tracked().has_copy(path, state, by_any_name=True)

    @cached_property
    def _sizes_by_name(self) -> dict[str, set[int]]:
        sizes: dict[str, set[int]] = {}
        for path in self._named & self.files.keys():
            sizes.setdefault(os.path.basename(path), set()).add(self.files[path].st_size)
        return sizes

    def is_in_archive(self, path: str, state: os.stat_result, members: Iterable[Member]) -> bool:
        """Judge an archive by the result of :func:`describe_members`. The name of a tracked file is no private one."""
        for name, size_bytes, is_private in members:
            sizes = self._sizes_by_name.get(name, set())
            if size_bytes in sizes or ((is_private or sizes) and name not in self._tracked().by_name):
                return not self._tracked().has_copy(path, state, by_any_name=True)
        return False


def describe_members(archive: str, members: dict[str, int]) -> tuple[Member, ...]:
    """Describe the files of an archive, but for compiled classes and bundled libraries."""
    described = set()
    for path, size_bytes in members.items():
        name = os.path.basename(path)
        if not name or name.endswith(".class") or not _LIBRARIES.isdisjoint(path.split("/")):
            continue
        is_private = has_private_name(path, is_folder=False)
        if archive.endswith(_PACKAGES):
            is_private = is_private and name.startswith(".env")
        elif any(has_private_name(folder, is_folder=True) for folder in parents(path)):
            is_private = True
        described.add((name, size_bytes, is_private))
    return tuple(described)
