"""Lists the work that waits in terminals' copies, and settles it by orders to the machine that sent the copy."""

from contextlib import suppress
from dataclasses import dataclass, field

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.ports import Member
from mesh.base.printable import truncate
from node.base.messages.terminals import OrderDone
from node.base.messages.transfer import ResultChunk
from node.base.operations.call import Call
from node.base.peers.channels import expected
from node.base.peers.on_demand import is_reachable
from node.sessions.fleet.handlers import FleetHandlers
from node.tasks.apply.apply import Results
from node.tasks.apply.new_branch import held_back
from node.tasks.state.result import HEAD_BYTES_MAX, read_result_head_untrusted
from node.tasks.state.task import REQUESTED, Task
from node.terminals.fetch_changes import fetch_changes
from node.terminals.host.changes import version_of
from node.terminals.orders import Orders, open_order, order_for, receive_reply
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal

LOOK_S = 5.0
"""Longest look into a terminal's copy for a list; a slower copy is listed as changed."""


@dataclass(slots=True)
class Copies:
    """Both ends of those orders."""

    terminals: Terminals
    orders: Orders
    results: Results
    fleet: FleetHandlers
    _versions: dict[str, tuple[object, str]] = field(default_factory=dict)

    async def waiting(self) -> list[tuple[Member, Terminal]]:
        """List the fleet's copies whose work waits, each with the machine that can apply it, if that answers."""
        waiting = []
        for copy in self.terminals.all():
            sender = self.terminals.member(copy.opener)
            if copy.own_tree and sender and (sender.node == self.terminals.context.me or is_reachable(sender)):
                with suppress(MeshError), trio.move_on_after(LOOK_S + 1):
                    if (await self.orders.send(sender.node, order_for(copy.id, "waits"))).kept:
                        waiting.append((sender, copy))
        return waiting

    async def branch(self, call: Call) -> object:
        """Put the work in an isolated copy on a new branch of its project."""
        copy = self.terminals.find(call.text("terminal", bytes_max=128))
        done = await self.orders.send(copy.opener, order_for(copy.id, "branch"))
        return {"branch": done.kept, "notes": list(done.files)}

    async def carry_out(self, act: str, copy: Terminal) -> OrderDone:
        """Carry out an order about a copy that this machine has sent; the copy stays."""
        sent = self.terminals.context.store.terminals(REQUESTED)
        task = next((task for task in sent if task.text_id == copy.id), None)
        if task is None or task.spec.tree is None or (act == "branch" and not task.spec.access.isolated):
            raise Refused("this is no isolated copy; use hivemesh apply on the project's machine", reason="sandbox")
        if act == "branch":
            await fetch_changes(self.terminals, self.results, task)
            async with self.results.lock:
                task = await self.results.load(task.key, None)
                made = await self.results.branch(task, None)
                held = made.held and f"{held_back(made.held)}; to take them: hivemesh apply {task.text_id[:12]}"
                notes = (task.detail, held, made.warning and f"Warning: {made.warning}")
                return OrderDone(made.name, files=tuple(truncate(note, 1_024) for note in notes if note))
        version = await self._version(task, copy)
        if act == "dismiss":
            await self.results.dismiss(task, version)
        return OrderDone(version if self.results.copy_waits(task, version) else "")

    async def _version(self, task: Task, copy: Terminal) -> str:
        """Return the hash of a resting copy's changes. They are not fetched, which would end an ``apply``'s undo."""
        row = next((row for row in self.fleet.rows() if row["session"] == copy.session), None) or {}
        if row.get("status") == "working" and not row.get("background"):
            return ""
        minute = trio.current_time() // 60 if copy.alive else None
        activity = (copy.since_ms, row.get("last_active"), task.terminal and task.terminal.fetched, minute)
        seen, version = self._versions.get(copy.id, (None, ""))
        if seen != activity:
            version = f"unread at {copy.since_ms} {row.get('last_active')}"
            with trio.move_on_after(LOOK_S):
                async with open_order(self.terminals, copy.node, order_for(copy.id, "collect")) as channel:
                    start = expected(ResultChunk, await receive_reply(channel)).data[:HEAD_BYTES_MAX]
                head = read_result_head_untrusted(start, id_chars=len(str(task.spec.tree)))
                version = head.fault or version_of(head)
            self._versions[copy.id] = (activity, version)
        return version
