"""The node's part in snapshots: it renews them while a prompt waits, and builds those that take a hook too long."""

from __future__ import annotations

import time
from contextlib import suppress

import trio

from node.base.storage.checksummed import read_object
from node.base.supervisor import Supervisor
from node.base.system.processes import start_time
from node.hooks.event import HookEvent
from node.hooks.protocol import PERMISSION_REQUEST, PRE_TOOL_USE
from node.hooks.undo.markers import call_name, drop_marker, find_marker
from node.undo.loss import NO_SPACE, REASONS, TOO_SLOW, NotSaved
from node.undo.snapshots.recorder import Recorder
from node.undo.snapshots.tree_store import UNPROTECTED, TreeStore, names_in

RENEW_S = 1.0
"""Seconds between two snapshots while a prompt waits; in a large project, ten times the processor time of one."""
BEFORE_YES_S = 2.0
"""Seconds for which a yes waits for that snapshot, as it does in a hook."""
BUILD_S = 60.0
"""Seconds for one of the node's scans."""
WARNED_S = 86_400
"""Seconds after its last failed snapshot for which ``status`` names a project."""
_CAUSES = {
    TOO_SLOW: "its last snapshot ran out of time; commit your work often",
    NO_SPACE: "its last snapshot could not be written; check the disk of {store}",
}


class BackgroundSnapshots:
    """Follows the events of hooks; ``store`` is the home's ``undo_dir``."""

    def __init__(self, store: str, supervisor: Supervisor) -> None:
        self._store, self._supervisor = store, supervisor
        self._renewed: set[str] = set()
        self._build_at = 0.0

    def observe(self, event: HookEvent) -> None:
        """Start the work that an event calls for."""
        if event.name == PERMISSION_REQUEST:
            if (marker := self._marker_of(event)) and marker not in self._renewed:
                self._renewed.add(marker)
                self._supervisor.start_soon(self._keep_current, marker, event)
        elif event.name == PRE_TOOL_USE and time.monotonic() >= self._build_at and self._notes():
            self._build_at = float("inf")
            self._supervisor.start_soon(self._build)

    async def renew_now(self, event: HookEvent) -> None:
        """Renew the snapshot of a call that is about to be allowed."""
        if (marker := self._marker_of(event)) and (fields := read_object(marker)):
            with trio.move_on_after(BEFORE_YES_S), suppress(OSError):
                await trio.to_thread.run_sync(self._renew, marker, fields["tops"], abandon_on_cancel=True)

    def _marker_of(self, event: HookEvent) -> str:
        names = ("session", "subagent", "tool", "tool_input", "call_id")
        return find_marker(self._store, {name: getattr(event, name) for name in names})

    def warnings(self) -> tuple[str, ...]:
        """Name the projects that are not protected, and the files that are not saved at every call."""
        lines = [
            f"undo does not protect {top}: {_CAUSES[reason].format(store=self._store)}"
            for top, reason in self._notes().items()
        ]
        for tree in TreeStore.all_in(self._store):
            note = tree.read_cache("changing")
            if note.get("reasons") and time.time() - note["at_s"] < WARNED_S:
                (first, reason), *others = note["reasons"].items()
                more = f" and {len(others)} more" if others else ""
                lines.append(f"undo's snapshots of {note['top']} leave out {first} ({REASONS[reason]}){more}")
        return tuple(lines)

    def _notes(self) -> dict[str, str]:
        folder = f"{self._store}/{UNPROTECTED}"
        notes = filter(None, (read_object(f"{folder}/{name}") for name in names_in(folder)))
        return {note["top"]: note["reason"] for note in notes if time.time() - note["at_s"] < WARNED_S}

    async def _build(self) -> None:
        started = time.monotonic()
        try:
            for top in self._notes():
                await trio.to_thread.run_sync(self._catch_up, top, abandon_on_cancel=True)
        finally:
            self._build_at = started + 20 * (time.monotonic() - started)

    def _catch_up(self, top: str) -> None:
        # After a failure the note stays, and ``status`` shows it.
        with suppress(NotSaved, OSError), Recorder(self._store, top, BUILD_S) as recorder:
            recorder.catch_up()

    async def _keep_current(self, marker: str, event: HookEvent) -> None:
        try:
            while (fields := read_object(marker)) and not fields["has_started"]:
                if event.process and start_time(event.process.pid) != event.process.start_ticks:
                    drop_marker(marker)
                    return
                used_s = await trio.to_thread.run_sync(self._renew, marker, fields["tops"], abandon_on_cancel=True)
                await trio.sleep(max(RENEW_S, 10 * used_s))
        finally:
            self._renewed.discard(marker)

    def _renew(self, marker: str, tops: list[str]) -> float:
        started_s = time.thread_time()
        for top in tops:
            with suppress(NotSaved), Recorder(self._store, top, BUILD_S) as recorder:
                if not (read_object(marker) or {}).get("has_started", True):  # It may have, while this waited.
                    recorder.renew(call_name(marker))
        return time.thread_time() - started_s
