"""Handlers of ``config``, ``down`` and ``self events`` on the running node."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from mesh.base.clock import rfc3339
from mesh.base.errors import MeshError, Usage
from mesh.base.names import base32
from mesh.base.ports import Member
from node.base import replies
from node.base.config.live import LiveSettings
from node.base.config.people import machines_with_ids, with_ids
from node.base.config.setting import Setting
from node.base.config.settings import CHANGES, setting_of, unset_setting
from node.base.config.settings_form import save_form, without_secrets
from node.base.features import Node
from node.base.journal.store import Entry
from node.base.operations.call import AfterReply, Call
from node.tasks.feature import TASKS

VALUE_BYTES_MAX = 32 * 1024
"""Bytes of a setting's new value; a longer one is a usage error. A whole policy fits."""

_NAMED = {"policy": with_ids, "machines": machines_with_ids}
"""Kinds of settings that name people or machines, each with the function that adds their ids."""


def _with_ids(members: list[Member], setting: Setting, text: str) -> str:
    name_ids = _NAMED.get(setting.kind)
    return text if name_ids is None else name_ids(text, members)


@dataclass(frozen=True, slots=True)
class NodeHandlers:
    """Handlers of the node's own operations."""

    node: Node
    live: LiveSettings

    async def config_get(self, call: Call) -> object:
        """Return the value in effect of a setting, and whether an option of ``up`` gave it."""
        key = call.text("key", bytes_max=64)
        return {"value": without_secrets(key, self.live.in_effect(key)), "overridden": key in self.live.overridden}

    async def config_unset(self, call: Call) -> object:
        """Give a setting its default again."""
        key = call.text("key", bytes_max=64)
        return self._applied(key, await self.live.edit(partial(unset_setting, self.node.home, key)))

    async def config_set(self, call: Call) -> replies.Changes:
        """Change a setting, one value of a list, or with ``changes`` several settings, and apply what needs
        no restart.
        """
        if "changes" in call.args:
            return await self._save(call)
        key, how = call.text("key", bytes_max=64), call.optional_text("how", bytes_max=8) or "set"
        text = call.text("value", bytes_max=VALUE_BYTES_MAX)
        setting = setting_of(key)
        # A listed machine may have been removed from the fleet, and must still come off the list.
        listed = self.live.in_effect(key) if how == "remove" and setting.kind == "machines" else None
        if not (isinstance(listed, list) and text in listed):
            text = _with_ids(self.live.members(), setting, text)
        if how not in CHANGES:
            raise Usage(f"how a setting changes must be one of {', '.join(CHANGES)}")
        value = await self.live.edit(partial(CHANGES[how], self.node.home, key, text))
        if key == "answer_from" and how != "remove":
            await self.live.note_filled(named=[entry.rpartition("~")[2].strip() for entry in text.split(",")])
        return self._applied(key, value)

    def _applied(self, key: str, value: object) -> replies.Fields:
        return {"key": key, "value": value, "applied": key in self.live.reloaded_keys or key.startswith("models.")}

    async def _save(self, call: Call) -> list[replies.Fields]:
        if not isinstance(changes := call.args["changes"], dict) or not changes:
            raise Usage("changes must be an object with the new values by their keys")
        file_hash, with_ids = call.text("file_hash", bytes_max=64), partial(_with_ids, self.live.members())
        values = await self.live.edit(partial(save_form, self.node.home, changes, file_hash, with_ids))
        applied = self.live.reloaded_keys
        return [{"key": key, "value": value, "applied": key in applied} for key, value in values.items()]

    async def config_reload(self, call: Call) -> object:
        """Read the settings file again, after the user has edited it."""
        await self.live.reload()
        return {"applied": sorted(self.live.reloaded_keys)}

    async def down(self, call: Call) -> object:
        """Stop the node after the reply is sent."""
        result: dict[str, object] = {"stopping": True, "overridden": list(self.live.overridden)}
        with suppress(MeshError):
            if count := self.node.get(TASKS).context.store.count_jobs(-1):
                result["jobs"] = count
        return AfterReply(result, self.node.end)

    async def events(self, call: Call) -> object:
        """Send the rows of the journal since a time, and with ``follow`` the new ones; an agent gets those of its
        project.
        """

        async def send(entries: list[Entry]) -> None:
            rows = [
                self._event_row(entry)
                for entry in entries
                if call.may_read_entry(entry.fields.get("project"), session=entry.fields.get("session"))
            ]
            await call.event({"kind": "events", "events": rows})

        await self.node.journal.read(call.integer("since_ms", low=0, high=1 << 53), send, follow=call.flag("follow"))
        return {}

    def _event_row(self, entry: Entry) -> dict[str, Any]:
        me = self.node.replica.me
        head = {"at": rfc3339(entry.at_ms), "event": entry.event, "node": base32(me.node), "name": me.name}
        return {**head, "session": None, "task": None, "project": None, **entry.fields, **head}
