"""Deletes, moves, searches and looks up listed paths in an untrusted tree, through no link. Call these in a thread."""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from node.base.git.unpack import FOLDER_MODE
from node.base.system.files import by_folder, inner_place, opened_folder, opened_tree
from node.base.system.open_at import open_file
from node.base.system.remove import remove_name
from node.tasks.state.left_output import folders_of

SEARCHED_BYTES_MAX = 256 << 20
"""Bytes of a task's kept files that are searched for its secrets, the smallest files first."""
_READ_BYTES = 1 << 20


def delete_paths(tree: Path, paths: Iterable[str]) -> None:
    """Delete files and whole folders; missing ones are skipped."""
    with opened_folder(tree) as top:
        for path in paths:
            with suppress(FileNotFoundError), inner_place(top, os.fsencode(path)) as (at, name):
                remove_name(at, os.fsdecode(name))


def delete_empty_folders(tree: Path, paths: Iterable[str]) -> None:
    """Delete the empty folders among some paths, the innermost first."""
    with opened_folder(tree) as top:
        for path in sorted(paths, reverse=True):
            with suppress(OSError), inner_place(top, os.fsencode(path)) as (at, name):
                os.rmdir(name, dir_fd=at)


def find_states(tree: Path, paths: Iterable[str]) -> dict[str, os.stat_result]:
    """Return the states of those paths that exist."""
    found = {}
    with opened_tree(tree) as top:
        for path in paths:
            with suppress(OSError), inner_place(top, os.fsencode(path)) as (at, name):
                found[path] = os.lstat(name, dir_fd=at)
    return found


def with_whole_folders(source: Path, files: Collection[str]) -> list[str]:
    """Replace files by their folder where that has nothing else, so that one rename moves a large build."""
    folders = folders_of(files)
    wanted = folders.union(files)
    mixed = {""}
    for folder in sorted(folders, reverse=True):
        is_whole = all(f"{folder}/{name}" in wanted for name in os.listdir(source / folder))
        # Nothing could be deleted from a read-only folder later.
        if folder in mixed or not is_whole or not os.access(source / folder, os.W_OK):
            mixed.update((folder, folder.rpartition("/")[0]))
    return [path for path in wanted - mixed if path.rpartition("/")[0] in mixed]


def move_files(source: Path, target: Path, paths: Iterable[str]) -> None:
    """Move files to the same place below another folder; one that is there already stays."""
    target.mkdir(mode=0o700, parents=True, exist_ok=True)
    with opened_folder(source) as here, opened_folder(target) as there:
        for group in by_folder(map(os.fsencode, paths)):
            with (
                inner_place(here, group[0]) as (at, _),
                inner_place(there, group[0], make=True, mode=FOLDER_MODE) as (to, _),
            ):
                if not os.fstat(at).st_mode & stat.S_IWUSR:
                    os.fchmod(at, stat.S_IRWXU)
                for path in group:
                    _move(at, to, path.rpartition(b"/")[2])


def _move(at: int, to: int, name: bytes) -> None:
    if name in (b".", b".."):
        raise OSError(f"{name!r} is not a plain name")
    if stat.S_ISDIR(os.lstat(name, dir_fd=at).st_mode):
        os.chmod(name, stat.S_IRWXU, dir_fd=at)
    try:
        os.lstat(name, dir_fd=to)
    except FileNotFoundError:
        os.rename(name, name, src_dir_fd=at, dst_dir_fd=to)


def files_with(top: Path, sizes: Mapping[str, int], forms: list[bytes]) -> list[str]:
    """List those files of an untrusted folder that hold one of some texts; call it in a thread."""
    found: list[str] = []
    left_bytes = SEARCHED_BYTES_MAX
    with suppress(OSError), opened_folder(top) as start:
        for path in sorted(sizes, key=sizes.__getitem__) if forms else ():
            left_bytes -= sizes[path]
            if left_bytes < 0:
                break
            with suppress(OSError), inner_place(start, os.fsencode(path)) as (at, name):
                if holds_text(open_file(at, os.fsdecode(name)), forms):
                    found.append(path)
    return found


def holds_text(handle: int, forms: list[bytes]) -> bool:
    """Search an open file for some texts, and close it."""
    overlap = max(map(len, forms))
    with open(handle, "rb") as file:
        data = b""
        while piece := file.read(_READ_BYTES):
            data = data[-overlap:] + piece
            if any(form in data for form in forms):
                return True
    return False
