"""Notes what a call has done to the files of its copy, some of which no snapshot sees."""

from __future__ import annotations

import os

from node.base.storage.checksummed import read_object, write_object
from node.base.system.fast_json import loads
from node.undo.loss import mark_of


def present_mark(path: str) -> int | None:
    """Return the mark of a path; None if it is missing."""
    try:
        return mark_of(os.lstat(path))
    except OSError:
        return None


def note_outcome(folder: str, named: list[str]) -> set[str]:
    """Add the new marks of its changed files to a copy, and return their paths; without the note they are unknown.

    ``named`` are the files and folders that the call itself said it would delete or overwrite.
    """
    try:
        with open(f"{folder}/manifest.json", "rb") as file:
            before = loads(file.read())["marks"]
        changed = {path: mark for path, old in before.items() if (mark := present_mark(path)) != old}
        write_object(f"{folder}/after.json", {"changed": changed, "named": named}, durable=False)
    except (OSError, ValueError):
        return set()
    return set(changed)


def read_outcome(folder: str) -> dict[str, int | None] | None:
    """Return the mark after the call of each path that it changed; None if that is not known."""
    return (read_object(f"{folder}/after.json") or {}).get("changed")


def read_named(folder: str) -> list[str]:
    """Return the paths that the call said it would delete or overwrite."""
    return list((read_object(f"{folder}/after.json") or {}).get("named", ()))
