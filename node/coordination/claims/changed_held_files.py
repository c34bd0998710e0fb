"""Finds the held files that changed while a command ran, by the time of change that the file system keeps."""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import dataclass

from node.coordination.claims.claim import Claim
from node.coordination.claims.paths import TOP

ENTRIES_MAX = 20_000
"""Files and folders that are looked at after one command; a change of further ones is not noticed."""

Existed = dict[tuple[str, str], int | None]
"""Held paths that were seen, by top and path: None while one exists, then the time of its deletion until that is found.

The time is kept because the look after another call may come before the end of the command that deleted it.
"""


@dataclass(frozen=True, slots=True)
class Change:
    """A held file that was written, or a held path at or in which something was deleted."""

    claim: Claim
    path: str
    at_ms: int


def _changed_ms(path: str) -> int | None:
    try:
        return os.lstat(path).st_ctime_ns // 1_000_000
    except (OSError, ValueError):
        return None


def _removed_ms(path: str) -> int | None:
    """Return the last change of the nearest folder that exists above a missing path."""
    while (path := os.path.dirname(path)) != "/":
        if (at_ms := _changed_ms(path)) is not None:
            return at_ms
    return None


def note_paths(claims: Iterable[Claim], existed: Existed) -> None:
    """Bring ``existed`` up to date for the paths of some claims; blocks."""
    for claim in claims:
        for held in claim.paths:
            if os.path.lexists(full := f"{claim.top}/{held}"):
                existed[claim.top, held] = None
            elif existed.get((claim.top, held), 0) is None:
                existed[claim.top, held] = _removed_ms(full)


def _below(top: str, folder: str, entries_max: int) -> list[str]:
    found: list[str] = []
    folders = [folder]
    while folders and len(found) < entries_max:
        folder = folders.pop()
        try:
            with os.scandir(f"{top}/{folder}") as entries:
                for entry, _ in zip(entries, range(entries_max - len(found)), strict=False):
                    if not entry.name.startswith((".git", "__pycache__")):
                        found.append(path := entry.name if folder == TOP else f"{folder}/{entry.name}")
                        folders += [path] * entry.is_dir(follow_symlinks=False)
        except (OSError, ValueError):
            continue
    return found


def find_changes(claims: Iterable[Claim], existed: Existed, since_ms: int, until_ms: int) -> list[Change]:
    """List the changes of held paths in a span of time, and bring ``existed`` up to date; blocks."""
    changes, left = [], ENTRIES_MAX
    for claim in claims:
        note_paths([claim], existed)
        for held in claim.paths:
            full = f"{claim.top}/{held}"
            times = {held: _changed_ms(full)}
            if (removed_ms := existed.get((claim.top, held))) is not None and since_ms <= removed_ms <= until_ms:
                times[held] = existed.pop((claim.top, held), None)
            elif os.path.isdir(full):
                # A folder's own time also changes with every cache or temporary file, so only files count.
                below = _below(claim.top, held, left)
                times = {
                    path: _changed_ms(f"{claim.top}/{path}")
                    for path in below
                    if not os.path.isdir(f"{claim.top}/{path}")
                }
                left -= len(below)
            changes += [
                Change(claim, path, at_ms)
                for path, at_ms in times.items()
                if at_ms is not None and since_ms <= at_ms <= until_ms
            ]
    return changes
