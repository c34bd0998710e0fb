"""Lists the TCP ports on which programs of this machine listen, without connecting to any."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress

from node.base.system.processes import LINUX

_LISTEN = "0A"


def listening_ports(*, own: bool = False) -> frozenset[int]:
    """Return the ports of all programs, on macOS of this user's; with ``own`` those of this process. It blocks."""
    return frozenset(_from_proc(own) if LINUX else _from_psutil(own))


def _from_proc(own: bool) -> Iterator[int]:
    sockets = set()
    for name in os.listdir("/proc/self/fd") if own else ():
        with suppress(FileNotFoundError):
            sockets.add(os.readlink(f"/proc/self/fd/{name}"))
    for table in ("tcp", "tcp6"):
        with suppress(FileNotFoundError), open(f"/proc/net/{table}") as file:
            for columns in map(str.split, file):
                if columns[3] == _LISTEN and (not own or f"socket:[{columns[9]}]" in sockets):
                    yield int(columns[1].rpartition(":")[2], 16)


def _from_psutil(own: bool) -> Iterator[int]:
    import psutil

    # The list of the whole machine needs root on macOS.
    for process in [psutil.Process()] if own else psutil.process_iter():
        with suppress(psutil.Error):
            yield from (one.laddr.port for one in process.net_connections("tcp") if one.status == psutil.CONN_LISTEN)
