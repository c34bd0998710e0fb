"""Deletes and looks up listed paths in an untrusted tree, without following links. Call these in a thread."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from node.base.system.files import inner_place, opened_folder
from node.base.system.remove import remove_name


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
    with opened_folder(tree) as top:
        for path in paths:
            with suppress(OSError), inner_place(top, os.fsencode(path)) as (at, name):
                found[path] = os.lstat(name, dir_fd=at)
    return found
