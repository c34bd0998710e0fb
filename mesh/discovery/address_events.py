"""The kernel's notices of changed addresses and interfaces, so that a new network is seen without polling fast.

Source: rtnetlink(7) for Linux, route(4) for macOS.
"""

from __future__ import annotations

import socket
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial

import trio

GATHER_S = 0.1
"""Notices within this time count as one: an address and its routes are set one after the other."""

_AF_NETLINK, _AF_ROUTE = 16, 17
_GROUPS = 0x1 | 0x10 | 0x100  # RTMGRP_LINK, RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR
_TYPES = (b"\x0c", b"\x0d", b"\x0e")  # RTM_NEWADDR, RTM_DELADDR, RTM_IFINFO
_LINUX = sys.platform == "linux"


@contextmanager
def open_address_events() -> Iterator[Callable[[], Awaitable[None]]]:
    """Yield a function that waits for the next notice; ``trio.sleep_forever`` where the system gives none."""
    with ExitStack() as stack:
        wait: Callable[[], Awaitable[None]] = trio.sleep_forever
        with suppress(OSError):
            plain = stack.enter_context(socket.socket(_AF_NETLINK if _LINUX else _AF_ROUTE, socket.SOCK_RAW))
            if _LINUX:
                plain.bind((0, _GROUPS))
            wait = partial(_wait_notices, trio.socket.from_stdlib_socket(plain))
        yield wait


async def _wait_notices(source: trio.socket.SocketType) -> None:
    with trio.CancelScope() as gathering:
        try:
            while True:
                head = await source.recv(4)
                if _LINUX or head[3:] in _TYPES:
                    gathering.deadline = min(gathering.deadline, trio.current_time() + GATHER_S)
        except OSError:  # The queue has overflowed, so something has changed.
            await trio.sleep(GATHER_S)
