"""A viewer's connection to its node, which never blocks, so that the viewer can be left in any state."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping

from mesh.base.codec import Struct
from mesh.base.errors import MeshError, OurFault
from node.base.home.paths import Home
from node.base.messages.attach import ATTACH_MESSAGES, MESSAGE_BYTES_MAX
from node.base.system.late_keys import TEXT_BYTES_MAX
from node.cli.client import NodeGone, answered, connect, request_line

UNSENT_BYTES_MAX = 2 * TEXT_BYTES_MAX
"""Bytes that wait for the node; with more the connection counts as lost."""
RECEIVE_BYTES = 256 * 1024


class NodeLink:
    """One call of ``terminal.attach``; raises the errors of :func:`node.cli.client.connect`.

    Attributes:
        unsent: Bytes that wait until the socket is writable.
    """

    def __init__(self, home: Home, args: Mapping[str, object]) -> None:
        self._socket = connect(home)
        self._socket.setblocking(False)
        self._received = bytearray()
        self.fd = self._socket.fileno()
        self.unsent = bytearray(request_line("terminal.attach", args, has_data=True))
        self.flush()

    def send(self, message: Struct) -> None:
        """Send a message to the terminal's machine; raises NodeGone."""
        data = ATTACH_MESSAGES.encode(message)
        self.unsent += len(data).to_bytes(4, "big") + data
        if len(self.unsent) > UNSENT_BYTES_MAX:
            raise NodeGone("the node takes no keys")
        self.flush()

    def flush(self) -> None:
        """Send what the socket takes; ``receive`` reports a closed connection."""
        try:
            if self.unsent:
                del self.unsent[: self._socket.send(self.unsent)]
        except BlockingIOError:
            return
        except OSError:
            self.unsent.clear()

    def receive(self) -> list[object]:
        """Read what has arrived: the node's own events as dictionaries, messages, and last a MeshError if the call has
        ended.
        """
        found: list[object] = []
        try:
            found.extend(self._read())
        except MeshError as error:
            found.append(error)
        return found

    def _read(self) -> Iterator[object]:
        try:
            piece = self._socket.recv(RECEIVE_BYTES)
        except BlockingIOError:
            return
        except OSError:
            piece = b""
        if not piece:
            raise NodeGone("the node stopped", hint="see hivemesh status")
        self._received += piece
        while (end := self._received.find(b"\n") + 1) > 0:
            line = json.loads(self._received[:end])
            if "event" not in line:
                raise (
                    answered(line["error"]) if "error" in line else OurFault("the connection to the terminal has ended")
                )
            count = line["event"].get("bytes", 0)
            if len(self._received) < end + count:
                return
            data = bytes(self._received[end : end + count])
            del self._received[: end + count]
            yield ATTACH_MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX) if count else line["event"]

    def close(self) -> None:
        """End the call."""
        self._socket.close()
