"""Client of the hooks' socket: sends one report and may wait for the reply; a node that is down or slow gives none."""

from __future__ import annotations

import _socket
import os
import select
import time

from node.base.operations.protocol import peer_of
from node.base.system.fast_json import dumps
from node.base.system.processes import LINUX, stat_fields
from node.hooks.protocol import LINE_BYTES_MAX, PARENTS_MAX
from node.hooks.report import parse_object_untrusted

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from typing import Any

NODE_S = 0.03
"""Seconds that the node has to take a report; then the agent goes on."""
LOOK_S = 1.0
"""Seconds between two checks that the agent still runs, while the hook waits."""


class Parents:
    """Parent processes of this hook at its start; the agent is one of them, usually behind a shell."""

    def __init__(self) -> None:
        self.pids = self._read()

    @staticmethod
    def _read() -> list[int]:
        pids = [os.getppid()]
        while len(pids) < PARENTS_MAX and len(fields := stat_fields(pids[-1])) > 1:
            pids.append(int(fields[1]))
        return pids

    def wait(self, wait_s: float, descriptor: int | None = None) -> bool:
        """Wait until a descriptor is readable or the time is over; returns False as soon as the agent has ended."""
        poller, until = select.poll(), time.monotonic() + wait_s
        poller.register(1, select.POLLHUP)  # The agent holds the other end of the standard output.
        if descriptor is not None:
            poller.register(descriptor, select.POLLIN)
        while True:
            left_s = until - time.monotonic()
            ready = dict(poller.poll(1000 * max(0.0, min(left_s, LOOK_S))))
            if 1 in ready or self._read()[:2] != self.pids[:2]:
                return False
            if ready or left_s <= LOOK_S:
                return True


class NodeClient:
    """Sends the report of one hook.

    Args:
        address: That of the hooks' socket.
        is_node: Tells by its id whether the process that listens there may be the node.

    Attributes:
        reached: A node took the report, now or earlier.
    """

    def __init__(self, address: str, is_node: Callable[[int], bool] = lambda pid: True) -> None:
        self._address = address
        self._is_node = is_node
        self.parents = Parents()
        self.reached = False

    def tell(self, report: Mapping[str, Any]) -> None:
        """Send a report that needs no reply."""
        if connection := self._send(report, waits=False):
            if not LINUX:  # Without /proc the node finds the agent only while the hook and its shell run.
                self.parents.wait(NODE_S, connection.fileno())
            connection.close()

    def ask(self, report: Mapping[str, Any], *, taken_s: float, wait_s: float) -> dict[str, Any] | None:
        """Send a report and wait for the reply.

        Args:
            report: The report.
            taken_s: Time for the node's first sign.
            wait_s: Time for the whole reply.

        Returns:
            The reply; None if none came or the agent has ended.
        """
        connection = self._send(report, waits=True)
        if connection is None:
            return None
        started, received = time.monotonic(), b""
        try:
            connection.setblocking(False)
            while not received.lstrip().endswith(b"\n") and len(received) <= LINE_BYTES_MAX:
                left_s = started + (wait_s if received else taken_s) - time.monotonic()
                if not self.parents.wait(left_s, connection.fileno()):
                    return None
                try:
                    piece = connection.recv(LINE_BYTES_MAX)
                except BlockingIOError:
                    # From now on the node's send fails, so it never takes a reply for delivered that nobody reads.
                    connection.shutdown(_socket.SHUT_RD)
                    piece = connection.recv(LINE_BYTES_MAX)
                if not piece:
                    break
                received += piece
        except OSError:
            return None
        finally:
            connection.close()
        return parse_object_untrusted(received) if received.strip() else None

    def is_awake(self, wait_s: float) -> bool:
        """Check that a node reads reports, by an empty one, after which it closes the connection."""
        connection = self._send({}, waits=False)
        if connection is None:
            return False
        try:
            return self.parents.wait(wait_s, connection.fileno()) and bool(select.select([connection], [], [], 0)[0])
        finally:
            connection.close()

    def _send(self, report: Mapping[str, Any], *, waits: bool) -> _socket.socket | None:
        connection = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
        try:
            connection.settimeout(NODE_S)
            connection.setsockopt(_socket.SOL_SOCKET, _socket.SO_SNDBUF, LINE_BYTES_MAX)
            connection.connect(self._address)
            uid, pid = peer_of(connection)
            if uid != os.getuid() or not self._is_node(pid):
                raise PermissionError
            connection.sendall(dumps({**report, "parents": self.parents.pids, "waits": waits}).encode() + b"\n")
        except OSError:
            connection.close()
            return None
        self.reached = True
        return connection
