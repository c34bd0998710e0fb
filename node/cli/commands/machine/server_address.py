"""Chooses the addresses of a machine that was added over ssh. A rented server often sees only a private address of its
own, so the one that ssh uses is tried too.
"""

from __future__ import annotations

import socket
from collections.abc import Sequence

from node.base.config.addresses import Endpoint
from node.machines.diagnosis import is_private
from node.machines.reachability import STATED_BYTES_MAX, STATED_MAX


def resolve(host: str, port: int) -> list[str]:
    """List the first two addresses of a host as ``IP:PORT``; none if only a jump host knows its name."""
    try:
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError):
        return []
    return [str(Endpoint(str(entry[4][0]), port)) for entry in found[:2]]


def to_advertise(reached: str, host: str, by_ssh: Sequence[str], announced: Sequence[str]) -> list[str]:
    """Return the machine's new setting ``advertise``; empty if it announces enough.

    Args:
        reached: The address at which it has proved its key.
        host: Its name or address in the configuration of ssh. A name outlasts a change of the address, but other
            machines may not know it, so both are announced.
        by_ssh: The addresses of that host.
        announced: The addresses that it announces now.
    """
    missing = [address for address in by_ssh if not is_private(address) and address not in announced]
    if not missing or reached not in by_ssh:
        return []
    name = f"{host}:{reached.rpartition(':')[2]}"
    names = [name] if "." in host and len(name) <= STATED_BYTES_MAX else []
    return list(dict.fromkeys((*missing, *names, *announced)))[:STATED_MAX]
