"""Finds the new place of a project that was renamed or moved on its disk.

Its files keep their inodes and change times, which its last scan has noted. No copy or new clone has those.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from contextlib import suppress
from itertools import islice

from node.base.projects.work_tree import is_within
from node.undo.outcome import present_mark
from node.undo.snapshots.scan import files_of
from node.undo.snapshots.tree_store import TreeStore

Renames = Mapping[str, str]
"""The new top of each work tree, by its old one."""
_FOLDERS_READ = 50
_FILES_COMPARED = 16
"""Folders of a project from which files are chosen, and these files: the oldest, which are least likely to change."""
_NEIGHBOURS_MAX = 500
"""Folders beside the old place that are tried; a project further away is found from within it."""


def followed(path: str, renames: Renames) -> str:
    """Return the present place of a path."""
    for old in sorted(renames, key=len, reverse=True):
        if is_within(path, old):
            return renames[old] + path[len(old) :]
    return path


def find_renames(store: str, tops: Collection[str], here: str) -> dict[str, str]:
    """Look for the work trees that are gone: around the folder ``here``, among the others, and next door."""
    gone = {top for top in tops if top and not os.path.lexists(top)}
    places = [*with_parents(here), *sorted(set(tops) - gone - {""})]
    renames: dict[str, str] = {}
    for old in sorted(gone):  # A project comes before the repositories in it.
        marks = _oldest_marks(TreeStore.of(store, old))
        for place in (followed(old, renames), *places, *_neighbours(old)) if marks else ():
            if any(present_mark(f"{place}/{name}") == mark for mark, name in marks):
                renames[old] = place
                break
    return renames


def _oldest_marks(tree: TreeStore) -> list[tuple[int, str]]:
    folders = islice(tree.read_cache("state").get("folders", {}).items(), _FOLDERS_READ)
    marks = [(mark, folder + name) for folder, known in folders for name, (mark, _) in files_of(known).items()]
    return sorted(marks)[:_FILES_COMPARED]


def with_parents(folder: str) -> list[str]:
    """Return an absolute path and the folders above it, but for the root."""
    folders = []
    while folder.strip("/"):
        folders.append(folder)
        folder = os.path.dirname(folder)
    return folders


def _neighbours(path: str) -> list[str]:
    with suppress(OSError), os.scandir(os.path.dirname(path)) as entries:
        return list(islice((entry.path for entry in entries if entry.is_dir(follow_symlinks=False)), _NEIGHBOURS_MAX))
    return []
