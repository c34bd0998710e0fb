"""The machine that offers its version: sends it to one machine at a time, and waits for the report of the end."""

from __future__ import annotations

import secrets
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

import trio

from mesh.base.errors import MeshError, Refused, Unreachable, Usage
from mesh.base.names import NodeId, base32
from mesh.base.ports import Channels, Directory, Member
from node.base.journal.journal import Journal
from node.base.messages.update import WHEEL_BYTES_MAX, UpdateOffer, UpdateReply, UpdateReport
from node.base.operations.call import Call
from node.base.peers.asking import why_missing
from node.base.peers.machine_names import find_machine
from node.base.peers.rights import INSTALL, roles_for
from node.base.system.build import compare, label, takes_updates
from node.machines.update.attempt import ENDS, short_reason
from node.machines.update.remote import send_offer

LINK_S = 10.0
"""Seconds to wait for a link to a machine that was heard of lately; then it is away."""
RESTART_S = 60.0
"""Seconds to wait for a machine whose installation was just updated for another home; then it is away."""
END_S = 900.0
"""Seconds to wait for a report; one that comes later is in the journal."""
SILENT_S = 240.0
"""Seconds that a machine may be without a link during its update; then the wait ends."""
WARNED_S = 7 * 86_400
_POLL_S = 0.2


@dataclass(frozen=True, slots=True)
class Release:
    """The version that is offered."""

    version: str
    build: str
    wheel: bytes


class Sender:
    """Makes offers, and keeps each machine's latest report."""

    def __init__(self, directory: Directory, channels: Channels, journal: Journal) -> None:
        self._directory = directory
        self._channels = channels
        self._journal = journal
        self._reports: dict[NodeId, tuple[UpdateReport, float]] = {}

    async def note(self, member: Member, report: UpdateReport) -> None:
        """Record a report; it is in the journal when this returns."""
        if report.state not in ENDS or self._reports.get(member.node, (None,))[0] == report:
            return
        offer = report.offer.hex()
        if member.roles.isdisjoint(roles_for(INSTALL)) and not self._is_open(member.name, offer):
            return  # A worker or relay could otherwise write into the journal and the warnings at will.
        fields = {"machine": member.name, "state": report.state, "to": report.version, "reason": report.reason or None}
        event = "update.done" if report.state == "updated" else "update.failed"
        await self._journal.commit(event, **fields, offer=offer)
        self._reports[member.node] = report, trio.current_time()

    def _is_open(self, machine: str, offer: str) -> bool:
        """Return True if the offer was made to that machine and has no report yet."""
        offered, *ended = (
            self._journal.latest(event, machine=machine, offer=offer)
            for event in ("update.offered", "update.done", "update.failed")
        )
        return bool(offered) and not any(ended)

    def warnings(self) -> list[str]:
        """Name the machines on which an update did not work, until they have that version or a week has passed."""
        return [
            f"the update of {member.label} {'failed' if report.state == 'failed' else 'was taken back'}: "
            f"{short_reason(report.reason)}"
            for node, (report, at_s) in self._reports.items()
            if report.state in ("taken_back", "failed") and trio.current_time() < at_s + WARNED_S
            if (member := self._directory.member(node)) is not None
            and member.is_in
            and compare(member.version, report.version) not in ("same", "newer")
        ]

    async def update_machines(self, call: Call) -> object:
        """Update machines one after the other, so that the others keep the mesh together; an event follows each.

        The command sends the wheel as data.
        """
        from node.machines.update.package import read_wheel_untrusted

        wheel = bytearray()
        while piece := await call.data():
            wheel += piece
            if len(wheel) > WHEEL_BYTES_MAX:
                raise Usage(f"the program is larger than {WHEEL_BYTES_MAX >> 20} MiB")
        members = self._choose(call)
        left_out = [member for member in members if call.flag("all") and member.state in ("gone", "expired")]
        members = [member for member in members if member not in left_out]
        package = await trio.to_thread.run_sync(read_wheel_untrusted, bytes(wheel))
        release, rows = Release(package.version, package.build, bytes(wheel)), []
        if members:
            await call.event({"kind": "offer", "version": package.label, "sha256": package.digest})
        for member in members:
            names = {"name": member.name, "label": member.unique_name}
            on_start = partial(call.event, {"kind": "started", **names})
            state, detail = await self.update(member, release, older=call.flag("older"), on_start=on_start)
            row = {
                "node": base32(member.node),
                "name": member.name,
                "from": member.version and member.version.removeprefix("hivemesh "),
                "state": state,
            }
            rows.append(
                row
                | {"item": detail if state == "asked" else None, "reason": None if state == "asked" else detail or None}
            )
            await call.event({"kind": "machine", **rows[-1], **names})
        if left_out:
            labels = ", ".join(f"{member.unique_name} ({member.state})" for member in left_out)
            await call.warn(f"left out: {labels}")
        absent = [{"node": base32(member.node), "name": member.name} for member in left_out]
        return {"version": package.label, "sha256": package.digest, "machines": rows, "left_out": absent}

    def _choose(self, call: Call) -> list[Member]:
        me, others = self._directory.me, [member for member in self._directory.members() if member.is_in]
        if call.flag("all"):
            return sorted((member for member in others if member.mine), key=lambda member: member.name)
        named = [find_machine(name, [me, *others]) for name in call.texts("nodes", count_max=256, bytes_max=16_384)]
        for member in named:
            if member.node == me.node:
                raise Usage(
                    f"{me.name} is this machine, whose version the others get", hint="hivemesh machine update --all"
                )
            if not member.mine:
                raise Refused(
                    f"{member.label} is a machine of {member.owner_name}; only its owner can update it", reason="policy"
                )
        return list({member.node: member for member in named}.values())

    async def update(
        self, member: Member, release: Release, *, older: bool, on_start: Callable[[], Awaitable[None]]
    ) -> tuple[str, str]:
        """Offer a version to a machine, and wait for the end unless a person there has to answer.

        Returns:
            The state, as in ``machine update --json``, and the reason or the id of the inbox item.

        If cancelled: an update that has started goes on.
        """
        if not takes_updates(member.version):
            return "too_old", "its version cannot be updated over the link"
        offer = UpdateOffer(secrets.token_bytes(16), release.version, release.build, len(release.wheel), older)
        fields = {"machine": member.name, "to": label(release.version, release.build), "offer": offer.offer.hex()}
        self._journal.record("update.offered", **fields)
        try:
            reply = await self._offer(member, offer, release.wheel)
        except MeshError as error:
            return "refused" if why_missing(error) == "refused" else "away", error.message
        if reply.state != "started":
            return reply.state if reply.state in ("same", "asked") else "refused", reply.detail
        self._journal.record("update.started", **fields)
        await on_start()
        return await self._wait_report(member.node, offer.offer)

    async def _offer(self, member: Member, offer: UpdateOffer, wheel: bytes) -> UpdateReply:
        """Send an offer, and again while the machine may be about to link or restarts."""
        began_s, patience_s = trio.current_time(), LINK_S if member.state == "live" else 0
        while True:
            try:
                if (reply := await send_offer(self._channels, member.node, offer, wheel)).state != "restarting":
                    return reply
                patience_s = RESTART_S
                raise Unreachable("it is restarting")
            except Unreachable as error:
                if why_missing(error) == "refused" or trio.current_time() >= began_s + patience_s:
                    raise
            await trio.sleep(5 * _POLL_S)

    async def _wait_report(self, node: NodeId, offer: bytes) -> tuple[str, str]:
        began_s = heard_s = trio.current_time()
        while (now_s := trio.current_time()) < min(began_s + END_S, heard_s + SILENT_S):
            if node in self._reports and (report := self._reports[node][0]).offer == offer:
                return report.state, report.reason
            if (member := self._directory.member(node)) is not None and member.state == "live":
                heard_s = now_s
            await trio.sleep(_POLL_S)
        return "unknown", "it has not reported the end yet; `hivemesh status` there shows it"
