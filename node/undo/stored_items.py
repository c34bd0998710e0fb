"""The copies and snapshots of the store as items of the disk budget: lists them, and deletes those of a plan."""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from node.base.storage.disk_budget import (
    FIXED,
    NEVER,
    OLDER,
    ONLY_COPY,
    OUTPUT,
    PROMISED,
    SNAPSHOTS,
    UNAPPLIED,
    Deletion,
    Item,
    budget_for,
    plan_deletions,
    room_for,
)
from node.base.system.disk import Descriptor
from node.undo.loss import Deadline, NotSaved
from node.undo.output_copies import drop_files, read_manifest
from node.undo.save import TASK_MARK
from node.undo.snapshots.prune import measure_calls, prune
from node.undo.snapshots.tree_store import TreeStore
from node.undo.store import KEPT_MS, Copy, delete_copy, list_copies, read_copy, stored_bytes

LOCK_S = 2.0
"""Wait for a work tree's snapshots while a hook uses them; after it, they stay until the next plan."""
_OLDER_PART = "older"

_log = logging.getLogger(__name__)


def copy_items(copy: Copy, size_bytes: int, runs: int = 1) -> list[Item]:
    """Describe a copy of some size. The files that it has from each earlier copy are an item of their own age."""
    worth = ONLY_COPY if copy.is_budgeted else PROMISED
    if copy.kind == OUTPUT and not copy.series and os.path.lexists(f"{copy.folder}/files/{TASK_MARK}"):
        worth = UNAPPLIED
    project = copy.project or ("" if copy.kind == OUTPUT else os.path.basename(copy.path))
    whole = Item(copy.folder, copy.kind, project, size_bytes, copy.at_ms, worth, id=copy.id)
    if worth != ONLY_COPY:
        return [whole]
    if copy.is_announced:
        whole = whole._replace(expires_ms=copy.expires_at_ms, runs=runs if copy.series else 0)
    older = whole._replace(worth=OLDER)
    if copy.is_older or copy.is_build:
        whole = older
    elif copy.newest_bytes:
        newest = whole._replace(size_bytes=min(copy.newest_bytes, size_bytes))
        return [newest, older._replace(size_bytes=size_bytes - newest.size_bytes, part=_OLDER_PART)]
    if copy.kind != OUTPUT or copy.series:
        return [whole]
    manifest, earlier = read_manifest(copy), dict[int, int]()
    for name, at_ms in manifest.get("carried", {}).items():
        earlier[at_ms] = earlier.get(at_ms, 0) + manifest["sizes"].get(name, 0)
    parts = []
    for at_ms, stated_bytes in earlier.items():
        own_bytes = min(stated_bytes, size_bytes)  # Shared files count for another copy.
        parts.append(whole._replace(size_bytes=own_bytes, at_ms=at_ms, expires_ms=at_ms + KEPT_MS, part=str(at_ms)))
        size_bytes -= own_bytes
    return [whole._replace(size_bytes=size_bytes), *parts]


def snapshot_items(store: str, *, by_call: bool) -> Iterator[Item]:
    """Describe the snapshots. Without ``by_call``, which reads every record, each work tree is one fixed item."""
    for tree in TreeStore.all_in(store):
        calls: list[tuple[str, dict[str, Any], int]] = []
        if by_call:
            with suppress(OSError):  # A hook has just pruned it.
                calls = [(name, record, size) for name, record, size in measure_calls(tree) if record]
        if not calls:
            yield Item(tree.folder, SNAPSHOTS, "", tree.used_bytes(), 0, FIXED)
        for name, record, size in calls:
            at_ms, _, id_ = name.partition("-")
            worth = ONLY_COPY if record.get("is_budgeted") else PROMISED
            yield Item(tree.folder, SNAPSHOTS, project_of(record), size, int(at_ms), worth, part=name, id=id_)


def project_of(record: Mapping[str, Any]) -> str:
    """Return the project of a call's record, or the name of its folder."""
    return str(record["project"] or os.path.basename(record["top"]))


def delete_stored(deletions: Iterable[Deletion], now_ms: int) -> None:
    """Delete copies and snapshots, and list them as deleted. One that cannot be deleted now stays."""
    calls: dict[tuple[str, str], set[str]] = {}
    for item, reason in deletions:
        if item.kind == SNAPSHOTS:
            calls.setdefault((item.key, reason), set()).add(item.part)
        elif os.path.isdir(item.key):
            try:
                _delete_from_copy(read_copy(item.key), item.part, reason, now_ms)
            except OSError as error:
                _log.warning("%s was not deleted: %s", item.key, error.strerror)
    for (folder, reason), names in calls.items():
        tree = TreeStore(folder)
        try:
            with Descriptor(tree.lock(Deadline(LOCK_S))):
                prune(tree, tree.read_cache("state"), now_ms, chosen=names, reason=reason)
        except (NotSaved, OSError) as error:
            _log.warning("snapshots in %s were not deleted: %s", folder, error)


def files_of_part(copy: Copy, manifest: Mapping[str, Any], part: str) -> list[str]:
    """List the files of a copy that belong to one of its items."""
    parts = manifest.get("carried", {})
    if copy.newest_bytes and not copy.is_older:
        parts = dict.fromkeys(manifest.get("older", ()), _OLDER_PART)
    return [name for name in manifest.get("files", ()) if str(parts.get(name, "")) == part]


def _delete_from_copy(copy: Copy, part: str, reason: str, now_ms: int) -> None:
    manifest = read_manifest(copy)
    if not part and not manifest.get("carried"):
        delete_copy(copy, reason, now_ms)
    elif names := files_of_part(copy, manifest, part):
        if part == _OLDER_PART:
            copy = copy._replace(what=f"{copy.what} (older version)")
        drop_files(copy, names, reason, now_ms)


def list_stored(store: str) -> list[Item]:
    """List all items of the store with their recorded sizes, which needs no node."""
    items = list(snapshot_items(store, by_call=True))
    for copy in list_copies(store, with_routine=True):
        items += copy_items(copy, copy.size_bytes)
    return items


def keep_budget_alone(store: str, setting: int, now_ms: int) -> None:
    """Keep the copies that hooks make within a set budget and the disk's room, while no node does; raises OSError.

    Only the node can delete caches, which go first. So a hook deletes nothing until its own copies exceed the budget.
    """
    disk = os.statvfs(store)
    disk_bytes = disk.f_blocks * disk.f_frsize
    used_bytes = stored_bytes(store) + sum(tree.used_bytes() for tree in TreeStore.all_in(store))
    if used_bytes <= budget_for(setting, disk_bytes):
        return
    room_bytes = room_for(used_bytes, disk.f_bavail * disk.f_frsize, disk_bytes) if disk_bytes else NEVER
    items = [item for item in list_stored(store) if item.kind != OUTPUT]
    delete_stored(plan_deletions(items, now_ms, budget_bytes=setting or NEVER, room_bytes=room_bytes), now_ms)
