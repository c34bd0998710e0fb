"""Connections to the loopback of this machine or of a sandbox, and the listeners of forwarded ports."""

from __future__ import annotations

import errno
import os
import socket
import stat
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

import trio

from mesh.base.errors import OurFault, PortTaken, Refused
from node.base.system.port_owner import port_holder
from node.base.system.process_table import LinuxProcesses
from node.base.system.processes import start_time
from node.tasks.executor import netns
from node.tasks.executor.job import EGRESS_PORT

ADDRESSES = {socket.AF_INET: "127.0.0.1", socket.AF_INET6: "::1"}
CONNECT_S = 20.0
"""Longest wait for a server to accept a connection, and for the sockets of a sandbox."""
BACKLOG = 1024
"""Connections that wait for a forwarded port; the system delays or refuses further ones."""
_TRIES = 8


def own_ports() -> set[int]:
    """Return the TCP ports on which this process listens, also those that the system chose."""
    ports = set()
    for fd in map(int, os.listdir("/dev/fd")):
        with suppress(OSError):
            if stat.S_ISSOCK(os.fstat(fd).st_mode):
                borrowed = socket.socket(fileno=fd)
                try:
                    if (
                        borrowed.family in ADDRESSES
                        and borrowed.type == socket.SOCK_STREAM
                        and not _is_connected(borrowed)
                    ):
                        ports.add(borrowed.getsockname()[1])
                finally:
                    borrowed.detach()
    return ports


def _is_connected(one: socket.socket) -> bool:
    try:
        one.getpeername()
    except OSError:
        return False
    return True


@contextmanager
def open_network(holder: tuple[int, int] | None) -> Iterator[int | None]:
    """Yield the descriptor of a sandbox's network namespace, or None if that is the network of this machine.

    Args:
        holder: Id and start time of the sandbox's ``bwrap``; None without a sandbox.

    Raises:
        Refused: The sandbox does not run.
    """
    if holder is None:
        yield None
        return
    with ExitStack() as stack:
        try:
            fd = os.open(f"/proc/{_first_inside(holder[0])}/ns/net", os.O_RDONLY)
            stack.callback(os.close, fd)
            if start_time(holder[0]) != holder[1]:
                raise ProcessLookupError
        except OSError:
            raise Refused("its sandbox does not run now", reason="ended") from None
        yield None if os.path.samestat(os.fstat(fd), os.stat("/proc/self/ns/net")) else fd


def _first_inside(holder: int) -> int:
    """Return the child of ``bwrap`` that is in the sandbox."""
    for child in LinuxProcesses().children(holder):
        if os.readlink(f"/proc/{child}/ns/pid") != os.readlink("/proc/self/ns/pid"):
            return child
    raise ProcessLookupError


def check_port(port: int, network: int | None) -> None:
    """Refuse a port of HiveMesh itself: the node would take a connection to it for one from its own machine."""
    if port in (own_ports() if network is None else {EGRESS_PORT}):
        raise Refused(f"port {port} belongs to HiveMesh itself, and is not forwarded", reason="own_port")


async def connect(port: int, network: int | None) -> trio.SocketStream:
    """Connect to a port on the loopback, by IPv4 or else IPv6.

    Args:
        port: The port.
        network: From :func:`open_network`.

    Raises:
        Refused: No server accepts the connection (``no_server``).
        OurFault: The sandbox's network cannot be entered.
    """
    with ExitStack() as unused, trio.move_on_after(CONNECT_S):
        for made in [
            unused.enter_context(one) for one in (_sockets() if network is None else await _sockets_inside(network))
        ]:
            with suppress(OSError), ExitStack() as failed:
                one = failed.enter_context(trio.socket.from_stdlib_socket(made.dup()))
                await one.connect((ADDRESSES[made.family], port))
                stream = trio.SocketStream(one)
                failed.pop_all()
                return stream
    raise Refused(f"nothing accepts connections on port {port} there", reason="no_server")


def _sockets() -> list[socket.socket]:
    made = []
    for family in ADDRESSES:
        with suppress(OSError):
            made.append(socket.socket(family, socket.SOCK_STREAM))
    return made


async def _sockets_inside(network: int) -> list[socket.socket]:
    """Have a new process make sockets in a sandbox's network, because a process with threads cannot enter it."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        words = [sys.executable, "-I", "-S", netns.__file__]
        done = await trio.run_process(
            words, stdin=network, stdout=theirs, stderr=subprocess.DEVNULL, env={}, cwd="/", check=False
        )
        if done.returncode:
            raise OurFault("the network of the sandbox cannot be entered")
        return [socket.socket(fileno=fd) for fd in socket.recv_fds(ours, 1, len(ADDRESSES))[1]]


def listen(port: int, *, or_any: bool) -> list[trio.SocketListener]:
    """Listen on one port of the IPv4 loopback, and of the IPv6 one if there is one, since ``localhost`` may mean
    either.

    Args:
        port: The port; 0 for any.
        or_any: If it cannot be had, take any.

    Raises:
        PortTaken: The port is in use or privileged.
    """
    for wanted in [port, *[0] * (_TRIES if or_any or not port else 0)]:
        try:
            return _bind(wanted)
        except OSError as error:
            why = error.strerror
    if holder := port_holder(port):
        why = f"{holder.program} (pid {holder.pid}) uses it"
    raise PortTaken(f"port {port} cannot be opened here: {why}", hint="choose another one, or leave out --local-port")


def _bind(port: int) -> list[trio.SocketListener]:
    bound: list[socket.socket] = []
    with ExitStack() as failed:
        for family, address in ADDRESSES.items():
            try:
                one = failed.enter_context(socket.create_server((address, port), family=family, backlog=BACKLOG))
            except OSError as error:
                if not bound or error.errno not in (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL):
                    raise
            else:
                bound.append(one)
                port = one.getsockname()[1]
        failed.pop_all()
    return [trio.SocketListener(trio.socket.from_stdlib_socket(one)) for one in bound]
