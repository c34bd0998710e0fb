"""Keeps one port of the router forwarded to this node, and has its address announced."""

from __future__ import annotations

import math
from contextlib import suppress
from typing import NamedTuple

import trio

from mesh.base.crypto import derive
from mesh.base.errors import MeshError, Refused, Unreachable
from node.base.config.addresses import Endpoint
from node.base.features import Node
from node.base.operations.checks import Check
from node.machines.port_mapping.gateway import Client, Gateway, Lease, find_gateway
from node.machines.port_mapping.pcp import NO_OUTER_ADDRESS, NatPmp, Pcp
from node.machines.port_mapping.ssdp import find_upnp
from node.machines.reachability import Reachability

LEASE_S = 1800
"""Lifetime that is asked for, after which the mapping of a node that was killed ends."""
ASK_S_MIN, ASK_S_MAX = 4.0, 300.0
"""Shortest and longest pause between requests to the router. It is half a lifetime, or doubles after each failure; the
upper limit finds a router that has restarted or has a new address."""
UNMAP_S = 3.0
"""Time for which a node that stops waits for the router."""

_RELAY = "add a relay: hivemesh invite --ssh SERVER --role relay"


class _Mapping(NamedTuple):
    gateway: Gateway
    client: Client
    lease: Lease


class PortMapper:
    """Makes, renews and removes the mapping."""

    def __init__(self, node: Node, reach: Reachability) -> None:
        self._node, self._reach = node, reach
        # Whoever knows PCP's nonce can remove the mapping (RFC 6887, section 11.1). It is the same at each start, so
        # that a node gets its mapping back after a crash.
        self._nonce = derive(node.identity.node.seed, "pcp nonce")[:12]
        self._held: _Mapping | None = None
        self._failure: MeshError | None = None
        self._changed = trio.Event()

    def look(self) -> None:
        """Ask the router now, because the network or the settings have changed."""
        self._changed.set()

    def state(self) -> dict[str, object] | None:
        """Return the field of ``status``."""
        if not self._node.live.current.port_mapping:
            return None
        if self._held:
            return {"address": str(self._reach.mapped), "protocol": self._held.client.name, "reason": None}
        reason = self._failure.message if self._failure else "asking the router"
        return {"address": None, "protocol": None, "reason": reason}

    def checks(self) -> list[Check]:
        """Return the row of ``doctor``, if the setting is on."""
        if (state := self.state()) is None:
            return []
        if self._failure:
            return [Check("router", "warn", self._failure.message, self._failure.hint)]
        return [Check("router", "ok", str(state["reason"] or "forwards {address} ({protocol})".format_map(state)))]

    async def run(self) -> None:
        """Follow the setting and the network until cancelled; then remove the mapping."""
        pause_s = 0.0
        try:
            while True:
                self._changed = trio.Event()
                try:
                    await (self._renew() if self._node.live.current.port_mapping else self._release())
                    self._failure, pause_s = None, 0.0
                except MeshError as error:
                    self._failure, pause_s = error, min(max(2 * pause_s, ASK_S_MIN), ASK_S_MAX)
                    self._hold(None)
                renew_s = min(max(self._held.lease.life_s / 2, ASK_S_MIN), ASK_S_MAX) if self._held else math.inf
                with trio.move_on_after(pause_s or renew_s):
                    await self._changed.wait()
                    pause_s = 0.0
        finally:
            await self._release()

    def _hold(self, mapping: _Mapping | None) -> None:
        self._held = mapping
        address = Endpoint(str(mapping.lease.ip), mapping.lease.port) if mapping else None
        if address != self._reach.mapped:
            self._reach.mapped = address
            self._node.overlay.speak()

    async def _release(self) -> None:
        held = self._held
        self._hold(None)
        # On another network, the former router's address is somebody else's.
        if held and any(one.host == held.gateway.local_host for one in self._reach.local):
            await _unmap(held.client)

    async def _renew(self) -> None:
        gateway, mapping = await find_gateway(), None
        if self._held and self._held.gateway != gateway:
            await self._release()
        if gateway is None:
            raise Unreachable("this machine has no IPv4 router", hint="connect it to a network that has one")
        if held := self._held:
            with suppress(MeshError):
                mapping = held._replace(lease=await held.client.map(held.lease.port, LEASE_S))
        mapping = mapping or await self._request(gateway)
        ip, port, life_s = mapping.lease
        if not (port and life_s) or ip.is_unspecified or ip.is_multicast:
            await _unmap(mapping.client)
            raise _explain(gateway, [Refused("its answer has no usable address")])
        if not ip.is_global:
            await _unmap(mapping.client)
            raise Refused(
                f"the router's outer address {ip} is not public: it is behind a carrier's NAT or another router",
                hint=_RELAY,
            )
        self._hold(mapping)

    async def _request(self, gateway: Gateway) -> _Mapping:
        port = next((one.port for one in self._reach.bound if one.host in ("0.0.0.0", gateway.local_host)), None)
        if port is None:
            raise Refused(
                f"the node does not listen on {gateway.local_host}, to which the router would forward",
                hint="hivemesh config unset listen; then: hivemesh down && hivemesh up -d",
            )
        refusals = []
        for known in (Pcp(gateway, port, self._nonce), NatPmp(gateway, port), None):
            try:
                client = known or await find_upnp(gateway, port)
                return _Mapping(gateway, client, await client.map(port, LEASE_S))
            except Refused as refused:
                refusals.append(refused)
            except Unreachable:
                continue
        raise _explain(gateway, refusals)


async def _unmap(client: Client) -> None:
    with trio.move_on_after(UNMAP_S, shield=True), suppress(MeshError):
        await client.unmap()


def _explain(gateway: Gateway, refusals: list[Refused]) -> Refused:
    router, hint = f"the router {gateway.host}", f"allow port mapping in the router's settings, or {_RELAY}"
    reasons = dict.fromkeys(one.message for one in refusals)
    if not reasons:
        return Refused(f"{router} does not answer PCP, NAT-PMP or UPnP", hint=hint)
    if NO_OUTER_ADDRESS in reasons:
        return Refused(
            f"{router} has no public address: it is offline, or behind a carrier's NAT or another router", hint=_RELAY
        )
    return Refused(f"{router} opens no port: {'; '.join(reasons)}", hint=refusals[-1].hint or hint)
