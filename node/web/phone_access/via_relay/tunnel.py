"""Keeps a relay's port open, and the certificate for it valid, while a phone or a code needs them."""

from __future__ import annotations

import math
import shlex
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial

import trio

from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import MeshError, Refused, explained
from mesh.base.names import NodeId, unbase32
from mesh.base.ports import Directory, Member
from node.base.messages.phone import CHALLENGE, PHONES, OpenPort
from node.base.operations.call import Call
from node.base.storage.state_file import StateFile
from node.base.wakeup import Wakeup
from node.machines.certificates.orders import LOOK_S, Answer, Certificates
from node.web.phone_access.choose_address import Place
from node.web.phone_access.handlers import UNTRUSTED, Remote
from node.web.phone_access.listener import PARTING_S
from node.web.phone_access.via_relay.remote_ports import RemotePorts
from node.web.phone_access.ways import RelayWay
from node.web.tokens import VIA_RELAY

RETRY_S = 3.0
"""Pause before the relay is asked again for the port."""
CONNECT_S = 3.0
"""Seconds in which the public port must take a test connection; else pairing warns of a firewall."""
SHARED_HOST = (
    "outsiders are served at this address too, so an iPhone's installed page starts logged out: "
    "paste a new pairing link into it"
)


def _place(way: RelayWay) -> Place:
    return Place(way.host, way.port, True, None)


@dataclass
class Tunnel:
    """The way of phones through a relay.

    Attributes:
        saved: The relay, address and authority to which a person has agreed.
    """

    remote: Remote
    directory: Directory
    ports: RemotePorts
    certificates: Certificates
    saved: StateFile[RelayWay | None]

    def __post_init__(self) -> None:
        self._open: RelayWay | None = None
        self._fault: MeshError | None = None
        self._is_pairing = False
        self._ordering = trio.Lock()
        self._watching = trio.CancelScope()
        self._check_port, self._check_certificate, self._tried = Wakeup(), Wakeup(), Wakeup()

    @property
    def url(self) -> str:
        """Address of the page, or empty."""
        return _place(self.saved.state).url if self.saved.state else ""

    def wake(self) -> None:
        """Look again at once."""
        self._watching.cancel()
        self._check_port.set()
        self._check_certificate.set()

    def _needed(self) -> RelayWay | None:
        return self.saved.state if self._is_pairing or self.remote.is_in_use(VIA_RELAY) else None

    def _relay(self, way: RelayWay) -> Member:
        relay = self.directory.member(NodeId(unbase32(way.relay)))
        if relay is None or not relay.is_in:
            hint = "revoke its phones; see: hivemesh dashboard phone list"
            raise Refused("the relay has left the fleet", reason="relay_port", hint=hint)
        return relay

    @asynccontextmanager
    async def open(self, way: RelayWay, call: Call) -> AsyncIterator[Place]:
        """Set a way up, for a block that makes the code which keeps it open. Phones of another address are revoked."""
        async with self._ordering:
            await self._certify(way, call)
            before = self.saved.state
            if before is None or not before.has_address_of(way):
                await self.remote.end_way(VIA_RELAY)
            elif self.remote.is_in_use(VIA_RELAY):
                way = replace(way, port=before.port)
            await self.saved.save(way)
            self._is_pairing, self._fault = True, None
            try:
                self.wake()
                place = await self._wait_open()
                await _warn_of_firewall(place, call)
                if self._is_host_shared(way):
                    await call.note(SHARED_HOST)
                yield place
            finally:
                self._is_pairing = False
                self.wake()

    async def _certify(self, way: RelayWay, call: Call) -> None:
        certificates, now_ms = self.certificates, read_clock().wall_ms
        is_same_authority = self.saved.state is None or self.saved.state.authority == way.authority
        if now_ms >= certificates.due_ms(way) or not is_same_authority:
            await call.note(f"getting a certificate for {way.host}")
            try:
                await certificates.order(way, partial(self._open_challenge_port, way))
            except Refused as error:
                if now_ms >= certificates.until_ms(way) or not is_same_authority:
                    raise
                certificates.fault = error
        if certificates.current is not None and not certificates.current.is_trusted:
            await call.warn(UNTRUSTED)

    def _open_challenge_port(self, way: RelayWay, answer: Answer) -> AbstractAsyncContextManager[object]:
        return self.ports.open(self._relay(way), OpenPort(CHALLENGE, 0), answer)

    def _is_host_shared(self, way: RelayWay) -> bool:
        return self.ports.outsiders_hosts.get(NodeId(unbase32(way.relay))) == way.host

    async def _wait_open(self) -> Place:
        while self._open is None or self._open != self.saved.state:
            if self._fault is not None:
                raise self._fault
            await self._tried.wait()
        return _place(self._open)

    async def run_port(self) -> None:
        """Keep the port open while it is needed, until cancelled."""
        while True:
            if (way := self._needed()) is None:
                self._fault = None
                await self._check_port.wait()
                continue
            try:
                await self._hold_port(way)
            except MeshError as error:
                if self.saved.state is not None and self.saved.state.has_address_of(way):
                    self._fault = error
                    self._tried.set()
            finally:
                self._open = None
            await self._check_port.wait(RETRY_S)

    async def _hold_port(self, asked: RelayWay) -> None:
        async with self.ports.open(self._relay(asked), OpenPort(PHONES, asked.port), self._serve) as (port, channel):
            way = replace(asked, port=port)
            await self.saved.change(lambda saved: way if saved == asked else saved, if_changed=True)
            self._open, self._fault = way, None
            self._tried.set()
            while self._needed() == way:
                code_s = self.remote.code.until_s - trio.current_time()
                with trio.move_on_after(code_s if code_s > 0 else LOOK_S) as self._watching:
                    await channel.receive()
                    return
            await trio.sleep(PARTING_S)

    async def _serve(self, stream: trio.SocketStream, address: str) -> None:
        if self._open is not None and self.certificates.current is not None:
            entrance = self.remote.entrance(VIA_RELAY, _place(self._open), self.certificates.current)
            is_shared = self._is_host_shared(self._open)
            entrance = replace(entrance, takes_cookie=lambda: not is_shared)
            await self.remote.web.serve_forwarded(stream, entrance, address)

    async def run_renewal(self) -> None:
        """Renew the certificate while it is needed, until cancelled."""
        while True:
            async with self._ordering:
                way = self._needed()
                wait_s = math.inf if way is None else RETRY_S
                if way is not None and self._open is not None:
                    wait_s = await self.certificates.renew_if_due(way, partial(self._open_challenge_port, way))
            await self._check_certificate.wait(wait_s)

    def warnings(self) -> tuple[str, ...]:
        """Say why phones are not served, or will not be soon."""
        if (way := self._needed()) is None:
            return ()
        if self._fault is not None:
            return (f"phones are not served at {self.url}: {explained(self._fault)}",)
        fault = self.certificates.fault
        if not (why := explained(fault) if fault else self.certificates.attempts(way).error):
            return ()
        until_ms = self.certificates.until_ms(way)
        end = f"expires at {rfc3339(until_ms)}" if until_ms > read_clock().wall_ms else "is no longer valid"
        with suppress(Refused):
            why += f"; to try now: hivemesh dashboard phone --via {shlex.quote(self._relay(way).name)}"
        return (f"the certificate for phones {end}, and was not renewed: {why}",)


async def _warn_of_firewall(place: Place, call: Call) -> None:
    with trio.move_on_after(CONNECT_S), suppress(OSError):
        await (await trio.open_tcp_stream(place.host, place.port)).aclose()
        return
    text = f"this machine cannot connect to {place.authority}; open TCP port {place.port} in the relay's firewall"
    await call.warn(text)
