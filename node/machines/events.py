"""Handler of ``events``."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from mesh.base.clock import rfc3339
from mesh.base.names import base32
from mesh.base.ports import Directory
from node.base.journal.journal import Journal
from node.base.journal.store import Entry
from node.base.operations.call import Call


@dataclass(frozen=True, slots=True)
class EventHandlers:
    """Handler of ``events``."""

    journal: Journal
    directory: Directory

    async def events(self, call: Call) -> object:
        """Send the rows of the journal since a time, and with ``follow`` the new ones; an agent gets those of its
        project.
        """

        async def send(entries: list[Entry]) -> None:
            rows = [
                self._row(entry)
                for entry in entries
                if call.may_read_entry(entry.fields.get("project"), session=entry.fields.get("session"))
            ]
            await call.event({"kind": "events", "events": rows})

        await self.journal.read(call.integer("since_ms", low=0, high=1 << 53), send, follow=call.flag("follow"))
        return {}

    def _row(self, entry: Entry) -> dict[str, Any]:
        me = self.directory.me
        head = {"at": rfc3339(entry.at_ms), "event": entry.event, "node": base32(me.node), "name": me.name}
        return {**head, "session": None, "task": None, "project": None, **entry.fields, **head}
