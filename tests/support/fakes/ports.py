"""Ports that stay free while a test's server is down.

A port that the system chose can go to any other process as soon as it is closed. These lie below the system's range,
and each test process has a block of its own, which it claims by keeping the block's first port.
"""

from __future__ import annotations

import itertools
import socket
import threading
from collections.abc import Iterator
from contextlib import suppress

FIRST, END, BLOCK = 12_000, 32_000, 1_000


def _unused(port: int) -> socket.socket | None:
    """Bind a port on all addresses, without listening."""
    one = socket.socket()
    with suppress(OSError):
        one.bind(("", port))
        return one
    one.close()
    return None


def _own_ports() -> Iterator[int]:
    start, claim = next((start, claim) for start in range(FIRST, END, BLOCK) if (claim := _unused(start)))
    claim.detach()  # Open until the process ends.
    for port in itertools.cycle(range(start + 1, start + BLOCK)):
        if probe := _unused(port):
            probe.close()
            yield port


_ports, _lock = _own_ports(), threading.Lock()


def free_port() -> int:
    """Return a port that nothing uses, and that no other test will get."""
    with _lock:
        return next(_ports)
