"""Clients of the Port Control Protocol (RFC 6887) and of its predecessor NAT-PMP (RFC 6886)."""

from __future__ import annotations

import socket
import struct
from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Address

from mesh.base.errors import Refused, Unreachable
from node.machines.port_mapping.gateway import Gateway, Lease, exchange

NO_OUTER_ADDRESS = "it has no usable outer address"
_PORT = 5351
_IPV4 = bytes(10) + b"\xff\xff"
_ANSWER, _UNSUPPORTED_VERSION = 0x80, 1
_PCP, _PCP_MAP = 2, 1
_PMP, _PMP_ADDRESS, _PMP_MAP_TCP = 0, 0, 2
_RESULTS = {
    _PCP: {2: "not allowed", 7: NO_OUTER_ADDRESS, 8: "no free port"},
    _PMP: {2: "not allowed", 3: NO_OUTER_ADDRESS, 4: "no free port"},
}


def match_answer_untrusted(request: bytes, data: bytes) -> bytes | None:
    """Return a datagram if it grants the request; None if it does not belong to it.

    Raises:
        Unreachable: The router speaks only the other protocol.
        Refused: It does not grant the request.
    """
    version, operation = request[:2]
    if len(data) >= 4 and data[3] == _UNSUPPORTED_VERSION:
        raise Unreachable("another version")
    if len(data) < 4 or data[:2] != bytes((version, operation | _ANSWER)):
        return None
    if result := data[3]:
        raise Refused(_RESULTS[version].get(result, f"error {result}"))
    if version == _PCP:  # The answer repeats nonce, protocol and inner port.
        fits = len(data) >= 60 and (data[24:37], data[40:42], data[44:56]) == (request[24:37], request[40:42], _IPV4)
    else:
        fits = len(data) >= 12 if operation == _PMP_ADDRESS else len(data) >= 16 and data[8:10] == request[4:6]
    return data if fits else None


async def _ask(gateway: Gateway, request: bytes) -> bytes:
    return await exchange(gateway, request, [(gateway.host, _PORT)], partial(match_answer_untrusted, request))


@dataclass(slots=True)
class Pcp:
    """A ``Client``. Only a request with the same ``nonce`` can renew or remove the mapping."""

    gateway: Gateway
    port: int
    nonce: bytes
    name: str = "PCP"

    async def map(self, outer_port: int, life_s: int) -> Lease:
        """Make or renew the mapping."""
        head = struct.pack("!BB2xI12s4s", _PCP, _PCP_MAP, life_s, _IPV4, socket.inet_aton(self.gateway.local_host))
        body = struct.pack("!12sB3xHH12s4x", self.nonce, socket.IPPROTO_TCP, self.port, outer_port, _IPV4)
        life_s, outer_port, ip = struct.unpack_from("!4xI34xH12xI", await _ask(self.gateway, head + body))
        return Lease(IPv4Address(ip), outer_port, life_s)

    async def unmap(self) -> None:
        """Remove the mapping."""
        await self.map(0, 0)


@dataclass(slots=True)
class NatPmp:
    """A ``Client``."""

    gateway: Gateway
    port: int
    name: str = "NAT-PMP"

    async def map(self, outer_port: int, life_s: int) -> Lease:
        """Make or renew the mapping."""
        ip = IPv4Address((await _ask(self.gateway, bytes((_PMP, _PMP_ADDRESS))))[8:12])
        return Lease(ip, *struct.unpack_from("!10xHI", await self._map(outer_port, life_s)))

    async def unmap(self) -> None:
        """Remove the mapping."""
        await self._map(0, 0)

    async def _map(self, outer_port: int, life_s: int) -> bytes:
        return await _ask(self.gateway, struct.pack("!BB2xHHI", _PMP, _PMP_MAP_TCP, self.port, outer_port, life_s))
