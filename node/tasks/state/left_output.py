"""Summaries of the files that a task left on its worker, and their JSON."""

from __future__ import annotations

import os
import posixpath
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import cast

from mesh.base.clock import rfc3339
from mesh.base.printable import escaped_exactly
from node.base import replies
from node.base.messages.output import NAME_BYTES_MAX, NAMED_MAX, DeletedOutput, LeftOutput, LeftPath, LeftPaths
from node.base.storage.disk_budget import REASON_WORDS
from node.tasks.state.artifact_patterns import literal
from node.tasks.state.result import COUNT_MAX


def parents(path: str) -> Iterator[str]:
    """Yield the folders above a relative path, the innermost first."""
    while path := path.rpartition("/")[0]:
        yield path


def folders_of(paths: Iterable[str]) -> set[str]:
    """Return all folders above some relative paths."""
    direct = {path.rpartition("/")[0] for path in paths}
    return {folder for one in direct for folder in parents(f"{one}/")}


def group_files(sizes: Mapping[str, int], shared: Container[str], built: Container[str] = ()) -> list[LeftPath]:
    """Group files by their outermost folder that is not ``shared`` with other things; the largest group is first.

    A group with only ``built`` files is a build.
    """
    groups = defaultdict[str, list[str]](list)
    outermost = {"": ""}
    for folder in sorted(folders_of(sizes)):
        outermost[folder] = outermost[folder.rpartition("/")[0]] or ("" if folder in shared else f"{folder}/")
    for path in sizes:
        groups[outermost[path.rpartition("/")[0]] or path].append(path)
    found = []
    for name, paths in groups.items():
        size_bytes = min(sum(sizes[path] for path in paths), COUNT_MAX)
        found.append(LeftPath(os.fsencode(name), len(paths), size_bytes, all(path in built for path in paths)))
    return sorted(found, key=lambda one: (-one.size_bytes, one.path))


def bounded(groups: list[LeftPath]) -> LeftPaths:
    """Take the first groups that fit into a report, builds last, and count the others."""
    ordered = sorted(groups, key=lambda group: group.is_build)
    named = [one for one in ordered if len(one.path) <= NAME_BYTES_MAX][:NAMED_MAX]
    return LeftPaths(tuple(named), len(groups) - len(named))


def without_builds(paths: LeftPaths) -> LeftPaths:
    """Leave the builds out of a summary. They stand last, so after one of them all that is only counted is a build."""
    others = tuple(group for group in paths.largest if not group.is_build)
    return paths if len(others) == len(paths.largest) else LeftPaths(others)


def left_without_builds(left: LeftOutput) -> LeftOutput:
    """Leave the builds out of a task's output and copies, and with the last output the warnings about its space."""
    copies = (replace(copy, paths=without_builds(copy.paths)) for copy in left.set_aside)
    others = replace(
        left, tree=without_builds(left.tree), set_aside=tuple(copy for copy in copies if copy.paths != LeftPaths())
    )
    if others.tree == LeftPaths() and not others.set_aside:
        return replace(others, early_ms=0, drops_older=False)
    return others


def pattern_of(left: LeftPath, start: bytes) -> str:
    """Return the ``--artifact`` pattern for a path, from the folder in which the task started."""
    relative = os.fsdecode(posixpath.relpath(b"/" + left.path.replace(b"\0", b""), b"/" + start.replace(b"\0", b"")))
    pattern = "".join(char if char.isprintable() else "?" for char in literal(relative))
    return f"./{pattern}" if pattern.startswith("-") else pattern


def name_largest(paths: LeftPaths) -> str:
    """Name the largest of some paths, and count the others."""
    if not paths.largest:
        return "files with long names"
    name = escaped_exactly(os.fsdecode(paths.largest[0].path))[-60:]
    more = len(paths.largest) - 1 + paths.more
    return f"{name} and {more} more" if more else name


def deleted_words(deleted: DeletedOutput) -> str:
    """Say what was deleted, when and why."""
    why = REASON_WORDS.get(deleted.reason, "early")
    return f"saved output was deleted {why} on {str(rfc3339(deleted.at_ms))[:10]}: {name_largest(deleted.paths)}"


def left_json(left: LeftOutput | None, folder: bytes) -> replies.Task:
    """Return the fields of a task's JSON (docs/reference/json.md); ``folder`` is where its command started."""
    left = left or LeftOutput(LeftPaths(), LeftPaths(), ())
    deleted: replies.OutputDeleted | None = None
    if left.deleted:
        paths = _paths_json(left.deleted.paths) or {"paths": [], "more": 0}
        deleted = {"at": cast("str", rfc3339(left.deleted.at_ms)), "reason": left.deleted.reason, **paths}
    return {
        "output_deleted": deleted,
        "output_goes_at": rfc3339(left.early_ms) if left.early_ms else None,
        "older_output_goes": left.drops_older,
        "left": _paths_json(left.tree, folder),
        "left_until": rfc3339(left.until_ms) if left.until_ms else None,
        "lost_in_home": _paths_json(left.home),
        "output_set_aside": [
            {
                "id": one.id,
                "reason": one.reason,
                "task": one.task or None,
                "older_id": one.older_id or None,
                "until": rfc3339(one.until_ms) if one.until_ms else None,
                **(_paths_json(one.paths, one.folder) or {}),
            }
            for one in left.set_aside
        ],
    }


def _paths_json(paths: LeftPaths, start: bytes | None = None) -> replies.OutputPaths | None:
    rows = []
    for one in paths.largest:
        path = one.path.decode(errors="replace")
        row: replies.OutputPath = {"path": path, "files": one.files, "bytes": one.size_bytes}
        if start is not None:
            row["pattern"] = pattern_of(one, start)
        rows.append(row)
    return {"paths": rows, "more": paths.more} if rows or paths.more else None
