"""Deletes what a task left in its tree. The tree is untrusted, so no link is followed. Call these in a thread."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from node.base.git.index import is_untouched
from node.base.git.tree_check import is_git_name
from node.base.git.unpack import FOLDER_MODE
from node.base.system.files import inner_place, opened_folder
from node.base.system.open_at import read_file
from node.base.system.remove import remove_name
from node.tasks.state.builds import BUILD_MARKS
from node.tasks.state.left_output import folders_of
from node.tasks.worker.listed_paths import delete_empty_folders

DEPENDENCIES = (".venv", "node_modules")
_SOURCES = (".c", ".cc", ".cpp", ".cxx", ".cu", ".m", ".mm", ".s", ".f", ".f90", ".go", ".rs", ".java", ".py", ".pyx")
_HEADERS = (".h", ".hh", ".hpp", ".hxx", ".inc")
_CACHE_TAG = "CACHEDIR.TAG"
_COMPILED = (".o", ".obj", ".lo", ".class", ".pyc")
_LINKED = (b"\x7fELF", b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe", b"!<ar")
"""First bytes of programs and libraries on Linux and macOS."""
_LONG_AGO_S = 1_000_000_000


def delete_altered(
    tree: Path, sent: Mapping[str, bytes], near: Iterable[str] | None = None
) -> tuple[list[str], list[str]]:
    """Delete the sent files that were touched, and beside them everything that could mislead or block git.

    Args:
        tree: The tree.
        sent: The index entries of its files as they were checked out.
        near: Files that were or will be written; only the folders above them are cleaned. None stands for all.

    Returns:
        The sent files that are missing now, and the other paths in their folders.

    Raises:
        OSError: A folder cannot be cleaned.
    """
    cleaned = {"", *folders_of(sent if near is None else near)}
    folders = cleaned if near is None else cleaned | folders_of(sent)
    missing, others = dict(sent), []
    with opened_folder(tree) as top:
        for folder in sorted(cleaned):
            prefix = folder and f"{folder}/"
            with suppress(FileNotFoundError), inner_place(top, os.fsencode(f"{prefix}any")) as (at, _):
                if os.fstat(at).st_mode & 0o777 != FOLDER_MODE:
                    os.fchmod(at, FOLDER_MODE)
                for name in os.listdir(at):
                    path, found = prefix + name, os.lstat(name, dir_fd=at)
                    if (entry := missing.get(path)) and is_untouched(entry, found):
                        del missing[path]
                    elif path in folders and stat.S_ISDIR(found.st_mode):
                        continue
                    elif path in sent or path in folders or _misleads_git(name, found):
                        remove_name(at, name)
                    else:
                        others.append(path)
    return [path for path in missing if path.rpartition("/")[0] in cleaned], others


def _misleads_git(name: str, found: os.stat_result) -> bool:
    is_plain = stat.S_IFMT(found.st_mode) in (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK)
    return not is_plain or name.casefold() in (".gitignore", ".gitattributes") or is_git_name(os.fsencode(name))


def delete_or_list(tree: Path, paths: Iterable[str], keep: Collection[str]) -> tuple[list[str], list[str]]:
    """Delete the files among some paths, and list the content of the folders, which may hold ignored files.

    A folder that ignores itself stays whole if it is marked as a cache or a build, or if ``keep`` has its name.

    Returns:
        The deleted files, and the paths in the folders.
    """
    deleted, inside = [], []
    with opened_folder(tree) as top:
        for path in paths:
            with suppress(FileNotFoundError), inner_place(top, os.fsencode(path)) as (parent, last):
                if not stat.S_ISDIR(os.lstat(last, dir_fd=parent).st_mode):
                    os.unlink(last, dir_fd=parent)
                    deleted.append(path)
                    continue
                with inner_place(parent, last + b"/any") as (at, _):
                    names = os.listdir(at)
                    is_marked = not {_CACHE_TAG, *BUILD_MARKS}.isdisjoint(names)
                    is_cache = is_marked or os.fsdecode(last) in keep or path in keep
                    if is_cache and b"*" in read_file(at, ".gitignore", 4_096).splitlines():
                        continue
                    for name in names:
                        if _misleads_git(name, os.lstat(name, dir_fd=at)):
                            remove_name(at, name)
                        else:
                            inside.append(f"{path}/{name}")
    return deleted, inside


def outdate_outputs(
    tree: Path, deleted: Iterable[str], sent: Collection[str], save: Callable[[list[str]], None]
) -> None:
    """Have ``make`` notice that sources were deleted, which it does not by itself.

    Output that is named after one of them is deleted. Other programs and libraries are backdated, so that they are
    linked again; after the deletion of a header, object files are too. ``save`` may move a file away first.
    """
    gone = [os.path.basename(path) for path in deleted if path.lower().endswith((*_SOURCES, *_HEADERS))]
    if not gone:
        return
    stems, has_header = {name.partition(".")[0] for name in gone}, any(name.endswith(_HEADERS) for name in gone)
    is_linked = not all(name.endswith(".py") for name in gone)
    for at, path, name in _unsent_files(tree, sent):
        is_compiled = name.endswith(_COMPILED)
        if not (is_compiled or (is_linked and read_file(at, name, 4) in _LINKED)):
            continue
        if name.partition(".")[0] in stems:
            save([path])
            with suppress(FileNotFoundError):
                os.unlink(name, dir_fd=at)
            if name.endswith(".pyc"):  # Python would still import the folder of a deleted package.
                delete_empty_folders(tree, [os.path.dirname(path)])
        elif has_header or not is_compiled:
            os.utime(name, (_LONG_AGO_S, _LONG_AGO_S), dir_fd=at, follow_symlinks=False)


def _unsent_files(tree: Path, sent: Collection[str]) -> Iterator[tuple[int, str, str]]:
    """Yield open folder, path and name of each unsent file, except in installed dependencies and marked caches."""
    with opened_folder(tree) as top:
        for folder, folders, names, at in os.fwalk(dir_fd=top):
            if _CACHE_TAG in names:
                folders.clear()
                continue
            folders[:] = set(folders).difference(DEPENDENCIES)
            paths = ((os.path.join(folder[2:], name), name) for name in names)
            yield from ((at, path, name) for path, name in paths if path not in sent and path != ".git")


def move_folders(source: Path, target: Path, paths: Iterable[str]) -> None:
    """Move those paths that are real folders to the same place below another folder."""
    with opened_folder(source) as here, opened_folder(target) as there:
        for path in map(os.fsencode, sorted(paths)):
            with suppress(FileNotFoundError), inner_place(here, path) as (at, name):
                if stat.S_ISDIR(os.lstat(name, dir_fd=at).st_mode):
                    with inner_place(there, path, make=True) as (to, _):
                        os.rename(name, name, src_dir_fd=at, dst_dir_fd=to)
