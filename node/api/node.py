"""Handlers of ``config``, ``doctor`` and ``down`` on the running node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from mesh.base.errors import Usage
from node.api.machines import MachineHandlers
from node.api.people import machines_with_ids, with_ids
from node.config.form import save_form
from node.config.setting import Setting
from node.config.settings import CHANGES, setting_of
from node.control.call import AfterReply, Call
from node.home.paths import Home
from node.sessions.watcher import Watcher
from node.tasks.launcher.bwrap import Sandbox

VALUE_BYTES_MAX = 32 * 1024
"""Bytes of a setting's new value; a longer one is a usage error. A whole policy fits."""

CLOCK_DIFFERENCE_MS = 30 * 60 * 1000
"""If this machine's clock and those of the linked machines differ by this much, `doctor` warns. Less can come from records, whose times are corrected."""

_NAMED = {"policy": with_ids, "machines": machines_with_ids}
"""Kinds of settings that name people or machines, each with the function that adds their ids."""


@dataclass(frozen=True, slots=True)
class NodeHandlers:
    """Handlers of the node's own operations.

    Attributes:
        refresh_sandbox: Tests again which sandbox works on this machine.
        reload: Reads the settings again and applies those that need no restart; returns the applied keys.
        end: Stops the node.
    """

    home: Home
    machines: MachineHandlers
    watcher: Watcher
    refresh_sandbox: Callable[[], Awaitable[Sandbox]]
    reload: Callable[[], frozenset[str]]
    end: Callable[[], None]

    async def config_set(self, call: Call) -> object:
        """Change a setting, one value of a list, or with ``changes`` several settings, and apply what needs no restart."""
        if "changes" in call.args:
            return self._save(call)
        key, how = call.text("key", bytes_max=64), call.optional_text("how", bytes_max=8) or "set"
        text = call.text("value", bytes_max=VALUE_BYTES_MAX)
        text = self._with_ids(setting_of(key), text)
        value = CHANGES[how](self.home, key, text) if how in CHANGES else None
        if value is None:
            raise Usage(f"how a setting changes must be one of {', '.join(CHANGES)}")
        return {"key": key, "value": value, "applied": key in self.reload()}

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

    async def doctor(self, call: Call) -> object:
        """Return the checks that only a running node can do."""
        sandbox = await self.refresh_sandbox()
        status = await self.machines.status(call)
        assert isinstance(status, dict)
        discovery, links = status["discovery"], status["links"]
        checks = [
            _check("discovery", discovery["on"], "on" if discovery["on"] else f"off: {discovery['reason']}", "connect to members by address: hivemesh connect NODE HOST:PORT"),
            _check("links", True, f"{len(links)} of {status['mesh']['members'] - 1} other machines", ""),
            _check("sessions", not self.watcher.trouble, self.watcher.trouble or f"{len(self.watcher.listed())} listed", self._sessions_advice()),
        ]
        checks.append(_check("sandbox", sandbox.works, sandbox.reason or str(status["sandbox_reason"] or status["sandbox"]), sandbox.mend))
        for agent, why_not in status["agents"].items():
            why, _, mend = why_not.partition("; ")
            checks.append(_check("work", not why, why or f"other machines can delegate to {agent} here", mend))
        checks.extend(self._check_clock())
        checks.extend(self._check_admins())
        checks.extend(self._check_root())
        checks.extend(_check("warning", False, text, "") for text in status["warnings"])
        return checks

    def _check_clock(self) -> list[dict[str, str]]:
        """Compare the clock with those of the linked machines; returns nothing if they agree."""
        ahead_ms = self.machines.replica.clock_difference_ms
        if abs(ahead_ms) < CLOCK_DIFFERENCE_MS:
            return []
        found = f"{abs(ahead_ms) / 3_600_000:.1f} h {'ahead of' if ahead_ms > 0 else 'behind'} the machines that this one is linked to"
        return [_check("clock", False, found, "set the clock of this machine, or of the others if theirs are wrong")]

    def _check_admins(self) -> list[dict[str, str]]:
        """Check that another machine of the owner is an admin too, in case this one is lost."""
        replica = self.machines.replica
        own = [member for member in replica.members() if member.mine and member.is_in]
        if "admin" not in replica.me.roles:
            return []
        if not own:
            found = "this is your only machine; if it is lost, no other one of yours can invite, approve, expel and renew"
            return [_advice("admins", found, "when a second one has joined: hivemesh mesh promote NODE")]
        names = [member.name for member in own if "admin" in member.roles]
        found = f"{', '.join(names)} can also invite, approve, expel and renew" if names else "only this machine can invite, approve, expel and renew; if it is lost, the others cannot replace it"
        return [_check("admins", bool(names), found, f"hivemesh mesh promote {own[0].name}")]

    def _check_root(self) -> list[dict[str, str]]:
        """Replace the command's warning about the root key by advice while there is no other machine that a thief could expel."""
        if any(member.is_in for member in self.machines.replica.members()) or not (self.home.identity_dir / "root.key").exists():
            return []
        found = "the key that overrules all admins is here; a thief of this machine could take over the mesh"
        return [_advice("root", found, "after `mesh promote`, move it to paper: hivemesh mesh root export")]

    def _sessions_advice(self) -> str:
        return "check the disk and the permissions of the directories" if self.watcher.disk_trouble else "the other sessions are not affected; node.log has the error"

    async def down(self, call: Call) -> object:
        """Stop the node after the reply is sent."""
        return AfterReply({"stopping": True}, self.end)


def _check(name: str, good: bool, found: str, mend: str) -> dict[str, str]:
    return {"check": name, "state": "ok" if good else "warn", "found": found, "mend": "" if good else mend}


def _advice(name: str, found: str, later: str) -> dict[str, str]:
    return {"check": name, "state": "ok", "found": found, "mend": later}
