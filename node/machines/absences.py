"""Gathers why machines are not reached, so that ``doctor``, ``machine list`` and failed commands say the same."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import islice

from mesh.base.names import NodeId
from mesh.base.ports import Member
from mesh.overlay.dial_policy import PAUSED
from mesh.overlay.overlay import Overlay
from mesh.replica.replica import Replica
from node.base.operations.checks import Check
from node.base.peers.machine_names import expiry_of, may_replace
from node.base.peers.versions import awaits_update, version_gap, way_to_update
from node.base.system.firewall import port_advice
from node.machines.diagnosis import NAMED_MAX, Whereabouts, is_private, judge_absence
from node.machines.reachability import Reachability


@dataclass(frozen=True, slots=True)
class Absences:
    """Explains missing links."""

    replica: Replica
    overlay: Overlay
    reach: Reachability

    def checks(self, members: list[Member]) -> list[Check]:
        """Explain absent machines, and list addresses that are not tried.

        Other people's machines come and go, so they are missed only if nobody is reached.
        """
        links = self.overlay.links
        apart = [one for one in members if one.is_in and not (one.node in links and links[one.node].is_direct)]
        away = [one for one in apart if one.state in ("stale", "gone") and (one.mine or not links)]
        away.sort(key=lambda one: not one.is_mere_relay)  # It may be why the others are away.
        untried = (
            Check("addresses", "ok", f"{address} of {one.unique_name} is not tried: {why}")
            for one in apart
            for address, why in self.overlay.addresses_of(one.node).items()
            if why and (why != PAUSED or one.state != "live")
        )
        return [*map(self._judge, away[:NAMED_MAX]), *islice(untried, NAMED_MAX)] if self.replica.me.is_in else []

    def explain(self, node: NodeId) -> Check | None:
        """Explain why there is no usable link to a member; None if there is one."""
        member = self.replica.member(node)
        if member is None or not member.is_in or not self.replica.me.is_in:
            return None
        for machine in (self.replica.me, member):
            if machine.state == "expired":  # It may have a link, which then carries only records about members.
                return Check("links", "warn", *expiry_of(machine.unique_name), "certificate")
        if awaits_update(member):
            return Check("version", "warn", version_gap(member, member.label), way_to_update(member, self.replica.me))
        if member.linked:
            return None
        check = self._judge(member)
        if check.trouble == "firewall" and member.state == "stale":  # It was reached a short time ago.
            return check._replace(
                found=f"{member.label} stopped answering, and may be asleep",
                mend="wake it; if it is awake, check the network: hivemesh doctor",
            )
        return check

    def _judge(self, member: Member) -> Check:
        public = (node for node, held in self.overlay.links.items() if held.address and not is_private(held.address))
        relay = next((one.label for one in map(self.replica.member, public) if one and "relay" in one.roles), "")
        relays = [one for one in self.replica.members() if one.is_mere_relay and one.is_in and one.node != member.node]
        relay = relay or next((one.label for one in relays if one.linked), "")
        absent_relay = next((one.label for one in relays if not one.linked), "")
        advice = "" if self.reach.loopback else port_advice("tcp", self.reach.port)
        where = Whereabouts(self.overlay.addresses_of(member.node), self.reach.local, relay, absent_relay, advice)
        check = judge_absence(member, member.unique_name, self.overlay.dial_failure(member.node), where)
        remove = f"hivemesh machine remove {member.unique_name}"
        if "admin" not in self.replica.me.roles:
            remove = f"on an admin, there: {remove}{self.replica.advise_without_admin()}"
        for new in (self.replica.me, *self.replica.members()):
            if new.state == "live" and may_replace(new, member):
                otherwise = "" if check.trouble == "refused" else f"; else {check.mend}"
                return check._replace(mend=f"if {new.label} has replaced it: {remove}{otherwise}")
        if check.trouble == "refused" and member.mine:
            return check._replace(mend=f"if it was installed anew: {remove}; else {check.mend}")
        return check
