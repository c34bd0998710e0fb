"""The record of the ignored files that stay in a kept tree between runs, since no run has touched them.

They are copies, so they count as sent and never as output. A file counts only while it has its recorded state, so the
record may name more than the tree has. Call these in a thread.
"""

from __future__ import annotations

import json
import os
import stat
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from node.base.system.files import inner_place, opened_folder

_RECORD = "in-place"


@dataclass(frozen=True, slots=True)
class InPlace:
    """The files that a run has left in place.

    Attributes:
        terms: Hash of the parts of that run's offer that a task must share to get them as they lie.
        entries: Git's mode and id of each file, by its path in the tree.
        states: Their states, by the same paths.
        roots: The same files, with a folder in place of its files where it had nothing else when that run ended.
    """

    terms: str = ""
    entries: dict[str, str] = field(default_factory=dict)
    states: dict[str, str] = field(default_factory=dict)
    roots: list[str] = field(default_factory=list)


def read_in_place(workspace: Path) -> InPlace:
    """Read a workspace's record, which is empty if it has none; raises OSError, or ValueError if it is damaged."""
    try:
        terms, paths, entries, states, roots = json.loads((workspace / _RECORD).read_bytes())
    except FileNotFoundError:
        return InPlace()
    return InPlace(terms, dict(zip(paths, entries, strict=True)), dict(zip(paths, states, strict=True)), roots)


def write_in_place(workspace: Path, record: InPlace) -> None:
    """Replace a workspace's record. A crash in between leaves none, and a workspace that needs one is then not used."""
    (workspace / _RECORD).unlink(missing_ok=True)  # Ext4 writes an overwritten file to disk at once.
    if record.entries:
        paths = list(record.entries)
        states = [record.states[path] for path in paths]
        columns = [record.terms, paths, list(record.entries.values()), states, record.roots]
        (workspace / f"{_RECORD}.new").write_text(json.dumps(columns))
        (workspace / f"{_RECORD}.new").rename(workspace / _RECORD)


def state_of(found: os.stat_result) -> str:
    """Describe a file so that any write, and any change of its mode or links, gives another text."""
    return f"{found.st_ino} {found.st_size} {found.st_mtime_ns} {found.st_ctime_ns}"


def find_untouched(top: Path, states: Mapping[str, str]) -> set[str]:
    """Return the files below a folder that still have the given states. No link is followed."""
    by_folder = defaultdict[str, list[str]](list)
    for path in states:
        by_folder[path[: path.rfind("/") + 1]].append(path)
    untouched = set()
    with opened_folder(top) as start:
        for prefix, paths in by_folder.items():
            with suppress(OSError), inner_place(start, os.fsencode(f"{prefix}any")) as (at, _):
                # The next task must not inherit a folder that this one has locked.
                if os.fstat(at).st_mode & stat.S_IRWXU != stat.S_IRWXU:
                    continue
                for path in paths:
                    try:
                        found = os.lstat(path[len(prefix) :], dir_fd=at)
                    except FileNotFoundError:
                        continue
                    if state_of(found) == states[path]:
                        untouched.add(path)
    return untouched
