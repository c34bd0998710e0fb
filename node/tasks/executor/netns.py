"""Opens sockets in a sandbox's network, for use by a process outside.

A forked child enters the network namespace, listens there and passes the socket back: a socket stays in the network in
which it was made. So no process of ours runs inside, and no file inside leads out. Entering is possible because this
user owns the sandbox's user namespace.

The command waits for this socket, so this module imports little: ``_socket`` in place of ``socket``.
"""

from __future__ import annotations

import _socket
import ctypes
import fcntl
import os
import sys

QUEUE_MAX = 128
"""Connections that can wait for the egress proxy to accept them; further ones are delayed or refused by the kernel."""
_INFO_BYTES_MAX = 4_096
"""Bytes read of the description that `bwrap` writes of its sandbox."""
_INT_BYTES = 4
_IP_FREEBIND = 15
_NS_GET_USERNS = 0xB701
_CLONE_NEWUSER, _CLONE_NEWNET = 0x1000_0000, 0x4000_0000


def read_sandbox_pid(info: int) -> int:
    """Read the pid of the first process in a sandbox from the description that ``bwrap`` writes.

    Raises:
        OSError: ``bwrap`` ended without making a sandbox.
    """
    text = b""
    while b"}" not in text and len(text) < _INFO_BYTES_MAX:
        piece = os.read(info, _INFO_BYTES_MAX)
        if not piece:
            raise OSError("bwrap ended without a sandbox")
        text += piece
    number = text.partition(b'"child-pid":')[2].split(b",")[0].split(b"}")[0].strip()
    return int(number)


def listen_in_sandbox(pid: int, port: int) -> int:
    """Listen on the loopback of a sandbox.

    Args:
        pid: First process of the sandbox.
        port: Port on its loopback.

    Returns:
        Descriptor of the socket.

    Raises:
        OSError: The sandbox has ended, or its network cannot be entered.
    """
    network = os.open(f"/proc/{pid}/ns/net", os.O_RDONLY)
    owner = fcntl.ioctl(network, _NS_GET_USERNS)
    ours, theirs = _socket.socketpair()
    child = os.fork()
    if child == 0:
        try:
            _enter(owner, network)
            made = _socket.socket(_socket.AF_INET, _socket.SOCK_STREAM)
            # bwrap may be adding the loopback's address at this moment, and a plain bind then fails.
            try:  # noqa: SIM105 - contextlib is slow to import
                made.setsockopt(_socket.IPPROTO_IP, _IP_FREEBIND, 1)
            except OSError:  # An emulated kernel may lack the option.
                pass
            made.bind(("127.0.0.1", port))
            made.listen(QUEUE_MAX)
            theirs.sendmsg(
                [b"x"], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, made.fileno().to_bytes(_INT_BYTES, sys.byteorder))]
            )
        finally:
            os._exit(0)
    theirs.close()
    _, carried, _, _ = ours.recvmsg(1, _socket.CMSG_LEN(_INT_BYTES))
    os.waitpid(child, 0)
    for fd in (network, owner):
        os.close(fd)
    ours.close()
    if not carried:
        raise OSError("the sandbox's network cannot be entered")
    return int.from_bytes(carried[0][2][:_INT_BYTES], sys.byteorder)


def _enter(owner: int, network: int) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    for fd, kind in ((owner, _CLONE_NEWUSER), (network, _CLONE_NEWNET)):
        if libc.setns(fd, kind) != 0:
            raise OSError(ctypes.get_errno(), "setns")


def pass_sockets() -> None:
    """Enter the network namespace on standard input, and send a TCP socket of each family through the socket on
    standard output.
    """
    _enter(fcntl.ioctl(0, _NS_GET_USERNS), 0)
    made = [_socket.socket(_socket.AF_INET, _socket.SOCK_STREAM)]
    try:
        made.append(_socket.socket(_socket.AF_INET6, _socket.SOCK_STREAM))
    finally:  # A kernel may lack IPv6.
        fds = b"".join(one.fileno().to_bytes(_INT_BYTES, sys.byteorder) for one in made)
        _socket.socket(fileno=1).sendmsg([b"x"], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, fds)])
        os._exit(0)


if __name__ == "__main__":
    pass_sockets()
