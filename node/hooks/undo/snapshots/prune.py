"""Keeps the snapshots within their bounds. The largest work trees make room, so none pushes out a smaller one."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from node.hooks.undo.loss import Deadline, NotSaved
from node.hooks.undo.snapshots import tree_store
from node.hooks.undo.snapshots.changes import ID
from node.hooks.undo.snapshots.tree_store import UNPROTECTED, TreeStore, names_in, on_disk
from node.hooks.undo.store import KEPT_MS, RESTORED

_FILLED = 0.8
"""Part of the bounds that stays in use, so that the next call need not prune again."""


def expire(store: str, now_ms: int) -> None:
    """Delete the expired snapshots of all work trees; one that is in use or cannot be written stays for now."""
    for tree in TreeStore.all_in(store):
        with suppress(NotSaved, OSError):
            is_unused = now_ms - 1000 * os.lstat(tree.folder).st_mtime >= KEPT_MS
            if is_unused or any(_is_expired(name, now_ms) for name in tree.calls()[:1]):
                lock = tree.lock(Deadline(1))
                try:
                    if is_unused:
                        shutil.rmtree(tree.folder)
                    else:
                        prune(tree, tree.read_cache("state"), now_ms)
                finally:
                    os.close(lock)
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
    share = left = state["space_bytes"]
    for number, size in enumerate(sorted(used.values())):
        if size > (share := left // (len(used) - number)):
            break
        left -= size
    if used.pop(own.folder) > share or state["calls"] > tree_store.CALLS_MAX:
        prune(own, state, now_ms, share)
    for tree in (TreeStore(folder) for folder, size in used.items() if size > share):
        with suppress(NotSaved):  # It is in use, and its own hook comes here too.
            lock = tree.lock(Deadline(0))
            try:
                prune(tree, other := tree.read_cache("state"), now_ms, share)
                is_idle = not any(os.path.lexists(call["marker"]) for call in other.get("open", {}).values())
                if is_idle and tree.used_bytes() > share:  # Its latest snapshot alone is too large.
                    os.truncate(f"{tree.folder}/state", 0)
                    prune(tree, {}, now_ms, share)
            finally:
                os.close(lock)


def prune(tree: TreeStore, state: dict[str, Any], now_ms: int, share_bytes: float = float("inf")) -> None:
    """Delete old records of a locked tree, and then each content that nothing needs; raises OSError."""
    with os.scandir(f"{tree.folder}/objects") as entries:
        sizes = {entry.name: on_disk(entry.stat().st_size) for entry in entries}
    records = {name: tree.read_call(name) or {} for name in tree.calls()}
    running, space_bytes = state.get("open", {}), _FILLED * share_bytes
    needed = set(_in_snapshot(tree, state.get("snapshot", "")))
    for call in running.values():
        needed.update(_in_changes(call["changes"]))
    used, count, newest = sum(sizes.get(one, 0) for one in needed), 0, max(records, default="") if state else ""
    # Calls that destroyed work outlast the others, but may not take all the room from the recent ones.
    destructive = set([name for name in records if records[name].get("destroyed")][-tree_store.CALLS_MAX // 2 :])
    for name in sorted(records, key=lambda name: (name in running or name == newest, name in destructive, name))[::-1]:
        record = records[name]
        more = {*_in_changes(record.get("changes", {})), *(one[ID] for one in record.get("renewed", {}).values())}
        if record and record["snapshot"] not in needed:
            more.update(_in_snapshot(tree, record["snapshot"]))
        size = sum(sizes.get(one, 0) for one in more - needed) + on_disk(os.path.getsize(f"{tree.folder}/calls/{name}"))
        fits = used + size <= space_bytes and count < _FILLED * tree_store.CALLS_MAX
        if record and not _is_expired(name, now_ms) and (fits or name in running or name == newest):
            needed |= more
            used, count = used + size, count + 1
        else:
            tree.drop_call(name)
    for object_id in sizes.keys() - needed:
        os.unlink(tree.path_of(object_id))
    if not count:
        shutil.rmtree(tree.folder)
        return
    tree.write_cache("used", {"bytes": used})
    if state:
        tree.write_cache("state", state | {"used_bytes": used, "calls": count})


def _in_snapshot(tree: TreeStore, object_id: str) -> Iterator[str]:
    snapshot = tree.get_snapshot(object_id)
    yield object_id
    yield from (version[ID] for version in snapshot["files"].values())
    yield from (entry[6:] for entry in snapshot["staged"].values())


def _in_changes(changes: Mapping[str, Iterable[Any]]) -> Iterator[str]:
    return (one[ID] for steps in changes.values() for step in steps for one in (step["old"], step["new"]) if one)
