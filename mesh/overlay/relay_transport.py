"""The endpoint of a circuit as a message pipe, over which a link runs like over a websocket.

Messages are split into pieces and sent over a channel of the link to the first relay. Relays see only the size and time
of the pieces, since the inner link is encrypted end to end. Source: docs/internals/protocol.md, section 9.

A piece has at most 61439 bytes, after one byte that is 1 if more pieces follow, and 0 for the last.
"""

from __future__ import annotations

from mesh.base.errors import PeerFault
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel
from mesh.link.transport import MESSAGE_BYTES_MAX, PipeLost

PIECE_BYTES_MAX = CHANNEL_MESSAGE_BYTES_MAX - 1
"""Longer messages of the inner link are split into pieces of this size."""
_LAST, _MORE = b"\x00", b"\x01"


class CircuitPipe:
    """Sends and receives whole messages over a circuit; used like :class:`mesh.link.transport.Pipe`.

    Args:
        channel: The channel to the neighbour; its first message in each direction was already read.
        is_client: True if this side opened the circuit.
        remote: The route, as shown to the user.

    Attributes:
        remote: The route, as shown to the user; proves nothing.
        is_client: True if this side opened the circuit.
        received_bytes: Number of bytes that have arrived so far, those of incomplete messages included.
    """

    def __init__(self, channel: Channel, *, is_client: bool, remote: str) -> None:
        self._channel = channel
        self.is_client = is_client
        self.remote = remote
        self._parts: list[bytes] = []
        self._parts_bytes = 0
        self.received_bytes = 0

    def limit_unsent(self, bytes_max: int) -> None:
        """Do nothing: a circuit has no socket; see ``mesh.link.send_window``."""

    def keep(self) -> None:
        """Let the circuit outlast gaps."""
        self._channel.keep()

    async def send(self, message: bytes) -> None:
        """Send one message; waits while the route is congested.

        Args:
            message: At most MESSAGE_BYTES_MAX bytes, not empty.

        Raises:
            Unreachable: The circuit ended.

        If cancelled: the message may be partly sent; the pipe must then be closed.
        """
        for start in range(0, len(message), PIECE_BYTES_MAX):
            more = start + PIECE_BYTES_MAX < len(message)
            await self._channel.send((_MORE if more else _LAST) + message[start : start + PIECE_BYTES_MAX])

    async def receive(self) -> bytes:
        """Wait for the next message.

        Returns:
            At most MESSAGE_BYTES_MAX bytes.

        Raises:
            Unreachable: The circuit ended.
            PeerFault: The data received is not a piece of a message, or the message is too long.

        If cancelled: nothing is lost.
        """
        while True:
            piece = await self._channel.receive()
            if piece is None:
                raise PipeLost("the circuit ended")
            self.received_bytes += len(piece)
            if self._take_untrusted(piece):
                message = b"".join(self._parts)
                self._parts, self._parts_bytes = [], 0
                return message

    def _take_untrusted(self, piece: bytes) -> bool:
        """Add one piece; returns whether the message is complete."""
        if len(piece) < 2 or piece[:1] not in (_LAST, _MORE):
            raise PeerFault("the peer sent data that is not a piece of a message")
        self._parts_bytes += len(piece) - 1
        if self._parts_bytes > MESSAGE_BYTES_MAX:
            raise PeerFault("the peer sent an overlong message")
        self._parts.append(piece[1:])
        return piece[:1] == _LAST

    async def aclose(self) -> None:
        """Close the circuit after everything queued was sent; a second call does nothing."""
        await self._channel.aclose()

    def abort(self) -> None:
        """Close the circuit at once; tasks waiting in ``send`` or ``receive`` get Unreachable."""
        self._channel.close_nowait("the circuit was dropped")
