"""Connects from the listening port, for a TCP simultaneous open (RFC 9293, section 3.5)."""

from __future__ import annotations

import socket
import sys

import trio

from mesh.base.errors import Unreachable
from mesh.link.transport import tune

# conda-forge's and uv's builds of Python lack the name.
_SO_REUSEPORT = getattr(socket, "SO_REUSEPORT", 15 if sys.platform == "linux" else 0x200)


async def connect_from(listener: trio.SocketListener, host: str, port: int) -> trio.SocketStream:
    """Connect to an IP address from a listener's address and port. There is no time limit: the caller sets one.

    Raises:
        Unreachable: The port cannot be shared, or the connection failed.
    """
    try:
        with socket.socket(listener.socket.family) as bound:
            _bind_beside(listener, bound)
            with trio.socket.from_stdlib_socket(bound) as connecting:
                await connecting.connect((host, port))
                stream = trio.SocketStream(connecting.dup())
    except OSError as error:
        raise Unreachable(f"no connection from the listening port: {error.strerror}") from None
    tune(stream)
    return stream


def _bind_beside(listener: trio.SocketListener, other: socket.socket) -> None:
    """Bind a socket to a listener's port. A node never sets SO_REUSEPORT before it listens, so a second one still finds
    the port taken.
    """
    other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # Else its TIME_WAIT would block the next start.
    other.setsockopt(socket.SOL_SOCKET, _SO_REUSEPORT, 1)
    if other.family == socket.AF_INET6:
        other.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
    listener.socket.setsockopt(socket.SOL_SOCKET, _SO_REUSEPORT, 1)
    try:
        other.bind(listener.socket.getsockname())
    finally:
        listener.socket.setsockopt(socket.SOL_SOCKET, _SO_REUSEPORT, 0)
