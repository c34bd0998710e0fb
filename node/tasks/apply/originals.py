"""Copies of the files that ``apply`` replaced, so that ``--undo`` restores them exactly.

Git does not record all of a file: line ends and permissions can differ between a work tree and a commit, and a sparse
checkout lacks files that are in the index.
"""

from __future__ import annotations

import hashlib
import os
import shutil
from pathlib import Path

from mesh.base.disk import sync_to_disk
from node.tasks.apply.work_tree import WorkTree

FOLDER = "originals"
_ABSENT = ".absent"


class Originals:
    """Copies of one task.

    Args:
        folder: Directory of the copies; made with the first one.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def save(self, tree: WorkTree, path: bytes) -> None:
        """Copy a file before it is replaced or deleted, or record that the work tree does not have it; an earlier copy
        stays.
        """
        place = self._place(path)
        if place.is_symlink() or place.exists() or self.was_absent(path):
            return
        self._folder.mkdir(mode=0o700, exist_ok=True)
        found = tree.stamp(path)
        if found is None:
            place.with_suffix(_ABSENT).touch()
            return
        fresh = place.with_suffix(".new")
        fresh.unlink(missing_ok=True)
        if (target := tree.link_target(path)) is not None:
            fresh.symlink_to(os.fsdecode(target))
        else:
            with tree.open(path) as file, fresh.open("wb") as copy:
                shutil.copyfileobj(file, copy)
                copy.flush()
                os.fchmod(copy.fileno(), found.mode & 0o777)
                sync_to_disk(copy.fileno())
        fresh.rename(place)

    def forget(self, path: bytes) -> None:
        """Delete a copy that may not be the file which was to be replaced."""
        self._place(path).unlink(missing_ok=True)

    def find(self, path: bytes) -> Path | None:
        """Return the copy of a file; None if there is none."""
        place = self._place(path)
        return place if place.is_symlink() or place.exists() else None

    def was_absent(self, path: bytes) -> bool:
        """Return whether the work tree did not have a file that is in the index."""
        return self._place(path).with_suffix(_ABSENT).exists()

    def _place(self, path: bytes) -> Path:
        return self._folder / hashlib.sha256(path).hexdigest()


def adopt_line_ends(local: bytes, before: Path, after: Path) -> None:
    """Give a new version of a file the line ends of the local one, if only these differ from what git would check out.

    Args:
        local: Content of the file in the work tree.
        before: The version it has in git, as git would check it out.
        after: The new version, as git would check it out; it is changed.
    """
    stored = before.read_bytes()
    if local == stored or b"\0" in local:
        return
    for ending in (b"\r\n", b"\n"):
        if _with_line_ends(stored, ending) == local:
            after.write_bytes(_with_line_ends(after.read_bytes(), ending))
            return


def _with_line_ends(text: bytes, ending: bytes) -> bytes:
    return text.replace(b"\r\n", b"\n").replace(b"\n", ending)
