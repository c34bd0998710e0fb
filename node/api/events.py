"""Handler of ``events``, and the journal's rows about tasks."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from mesh.base.clock import rfc3339
from mesh.base.names import NodeId, base32
from mesh.base.ports import Directory
from node.control.call import Call
from node.control.server import VerbHandler
from node.journal.journal import Journal
from node.journal.store import Entry
from node.tasks.state.task import Task


@dataclass(frozen=True, slots=True)
class EventHandlers:
    """Handler of ``events``."""

    journal: Journal
    directory: Directory

    def by_name(self) -> Mapping[str, VerbHandler]:
        """Return the handlers by the name of their operation."""
        return {"events": self.events}

    async def events(self, call: Call) -> object:
        """Send the rows of the journal since a time, and with ``follow`` the new ones; an agent gets those of its project."""

        async def send(entries: list[Entry]) -> None:
            rows = [self._row(entry) for entry in entries if call.may_read(entry.fields.get("project"))]
            await call.event({"kind": "events", "events": rows})

        await self.journal.read(call.integer("since_ms", low=0, high=1 << 53), send, follow=call.flag("follow"))
        return {}

    def _row(self, entry: Entry) -> dict[str, Any]:
        me = self.directory.me
        head = {"at": rfc3339(entry.at_ms), "event": entry.event, "node": base32(me.node), "name": me.name}
        return {**head, "session": None, "task": None, "project": None, **entry.fields, **head}


def record_task(journal: Journal, directory: Directory, task: Task, state: str) -> None:
    """Add the row for a state that a task has entered; its command or prompt stays in the task store."""

    def name(node: NodeId) -> str:
        member = directory.member(node)
        return base32(node) if member is None else member.name

    end = {"exit_code": task.exit_code, "reason": task.reason or None} if task.final and state == task.state else {}
    journal.record(
        f"task.{state}",
        task=task.text_id,
        project=task.spec.project or None,
        attempt=task.key.attempt,
        side=task.key.side,
        requester=name(task.key.requester),
        worker=name(task.worker),
        **end,
    )
