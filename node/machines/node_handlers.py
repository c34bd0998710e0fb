"""Handlers of ``config`` and ``down`` on the running node."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from mesh.base.errors import MeshError, Usage
from mesh.base.ports import Member
from node.base import replies
from node.base.config.live import LiveSettings
from node.base.config.people import machines_with_ids, with_ids
from node.base.config.setting import Setting
from node.base.config.settings import CHANGES, setting_of, unset_setting
from node.base.config.settings_form import save_form, without_secrets
from node.base.home.paths import Home
from node.base.operations.call import AfterReply, Call
from node.machines.handlers import MachineHandlers

VALUE_BYTES_MAX = 32 * 1024
"""Bytes of a setting's new value; a longer one is a usage error. A whole policy fits."""

_NAMED = {"policy": with_ids, "machines": machines_with_ids}
"""Kinds of settings that name people or machines, each with the function that adds their ids."""


def _with_ids(members: list[Member], setting: Setting, text: str) -> str:
    name_ids = _NAMED.get(setting.kind)
    return text if name_ids is None else name_ids(text, members)


@dataclass(frozen=True, slots=True)
class NodeHandlers:
    """Handlers of the node's own operations.

    Attributes:
        end: Stops the node.
        count_jobs: Counts the jobs that a stop interrupts.
    """

    home: Home
    machines: MachineHandlers
    end: Callable[[], None]
    live: LiveSettings
    count_jobs: Callable[[], int] = int

    async def config_get(self, call: Call) -> object:
        """Return the value in effect of a setting, and whether an option of ``up`` gave it."""
        key = call.text("key", bytes_max=64)
        return {"value": without_secrets(key, self.live.in_effect(key)), "overridden": key in self.live.overridden}

    async def config_unset(self, call: Call) -> object:
        """Give a setting its default again."""
        key = call.text("key", bytes_max=64)
        return self._applied(key, await self.live.edit(partial(unset_setting, self.home, key)))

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
            text = _with_ids(self._members(), setting, text)
        if how not in CHANGES:
            raise Usage(f"how a setting changes must be one of {', '.join(CHANGES)}")
        value = await self.live.edit(partial(CHANGES[how], self.home, key, text))
        if key == "answer_from" and how != "remove":
            await self.live.note_filled(named=[entry.rpartition("~")[2].strip() for entry in text.split(",")])
        return self._applied(key, value)

    def _applied(self, key: str, value: object) -> replies.Fields:
        return {"key": key, "value": value, "applied": key in self.live.reloaded_keys or key.startswith("models.")}

    async def _save(self, call: Call) -> list[replies.Fields]:
        if not isinstance(changes := call.args["changes"], dict) or not changes:
            raise Usage("changes must be an object with the new values by their keys")
        file_hash, with_ids = call.text("file_hash", bytes_max=64), partial(_with_ids, self._members())
        values = await self.live.edit(partial(save_form, self.home, changes, file_hash, with_ids))
        applied = self.live.reloaded_keys
        return [{"key": key, "value": value, "applied": key in applied} for key, value in values.items()]

    def _members(self) -> list[Member]:
        return [self.machines.replica.me, *self.machines.replica.members()]

    async def config_reload(self, call: Call) -> object:
        """Read the settings file again, after the user has edited it."""
        await self.live.reload()
        return {"applied": sorted(self.live.reloaded_keys)}

    async def down(self, call: Call) -> object:
        """Stop the node after the reply is sent."""
        result: dict[str, object] = {"stopping": True, "overridden": list(self.live.overridden)}
        with suppress(MeshError):
            if count := self.count_jobs():
                result["jobs"] = count
        return AfterReply(result, self.end)
