"""Handlers of ``config`` and ``down`` on the running node."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from mesh.base.errors import MeshError, Usage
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


@dataclass(frozen=True, slots=True)
class NodeHandlers:
    """Handlers of the node's own operations.

    Attributes:
        reload: Reads the settings again and applies those that need no restart; returns the applied keys.
        end: Stops the node.
        count_jobs: Counts the jobs that a stop interrupts.
    """

    home: Home
    machines: MachineHandlers
    reload: Callable[[], frozenset[str]]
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
        return self._applied(key, unset_setting(self.home, key))

    async def config_set(self, call: Call) -> object:
        """Change a setting, one value of a list, or with ``changes`` several settings, and apply what needs
        no restart.
        """
        if "changes" in call.args:
            return self._save(call)
        key, how = call.text("key", bytes_max=64), call.optional_text("how", bytes_max=8) or "set"
        text = call.text("value", bytes_max=VALUE_BYTES_MAX)
        text = self._with_ids(setting_of(key), text)
        value = CHANGES[how](self.home, key, text) if how in CHANGES else None
        if value is None:
            raise Usage(f"how a setting changes must be one of {', '.join(CHANGES)}")
        return self._applied(key, value)

    def _applied(self, key: str, value: object) -> object:
        return {"key": key, "value": value, "applied": key in self.reload() or key.startswith("models.")}

    def _save(self, call: Call) -> object:
        if not isinstance(changes := call.args["changes"], dict) or not changes:
            raise Usage("changes must be an object with the new values by their keys")
        values = save_form(self.home, changes, call.text("file_hash", bytes_max=64), self._with_ids)
        applied = self.reload()
        return [{"key": key, "value": value, "applied": key in applied} for key, value in values.items()]

    def _with_ids(self, setting: Setting, text: str) -> str:
        replica, name_ids = self.machines.replica, _NAMED.get(setting.kind)
        return text if name_ids is None else name_ids(text, [replica.me, *replica.members()])

    async def config_reload(self, call: Call) -> object:
        """Read the settings file again, after the user has edited it."""
        return {"applied": sorted(self.reload())}

    async def down(self, call: Call) -> object:
        """Stop the node after the reply is sent."""
        result: dict[str, object] = {"stopping": True, "overridden": list(self.live.overridden)}
        with suppress(MeshError):
            if count := self.count_jobs():
                result["jobs"] = count
        return AfterReply(result, self.end)
