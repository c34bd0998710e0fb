"""The part of a task's offer that describes the files of ``--with``, and their limits.

They travel as a commit without parents, which the worker requests before the tree. In that commit, the folder ``tree``
holds paths inside the project, and ``beside`` holds paths that begin with ``../``. A file ``.hivemesh-empty`` stands
for an empty folder, and ``times/`` has the order of all files. The offer's ``changed_times`` replaces single lines of
that, and a worker that has the commit does not request it.

A large file is a folder of pieces there: ``PATH/.hivemesh-pieces-ID/NUMBER``, with git's id of the whole file, and six
digits. The worker checks that id when it joins the pieces.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Id16, Range, Size, added_later
from mesh.base.printable import escaped_exactly, first_few

EXTRA_PATHS_MAX = 32
"""``--with`` options of one task; more are a usage error."""
EXTRA_PATH_BYTES_MAX = 256
"""Bytes of one such path, counted from the top of the tree; a longer one is a usage error."""
EXTRA_BYTES_MAX = 1 << 30
"""Size of the files of ``--with`` together; more is refused before any is read."""
EXTRA_FILES_MAX = 100_000
"""Number of those files; more are refused."""
NEWER_BYTES_MAX = 4_096
"""Bytes of the paths that keep their order in time in a task of version 0.7.0; the newest files come first."""
CHANGED_TIMES_BYTES_MAX = 4_096
"""Size of that field, enough for about 50 files; with more changes, a new commit has them."""
TIMES, NO_VERSION = "times", "-"
"""Folder at the top of their commit. For each file of the task, one of its files has ``TIME VERSION PATH`` and a NUL:
the nanoseconds of the last write in 20 digits, and the end of git's id. The further files have no version.
"""
NAMED_MAX = 3
"""Files that a note names; further ones are only counted."""
INSIDE, BESIDE = "tree", "beside"
"""Top folders of their commit, for the files in the tree and for those in the folder above it."""
EMPTY_MARK = ".hivemesh-empty"
"""File in that commit that stands for an empty folder, which git cannot store."""
MACHINE_BOUND = (".venv", "node_modules", "__pycache__", ".pixi", ".tox", ".nox")
"""Folders that work only where they were made. They are sent only if ``--with`` names them itself."""


@dataclass(frozen=True, slots=True)
class ExtraFiles:
    """Files that go with a task in addition to those that git lists.

    Attributes:
        paths: The named files and folders, relative to the top of the tree; those beside it begin with ``../``.
        source: Stands for the requester's work tree; tasks with the same one share received objects.
        commit: Commit without parents that holds the files; empty if the tree has them all.
        is_plain_folder: The tree itself comes from a folder without git.
        lasting: Positions of the paths that the clone's answer sends. In a kept workspace, a task's changes to them
            stay until another version is sent.
        newer: Files of the tree that were written after those that may be built from them, each path with a final
            NUL. Only tasks that earlier versions stored have this.
        is_whole: The path ``.`` stands for those ignored files that the clone's answer for the folder sends.
        has_times: The commit has the folder TIMES.
        changed_times: Lines as in TIMES, for the files of the tree that are new or were written since the commit was
            made. Each replaces the line with its path.
    """

    paths: Annotated[tuple[Annotated[bytes, Size(1, EXTRA_PATH_BYTES_MAX)], ...], Count(EXTRA_PATHS_MAX)]
    source: Id16
    commit: Annotated[str, Size(0, 40)] = ""
    is_plain_folder: bool = False
    lasting: Annotated[tuple[Annotated[int, Range(0, EXTRA_PATHS_MAX - 1)], ...], Count(EXTRA_PATHS_MAX)] = added_later(
        ()
    )
    newer: Annotated[bytes, Size(0, NEWER_BYTES_MAX)] = added_later(b"")
    is_whole: bool = added_later(False)
    has_times: bool = added_later(False)
    changed_times: Annotated[bytes, Size(0, CHANGED_TIMES_BYTES_MAX)] = added_later(b"")

    @property
    def names(self) -> list[str]:
        """The paths as text."""
        return [os.fsdecode(path) for path in self.paths]

    @property
    def lasting_names(self) -> list[str]:
        """The paths that ``lasting`` means, as text."""
        return [name for number, name in enumerate(self.names) if number in self.lasting]

    @property
    def siblings(self) -> list[str]:
        """Names of the files and folders that lie beside the tree."""
        return sorted({name.split("/")[1] for name in self.names if name.startswith("../")})

    @property
    def is_valid(self) -> bool:
        """True if the commit is an id, and every path is a plain one in or beside the tree."""
        parts = {part for name in self.names for part in stored_path(name).split("/")}
        is_plain = {"", ".", ".."}.isdisjoint(parts) and "\0" not in "".join(parts)
        has_whole_lines = self.changed_times[-1:] in (b"", b"\0")
        return is_plain and has_whole_lines and re.fullmatch(r"([0-9a-f]{40})?", self.commit) is not None


def some_paths(paths: Sequence[str]) -> str:
    """Name the first of some paths for a note, and count the others."""
    return first_few(paths, NAMED_MAX, escaped_exactly)


def stored_path(name: str) -> str:
    """Convert a path relative to the top of the tree into its path in the commit."""
    if name.startswith("../"):
        return BESIDE + name.removeprefix("..")
    return INSIDE if name == "." else f"{INSIDE}/{name}"


def shown_path(stored: str) -> str:
    """Convert a path in the commit into one relative to the top of the tree."""
    top, _, rest = stored.partition("/")
    return f"../{rest}" if top == BESIDE else rest
