"""Finds the output in a task's tree: files that were not sent, and are neither dependencies nor caches.

The tree is untrusted, so no link is followed. Call these in a thread.
"""

from __future__ import annotations

import os
import stat
from collections import defaultdict
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple

from node.base.git.bare import IDENTITY
from node.base.messages.output import LINK_BYTES_MAX, LeftPath
from node.base.system.disk import Descriptor
from node.base.system.files import by_folder, inner_place, opened_folder, opened_inner
from node.base.system.open_at import open_file
from node.tasks.state.artifact_archive import SMALL_FILE_BYTES
from node.tasks.state.artifact_patterns import matcher
from node.tasks.state.builds import BUILD_MARKS
from node.tasks.state.left_output import folders_of, group_files, parents
from node.tasks.worker.workspace.files import DEPENDENCIES
from node.undo.build_output import is_tool_file, is_tool_folder

DEPTH_MAX = 100
"""Folders within each other that are searched."""
HOME_BYTES_MIN = 5_000_000
"""Size from which the loss of a hidden folder in a task's home is named; nearly every tool leaves a smaller one."""
SHARED_IN_HOME = (".cache", ".config", ".local", ".local/share", ".local/state", "Library", "Library/Caches")
_CARGO_MARK = ".rustc_info.json"
_DOWNLOADS = (b"huggingface/", b"torch/", b"whisper/", b"ms-playwright/", b".keras/", b".ollama/")

Found = dict[str, os.stat_result]


def list_files(
    top: Path,
    is_skipped: Callable[[str, str], bool],
    known: Container[str] = (),
    *,
    without_tools: bool = False,
    with_special: bool = False,
) -> Found:
    """List the files and links below a folder, by relative path; nothing if it is missing or no real folder.

    A folder that cannot be read, or is too deep, is listed itself.

    Args:
        top: The folder.
        is_skipped: Gets path and name of each file and folder.
        known: Paths that are skipped without asking.
        without_tools: Skip the folders that are a tool's own.
        with_special: List sockets, pipes and devices too.
    """

    def walk(at: int, prefix: str, in_cargo: bool = False) -> Iterator[tuple[str, os.stat_result]]:
        names = os.listdir(at)
        if not (unknown := [name for name in names if prefix + name not in known]):
            return
        # The folder of CMake, Meson or Cargo has the programs for which the task was run.
        in_cargo = in_cargo or (without_tools and _CARGO_MARK in names)
        if in_cargo:
            unknown = [name for name in unknown if _leads_to_program(at, name, in_profile=".fingerprint" in names)]
        elif prefix and without_tools and set(BUILD_MARKS).isdisjoint(names) and is_tool_folder(f"{top}/{prefix[:-1]}"):
            return
        for name in unknown:
            if is_skipped(path := prefix + name, name):
                continue
            with suppress(FileNotFoundError):
                found = os.lstat(name, dir_fd=at)
                if (
                    stat.S_ISDIR(found.st_mode)
                    and path.count("/") < DEPTH_MAX
                    and os.access(name, os.R_OK | os.X_OK, dir_fd=at)
                ):
                    with opened_inner(at, name) as inner:
                        yield from walk(inner, f"{path}/", in_cargo)
                elif with_special or stat.S_IFMT(found.st_mode) in (stat.S_IFREG, stat.S_IFLNK, stat.S_IFDIR):
                    yield path, found

    if top.is_symlink() or not top.is_dir():
        return {}
    with opened_folder(top) as start:
        return dict(walk(start, ""))


def _leads_to_program(at: int, name: str, *, in_profile: bool) -> bool:
    """Check a name in Cargo's folder. Its final programs and libraries lie directly in the folder of a profile."""
    mode = os.lstat(name, dir_fd=at).st_mode
    if not in_profile:
        return stat.S_ISDIR(mode)
    return stat.S_ISREG(mode) and (bool(mode & stat.S_IXUSR) or name.endswith((".a", ".wasm")))


def find_output(tree: Path, sent: Container[str], within: set[str] | None = None) -> Found:
    """List the output in a tree.

    Args:
        tree: The tree.
        sent: The files and whole folders that were sent or installed.
        within: The files and folders to search; None stands for all.
    """
    on_the_way = folders_of(within) | within if within else set()
    above = {path for path in ("", *on_the_way) if within is not None and within.isdisjoint((path, *parents(path)))}

    def is_skipped(path: str, name: str) -> bool:
        if above and path.rpartition("/")[0] in above and path not in on_the_way:
            return True
        if name == ".git":
            # A repository in an ignored folder may have commits of its own. Those of sent submodules have this file.
            return path == name or os.path.lexists(tree / path / IDENTITY)
        return name in (*DEPENDENCIES, "meson-private") or is_tool_file(path)

    return list_files(tree, is_skipped, sent, without_tools=True)


def read_link(top: int, path: str) -> str:
    """Return the target of a link below an open folder; an absolute one in place of one that is too long to send."""
    with inner_place(top, os.fsencode(path)) as (at, name):
        target = os.readlink(name, dir_fd=at)
    return os.fsdecode(target) if len(target) <= LINK_BYTES_MAX else "/"


class SmallFile(NamedTuple):
    """The content of a file, and its state after that was read."""

    content: bytes
    state: os.stat_result


def read_small_files(top: int, paths: Iterable[bytes]) -> Iterator[tuple[bytes, SmallFile | None]]:
    """Read files below an open folder; None stands for one that cannot be read, or is no small regular file."""
    for group in by_folder(paths):
        with ExitStack() as stack:
            try:
                at, _ = stack.enter_context(inner_place(top, group[0]))
            except OSError:
                yield from ((path, None) for path in group)
                continue
            for path in group:
                yield path, _read_small_file(at, os.fsdecode(path.rpartition(b"/")[2]))


def _read_small_file(at: int, name: str) -> SmallFile | None:
    try:
        with Descriptor(open_file(at, name)) as handle:
            size_bytes = os.fstat(handle).st_size
            content = os.read(handle, size_bytes) if size_bytes < SMALL_FILE_BYTES else b""
            return SmallFile(content, os.fstat(handle)) if len(content) == size_bytes else None
    except OSError:
        return None


def find_matches(tree: Path, patterns: Sequence[str], sent: Container[str], whole: Container[str] = ()) -> Found:
    """List the unsent files that match patterns from the top of a tree.

    Dependencies are searched only for a pattern that names them, or is among ``whole``.
    """
    found: Found = {}
    by_spared = defaultdict[frozenset[str], list[str]](list)
    for one in patterns:
        unnamed = frozenset(DEPENDENCIES).difference(one.split("/")[:-1])
        by_spared[frozenset() if one in whole else unnamed].append(one)
    for spared, some in by_spared.items():

        def is_skipped(path: str, name: str, spared: frozenset[str] = spared) -> bool:
            return name in spared or path == ".git"

        matches = matcher(some)
        listed = list_files(tree, is_skipped, sent, with_special=True)
        found |= {path: one for path, one in listed.items() if matches(path)}
    return found


def sizes_since(found: Found, since_ns: int = 0) -> dict[str, int]:
    """Return the sizes of the regular files that were written or moved after some time."""
    return {
        path: one.st_size for path, one in found.items() if stat.S_ISREG(one.st_mode) and one.st_ctime_ns > since_ns
    }


def lost_in_home(home: Path, kept: Collection[str], since_ns: int) -> list[LeftPath]:
    """List what a task wrote in its home, outside the ``kept`` folders, that a person would miss."""
    written = sizes_since(list_files(home, lambda path, _: path in kept), since_ns)
    return [
        one
        for one in group_files(written, {*SHARED_IN_HOME, *folders_of(kept)})
        if one.size_bytes >= HOME_BYTES_MIN
        or one.path.endswith(_DOWNLOADS)
        or not one.path.startswith((b".", b"Library/", b"go/"))
    ]
