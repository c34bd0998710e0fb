"""Records the calls in one work tree: a snapshot before each, and afterwards what it changed.

A record has ``what``, ``by``, ``top``, ``project``, ``repository``, ``head``, ``scope`` and the id of its ``snapshot``.
``renewed`` has the files that were edited while its prompt waited. At the call's end it gets ``changes``, the names
that it ``destroyed``, and in ``unstaged`` the index entries that took the place of staged ones.
"""

from __future__ import annotations

import os
import time

from node.base.storage.checksummed import digest, write_object
from node.undo.loss import CHANGES_OFTEN, NO_SPACE, TOO_LARGE, TOO_MANY, TOO_SLOW, Deadline, new_id
from node.undo.snapshots import selection, tree_store
from node.undo.snapshots.changes import ID, MODE, PLACE, SAVED, SIZE, assign, destroyed_by, simplified, split_at_start
from node.undo.snapshots.scan import MARK, Scan, new_state
from node.undo.snapshots.tree_store import UNPROTECTED, TreeStore

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from node.undo.snapshots.changes import Changes, OpenCall, Version

PAUSE_S = 300
STALLS_MAX = 3
"""Seconds without snapshots of a work tree, after so many scans in a row ran out of time without getting further."""
BETWEEN_CALLS, WHILE_WAITING = "between calls", "while a prompt waited"
_COMPARED_BYTES_MAX = 4 << 20
"""Bytes of a call's files that are compared to tell a replacement from an edit; further ones count as edited."""
_NOTED_PARTS = 10_000
"""A tree's size is compared with the others' whenever it has grown by one of so many parts of the space."""
_TOLD_MAX = 32
"""Sessions of which it is remembered what they were told; an earlier one is told again."""


def note_protection(store: str, top: str, reason: str) -> None:
    """Leave a note for ``status`` that a tree has no snapshot, or without a reason remove it; raises OSError."""
    path = f"{store}/{UNPROTECTED}/{digest(top)}"
    if reason:
        write_object(path, {"top": top, "reason": reason, "at_s": int(time.time())}, durable=False)
    elif os.path.lexists(path):
        os.unlink(path)


class Recorder:
    """Holds a work tree's lock and state during a ``with`` block.

    Args:
        store: The home's ``undo_dir``.
        top: The work tree, or a project's folder without git.
        seconds: Time for the lock, and again for a scan.
        space_bytes: Size of the snapshots of all work trees; by default as before.
        renamed_from: The earlier place of the work tree, whose snapshots go on.

    Attributes:
        shared: The files that the finished call has destroyed, unless a parallel call did.

    Raises:
        NotSaved: The lock is not free in time.
        OSError: The store cannot be written.
    """

    def __init__(
        self, store: str, top: str, seconds: float, space_bytes: int | None = None, *, renamed_from: str = ""
    ) -> None:
        self._root, self._top, self._seconds, self._space_bytes = store, top, seconds, space_bytes
        self._renamed_from = renamed_from
        self._store = TreeStore.of(store, renamed_from or top)
        self._is_own: Callable[[str], bool] | None = None
        self.shared: list[str] = []

    def __enter__(self) -> Recorder:
        self._lock = self._store.lock(Deadline(self._seconds))
        self._state = state = self._store.read_cache("state")
        if not state or not os.path.exists(self._store.path_of(state["snapshot"])):
            self._state = state = new_state()
            state.update(open={}, told={}, idle=("", ""), stalls=0, paused_s=0, is_caught_up=False)
            state.update(
                space_bytes=tree_store.SPACE_BYTES, used_bytes=self._store.used_bytes(), calls=len(self._store.calls())
            )
        state["space_bytes"] = self._space_bytes or state["space_bytes"]
        if self._renamed_from and state["repository"].startswith(f"{self._renamed_from}/"):
            state["repository"] = self._top + state["repository"].removeprefix(self._renamed_from)
        self._open: dict[str, OpenCall] = state["open"]
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        try:
            if failure is None:
                state = self._state
                state["used_bytes"] += self._store.added_bytes
                self._store.write_cache("state", state)
                if self._is_own is None:  # Else it could delete the contents that ``undo`` is restoring.
                    self._keep_bounds()
        finally:
            os.close(self._lock)

    def _keep_bounds(self) -> None:
        state, noted = self._state, self._store.used_bytes()
        is_full = state["calls"] > tree_store.CALLS_MAX or state["used_bytes"] > state["space_bytes"]
        if is_full or not noted or state["used_bytes"] - noted > state["space_bytes"] // _NOTED_PARTS:
            self._store.write_cache("used", {"bytes": state["used_bytes"]})
            if is_full or sum(tree.used_bytes() for tree in TreeStore.all_in(self._root)) > state["space_bytes"]:
                from node.undo.snapshots.prune import share_space  # slow to import

                share_space(self._root, self._store, state, time.time_ns() // 1_000_000)

    @property
    def nested(self) -> list[str]:
        """The work trees directly below this one."""
        return [f"{self._top}/{folder[:-1]}" for folder in self._state["nested"]]

    def stored(self) -> dict[tuple[str, int], str]:
        """Return the stored content of each saved file but programs, by its path and mark."""
        return {
            (f"{self._top}/{name}", version[MARK]): self._store.path_of(version[ID])
            for name, version in self._state["uncommitted"].items()
            if version[PLACE] == SAVED and not version[MODE] & 0o100
        }

    def untold(self, session: str) -> dict[str, str]:
        """Return the left-out names of which a session has not heard yet, with their reasons."""
        told, left_out = self._state["told"], self._state["left_out"]
        heard = set(told.pop(session, ()))
        if left_out:
            told[session] = list(left_out)
        if len(told) > _TOLD_MAX:
            del told[next(iter(told))]
        return {name: reason for name, reason in left_out.items() if name not in heard}

    def _scan(self, scope: list[str] | None = None, ending: OpenCall | None = None) -> bool:
        """Bring the snapshot up to date, and give the changes to the open calls; returns False if time ran out."""
        state, known = self._state, len(self._state["folders"])
        scan = Scan(self._top, self._store, state, self._seconds)
        if scope is None and 0 <= time.time() - state["paused_s"] < PAUSE_S:
            self._tracked = scan.tracked
            return False
        first = [*(scope or ()), *(name for call in self._open.values() for name in call["scope"] or ())]
        steps = scan.run(scope, first, min(selection.BYTES_MAX, state["space_bytes"] // 2))
        self._tracked = scan.tracked
        self._note_left_out()
        for name, call in list(self._open.items()):
            if not os.path.lexists(call["marker"]):  # It was refused or interrupted, or runs in the background.
                self._record_others(BETWEEN_CALLS, self._open.pop(name)["changes"])
        unclaimed = assign(steps, self._open.values(), ending)
        if self._is_own:
            unclaimed = {name: unclaimed[name] for name in unclaimed if not self._is_own(f"{self._top}/{name}")}
        self._record_others(BETWEEN_CALLS, unclaimed)
        if scope is None:
            state["is_caught_up"] &= not scan.is_complete
            state["stalls"] = 0 if scan.is_complete or len(state["folders"]) > known else state["stalls"] + 1
            state["paused_s"] = time.time() if state["stalls"] >= STALLS_MAX else 0
            reason = min({TOO_SLOW, NO_SPACE}.intersection(state["left_out"].values()), default="")
            note_protection(self._root, self._top, reason)
        return scan.is_complete

    def _note_left_out(self) -> None:
        """Tell ``status`` the files that are not saved at every call, if they are others or an hour is over."""
        state = self._state
        reasons = {name: why for name, why in state["left_out"].items() if why in (CHANGES_OFTEN, TOO_LARGE, TOO_MANY)}
        noted = (reasons, int(time.time()) // 3600) if reasons else None
        if noted != state.get("noted_changing"):
            state["noted_changing"] = noted
            self._store.write_cache("changing", {"top": self._top, "reasons": reasons, "at_s": int(time.time())})

    def look(self, is_own: Callable[[str], bool] | None = None) -> None:
        """Record what was destroyed since the last call, as by a program in the background.

        A command of HiveMesh that changes files gives ``is_own``, which tells the paths that it has written.
        """
        self._is_own = is_own
        self._scan()

    def catch_up(self) -> None:
        """Complete a snapshot for which a hook had no time, unless that has not helped the hooks the last time."""
        if not self._state["is_caught_up"]:
            self._state["paused_s"] = 0
            self._scan()
            self._state["is_caught_up"] = True

    def begin(
        self, name: str, marker: str, scope: list[str] | None, *, what: str, by: str, call: list[str] | None = None
    ) -> None:
        """Take the snapshot before a call, or again when it starts after a wait.

        Args:
            name: ``TIME-ID`` of the call.
            marker: A file that exists until its end can no longer be expected.
            scope: The only files that it can change, if they are known.
            what: The call, for the list.
            by: The session, for the list.
            call: Agent, session and id of the call, so that an undo counts against it. A prompt's event has no id.
        """
        self._state["calls_begun"] = self._state.get("calls_begun", 0) + 1
        is_complete = self._scan(scope)
        if waited := self._open.pop(name, None):
            self._record_others(WHILE_WAITING, waited["changes"])
        call = call or (self._store.read_call(name) or {}).get("call")
        self._add(name, {"what": what, "by": by, "call": call, "scope": scope, "snapshot": self._state["snapshot"]})
        if is_complete:  # Else earlier changes would later count as the call's.
            at_ms = time.time_ns() // 1_000_000
            self._open[name] = {"marker": marker, "at_ms": at_ms, "scope": scope, "has_waited": False, "changes": {}}

    def renew(self, name: str) -> None:
        """Add the latest edits to the snapshot of a call whose prompt waits, or may just have been answered."""
        call, record = self._open.get(name), self._store.read_call(name)
        if call and record:
            call["has_waited"] = True
            self._scan(call["scope"])
            waiting, _ = split_at_start(call["changes"], None, time.time_ns())
            if (renewed := _last_saved(waiting)) != record.get("renewed", {}):
                self._store.write_call(name, record | {"renewed": renewed})

    def finish(self, name: str, started_ms: int | None) -> dict[str, Version]:
        """Record what a call has changed; returns the uncommitted versions that it destroyed, but for build output."""
        state, call, record = self._state, self._open.get(name), self._store.read_call(name)
        ended_ms = time.time_ns() // 1_000_000
        is_complete = call is not None and self._scan(call["scope"], call)
        self._open.pop(name, None)
        if not (call and record and is_complete):
            return {}
        changes = call["changes"]
        if call["has_waited"]:
            waiting, changes = split_at_start(changes, started_ms, ended_ms)
            record["renewed"] = _last_saved(waiting)
            self._record_others(WHILE_WAITING, waiting)
        changes, unstaged = simplified(changes), self._unstaged(record)
        destroyed = self._destroyed(changes, is_edit=call["scope"] is not None)
        self.shared = [name for name in destroyed if any(step["is_shared"] for step in changes[name])]
        if not changes and not unstaged and call["scope"] is None:
            # The snapshot stays, since a program may go on in the background; but one record of it is enough.
            if state["idle"][1] == record["snapshot"]:
                self._store.drop_call(state["idle"][0])
                state["calls"] -= 1
            state["idle"] = (name, record["snapshot"])
        ending = {"changes": changes, "destroyed": sorted(destroyed), "unstaged": unstaged, "head_after": state["head"]}
        self._store.write_call(name, record | ending)
        return destroyed

    def _destroyed(self, changes: Changes, *, is_edit: bool = False) -> dict[str, Version]:
        ignored, found = self._state["ignored"], destroyed_by(changes)
        if not is_edit:
            found |= self._replaced(changes)
        for name in list(found):
            from node.undo.databases import is_housekeeping, main_file_of  # The usual call destroys nothing.

            main = main_file_of(name)
            if main not in found and is_housekeeping(f"{self._top}/{name}", has_database_changed=main in changes):
                del found[name]
        return {name: old for name, old in found.items() if not selection.is_output(name, ignored)}

    def _replaced(self, changes: Changes) -> dict[str, Version]:
        """Find the saved texts of which under a quarter of the words is left. Programs rewrite ignored files all the
        time, so of those only settings count.
        """
        found, bytes_left = {}, _COMPARED_BYTES_MAX
        for name, steps in changes.items():
            old, new = steps[-1]["old"], steps[-1]["new"]
            if not (old and new and old[PLACE] == new[PLACE] == SAVED) or old[SIZE] + new[SIZE] > bytes_left:
                continue
            if "/.env" in f"/{name}" or not selection.ignored_root(name, self._state["ignored"]):
                bytes_left -= old[SIZE] + new[SIZE]
                before, after = (self._store.get(version[ID]) or b"" for version in (old, new))
                words = set(before.split())
                if b"\0" not in before and 4 * len(words.intersection(after.split())) < len(words):
                    found[name] = old
        return found

    def _unstaged(self, record: dict[str, Any]) -> dict[str, str]:
        """Find the staged versions that are now neither staged nor committed; returns the entries in their place."""
        found = {}
        if record["snapshot"] != self._state["snapshot"] and record["scope"] is None:
            for name, entry in self._store.get_snapshot(record["snapshot"])["staged"].items():
                at = name.rfind("/") + 1
                now = self._state["staged"].get(name) or self._tracked.files_in(name[:at]).get(name[at:], "")
                if now != entry:
                    found[name] = now
        return found

    def _record_others(self, what: str, changes: Changes) -> None:
        """Keep changes that may be a person's or a program's, if they would else take a saved version with them."""
        changes = simplified(changes)
        if what == WHILE_WAITING:
            replaced = {name: steps for name, steps in changes.items() if steps[0]["old"]}
        else:
            replaced = {name: changes[name] for name in self._destroyed(changes)}
        if replaced:
            record: dict[str, Any] = {"what": what, "by": "", "scope": None, "snapshot": "", "changes": replaced}
            if what == BETWEEN_CALLS:
                record["destroyed"] = sorted(replaced)
            self._add(f"{time.time_ns() // 1_000_000}-{new_id()}", record)

    def _add(self, name: str, record: dict[str, Any]) -> None:
        state = self._state
        place = {"top": self._top, "project": self._tracked.tree.project(), "repository": state["repository"]}
        self._store.write_call(name, record | place | {"head": state["head"]})
        state["calls"] += 1


def _last_saved(changes: Changes) -> dict[str, list[Any]]:
    return {
        name: list(new)
        for name, steps in changes.items()
        if steps and (new := steps[-1]["new"]) and new[PLACE] == SAVED
    }
