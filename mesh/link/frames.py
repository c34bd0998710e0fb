"""The frame format of a link: the content of one encrypted message.

A link transports *payloads*: each is the plaintext of one encrypted websocket message, at most PAYLOAD_BYTES_MAX. A
payload contains one or more *frames*, so that many small messages cost one encryption and one system call. A frame is a
header of eight bytes, big-endian, and a body::

    kind u8 | flags u8 | length of the body u16 | flow u32 | body

    1 DATA    flag 1: the message continues in the next DATA of this flow    body: a part of the message
    2 OPEN    flag 1: bulk      body: purpose u16; the first message on the flow is the request
    3 CLOSE                     body: the reason, UTF-8, at most 200 bytes; empty means no error
    4 CREDIT                    body: u32, how many more bytes the peer may send on this flow
    5 PING    flow 0            body: 8 bytes, returned in a PONG
    6 PONG    flow 0            body: the 8 bytes of the PING
    7 BYE     flow 0            body: the reason, as in CLOSE; the link ends
    8 KEEP                      no body: this channel is to outlast a gap; answered by a KEEP
    9 SUSPEND flow 0            no body: only the kept channels go on
   10 SWITCH  flow 0            no body: a link over a faster path may follow, and this one still works

The last three are *extensions*, which are sent only to a peer whose first PING was EXTENDED.

A flow is a numbered stream of messages. Flow 0 is the control stream and flow 1 the gossip stream; both exist
from the start and are never closed. All others are channels: odd numbers from 3 are opened by the side that
connected, even ones from 2 by the side that accepted. Numbers only rise and are never reused.
:mod:`mesh.link.mux` implements how the frames work together.

Source: docs/internals/protocol.md, section 4.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from enum import IntEnum

from mesh.base.errors import PeerFault
from mesh.base.printable import one_line, truncate

PAYLOAD_BYTES_MAX = 256 * 1024
"""The largest payload; a longer or empty one ends the link."""
PAYLOAD_BYTES_MIN = 4 * 1024
"""A payload may always be this large, however slow the connection."""
REASON_BYTES_MAX = 200
"""The longest reason in a CLOSE or BYE: this node's own are cut to it, and a longer one from a peer ends the link."""
PURPOSE_MAX = 0xFFFF
"""The largest purpose number of a channel (16 bits)."""
FLOW_MAX = 0xFFFFFFFF
"""The largest channel number (32 bits). A link that has used them all refuses further channels; a new link starts
again."""
PING_BYTES = 8
EXTENDED = bytes(PING_BYTES)
"""The first PING of a machine that knows the extensions: number 0. Versions before 0.7.0 count from 1."""

CONTROL_STREAM, GOSSIP_STREAM = 0, 1
_HEADER = struct.Struct("!BBHI")
HEADER_BYTES = _HEADER.size
FRAME_COST_BYTES = 64
"""Cost of a DATA frame in credit, in addition to its body: about the memory that the smallest message takes."""


class Kind(IntEnum):
    """The frame types."""

    DATA = 1
    OPEN = 2
    CLOSE = 3
    CREDIT = 4
    PING = 5
    PONG = 6
    BYE = 7
    KEEP = 8
    SUSPEND = 9
    SWITCH = 10


_KINDS = {int(kind): kind for kind in Kind}
_FLAGGED = (Kind.DATA, Kind.OPEN)
_LINKWIDE = (Kind.PING, Kind.PONG, Kind.BYE, Kind.SUSPEND, Kind.SWITCH)
_BODY_BYTES = {Kind.OPEN: 2, Kind.CREDIT: 4, Kind.PING: PING_BYTES, Kind.PONG: PING_BYTES}
_BODY_BYTES |= {Kind.KEEP: 0, Kind.SUSPEND: 0, Kind.SWITCH: 0}


@dataclass(frozen=True, slots=True)
class MessageArrived:
    """A whole message on the control or gossip stream.

    Pass ``cost`` to :meth:`mesh.link.mux.Mux.consume` once it is taken out.
    """

    stream: int
    message: bytes
    cost: int


@dataclass(frozen=True, slots=True)
class ChannelOpened:
    """The peer opened a channel; ``request`` is its first message."""

    channel: int
    purpose: int
    request: bytes
    bulk: bool
    cost: int


@dataclass(frozen=True, slots=True)
class ChannelMessage:
    """A whole message on a channel."""

    channel: int
    message: bytes
    cost: int


@dataclass(frozen=True, slots=True)
class ChannelEnded:
    """The peer closed a channel after its last message; an empty reason means without an error."""

    channel: int
    reason: str


@dataclass(frozen=True, slots=True)
class Pong:
    """The peer's answer to a PING."""

    token: bytes


@dataclass(frozen=True, slots=True)
class PeerLeft:
    """The peer ends the link, with a reason."""

    reason: str


@dataclass(frozen=True, slots=True)
class PeerSuspended:
    """The peer uses the link only for its kept channels from now on."""


@dataclass(frozen=True, slots=True)
class PeerSwitches:
    """The peer tries a faster path."""


ChannelEvent = ChannelOpened | ChannelMessage | ChannelEnded
Event = MessageArrived | ChannelEvent | Pong | PeerLeft | PeerSuspended | PeerSwitches


def data_header(flow: int, size: int, *, more: bool) -> bytes:
    """Encode the header of a DATA frame; its body of ``size`` bytes follows."""
    return _HEADER.pack(Kind.DATA, more, size, flow)


def open_frame(flow: int, purpose: int, *, bulk: bool) -> bytes:
    """Encode the frame that opens a channel."""
    return _HEADER.pack(Kind.OPEN, bulk, 2, flow) + purpose.to_bytes(2)


def credit_frame(flow: int, amount_bytes: int) -> bytes:
    """Encode the frame that allows the peer to send more bytes."""
    return _HEADER.pack(Kind.CREDIT, 0, 4, flow) + amount_bytes.to_bytes(4)


def small_frame(kind: Kind, body: bytes) -> bytes:
    """Encode a PING or PONG."""
    return _HEADER.pack(kind, 0, len(body), 0) + body


def empty_frame(kind: Kind, flow: int = 0) -> bytes:
    """Encode a KEEP, SUSPEND or SWITCH."""
    return _HEADER.pack(kind, 0, 0, flow)


def end_frame(kind: Kind, reason: str, flow: int = 0) -> bytes:
    """Encode a CLOSE or BYE; the reason is cut, at a character, to REASON_BYTES_MAX."""
    body = truncate(reason, REASON_BYTES_MAX).encode()
    return _HEADER.pack(kind, 0, len(body), flow) + body


def reason_untrusted(body: bytes) -> str:
    """Decode the reason of a CLOSE or BYE as one printable line.

    Args:
        body: Untrusted bytes.

    Raises:
        PeerFault: The reason is longer than REASON_BYTES_MAX.
    """
    if len(body) > REASON_BYTES_MAX:
        raise PeerFault("the peer sent too long a reason for closing")
    text = body.decode(errors="replace")
    return one_line(text, REASON_BYTES_MAX)


def split_untrusted(payload: bytes) -> Iterator[tuple[Kind, bool, int, bytes]]:
    """Split a payload into its frames.

    Args:
        payload: Untrusted bytes.

    Yields:
        Kind, flag, flow number and body of each frame. The body's length is valid for the kind.

    Raises:
        PeerFault: The payload is malformed; the frames before the fault were already yielded.
    """
    if not 0 < len(payload) <= PAYLOAD_BYTES_MAX:
        raise PeerFault("the peer sent an empty or too large payload")
    at, end = 0, len(payload)
    while at < end:
        if end - at < HEADER_BYTES:
            raise PeerFault("the peer sent an incomplete frame")
        number, flags, size, flow = _HEADER.unpack_from(payload, at)
        kind = _KINDS.get(number)
        if kind is None:
            raise PeerFault("the peer sent a frame of an unknown kind")
        at += HEADER_BYTES + size
        if at > end or flags > (kind in _FLAGGED) or (kind in _LINKWIDE and flow):
            raise PeerFault("the peer sent a malformed frame")
        if _BODY_BYTES.get(kind, size) != size:
            raise PeerFault("the peer sent a frame with a wrong length")
        yield kind, bool(flags), flow, payload[at - size : at]
