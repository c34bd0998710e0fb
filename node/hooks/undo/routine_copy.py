"""Makes the routine copy of a work tree that has changed, and the record of that look (``node.hooks.undo.routine``)."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from node.hooks.undo.loss import Limits, Loss, NotSaved, mark_of
from node.hooks.undo.only_copies import OnlyCopies, find_only_copies
from node.hooks.undo.repository import Deadline
from node.hooks.undo.save import store_routine_copy

LOOK_S = 2.0
"""Seconds for the routine copy of one work tree; past them there is none."""
BYTES_MAX = 50_000_000
FILES_MAX = 1_000
"""Size and files of a routine copy; the largest files are left out, then those that changed longest ago."""
WATCHED_MAX = 30_000
"""Files and folders of a work tree up to which each call looks for changes; a larger one gets a pause."""


def look_again(
    store: str, top: str, seen: dict[str, Any], changed: set[str], head: str, *, what: str, by: str
) -> dict[str, Any]:
    """Copy the only copies in a work tree unless its last routine copy has them all, and return the new record.

    Args:
        store: The home's ``undo_dir``.
        top: The work tree.
        seen: The last record: ``marks`` of all files and folders by name, the names that are ``saved``, the folder of
            their ``copy`` with its ``path`` and time ``at_s``, and the version of ``head``.
        changed: The names whose mark has changed since.
        head: The present version of HEAD.
        what: The call, for the list.
        by: The session, for the list.
    """
    started_ns, deadline, start = time.time_ns(), Deadline(LOOK_S), f"{top}/"
    known: dict[str, int] = seen["marks"]
    copied = {start + name for name in seen["saved"] if name not in changed}
    # A commit ends the need for some copies. What a reset makes uncommitted without changing it stays in the reflog.
    kept = copied if seen["head"] == head else set()
    try:
        paths = [*_to_search(start, changed if known else {""}, known), *(copied - kept)]
        searched = find_only_copies(Loss(paths), Limits(BYTES_MAX, LOOK_S), deadline, nested=False)
        files = {path: status for path, status in searched.files.items() if path.startswith(start)}
        found = _bounded(files | {path: os.lstat(path) for path in kept})
        if not found.files.keys() <= copied:
            earlier = {path: f"{seen['copy']}/files{path.removeprefix(seen['path'])}" for path in copied}
            copy = store_routine_copy(store, found, deadline, what=what, by=by, earlier=earlier)
            seen = {"copy": copy.folder, "path": copy.path, "at_s": copy.at_ms // 1000}
    except (NotSaved, OSError):
        return {"paused_s": int(time.time())}
    committed = [f"{part.repository.tree.top}/{entry[0]}" for part in searched.parts for entry in part.committed]
    names = {path[len(start) :] for path in (start, *files, *searched.folders, *committed) if path.startswith(start)}
    if len(names | known.keys()) > WATCHED_MAX:
        return {"paused_s": int(time.time())}
    marks = {name: mark for name, mark in known.items() if name not in changed}
    for name in names | (changed & known.keys()):
        with suppress(OSError):
            status = os.lstat(start + name)
            # A file that changed during this look gets no valid mark, so the next look reads it.
            marks[name] = mark_of(status) if status.st_ctime_ns < started_ns else -1
    return {**seen, "marks": marks, "saved": [path[len(start) :] for path in found.files], "head": head}


def _to_search(start: str, changed: set[str], known: dict[str, int]) -> Iterator[str]:
    """Yield the files that have changed, and what is new in the folders that have."""
    for name in changed:
        if os.path.islink(start + name) or not os.path.isdir(start + name):
            yield start + name
            continue
        inside = (os.path.join(name, entry) for entry in os.listdir(start + name) if entry != ".git")
        yield from (start + entry for entry in inside if entry not in known)


def _bounded(files: dict[str, os.stat_result]) -> OnlyCopies:
    found = OnlyCopies()
    found.files = files
    if found.size > BYTES_MAX:
        found.trim(BYTES_MAX)
    newest_first = sorted(found.files.items(), key=lambda item: (-item[1].st_mtime_ns, item[0]))
    found.files = dict(newest_first[:FILES_MAX])
    return found
