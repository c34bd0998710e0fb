"""Keeps the snapshots within their bounds. The largest work trees make room, so none pushes out a smaller one."""

from __future__ import annotations

import os
import shutil
from collections.abc import Container, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from node.base.storage.disk_budget import EXPIRED, OVER_BOUND, SNAPSHOTS, YOUNG_MS
from node.base.system.disk import Descriptor
from node.undo.deleted import Deleted, forget_old, naming
from node.undo.loss import Deadline, NotSaved
from node.undo.snapshots import tree_store
from node.undo.snapshots.changes import ID
from node.undo.snapshots.tree_store import UNPROTECTED, TreeStore, names_in, on_disk
from node.undo.store import KEPT_MS, RESTORED

_FILLED = 0.8
"""Part of the bounds that stays in use, so that the next call need not prune again."""


def expire(store: str, now_ms: int) -> None:
    """Delete the expired snapshots of all work trees; one that is in use or cannot be written stays for now."""
    for tree in TreeStore.all_in(store):
        with suppress(NotSaved, OSError):
            is_unused = now_ms - 1000 * os.lstat(tree.folder).st_mtime >= KEPT_MS
            if is_unused or any(_is_expired(name, now_ms) for name in tree.calls()[:1]):
                with Descriptor(tree.lock(Deadline(1))):
                    prune(tree, tree.read_cache("state"), now_ms)
    forget_old(store, now_ms)
    for folder in (f"{store}/{UNPROTECTED}", f"{store}/{RESTORED}"):
        for name in names_in(folder):
            with suppress(OSError):
                if now_ms - 1000 * os.lstat(f"{folder}/{name}").st_mtime >= KEPT_MS:
                    os.unlink(f"{folder}/{name}")


def _is_expired(name: str, now_ms: int) -> bool:
    return name < str(now_ms - KEPT_MS)


def share_space(store: str, own: TreeStore, state: dict[str, Any], now_ms: int) -> None:
    """Cut the largest trees to one size at which all fit; ``own`` is locked, and has the state. Raises OSError."""
    used = {tree.folder: tree.used_bytes() for tree in TreeStore.all_in(store)}
    share = _fair_share(used, state["space_bytes"])
    if used.pop(own.folder) > share or state["calls"] > tree_store.CALLS_MAX:
        prune(own, state, now_ms, share)
    _cut_idle(used, share, now_ms)


def fit_space(store: str, space_bytes: int, now_ms: int) -> None:
    """Do the same without a hook, as after the setting was lowered; raises OSError."""
    used = {tree.folder: tree.used_bytes() for tree in TreeStore.all_in(store)}
    if sum(used.values()) > space_bytes:
        _cut_idle(used, _fair_share(used, space_bytes), now_ms)


def _fair_share(used: Mapping[str, int], space_bytes: int) -> int:
    share = left = space_bytes
    for number, size in enumerate(sorted(used.values())):
        if size > (share := left // (len(used) - number)):
            break
        left -= size
    return share


def _cut_idle(used: Mapping[str, int], share: int, now_ms: int) -> None:
    for tree in (TreeStore(folder) for folder, size in used.items() if size > share):
        with suppress(NotSaved), Descriptor(tree.lock(Deadline(0))):  # If it is in use, its own hook comes here too.
            prune(tree, other := tree.read_cache("state"), now_ms, share)
            is_idle = not any(os.path.lexists(call["marker"]) for call in other.get("open", {}).values())
            if is_idle and tree.used_bytes() > share:  # Its latest snapshot alone is too large.
                os.truncate(f"{tree.folder}/state", 0)
                prune(tree, {}, now_ms, share)


def prune(
    tree: TreeStore,
    state: dict[str, Any],
    now_ms: int,
    share_bytes: float = float("inf"),
    *,
    chosen: Container[str] = (),
    reason: str = OVER_BOUND,
) -> None:
    """Delete the old and the ``chosen`` records of a locked tree, and then each content that nothing needs.

    Raises:
        OSError: The disk failed.
    """
    sizes, records = _object_sizes(tree), _records(tree)
    running, needed = state.get("open", {}), _in_state(tree, state)
    used, count, newest = sum(sizes.get(one, 0) for one in needed), 0, max(records, default="") if state else ""
    count_max = _FILLED * tree_store.CALLS_MAX if len(records) > tree_store.CALLS_MAX else tree_store.CALLS_MAX
    # Calls that destroyed work outlast the others, but may not take all the room from the recent ones.
    destructive = set([name for name in records if records[name].get("destroyed")][-tree_store.CALLS_MAX // 2 :])
    dropped: dict[str, int] = {}
    seen = set(needed)
    for name in sorted(records, key=lambda name: (name in running or name == newest, name in destructive, name))[::-1]:
        more = _in_record(tree, records[name], needed)
        size = sum(sizes.get(one, 0) for one in more - needed) + _record_bytes(tree, name)
        space_bytes = share_bytes
        if name in destructive and now_ms - _time_of(name) < YOUNG_MS:  # No low setting takes work on its first day.
            space_bytes = max(share_bytes, tree_store.SPACE_BYTES)
        fits = used + size <= _FILLED * space_bytes and count < count_max
        may_stay = records[name] and not _is_expired(name, now_ms) and name not in chosen
        if may_stay and (fits or name in running or name == newest):
            needed |= more
            used, count = used + size, count + 1
        else:
            dropped[name] = sum(sizes.get(one, 0) for one in more - seen)
        seen |= more
    with naming(os.path.dirname(tree.folder), _deleted_entries(records, dropped, reason, now_ms)):
        for name in dropped:
            tree.drop_call(name)
        for object_id in sizes.keys() - needed:
            os.unlink(tree.path_of(object_id))
    if not count:
        shutil.rmtree(tree.folder)
        return
    tree.write_cache("used", {"bytes": used})
    if state:
        tree.write_cache("state", state | {"used_bytes": used, "calls": count})


def measure_calls(tree: TreeStore) -> list[tuple[str, dict[str, Any], int]]:
    """List name, record and size of each call. A content counts for the call that keeps it longest.

    Raises:
        OSError: The disk failed, or the tree was pruned meanwhile.
    """
    sizes, records = _object_sizes(tree), _records(tree)
    needed: set[str] = set()
    calls: list[tuple[str, dict[str, Any], int]] = []
    for name in sorted(records, key=lambda name: (not records[name].get("is_budgeted"), name), reverse=True):
        more = _in_record(tree, records[name], needed)
        if not calls:
            more |= _in_state(tree, tree.read_cache("state"))
        calls.append((name, records[name], sum(sizes.get(one, 0) for one in more - needed) + _record_bytes(tree, name)))
        needed |= more
    return calls


def _deleted_entries(
    records: Mapping[str, dict[str, Any]], sizes: Mapping[str, int], reason: str, now_ms: int
) -> list[Deleted]:
    """Describe each dropped call that destroyed work, and all others in one entry for each reason."""
    entries: list[Deleted] = []
    routine: dict[str, list[Deleted]] = {}
    for name in sorted(filter(records.get, sizes)):
        record, why = records[name], EXPIRED if _is_expired(name, now_ms) else reason
        files = record.get("destroyed") or sorted(record.get("changes", ()))
        place = SNAPSHOTS, record["project"] or os.path.basename(record["top"]), record["what"]
        entry = Deleted(name.partition("-")[2], now_ms, _time_of(name), why, *place, files, len(files), sizes[name])
        (entries if record.get("destroyed") else routine.setdefault(why, [])).append(entry)
    for calls in routine.values():
        files = sorted({name for call in calls for name in call.files})
        what = "1 call that destroyed nothing" if len(calls) == 1 else f"{len(calls)} calls that destroyed nothing"
        size_bytes = sum(call.size_bytes for call in calls)
        entries.append(calls[-1]._replace(id="", what=what, files=files, files_count=len(files), size_bytes=size_bytes))
    return entries


def _time_of(name: str) -> int:
    return int(name[:13]) if name[:13].isdecimal() else 0


def _records(tree: TreeStore) -> dict[str, dict[str, Any]]:
    return {name: tree.read_call(name) or {} for name in tree.calls()}


def _object_sizes(tree: TreeStore) -> dict[str, int]:
    with os.scandir(f"{tree.folder}/objects") as entries:
        return {entry.name: on_disk(entry.stat().st_size) for entry in entries}


def _record_bytes(tree: TreeStore, name: str) -> int:
    return on_disk(os.path.getsize(f"{tree.folder}/calls/{name}"))


def _in_state(tree: TreeStore, state: Mapping[str, Any]) -> set[str]:
    needed = set(_in_snapshot(tree, state.get("snapshot", "")))
    for call in state.get("open", {}).values():
        needed.update(_in_changes(call["changes"]))
    return needed


def _in_record(tree: TreeStore, record: Mapping[str, Any], known: Container[str]) -> set[str]:
    """Collect the contents that a record needs; a ``known`` snapshot is not read again."""
    needed = {*_in_changes(record.get("changes", {})), *(one[ID] for one in record.get("renewed", {}).values())}
    if record and record["snapshot"] not in known:
        needed.update(_in_snapshot(tree, record["snapshot"]))
    return needed


def _in_snapshot(tree: TreeStore, object_id: str) -> Iterator[str]:
    snapshot = tree.get_snapshot(object_id)
    yield object_id
    yield from (version[ID] for version in snapshot["files"].values())
    yield from (entry[6:] for entry in snapshot["staged"].values())


def _in_changes(changes: Mapping[str, Iterable[Any]]) -> Iterator[str]:
    return (one[ID] for steps in changes.values() for step in steps for one in (step["old"], step["new"]) if one)
