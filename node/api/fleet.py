"""Handlers of ``fleet`` and ``session``."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import trio

from mesh.base.clock import Now
from mesh.base.names import base32
from mesh.base.ports import Channels
from mesh.records.kinds import PRESENCE, SESSION
from mesh.records.sealing import FleetSealer
from mesh.replica.replica import Replica
from node.control.call import Call
from node.daemon.machine_names import find_machine, find_other
from node.daemon.recent_events import ask_recent
from node.sessions.publisher import SessionPublisher
from node.sessions.session_records import (
    fleet_rows,
    remote_bodies_untrusted,
)
from node.sessions.summary import SessionState
from node.sessions.watcher import Watcher

WATCH_S_MIN = 0.25
"""Shortest time between two events of ``fleet --watch``."""
WATCH_S_MAX = 5.0
"""Longest time between two events of ``fleet --watch``, because the shown ages change."""


@dataclass(slots=True)
class FleetHandlers:
    """Handlers of ``fleet`` and ``session``.

    Attributes:
        channels: Opens channels to the user's other machines.
        at_work: Lists the agents that run tasks here; changes of them send no notification, so they are polled.
    """

    replica: Replica
    watcher: Watcher
    sealer: FleetSealer
    read_clock: Callable[[], Now]
    channels: Channels
    at_work: Callable[[], list[SessionState]] = list

    def rows(self) -> list[dict[str, Any]]:
        """Return the sessions of all machines of the owner."""
        remote = remote_bodies_untrusted(self.replica.entries(SESSION), self.replica.me.node, self.sealer)
        return fleet_rows(
            self._listed(), remote, self.replica.me, self.replica.member, self.read_clock()
        )

    def _listed(self) -> list[SessionState]:
        return [*self.watcher.listed(), *self.at_work()]

    async def fleet(self, call: Call) -> object:
        """List the sessions, once or after each change."""
        wanted = self._filter(call)
        if not call.flag("watch"):
            return [row for row in self.rows() if wanted(row)]
        with self.replica.changes({SESSION, PRESENCE}) as changes:
            while True:
                rows = [row for row in self.rows() if wanted(row)]
                await call.event({"kind": "fleet", "fleet": rows})
                await trio.sleep(WATCH_S_MIN)
                with trio.move_on_after(WATCH_S_MAX):
                    await changes.receive()

    def _filter(self, call: Call) -> Callable[[dict[str, Any]], bool]:
        everything = call.flag("all")
        status, project = call.optional_text("status"), call.optional_text("project")
        named = call.optional_text("node", bytes_max=256)
        node = None
        if named is not None:
            node = base32(find_machine(named, [self.replica.me, *self.replica.members()]).node)

        def wanted(row: dict[str, Any]) -> bool:
            if status is None and not everything and row["status"] == "ended":
                return False
            return (
                (status is None or row["status"] == status)
                and (project is None or row["project"] == project)
                and (node is None or row["node"] == node)
            )

        return wanted

    async def session_show(self, call: Call) -> object:
        """One session: this machine's in full, another machine's as it was published."""
        prefix = call.text("session", bytes_max=128)
        me = base32(self.replica.me.node)
        rows = sorted(self.rows(), key=lambda row: (row["node"] != me, row["stale"]))
        found = await self.watcher.session_detail(prefix, [str(row["session"]) for row in rows])
        if found is None:
            exact = [row for row in rows if row["session"] == prefix]
            row = (exact or [row for row in rows if str(row["session"]).startswith(prefix)])[0]
            return {"session": row["session"], "agent": row["agent"], "state": row}
        same = (row for row in rows if (row["session"], row["agent"]) == (found["session"], found["agent"]))
        return {**found, "state": next(same, found["state"])}

    async def session_recent(self, call: Call) -> object:
        """Get the latest events of a session from the user's machine that has it."""
        member = find_other(call.text("node", bytes_max=256), self.replica.me, self.replica.members())
        return await ask_recent(self.channels, member, call.text("agent", bytes_max=32), call.text("session", bytes_max=128))

    async def run_publishing(self, changed: trio.MemoryReceiveChannel[None]) -> None:
        """Publish this machine's sessions after each change, until cancelled."""
        await SessionPublisher(self.replica, self.watcher, self.sealer, self.read_clock, self.at_work).run()
