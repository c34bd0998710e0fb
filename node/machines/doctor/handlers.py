"""Handler of ``doctor``: the checks that only a running node can do."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import Unreachable
from mesh.base.ports import Member
from mesh.link.http_proxy import read_proxy
from node.base import replies
from node.base.features import Node
from node.base.operations.call import Call
from node.base.operations.checks import Check
from node.base.peers.machine_names import title
from node.base.system.firewall import port_advice
from node.base.system.launchd import LOCAL_NETWORK_MEND
from node.learning.sync.feature import AGENT_FILES
from node.machines.diagnosis import (
    judge_certificate,
    judge_clocks,
    judge_sandbox,
    judge_versions,
    judge_warning,
    unprotected,
)
from node.machines.feature import MACHINE_TRUST
from node.machines.handlers import MachineHandlers
from node.machines.peer_clocks import measure_leads
from node.sessions.feature import WATCHER
from node.tasks.executor.upstream_proxy import connect_to_proxy
from node.tasks.feature import TASKS

_OF_HOOKS = ("no rule applies to ", "rules may not apply to ")
"""Starts of the warnings for which the command has rows of its own."""


def sandbox_warnings(node: Node) -> list[str]:
    """Return the warning of ``up`` and ``status`` about a bubblewrap that may not run, if there is one."""
    context = node.get(TASKS).context
    text = unprotected(context.probe.found, context.settings.sandbox, context.settings.runs)
    return [f"{text}; to fix: {context.probe.found.mend}"] if text else []


@dataclass(frozen=True, slots=True)
class DoctorHandler:
    """Handler of ``doctor``."""

    node: Node
    machines: MachineHandlers

    async def doctor(self, call: Call) -> list[replies.Fields]:
        """Return the checks."""
        sandbox = await self.node.get(TASKS).refresh_sandbox()
        status: Any = await self.machines.status(call)
        settings = self.node.get(TASKS).context.settings
        checks = [await self._discovery(), *await self._members(), self._sessions()]
        checks.append(
            judge_sandbox(
                sandbox,
                settings.sandbox,
                settings.runs,
                "the setting tasks.sandbox is off" if settings.sandbox == "off" else status["sandbox"],
            )
        )
        checks += await check_proxies(self.node.get(TASKS).context.environment)
        for agent, why_not in status["agents"].items():
            why, _, mend = why_not.partition("; ")
            checks.append(
                Check("work", "warn", why, mend, "login")
                if why
                else Check("work", "ok", f"other machines can delegate to {agent} here")
            )
        checks += [*self.node.get(MACHINE_TRUST).checks(), *self._admins(), *self._root(), *self._lost_root()]
        checks += await self.node.get(AGENT_FILES).checks()
        said = ("discovery is off", *_OF_HOOKS, *sandbox_warnings(self.node))
        checks += [judge_warning(text) for text in status["warnings"] if not text.startswith(said)]
        return [check._asdict() for check in checks]

    async def _discovery(self) -> Check:
        if self.machines.discovery is None:
            return Check("discovery", "ok", "off: disabled by the settings")
        word, reason = self.machines.discovery.state
        if word == "off" and reason != "starting":
            found = f"off: {reason}"
        elif word == "on" and await self.machines.discovery.is_deaf():
            found = "multicast does not come through from the LAN, so other machines are not found"
        else:
            return Check("discovery", "ok", reason or "on")
        fix = LOCAL_NETWORK_MEND if sys.platform == "darwin" else port_advice("udp", 5353)
        mend = f"{fix}; or connect to members by address: hivemesh machine connect MACHINE HOST:PORT"
        return Check("discovery", "warn", found, mend, "multicast")

    async def _members(self) -> list[Check]:
        """Check links, clocks and versions."""
        machines, replica = self.machines, self.machines.replica
        leads = await measure_leads(machines.overlay, replica)
        others = [member for member in replica.members() if member.is_in and not machines.forgotten.hides(member)]
        alike = Counter(member.name for member in (replica.me, *replica.members()))

        def name_of(member: Member) -> str:
            return title(member) if alike[member.name] > 1 else member.name

        named = {name_of(member): member for member in others}
        live = sum(member.state == "live" for member in others)
        checks = [Check("links", "ok", f"{live} of {len(others)} other machines")]
        checks += machines.absences.checks(others)
        checks += judge_clocks(
            {name: leads[one.node] for name, one in named.items() if one.node in leads}, sys.platform
        )
        checks += judge_versions(named, replica.me)
        if (own := replica.members_now.certificates.get(replica.me.node)) is not None and replica.me.is_in:
            checks += judge_certificate(own, name_of(replica.me), read_clock().wall_s)
        return checks

    def _sessions(self) -> Check:
        watcher = self.node.get(WATCHER)
        if not watcher.trouble:
            return Check("sessions", "ok", f"{len(watcher.listed())} listed")
        mend = (
            "check the disk and the permissions of the directories"
            if watcher.disk_trouble
            else "the other sessions are not affected; node.log has the error"
        )
        return Check("sessions", "warn", watcher.trouble, mend)

    def _admins(self) -> list[Check]:
        """Check that another machine of the owner is an admin too, in case this one is lost."""
        replica = self.machines.replica
        # A relay or a worker was invited so that it cannot read, which a promotion would end.
        own = [member for member in replica.members() if member.is_reader and member.is_in]
        if replica.me.is_in and (way_on := replica.advise_without_admin()):
            found = "no admin is reached, so no machine can be added or removed"
            return [Check("admins", "warn", found, f"start {replica.describe_admins()}{way_on}")]
        if "admin" not in replica.me.roles:
            return []
        if not own:
            found = (
                "this is your only machine with your keys; if it is lost, no other can invite, approve, expel and renew"
            )
            return [Check("admins", "ok", found, "when a second one has joined: hivemesh machine key promote MACHINE")]
        if names := [member.name for member in own if "admin" in member.roles]:
            return [Check("admins", "ok", f"{', '.join(names)} can also invite, approve, expel and renew")]
        found = "only this machine can invite, approve, expel and renew; if it is lost, the others cannot replace it"
        mend = f"hivemesh machine key promote {own[0].unique_name}"
        if not (self.node.home.identity_dir / "root.key").exists():
            mend = f"with the root key's words: {mend}; without them, keep a backup: hivemesh self backup FILE"
        return [Check("admins", "warn", found, mend)]

    def _root(self) -> list[Check]:
        """Replace the command's warning about the root key by advice while there is no other machine that a thief could
        expel.
        """
        if (
            any(member.is_in for member in self.machines.replica.members())
            or not (self.node.home.identity_dir / "root.key").exists()
        ):
            return []
        found = "the key that overrules all admins is here; a thief of this machine could take over the mesh"
        return [
            Check(
                "root", "ok", found, "after `machine key promote`, move it to paper: hivemesh machine key root export"
            )
        ]

    def _lost_root(self) -> list[Check]:
        """Say what it means that the machine which founded the fleet, and so had the root key, is out."""
        replica = self.machines.replica
        if not replica.me.is_in or (self.node.home.identity_dir / "root.key").exists():
            return []
        members = replica.members_now
        first = min(
            (certified for certified in members.certificates.values() if certified.issuer == members.root),
            key=lambda certified: certified.not_before_s,
        )
        founder = replica.member(members.current(first.node))
        if founder is None or founder.is_in:
            return []
        found = f"it went with {title(founder)}, so no further admin can be made, unless you have its 24 words"
        mend = (
            "with the words: hivemesh machine key root sign admin MACHINE --out FILE; without them, back up each "
            "admin: hivemesh self backup FILE; or for a new root key, on each machine: hivemesh machine leave, and "
            "then pair them again"
        )
        return [Check("root", "warn", found, mend)]


async def check_proxies(environ: Mapping[str, str]) -> list[Check]:
    """Connect to each proxy that the node's variables name. It asks for nothing, so it cannot try a password."""
    proxies = {one.url: one for scheme in ("http", "https") if (one := read_proxy(environ, scheme=scheme))}
    checks = []
    for proxy in proxies.values():
        try:
            (await trio.to_thread.run_sync(connect_to_proxy, proxy)).close()
        except Unreachable as fault:
            mend = (
                f"unset {proxy.variable} or set it to http://[USER:PASSWORD@]HOST:PORT, then restart the node; "
                "for a service: hivemesh self service install"
            )
            checks.append(Check("proxy", "warn", fault.message, mend, "proxy"))
        else:
            checks.append(Check("proxy", "ok", f"tasks use the proxy {proxy.address}"))
    return checks
