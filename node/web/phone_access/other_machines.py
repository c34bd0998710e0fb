"""Phones that this machine pairs with another one, which stays on. That machine checks the right to do so."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError, PeerFault, Usage
from mesh.base.names import NodeId
from mesh.base.ports import Member
from node.base import replies
from node.base.features import Node
from node.base.operations.call import Call
from node.base.peers.asking import check_reachable
from node.base.peers.machine_names import find_other
from node.base.peers.purposes import PURPOSE_CONFIG
from node.base.peers.remote_calls import call_machine
from node.base.storage.state_file import typed_file
from node.web.phone_access.feature import PHONES
from node.web.phone_access.handlers import CODE_S, is_named

PAIRING_MS = 1000 * (PURPOSE_CONFIG.serve_s + CODE_S)
"""Time after the start of a pairing in which a phone may still log in."""

Row = dict[str, Any]


class FleetPhones:
    """Handlers that cover the phones of this machine, and of those with which it has paired one."""

    def __init__(self, node: Node, _: object) -> None:
        self._node = node
        self._here = node.get(PHONES).phones
        # When the last pairing began, by the machine's id.
        self._paired_ms = typed_file(str(node.home.phone_dir / "machines.json"), {}, dict[str, int], "machines")

    async def forward(self, call: Call) -> replies.Fields:
        """Run an operation for phones on another machine."""
        operation = call.text("operation")
        host = find_other(call.text("machine"), self._node.replica.me, self._node.replica.members())
        if operation == "dashboard.phone":
            # Before a code exists, so that no phone is unknown to `revoke`.
            self._node.home.phone_dir.mkdir(mode=0o700, exist_ok=True)
            await self._paired_ms.change(lambda before: before | {host.node.hex(): read_clock().wall_ms})
        return {"reply": await self._call(host, operation, call.args, call)}

    async def list_devices(self, call: Call) -> object:
        """List the devices; fails unless all their machines answer."""
        rows = await self._here.list_devices(call)
        for key, host in self._hosts(call).items():
            there = _rows(host, await self._call(host, "dashboard.phone.list", {}, call))
            rows += there
            if not there and read_clock().wall_ms > self._paired_ms.state.get(key, 0) + PAIRING_MS:
                await self._forget(key)
        return rows

    async def set_rights(self, call: Call) -> object:
        """Change the consents of a device; a name means one of this machine first."""
        named = call.text("device")
        if not _has(await self._here.list_devices(Call("dashboard.phone.list", {})), named):
            for host in self._hosts(call).values():
                if _has(_rows(host, await self._call(host, "dashboard.phone.list", {}, call)), named):
                    return _rows(host, [await self._call(host, "dashboard.phone.set", call.args, call)])[0]
        return await self._here.set_rights(call)

    async def revoke(self, call: Call) -> object:
        """Revoke on every machine that answers, and then fail if a device that may be meant is on another."""
        named = call.optional_text("device")
        revoked: list[Row] = []
        with suppress(Usage):  # The device is elsewhere.
            revoked += await self._here.revoke(call)
        failure = None
        for key, host in self._hosts(call).items():
            try:
                revoked += _rows(host, await self._call(host, "dashboard.phone.revoke", call.args, call), "revoked")
            except Usage:
                continue
            except MeshError as error:
                failure = error
                continue
            if named is None:
                await self._forget(key)
        if failure is not None and not any(row["id"] == named for row in revoked):
            names = ", ".join(row["name"] for row in revoked) or "none"
            failure.message += f"; a phone there still has access (revoked elsewhere: {names})"
            raise failure
        if named is not None and not revoked:
            raise Usage(f"no device has the name or id {named[:64]!r}", hint="list them: hivemesh dashboard phone list")
        return {"revoked": revoked}

    def _hosts(self, call: Call) -> dict[str, Member]:
        """Return the machines that may have a phone from here, by their stored ids. Another machine's call has
        ``only_here``, so it is never passed on.
        """
        if call.flag("only_here"):
            return {}
        replica = self._node.replica
        hosts = {}
        for key in self._paired_ms.state:
            host = replica.member(replica.members_now.current(NodeId(bytes.fromhex(key))))
            if host is not None and host.is_in_fleet:
                hosts[key] = host
        return hosts

    async def _forget(self, key: str) -> None:
        await self._paired_ms.change(lambda before: {other: at_ms for other, at_ms in before.items() if other != key})

    async def _call(self, host: Member, operation: str, args: Mapping[str, object], caller: Call) -> Any:
        check_reachable(host, ", so its phones cannot be managed")
        found = await call_machine(self._node.channels, host, PURPOSE_CONFIG, operation, args, caller.event)
        return found.get("reply")


def _has(rows: list[Row], named: str) -> bool:
    return any(row["name"] == named or is_named(named, row["id"]) for row in rows)


def _rows(host: Member, reply: Any, field: str = "") -> list[Row]:
    """Check the devices in a machine's reply, and add its name to each."""
    try:
        rows = reply[field] if field else reply
        return [row | {"id": str(row["id"]), "name": str(row["name"]), "machine": host.label} for row in rows]
    except (KeyError, TypeError):
        raise PeerFault(f"the list of phones of {host.label} is invalid") from None
