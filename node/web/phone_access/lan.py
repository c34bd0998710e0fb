"""The listener for phones on one private network, with a self-signed certificate."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import Damaged, OurFault, PortTaken, Refused
from mesh.discovery.interfaces import read_addresses
from node.base.config.live import LiveSettings
from node.base.storage.state_file import StateFile
from node.base.supervisor import Supervisor
from node.machines.certificates.certificate import Certificate, load_certificate
from node.web.phone_access.choose_address import Place
from node.web.phone_access.handlers import PORTS_TRIED, Remote
from node.web.phone_access.listener import OuterListener, list_interfaces
from node.web.phone_access.ways import LanWay, private_networks
from node.web.tokens import ON_LAN
from query.server.self_signed import keep_certificate


def read_networks() -> list[LanWay]:
    """List the private networks that this machine is on; raises ``OurFault``."""
    try:
        return private_networks(read_addresses())
    except OSError as error:
        raise OurFault(f"the network interfaces cannot be read: {error.strerror}") from None


def _sign(folder: Path, host: str) -> tuple[Certificate, str]:
    keep = partial(keep_certificate, folder, [host], datetime.now(UTC), "phone")
    try:
        signed = keep()
    except Damaged as damaged:
        Path(damaged.path).unlink()
        signed = keep()
    fingerprint = bytes.fromhex(signed.fingerprint).hex(" ").upper()
    return load_certificate(str(signed.certificate), str(signed.key)), fingerprint


class LanListener(OuterListener):
    """Listens only while this machine has the address that a person has agreed to.

    Attributes:
        fingerprint: SHA-256 of the certificate, as browsers show it.
    """

    served = "phones on the home network"

    def __init__(
        self, remote: Remote, live: LiveSettings, folder: Path, saved: StateFile[LanWay | None], nursery: Supervisor
    ) -> None:
        serve, is_needed = partial(remote.serve, ON_LAN), partial(remote.is_in_use, ON_LAN)
        super().__init__(lambda: live.current, read_clock, serve, is_needed, nursery)
        self.saved, self.fingerprint = saved, ""
        self._remote, self._folder = remote, folder
        self._signed: Certificate | None = None

    @asynccontextmanager
    async def open_way(self, way: LanWay) -> AsyncIterator[Place]:
        """Set a way up, for a block that makes the code which keeps it open. Phones of another address are revoked."""
        async with self.hold():
            before, first = self.saved.state, self._settings().phone_port
            ports = list(range(first, min(first + PORTS_TRIED, 65_536)))
            if before is None or not before.has_address_of(way):
                await self._remote.end_way(ON_LAN)
            elif self._remote.is_in_use(ON_LAN):
                ports = [before.port]
            for port in ports:
                await self.saved.save(replace(way, port=port), if_changed=True)
                try:
                    place = await self.open()
                    break
                except PortTaken:
                    if port == ports[-1]:
                        raise
            yield place

    async def _locate(self) -> tuple[Place, Certificate | None]:
        way = self.saved.state
        interface = next((one for one in list_interfaces() if way and one.name == way.interface), None)
        if way is None or interface is None or replace(way, port=0) not in read_networks():
            raise Refused(
                f"this machine does not have the address {way.host if way else 'of their pairing'}",
                reason="interface_down",
                hint="if it is at home, pair again: hivemesh dashboard phone --lan",
            )
        if self._signed is None or way.host not in self._signed.claims.names:
            self._signed, self.fingerprint = await trio.to_thread.run_sync(_sign, self._folder, way.host)
        return Place(way.host, way.port, True, replace(interface, addresses=(way.host,)), way.network), self._signed
