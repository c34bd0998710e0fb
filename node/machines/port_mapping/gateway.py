"""The default gateway, which is the only device that is asked or believed, and what all protocols have in common."""

from __future__ import annotations

import re
import socket
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from ipaddress import IPv4Address
from typing import NamedTuple, Protocol, TypeVar

import trio

from mesh.base.errors import Unreachable

T = TypeVar("T")

WAITS_S = (0.25, 0.5, 1.0, 1.0)
"""Time to wait for the router's answer after each copy of a request."""
_DATAGRAM_BYTES = 2048


class Gateway(NamedTuple):
    """The router's IPv4 address, and this machine's towards it."""

    host: str
    local_host: str


class Lease(NamedTuple):
    """A forwarded port at the router's outer address."""

    ip: IPv4Address
    port: int
    life_s: int


class Client(Protocol):
    """Asks for one TCP port in one protocol. Raises Unreachable if the router does not speak it, else Refused."""

    name: str

    async def map(self, outer_port: int, life_s: int) -> Lease:
        """Make or renew the mapping; the router may choose another port and time."""
        ...

    async def unmap(self) -> None:
        """Remove the mapping."""
        ...


def default_route(table: str) -> str | None:
    """Find the gateway in Linux's ``/proc/net/route``, or in the output of macOS's ``route -n get default``."""
    if found := re.search(r"gateway: ([0-9.]+)$", table, re.MULTILINE):
        return found[1]
    rows = [line.split() for line in table.splitlines()]
    defaults = [(int(row[6]), int(row[2], 16)) for row in rows if len(row) > 7 and row[1] == row[7] == "00000000"]
    _, number = min(defaults, default=(0, 0))
    return socket.inet_ntoa(number.to_bytes(4, sys.byteorder)) if number else None


async def find_gateway() -> Gateway | None:
    """Ask the system for the default gateway; nothing is sent."""
    with suppress(OSError), trio.socket.socket(type=socket.SOCK_DGRAM) as udp:
        if sys.platform == "linux":
            table = await trio.Path("/proc/net/route").read_bytes()
        else:
            words = ["/sbin/route", "-n", "get", "default"]
            table = (await trio.run_process(words, capture_stdout=True, capture_stderr=True, check=False)).stdout
        if host := default_route(table.decode(errors="replace")):
            await udp.connect((host, 9))
            return Gateway(host, udp.getsockname()[0])
    return None


async def exchange(
    gateway: Gateway, request: bytes, targets: Sequence[tuple[str, int]], read: Callable[[bytes], T | None]
) -> T:
    """Repeat a datagram until ``read`` accepts one from the gateway.

    Raises:
        Unreachable: None came.
    """
    with suppress(OSError), trio.socket.socket(type=socket.SOCK_DGRAM) as udp:
        await udp.bind((gateway.local_host, 0))
        for wait_s in WAITS_S:
            for target in targets:
                await udp.sendto(request, target)
            with trio.move_on_after(wait_s):
                while True:
                    data, sender = await udp.recvfrom(_DATAGRAM_BYTES)
                    if sender[0] == gateway.host and (answer := read(data)) is not None:
                        return answer
    raise Unreachable("no answer")
