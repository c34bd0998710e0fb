"""Compares ignored files with the tracked ones, which are sent anyway. All of it blocks."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Container, Hashable, Iterable
from contextlib import suppress
from copy import copy
from functools import cache, lru_cache, partial
from pathlib import Path
from typing import Any, TypeVar

import trio

from mesh.base.errors import MeshError
from node.base.git.bare import object_id
from node.base.git.command import split_paths
from node.base.git.repository import Repository
from node.base.git.snapshot import LISTED_BYTES_MAX
from node.base.system.files import read_plain
from node.tasks.requester.files.clone_answer import load_answer
from node.tasks.requester.files.extra_files import git_for
from node.tasks.state.context import TaskContext
from node.tasks.state.ignored_files import SETTLED_NS

VERDICTS_MAX = 50_000
_ASKED_MAX = 200
"""Values that git searches for in one go. The others count as not tracked."""
_Result = TypeVar("_Result")
_last: dict[tuple[Path, int], TrackedFiles] = {}
"""The last list of tracked files, by its work tree and the ctime of the index."""


def version_of(state: os.stat_result) -> Hashable:
    """Return a cache key for a file's content. A recent file is not cached: a second write may keep its times."""
    now_ns = time.time_ns()
    if state.st_ctime_ns >= now_ns - SETTLED_NS:
        return now_ns
    return state.st_mode, state.st_ino, state.st_mtime_ns, state.st_ctime_ns


def read_cached(read: Callable[..., _Result], place: str, state: os.stat_result, *more: Hashable) -> _Result:
    """Return ``read(place, size, *more)``, and call it only once for each version of a file."""
    return _cached_result(version_of(state), read, place, state.st_size, *more)  # type: ignore[no-any-return]


@lru_cache(VERDICTS_MAX)
def _cached_result(version: Hashable, read: Callable[..., Any], *arguments: Hashable) -> Any:
    return read(*arguments)


def blob_id(content: bytes) -> str:
    """Return git's id of some content; empty for trivial content, such as ``{}``."""
    if not content.strip(b"{}[] \t\r\n"):
        return ""
    return object_id("blob", content, sha256=False)


def read_blob_id(place: str, size_bytes: int) -> str:
    """Return git's id of the start of a file, or of a link's target."""
    return blob_id(read_plain(place, size_bytes, follow=True) or b"")


class TrackedFiles:
    """The files in git's index, given the function that runs git with some arguments and input.

    Attributes:
        withheld: Those whose content on disk may stay here.
    """

    def __init__(self, top: str, run_git: Callable[[list[str], bytes], bytes]) -> None:
        self._top = top
        self._run_git = run_git
        self._has_value: dict[bytes, bool] = {}
        self.withheld: Container[str] = ()
        self.ids = set()
        self.by_name: dict[str, list[str]] = {}
        for entry in split_paths(run_git(["ls-files", "-z", "--stage", "--recurse-submodules"], b"")):
            head, _, path = entry.partition("\t")
            self.ids.add(head.split()[1])
            self.by_name.setdefault(path.rpartition("/")[2], []).append(path)

    def __contains__(self, path: str) -> bool:
        return path in self.by_name.get(os.path.basename(path), ())

    def has_copy(self, path: str, state: os.stat_result, *, by_any_name: bool) -> bool:
        """Check for a tracked file with the same content. The index lacks edits, so a namesake on disk counts too."""
        namesakes = [other for other in self.by_name.get(os.path.basename(path), ()) if other not in self.withheld]
        if not (namesakes or by_any_name):
            return False
        own_id = read_cached(read_blob_id, f"{self._top}/{path}", state)
        if by_any_name and own_id in self.ids:
            return True
        for namesake in namesakes:
            with suppress(OSError):
                other = os.lstat(place := f"{self._top}/{namesake}")
                is_alike = other.st_size == state.st_size and not os.path.islink(place)
                if is_alike and read_cached(read_blob_id, place, other) == own_id:
                    return True
        return False

    def lacking(self, values: Iterable[bytes]) -> set[bytes]:
        """Return those of some single-line values that occur in no tracked file."""
        new = sorted(value for value in values if value not in self._has_value)[:_ASKED_MAX]
        if new:
            found = self._run_git(["grep", "--cached", "--no-color", "-IFoh", "-f", "-"], b"\n".join(new))
            self._has_value |= {value: value in found for value in new}
        return {value for value in values if not self._has_value.get(value)}


def tracked_lister(
    context: TaskContext, repository: Repository, withheld: Iterable[str] = ()
) -> Callable[[], TrackedFiles]:
    """Return the function by which a thread lists the tracked files. Git is asked only if the index has changed."""
    run = partial(git_for(context, repository).run, cwd=repository.top, stdout_bytes_max=LISTED_BYTES_MAX)
    staying = {*withheld, *load_answer(context.store, repository).withheld}

    def run_git(args: list[str], feed: bytes) -> bytes:
        with suppress(MeshError):  # As with a damaged submodule. Then more is withheld, and nothing more is sent.
            return trio.from_thread.run(partial(run, args, feed=feed))
        return b""

    @cache
    def list_tracked() -> TrackedFiles:
        index_ns = 0
        with suppress(OSError):  # A new repository has no index.
            index_ns = (repository.git_dir / "index").stat().st_ctime_ns
        key = repository.top, index_ns
        tracked = _last.get(key) or TrackedFiles(str(repository.top), run_git)
        _last.clear()
        _last[key] = tracked
        tracked = copy(tracked)
        tracked.withheld = staying
        return tracked

    return list_tracked
