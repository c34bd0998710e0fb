"""Finds the user and the processes behind a TCP socket of this machine, as Linux shows them in ``/proc``, or psutil on
macOS.

TCP has no ``SO_PEERCRED``. The table of sockets gives the owner and inode of the other end, and the processes are those
that have this inode open. All functions block.
"""

from __future__ import annotations

import errno
import ipaddress
import os
import socket
import sys
from collections.abc import Iterator
from dataclasses import dataclass

from node.base.system.port_owner import LISTENING, has_open, shows_sockets, sockets_of, tcp_rows

Address = tuple[str, int]
READS_MAX = 3
"""Readings of the table of sockets, which skips rows while it changes; then a socket counts as unknown."""
_SSH_SERVERS = (b"sshd", b"sshd-session")


@dataclass(frozen=True, slots=True)
class Peer:
    """The other end of a connection.

    Attributes:
        place: ``remote`` on another machine, ``own`` for processes of this user, ``foreign`` for another user's socket,
            else ``unknown``.
        pids: The processes that may hold it, if it is ``own``.
    """

    place: str
    pids: tuple[int, ...] = ()


def _ip(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    address = ipaddress.ip_address(host.partition("%")[0])
    return getattr(address, "ipv4_mapped", None) or address


def is_local(host: str) -> bool:
    """Return whether an IP address is one of this machine's; in doubt it is."""
    address = _ip(host)
    if address.is_loopback:
        return True
    try:
        with socket.socket(socket.AF_INET if address.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM) as probe:
            probe.bind((str(address), 0))
    except OSError as error:
        return error.errno != errno.EADDRNOTAVAIL
    return True


def _columns(address: Address) -> set[str]:
    """Return the forms of an address in the tables for IPv4 and IPv6."""
    packed = _ip(address[0]).packed
    forms = (packed, bytes(10) + b"\xff\xff" + packed) if len(packed) == 4 else (packed,)
    return {
        "".join(f"{int.from_bytes(form[at : at + 4], sys.byteorder):08X}" for at in range(0, len(form), 4))
        + f":{address[1]:04X}"
        for form in forms
    }


def _rows(local: set[str], proc: str) -> Iterator[list[str]]:
    for _ in range(READS_MAX):
        yield from (row for row in tcp_rows(proc) if row[1] in local)


def listener_uid(address: Address, proc: str = "/proc") -> int | None:
    """Return the user whose socket listens on exactly this address; None if there is none, and on macOS for another
    user's.
    """
    if not shows_sockets(proc):
        return next(
            (
                os.getuid()
                for _, _, one in sockets_of(os.getuid())
                if one.status == "LISTEN" and _is_same(one.laddr, address)
            ),
            None,
        )
    return next((int(row[7]) for row in _rows(_columns(address), proc) if row[3] == LISTENING), None)


def _is_same(one: Address, other: Address) -> bool:
    return one[1] == other[1] and _ip(one[0]) == _ip(other[0])


def find_peer(client: Address, server: Address, uid: int, proc: str = "/proc") -> Peer:
    """Find the other end of an accepted connection.

    Args:
        client: Its address.
        server: The address at which it was accepted.
        uid: This user.
        proc: The ``/proc`` folder.
    """
    if not is_local(client[0]):
        return Peer("remote")
    if not shows_sockets(proc):
        own = {
            pid
            for pid, _, one in sockets_of(uid)
            if one.raddr and _is_same(one.laddr, client) and _is_same(one.raddr, server)
        }
        return Peer("own", tuple(sorted(own))) if own else Peer("unknown")
    remote = _columns(server)
    # A socket that its process has closed has no inode.
    row = next((row for row in _rows(_columns(client), proc) if row[2] in remote and row[9] != "0"), None)
    if row is None:
        return Peer("unknown")
    if int(row[7]) != uid:
        return Peer("foreign")
    pids = [int(name) for name in os.listdir(proc) if name.isdigit()]
    holders = [pid for pid in pids if has_open(f"{proc}/{pid}/fd", {f"socket:[{row[9]}]"})]
    # One that was closed during the search has no holder either, and must not pass for that of ssh.
    if not holders and any(again[9] == row[9] for again in _rows(_columns(client), proc)):
        holders = _behind_ssh(pids, uid, proc)
    return Peer("own", tuple(holders)) if holders else Peer("unknown")


def _behind_ssh(pids: list[int], uid: int, proc: str) -> list[int]:
    """List this user's processes that hide their open files, if an SSH session is among them.

    The server of ``ssh -L`` hides them. Any process can do so, and any of those may hold the socket; so all must pass
    the check.
    """
    hidden = {pid: status for pid in pids if _hides_files(pid, proc) and (status := _status(pid, proc))[1] == uid}
    has_ssh = any(
        name in _SSH_SERVERS and _status(parent, proc)[:2] == (name, 0) for name, _, parent in hidden.values()
    )
    return list(hidden) if has_ssh else []


def _hides_files(pid: int, proc: str) -> bool:
    return not os.access(f"{proc}/{pid}/fd", os.R_OK)


def _status(pid: int, proc: str) -> tuple[bytes, int, int]:
    """Return the name, real user and parent of a process; no user if it has ended."""
    try:
        with open(f"{proc}/{pid}/status", "rb") as file:
            fields = {name: value.strip() for name, _, value in (line.partition(b":") for line in file)}
        return (
            fields[b"Name"],
            -1 if fields[b"State"].startswith(b"Z") else int(fields[b"Uid"].split()[0]),
            int(fields[b"PPid"]),
        )
    except (OSError, KeyError, ValueError, IndexError):
        return b"", -1, 0
