"""Handler of ``update``."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

import trio

from mesh.base.errors import Refused, Usage
from mesh.base.names import base32
from mesh.base.ports import Directory, Member
from node.base.messages.update import WHEEL_BYTES_MAX
from node.base.operations.call import Call
from node.base.peers.machine_names import find_machine
from node.machines.update.sender import Release, Sender


@dataclass(frozen=True, slots=True)
class UpdateHandler:
    """Handler of ``update``; the command sends the wheel as data."""

    directory: Directory
    sender: Sender

    async def update(self, call: Call) -> object:
        """Update machines one after the other, so that the others keep the mesh together; an event follows each."""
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
            state, detail = await self.sender.update(member, release, older=call.flag("older"), on_start=on_start)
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
        me, others = self.directory.me, [member for member in self.directory.members() if member.is_in]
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
