"""Websocket frames after the upgrade: the small part of RFC 6455, section 5, that links use.

Every message is one binary frame, without fragments or extensions. The library that performs the upgrade supports every
kind of frame, and its several Python calls per frame cost more than the encryption. All data of a link passes through
this module, so it is small and pure instead (docs/internals/decisions/0018-link-speed.md).
"""

from __future__ import annotations

import struct

from mesh.base.errors import PeerFault

TEXT, BINARY, CLOSE, PING, PONG = 1, 2, 8, 9, 10
CONTROL_BYTES_MAX = 125
"""The largest body of a CLOSE, PING or PONG."""
NORMAL_CLOSURE = struct.pack("!H", 1000)

_FINAL = 0x80
_RESERVED = 0x70
_OPCODE = 0x0F
_MASKED = 0x80
_NO_MASK = bytes(4)
_KNOWN = (TEXT, BINARY, CLOSE, PING, PONG)


def frame_head(kind: int, size: int, *, masked: bool) -> bytes:
    """Encode the head of an unfragmented frame; a client's has a mask of zeros.

    Args:
        kind: TEXT, BINARY, CLOSE, PING or PONG.
        size: Length of the body.
        masked: True if a client sends the frame.
    """
    mask_bit, mask = (_MASKED, _NO_MASK) if masked else (0, b"")
    if size <= CONTROL_BYTES_MAX:
        return struct.pack("!BB", _FINAL | kind, mask_bit | size) + mask
    if size < 1 << 16:
        return struct.pack("!BBH", _FINAL | kind, mask_bit | 126, size) + mask
    return struct.pack("!BBQ", _FINAL | kind, mask_bit | 127, size) + mask


class FrameBuffer:
    """Splits received bytes into whole frames.

    Args:
        masked: True if the peer is a client, which must mask its frames; a server must not.
        bytes_max: The largest body to accept.
        first: Bytes after the upgrade that were already read.
    """

    def __init__(self, *, masked: bool, bytes_max: int, first: bytes = b"") -> None:
        self._masked = masked
        self._bytes_max = bytes_max
        self._buffer = bytearray(first)

    def add(self, data: bytes) -> None:
        """Append received bytes.

        The caller adds more only when no whole frame is left, which keeps the buffer limited.
        """
        self._buffer += data

    def next_untrusted(self) -> tuple[int, bytes] | None:
        """Return the next whole frame as kind and body; None if more data must be read.

        Raises:
            PeerFault: The frame is not one that links use, or its body is over the limit,
                which is noticed before it is read.
        """
        buffer = self._buffer
        if len(buffer) < 2:
            return None
        kind = buffer[0] & _OPCODE
        if not buffer[0] & _FINAL or buffer[0] & _RESERVED or kind not in _KNOWN:
            raise PeerFault("the peer sent a websocket frame of a kind that links do not use")
        if bool(buffer[1] & _MASKED) is not self._masked:
            raise PeerFault("the peer sent a wrongly masked websocket frame")
        head = _body_bounds_untrusted(buffer)
        if head is None:
            return None
        at, size = head
        if kind >= CLOSE and size > CONTROL_BYTES_MAX:
            raise PeerFault("the peer sent an overlong websocket control frame")
        if size > self._bytes_max:
            raise PeerFault("the peer sent an overlong message")
        mask_at, at = at, at + 4 * self._masked
        if len(buffer) < at + size:
            return None
        mask = bytes(buffer[mask_at:at])
        with memoryview(buffer) as view:
            body = bytes(view[at : at + size])
        del buffer[: at + size]
        return kind, _unmasked(body, mask) if any(mask) else body


def _body_bounds_untrusted(buffer: bytearray) -> tuple[int, int] | None:
    """Parse the length in a frame's head: where the body starts, and its size; None if the head is incomplete.

    Raises:
        PeerFault: The length uses more bytes than it needs.
    """
    size = buffer[1] & 0x7F
    if size < 126:
        return 2, size
    wide = size == 127
    at = 10 if wide else 4
    if len(buffer) < at:
        return None
    size = int.from_bytes(buffer[2:at], "big")
    if size < (1 << 16 if wide else 126):
        raise PeerFault("the peer sent a malformed websocket length")
    return at, size


def _unmasked(body: bytes, mask: bytes) -> bytes:
    """Undo a mask that is not all zeros. No node sends one, so this need not be fast."""
    size = len(body)
    key = (mask * (size // 4 + 1))[:size]
    return (int.from_bytes(body, "little") ^ int.from_bytes(key, "little")).to_bytes(size, "little")
