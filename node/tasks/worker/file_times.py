"""Gives a task's files the order in time that they have on its requester, by which build tools decide.

Only the order is taken, so the two clocks need not agree. In a kept workspace, the files from the first one that moved
onwards get new times, after all that earlier tasks wrote. The others keep theirs, and so does what the worker built.
"""

from __future__ import annotations

import json
import os
import stat
import time
from collections.abc import Collection, Mapping
from contextlib import suppress
from itertools import accumulate, pairwise
from pathlib import Path

from node.base.git.command import split_paths
from node.base.git.index import update_times
from node.base.messages.extra_files import NO_VERSION
from node.base.system.files import inner_place, opened_folder
from node.tasks.worker.workspace_parts import WORKSPACE

SECOND_NS = 1_000_000_000
WAIT_NS_MAX = 250_000_000
"""Longest wait for the clock, so that files can be 2 ms apart and none has a time in the future."""
_GAPS_NS = (SECOND_NS, 2_000_000, 1_000, 1)
"""Distances between files; the largest that fits is used. The make of macOS compares seconds, and tsc milliseconds."""
_TICK_NS = 10_000_000
_LAST, _POSTPONED = "times", "times.postponed"
"""Files of a workspace: the last list of times, and the times that some of its lines count as."""


def with_changed_times(listed: bytes, changed: bytes) -> bytes:
    """Add some lines to those of TIMES; each replaces the line with the same path."""
    if not changed:
        return listed
    paths = {line.split(b" ", 2)[-1] for line in changed.split(b"\0")[:-1]}
    kept = [line for line in listed.split(b"\0")[:-1] if line.split(b" ", 2)[-1] not in paths]
    return b"\0".join([*kept, changed])


def plan_times(workspace: Path, listed: bytes, written: Collection[str], after_ns: int) -> dict[str, int]:
    """Choose the new times of files by their paths in the tree, and wait until they are past. It blocks.

    Args:
        workspace: Remembers the list, if that folder exists.
        listed: The lines of all files in TIMES.
        written: The further files that were written anew for this task.
        after_ns: A time after all writes of earlier tasks.

    Raises:
        ValueError: The list is invalid.
    """
    last, postponed = b"", dict[str, int]()
    with suppress(FileNotFoundError):
        last = (workspace / _LAST).read_bytes()
        postponed = json.loads((workspace / _POSTPONED).read_bytes())
    if listed == last and not written:
        return {}
    lines, last_lines = (split_paths(data) for data in (listed, last))
    times_ns, postponed = order_files(lines, last_lines, postponed, written)
    if workspace.is_dir():
        for name, content in ((_LAST, listed), (_POSTPONED, json.dumps(postponed).encode())):
            (workspace / name).unlink(missing_ok=True)  # Ext4 writes an overwritten file to disk at once.
            (workspace / name).write_bytes(content)
    new_ns = fit_times(times_ns, after_ns, time.time_ns() - _TICK_NS)
    time.sleep(max(0, min(max(new_ns.values(), default=0) + _TICK_NS - time.time_ns(), 2 * SECOND_NS)) / SECOND_NS)
    return new_ns


def order_files(
    lines: list[str], last_lines: list[str], postponed: Mapping[str, int], written: Collection[str]
) -> tuple[dict[str, int], dict[str, int]]:
    """Return the files that need new times, with times in their order; and the lines that count as later.

    A changed source counts as the latest file, if its time at home is from before the last task.
    """

    def time_of(line: str) -> int:
        return postponed.get(line) or int(line[: line.index(" ")])

    def path_of(line: str) -> str:
        _, _, path = line.split(" ", 2)
        return path

    new = set(lines).difference(last_lines)
    # The times have one width, so only a few lines of a large tree need to be parsed.
    latest_ns = max([time_of(max(last_lines, default="0 ")), *postponed.values()])
    sources = sorted((line for line in new if f" {NO_VERSION} " not in line[:24]), key=time_of)
    early = [line for line in sources if last_lines and time_of(line) <= latest_ns]
    postponed = {line: postponed[line] for line in postponed.keys() & lines}
    latest_ns = max([latest_ns, *map(time_of, new)])
    postponed |= {line: latest_ns + (1 + number) * _GAPS_NS[1] for number, line in enumerate(early)}
    moved = [*new, *(line for line in (lines if written else ()) if path_of(line) in written)]
    if not moved:
        return {}, postponed
    first_ns = min(map(time_of, moved))
    first = f"{first_ns:020}" if first_ns >= 0 else ""
    later = [line for line in lines if line >= first] + list(postponed)
    return {path_of(line): time_of(line) for line in later if time_of(line) >= first_ns}, postponed


def fit_times(times_ns: Mapping[str, int], after_ns: int, now_ns: int) -> dict[str, int]:
    """Move some times between two others, and keep their order. They end a little later if the room is too small."""
    ordered = sorted(set(times_ns.values()))
    # Python tells two versions of a file apart only by their second and size.
    next_second_ns = (after_ns // SECOND_NS + 1) * SECOND_NS
    first_ns = next_second_ns if next_second_ns <= now_ns + _TICK_NS else after_ns + 1
    for gap_ns in _GAPS_NS:
        offsets = list(accumulate((min(later - earlier, gap_ns) for earlier, later in pairwise(ordered)), initial=0))
        if first_ns + offsets[-1] <= now_ns + (WAIT_NS_MAX if gap_ns < SECOND_NS else 0):
            break
    start_ns = max(first_ns, now_ns - offsets[-1])
    moved = dict(zip(ordered, offsets, strict=False))
    return {path: start_ns + moved[at_ns] for path, at_ns in times_ns.items()}


def set_source_times(folder: Path, times_ns: Mapping[str, int], id_bytes: int) -> None:
    """Set the times of checked-out files. The index learns of it, or they would count as changed. It blocks."""
    states = {}
    with opened_folder(folder / "tree") as top:
        for path, at_ns in times_ns.items():
            with suppress(OSError), inner_place(top, os.fsencode(path)) as (at, name):
                if stat.S_ISREG(os.lstat(name, dir_fd=at).st_mode):
                    os.utime(name, ns=(at_ns, at_ns), dir_fd=at, follow_symlinks=False)
                    states[os.fsencode(path)] = os.lstat(name, dir_fd=at)
    for index in (folder / "repo" / "index", folder / WORKSPACE / "git" / "index"):
        if states and index.exists():
            update_times(index, states, id_bytes=id_bytes)
