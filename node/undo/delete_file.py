"""Takes one file, such as a secret, out of all copies and snapshots."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Any, NamedTuple

from node.base.projects.work_tree import is_within, resolved
from node.base.storage.checksummed import write_object
from node.base.storage.disk_budget import CHOSEN, SNAPSHOTS
from node.base.system.disk import Descriptor
from node.undo.deleted import Deleted, naming
from node.undo.history import list_entries
from node.undo.loss import Deadline, NotSaved
from node.undo.output_copies import drop_files, read_manifest
from node.undo.renames import Renames, find_renames, followed
from node.undo.same_repository import SameRepository
from node.undo.save import TASK_MARK
from node.undo.snapshots.changes import ID
from node.undo.snapshots.prune import prune
from node.undo.snapshots.tree_store import TreeStore
from node.undo.store import Copy, list_copies
from node.undo.stored_items import project_of

LOCK_S = 10.0
"""Wait for a work tree's snapshots while a hook uses them."""
PACKED, SAME_CONTENT, FAILED = "packed", "same_content", "failed"
"""Reasons why a copy may remain: it lies in saved git objects or a task's saved work, a file of another name has the
same content, or the deletion failed.
"""
UNIDENTIFIED = "unidentified"
"""A further reason: it is not known to be of this repository."""
_IN_TASK = ("", "tree/", "artifacts/", "left.ignored/")
"""Places of a project's files in the copy of a task's folder."""


class WantedFile(NamedTuple):
    """A file or folder.

    Attributes:
        path: Its absolute path on this machine; empty if another machine asks.
        name: Its path in any work tree of the project.
        renames: The work trees that have moved since their copies were made.
    """

    path: str
    repository: SameRepository
    name: str
    renames: Renames = MappingProxyType({})

    def locate(self, top: str, project: str, git_dir: str) -> tuple[str, bool | None]:
        """Return the name that the file would have in a folder, and whether that folder is meant; None if unknown."""
        top = followed(top, self.renames).rstrip("/")
        if self.path and is_within(top, self.path):
            return "", True
        if self.path.startswith(f"{top}/"):
            return self.path.removeprefix(f"{top}/"), True
        return self.name, self.repository.by_folder(top, project, git_dir)


def _matches(name: str, wanted: str) -> bool:
    return not wanted or f"{name}/".startswith(f"{wanted}/")


class Place(NamedTuple):
    """A copy, or the snapshots of a work tree, with so many versions of the file; ``stays`` is a reason, or empty."""

    kind: str
    project: str
    id: str
    versions: int
    size_bytes: int
    stays: str = ""
    folder: str = ""


def delete_file(store: str, wanted: WantedFile, now_ms: int, *, is_confirmed: bool) -> list[Place]:
    """List the places that have a file; with ``is_confirmed``, delete it there."""
    if wanted.path:
        tops = {entry.about.path for entry in list_entries(store)}
        wanted = wanted._replace(renames=find_renames(store, tops, os.path.dirname(wanted.path)))
    places = []
    for copy in list_copies(store, with_routine=True):
        places += _from_copy(copy, wanted, now_ms, is_confirmed=is_confirmed)
    for tree in TreeStore.all_in(store):
        try:
            with Descriptor(tree.lock(Deadline(LOCK_S))):
                places += _from_snapshots(tree, wanted, now_ms, is_confirmed=is_confirmed)
        except (NotSaved, OSError):
            places.append(Place(SNAPSHOTS, "", "", 1, 0, FAILED))
    return places


def _from_copy(copy: Copy, wanted: WantedFile, now_ms: int, *, is_confirmed: bool) -> list[Place]:
    manifest = read_manifest(copy)
    place = Place(copy.kind, copy.project or "", copy.id, 1, 0)
    if not manifest:
        return [place._replace(stays=FAILED)] if os.path.isdir(copy.folder) else []
    files = manifest["files"]
    has_history = any("/.git/" in f"/{name}" for name in files) or any(Path(copy.folder).glob("*.pack"))
    home = os.path.dirname(os.path.dirname(copy.folder))
    is_of_tasks = copy.by == "hivemesh" and TASK_MARK in files
    if is_of_tasks or is_within(resolved(copy.path), resolved(f"{home}/tasks")):
        # Earlier versions noted the task's id as the project.
        has_project = place.project not in ("", os.path.basename(copy.path))
        is_meant = wanted.repository.by_name(place.project) if has_project else None
        if identity := manifest.get("identity"):
            is_meant = wanted.repository.by_identity(identity, place.project)
        names = [name for name in files if any(_matches(name, start + wanted.name) for start in _IN_TASK)]
        has_history |= any(name.startswith(("repo/", "sent/", "changes.")) for name in files)
        has_history |= any(f"/{wanted.name}/" in f"/{name}/" for name in files.keys() - names)
    elif copy.path.endswith(".ws/tree"):
        is_meant = wanted.repository.by_name(place.project) if place.project else None
        names = [name for name in files if _matches(name, wanted.name)]
    else:
        inner, is_meant = wanted.locate(copy.path, place.project, copy.repository)
        names = [name for name in files if _matches(name, inner)]
        place = place._replace(folder=followed(copy.path, wanted.renames))
    if not is_meant:
        return [place._replace(stays=UNIDENTIFIED)] if is_meant is None and (names or has_history) else []
    places = []
    if names:
        paths = [f"{copy.folder}/files/{name}" for name in names]
        size_bytes = sum(os.lstat(path).st_size for path in paths if os.path.lexists(path))
        places.append(place._replace(versions=len(names), size_bytes=size_bytes))
    if names and is_confirmed:
        try:
            drop_files(copy, names, CHOSEN, now_ms)
        except OSError:
            return [place._replace(stays=FAILED)]
    return [*places, place._replace(stays=PACKED)] if has_history else places


def _from_snapshots(tree: TreeStore, wanted: WantedFile, now_ms: int, *, is_confirmed: bool) -> list[Place]:
    records = {name: record for name in tree.calls() if (record := tree.read_call(name))}
    if not records:
        return []
    newest = records[max(records)]
    top, project = newest["top"], project_of(newest)
    inner, is_meant = wanted.locate(top, project, newest["repository"])
    if is_meant is False:
        return []
    object_ids: set[str] = set()

    def without(table: Mapping[str, Any], ids_of: Any) -> dict[str, Any]:
        names = [name for name in table if _matches(name, inner)]
        object_ids.update(object_id for name in names for object_id in ids_of(table[name]))
        return {name: entry for name, entry in table.items() if name not in names}

    state, snapshots = tree.read_cache("state"), {}
    for snapshot_id in {state.get("snapshot", ""), *(record["snapshot"] for record in records.values())} - {""}:
        snapshot = tree.get_snapshot(snapshot_id)
        files = without(snapshot["files"], lambda version: [version[ID]])
        staged = without(snapshot["staged"], lambda entry: [entry[6:]])
        if (files, staged) != (snapshot["files"], snapshot["staged"]):
            snapshots[snapshot_id] = snapshot | {"files": files, "staged": staged}
    for call in state.get("open", {}).values():
        without(call["changes"], _ids_in_steps)
    cleaned = {}
    for name, record in records.items():
        tables = {"changes": _ids_in_steps, "renewed": lambda version: [version[ID]], "unstaged": lambda entry: []}
        cleaned[name] = record | {key: without(record[key], ids_of) for key, ids_of in tables.items() if key in record}
        if "destroyed" in record:
            cleaned[name]["destroyed"] = [file for file in record["destroyed"] if file in cleaned[name]["changes"]]
    stored = [path for path in map(tree.path_of, object_ids) if os.path.isfile(path)]
    if not stored:
        return []
    place = Place(
        SNAPSHOTS, project, "", len(stored), sum(map(os.path.getsize, stored)), folder=followed(top, wanted.renames)
    )
    if not is_meant:
        return [place._replace(stays=UNIDENTIFIED)]
    if not is_confirmed:
        return [place]
    entry = Deleted("", now_ms, now_ms, CHOSEN, SNAPSHOTS, project, "all versions", [wanted.name], 1, place.size_bytes)
    with naming(os.path.dirname(tree.folder), [entry]):
        new_ids = {old_id: tree.put_snapshot(snapshot) for old_id, snapshot in snapshots.items()}
        for name, record in cleaned.items():
            record["snapshot"] = new_ids.get(record["snapshot"], record["snapshot"])
            if record != records[name]:  # Not by ``write_call``, which would end the term of an old record.
                write_object(f"{tree.folder}/calls/{name}", record, durable=False)
        tree.write_cache("state", {})  # It names the file too; the next hook scans the tree anew.
        prune(tree, {}, now_ms)
    if remaining := list(filter(os.path.exists, stored)):
        return [place, place._replace(versions=len(remaining), size_bytes=0, stays=SAME_CONTENT)]
    return [place]


def _ids_in_steps(steps: Any) -> list[str]:
    return [version[ID] for step in steps for version in (step["old"], step["new"]) if version]
