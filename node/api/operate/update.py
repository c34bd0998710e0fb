"""Connects updates to the node, and handles ``update``."""

from __future__ import annotations

import logging
import os
from dataclasses import dataclass
from functools import partial

import trio

from mesh.base.errors import MeshError, Refused, Usage
from mesh.base.names import base32
from mesh.base.ports import Directory, Member
from mesh.link.ticks import next_tick
from node.api.operate.parts import OperateParts
from node.control.call import Call
from node.control.server import VerbHandler
from node.daemon.machine_names import find_machine
from node.messages.update import WHEEL_BYTES_MAX
from node.supervisor import Supervisor
from node.system.build import BUILD, IS_TRIAL
from node.tasks.state.brakes import Wait
from node.update.exchange import run_serving
from node.update.receiver import Receiver
from node.update.restart import forget_restart, reap, take_inherited
from node.update.sender import Release, Sender

WATCH_S = 5.0
"""Seconds between two looks whether the node of another home has updated the installation."""

_log = logging.getLogger(__name__)


async def start_update(parts: OperateParts, nursery: Supervisor) -> None:
    """Start sending and receiving updates."""
    if IS_TRIAL:
        _restrict(parts, nursery)
        return
    node = parts.node
    forget_restart(node.home)
    receiver = Receiver(node.home, lambda: node.live.current.updates, node.replica, node.channels, node.inbox.sessions.proposals, node.journal, parts.end)
    sender = Sender(node.replica, node.channels, node.journal)
    parts.verbs["update"] = UpdateHandler(node.replica, sender).update
    parts.verbs["status"] = partial(_status, parts.verbs["status"], receiver)
    parts.warnings.extend((receiver.warnings, sender.warnings))
    nursery.keep_running("updates", receiver.run)
    nursery.keep_running("updates", run_serving, node.channels, node.replica, receiver, sender.note)
    if BUILD:
        nursery.start_soon(_watch, receiver, take_inherited(node.home))


def _restrict(parts: OperateParts, nursery: Supervisor) -> None:
    """Keep a version on trial from starting or acknowledging anything, which a way back could repeat or lose."""

    async def refuse(call: Call) -> object:
        raise Refused("an update is being tried; try again in a moment", reason="busy")

    async def end_with_stdin() -> None:
        async with trio.lowlevel.FdStream(os.dup(0)) as stdin:
            await stdin.receive_some(1)
        parts.end()

    parts.verbs.update({verb: refuse for verb in parts.verbs if verb != "status"})
    for brakes in (parts.node.runs.context.brakes.at_start, parts.node.runs.context.brakes.at_offer):
        brakes.append(lambda task: Wait("starting", "its node is being updated"))
    nursery.start_soon(end_with_stdin)


async def _status(status: VerbHandler, receiver: Receiver, call: Call) -> object:
    found = await status(call)
    assert isinstance(found, dict)
    return found | {"node": found["node"] | {"build": BUILD or None}, "update": receiver.describe()}


async def _watch(receiver: Receiver, children: list[int]) -> None:
    """Restart when the installation has been updated, because modules that are loaded later would be the new version's."""
    while True:
        await trio.sleep_until(next_tick(WATCH_S))
        children = reap(children)
        if receiver.is_superseded():
            try:
                return receiver.restart()
            except MeshError as error:
                return _log.error("the installation was updated, but the node cannot restart: %s", error.message)


@dataclass(frozen=True, slots=True)
class UpdateHandler:
    """Handler of ``update``; the command sends the wheel as data."""

    directory: Directory
    sender: Sender

    async def update(self, call: Call) -> object:
        """Update machines one after the other, so that the others keep the mesh together; an event follows each."""
        from node.update.package import read_wheel_untrusted

        wheel = bytearray()
        while piece := await call.data():
            wheel += piece
            if len(wheel) > WHEEL_BYTES_MAX:
                raise Usage(f"the program is larger than {WHEEL_BYTES_MAX >> 20} MiB")
        members = self._choose(call)
        package = await trio.to_thread.run_sync(read_wheel_untrusted, bytes(wheel))
        release, rows = Release(package.version, package.build, bytes(wheel)), []
        if members:
            await call.event({"kind": "offer", "version": package.label, "sha256": package.digest})
        for member in members:
            on_start = partial(call.event, {"kind": "started", "name": member.name})
            state, detail = await self.sender.update(member, release, older=call.flag("older"), on_start=on_start)
            row = {"node": base32(member.node), "name": member.name, "from": member.version and member.version.removeprefix("hivemesh "), "state": state}
            rows.append(row | {"item": detail if state == "asked" else None, "reason": None if state == "asked" else detail or None})
            await call.event({"kind": "machine", **rows[-1]})
        return {"version": package.label, "sha256": package.digest, "machines": rows}

    def _choose(self, call: Call) -> list[Member]:
        me, others = self.directory.me, [member for member in self.directory.members() if member.is_in]
        if call.flag("all"):
            return sorted((member for member in others if member.mine and member.state not in ("gone", "expired")), key=lambda member: member.name)
        named = [find_machine(name, [me, *others]) for name in call.texts("nodes", count_max=256, bytes_max=16_384)]
        for member in named:
            if member.node == me.node:
                raise Usage(f"{me.name} is this machine, whose version the others get", hint="hivemesh update --all")
            if not member.mine:
                raise Refused(f"{member.name} is a machine of {member.owner_name}; only its owner can update it", reason="policy")
        return list({member.node: member for member in named}.values())
