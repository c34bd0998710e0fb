"""Tells what a call has destroyed from its other changes, which a person, a server or another agent may have made."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from node.base.projects.work_tree import is_within
from node.undo.databases import is_housekeeping, main_file_of
from node.undo.record import Record
from node.undo.snapshots.changes import COMMITTED, ID, PLACE, is_wipe

Marks = Mapping[str, int | None]


def destroyed_paths(records: Sequence[Record], marks: Marks, named: Sequence[str], *, has_copy: bool) -> set[str]:
    """Return the files that a call has deleted, emptied, reset or replaced, as far as that was seen.

    Args:
        records: Its snapshots.
        marks: The changed files of the copy of what it named.
        named: The files and folders that it said it would delete or overwrite.
        has_copy: It named a deletion, so that deleted build output counts too.
    """
    paths = {path for path, mark in marks.items() if mark is None or not _is_watched(records, path)}
    for record in records:
        paths -= {f"{record.top}/{name}" for name in record.changes}  # The snapshots know more about these.
    for record in records:
        paths |= {f"{record.top}/{name}" for name in _destroyed_names(record, marks, named, has_copy)}
    changed = {f"{record.top}/{name}" for record in records for name in record.changes}
    changed.update(marks)
    return {
        path
        for path in paths
        if main_file_of(path) in paths or not is_housekeeping(path, has_database_changed=main_file_of(path) in changed)
    }


def _is_watched(records: Sequence[Record], path: str) -> bool:
    """Return whether the snapshots have seen all that the call did to a file."""
    around = [record for record in records if is_within(path, record.top)]
    if not around or "/.git/" in path:
        return False
    record = max(around, key=lambda record: len(record.top))
    unseen = (os.path.normpath(f"{record.top}/{name}") for name in record.snapshot["left_out"] if name.endswith("/"))
    return record.has_ended and not any(is_within(path, folder) for folder in unseen)


def _destroyed_names(record: Record, marks: Marks, named: Sequence[str], has_copy: bool) -> set[str]:
    names = set(record.destroyed)
    wiped: dict[str, str] = {}
    has_same_head = record.fields.get("head_after") == record.fields["head"]
    for name, steps in record.changes.items():
        path = f"{record.top}/{name}"
        is_copied = path in marks
        is_named = any(is_within(path, place) for place in named)
        if is_copied and (is_named or _is_reset_to_index(record, name)):
            names.add(name)
        for step in steps:
            old = step["old"]
            if old is None:
                names.add(name)  # A deletion that was not committed yet is undone.
            elif not is_wipe(step):
                continue
            elif is_named or (has_same_head if old[PLACE] == COMMITTED else has_copy):
                wiped[name] = old[ID]
    # A file that was only moved is not destroyed, unless its new place is about to get its old content back.
    moved = {
        step["new"][ID]
        for name, steps in record.fields.get("changes", {}).items()
        for step in steps
        if step["new"] and name not in names and not is_wipe(step)
    }
    names.update(name for name, content in wiped.items() if content not in moved)
    overwriting = {step["new"][ID] for name in names for step in record.changes.get(name, ()) if step["new"]} - moved
    for name, steps in record.changes.items():
        if any(step["old"] and not step["new"] and step["old"][ID] in overwriting for step in steps):
            names.add(name)
    return names


def _is_reset_to_index(record: Record, name: str) -> bool:
    """Return whether a file is now as it was staged, or as it is committed even if only its mode was another."""
    new = record.changes[name][-1]["new"]
    return new is not None and (new[PLACE] == COMMITTED or record.snapshot["staged"].get(name, "")[6:] == new[ID])
