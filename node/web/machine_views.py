"""Handlers of the operations ``workers`` and ``topology``, which only the HTTP interface shows."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from itertools import combinations

from mesh.base.names import base32
from mesh.base.ports import Member
from mesh.records.presence import states_link
from node.base import replies
from node.base.operations.call import Call
from node.machines.handlers import MachineHandlers
from node.sessions.fleet.handlers import FleetHandlers
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED
from node.tasks.worker.queue import busy_slots
from node.terminals.rows import action

MACHINES_DRAWN_MAX = 200
"""Other machines among which links are looked for; those of further ones are left out."""


@dataclass(frozen=True, slots=True)
class MachineViews:
    """Describes the machines of the mesh."""

    machines: MachineHandlers
    fleet: FleetHandlers
    tasks: TaskContext

    def _members(self) -> list[Member]:
        replica = self.machines.replica
        return [replica.me, *(one for one in replica.members() if one.is_in and not self.machines.forgotten.hides(one))]

    def _row(self, member: Member) -> replies.Worker:
        is_self = member.node == self.machines.replica.me.node
        return {
            "node": base32(member.node),
            "name": member.name,
            "self": is_self,
            "mine": member.mine,
            "owner": member.owner_name,
            "state": member.state,
        }

    async def workers(self, call: Call) -> list[replies.Worker]:
        """List the machines, this one first, with the numbers of their sessions, running tasks and slots."""
        sessions = Counter(row["node"] for row in self.fleet.rows() if row["status"] != "ended")
        replica = self.machines.replica
        rows: list[replies.Worker] = []
        for member in self._members():
            heard = replica.heard.get(member.node) if member.state == "live" else None
            refused = (
                "a task runs on another machine"
                if member.node == replica.me.node
                else None
                if "worker" in member.roles
                else "it lacks the role worker"
            )
            rows.append(
                {
                    **self._row(member),
                    "worker_id": member.name,
                    "version": member.version,
                    "sessions": sessions[base32(member.node)] if member.mine else None,
                    "running": heard.presence.running if heard else None,
                    "slots": heard.presence.slots if heard else None,
                    "disk_free_mb": None,
                    "actions": [action("run", "Start a task", "text", refused)],
                }
            )
        if "worker" in replica.me.roles:
            rows[0]["slots"] = self.tasks.settings.slots
            rows[0]["running"] = busy_slots(self.tasks.store.live(WORKED))
            rows[0]["disk_free_mb"] = self.tasks.free_bytes(self.tasks.folder) // 1_000_000
        return rows

    async def topology(self, call: Call) -> object:
        """Return the machines, this machine's links with their round trips and relays, and the links that two others
        both announce.
        """
        replica, members = self.machines.replica, self._members()
        names = {member.node: member.name for member in members}
        links: list[dict[str, object]] = [
            {
                "from": base32(replica.me.node),
                "to": base32(node),
                "kind": "direct" if held.is_direct else "circuit",
                "via": [names.get(relay) or base32(relay) for relay in held.via],
                "rtt_ms": None if held.link.rtt_ms is None else round(held.link.rtt_ms, 2),
            }
            for node, held in self.machines.overlay.links.items()
            if node in names
        ]
        live = [member.node for member in members[1:] if member.state == "live"][:MACHINES_DRAWN_MAX]
        links += [
            {"from": base32(one), "to": base32(other), "kind": "direct", "via": [], "rtt_ms": None}
            for one, other in combinations(live, 2)
            if states_link(replica.heard, one, other) and states_link(replica.heard, other, one)
        ]
        return {"nodes": [self._row(member) for member in members], "links": links}
