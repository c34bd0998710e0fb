"""The targets of a connection, from its first byte to the payloads of a link that stands."""

from __future__ import annotations

import trio
from hypothesis import strategies as st

from mesh.base.codec import encode
from mesh.base.crypto import seal_once
from mesh.base.errors import PeerFault
from mesh.link.frames import (
    PAYLOAD_BYTES_MAX,
    PAYLOAD_BYTES_MIN,
    REASON_BYTES_MAX,
    Kind,
    credit_frame,
    data_header,
    end_frame,
    open_frame,
    reason_untrusted,
    small_frame,
    split_untrusted,
)
from mesh.link.handshake import RefusalNotice, leaving_notice_untrusted
from mesh.link.link import INCOMING_MAX, Link
from mesh.link.mux import BULK_WINDOW_BYTES, CHANNELS_EACH_MAX, WINDOW_BYTES, Mux
from mesh.link.transport import SUBPROTOCOL
from mesh.link.upgrade import read_notice_untrusted, read_request_untrusted, write_hello
from mesh.link.websocket import FrameBuffer
from mesh.overlay.relay_transport import CircuitPipe
from tests.fuzz.fixed import GATE, MINI, RECORD, SESSION, initiator, responder
from tests.fuzz.target import Target, chunked, chunks_of
from tests.support.fakes.channels import FakeNetwork
from tests.support.fakes.meshes import NOW
from tests.unit.mesh.link.test_upgrade import head


def handshake() -> tuple[bytes, bytes, bytes]:
    here, there = initiator(), responder()
    reply = there.accept_untrusted(here.hello)
    return here.hello, reply, here.answer_untrusted(reply)[0]


M1, M2, M3 = handshake()


NOTICE = leaving_notice_untrusted(M1, (GATE,), RECORD.wire, NOW)


def take_m3(data: bytes) -> None:
    there = responder()
    there.accept_untrusted(M1)
    there.finish_untrusted(data)


REFUSAL = encode(RefusalNotice("expelled", "mini was expelled from this mesh", RECORD.wire))


def inside_refusal(data: bytes) -> None:
    """A member that refuses may say anything under the seal."""
    SESSION.refused_untrusted(seal_once(SESSION.refusal_key, data, b""))


def take_request(data: bytes) -> None:
    read_request_untrusted(data, ("studio.example",), SUBPROTOCOL)


REQUEST = head(Host="127.0.0.1", Hivemesh_Hello=write_hello(M1).decode())


def take_pieces(data: bytes) -> None:
    """Behind the upgrade come frames; what they hold is never more than what came."""
    for masked in (False, True):
        buffer = FrameBuffer(masked=masked, bytes_max=100)
        left = 0
        try:
            for piece in chunks_of(data):
                buffer.add(piece)
                left += len(piece)
                while (frame := buffer.next_untrusted()) is not None:
                    assert len(frame[1]) <= 100
                    left -= len(frame[1])
        except PeerFault:
            pass
        assert left >= 0


def take_payloads(data: bytes) -> None:
    """What a member sends is taken or is its fault; what is held for it is bounded, and so is what goes back."""
    mux, held = Mux(initiator=False), 0
    try:
        for payload in chunks_of(data):
            for event in mux.receive_untrusted(payload):
                held += getattr(event, "cost", 0)
    finally:
        assert held <= 6 * BULK_WINDOW_BYTES
        for _ in range(10):
            payload = mux.next_payload(PAYLOAD_BYTES_MIN)
            assert payload is None or len(payload) <= PAYLOAD_BYTES_MIN


class Nowhere:
    """A pipe that is there."""

    remote, is_client, received_bytes = "192.0.2.1:1", False, 0


def take_on_link(data: bytes) -> None:
    trio.run(_take_on_link, data)


async def _take_on_link(data: bytes) -> None:
    link = Link(Nowhere(), SESSION, lambda: NOW)  # type: ignore[arg-type]
    try:
        for payload in chunks_of(data):
            link._take_untrusted(payload)
    finally:
        assert len(link._channels) <= min(CHANNELS_EACH_MAX, INCOMING_MAX)
        assert sum(len(message) for _, message, _ in link._records._waiting) <= 2 * WINDOW_BYTES


def take_split(data: bytes) -> None:
    assert sum(len(body) for _, _, _, body in split_untrusted(data)) <= len(data) <= PAYLOAD_BYTES_MAX


def take_reason(data: bytes) -> None:
    reason = reason_untrusted(data)
    assert reason.isprintable()
    assert len(reason) <= REASON_BYTES_MAX


def take_piece(data: bytes) -> None:
    """A piece is a part of a message or a fault; nothing is gathered beyond a message."""
    pipe = CircuitPipe(FakeNetwork().join(MINI.node), is_client=True, remote="via x")  # type: ignore[arg-type]
    pipe._take_untrusted(data)
    assert pipe._parts_bytes == len(data) - 1


FLOWS = st.sampled_from([0, 1, 2, 3, 4, 5, 6, 8, 0xFFFFFFFE, 0xFFFFFFFF])


@st.composite
def plausible_frames(draw: st.DrawFn) -> bytes:
    flow = draw(FLOWS)
    body = draw(st.binary(max_size=200))
    return draw(
        st.sampled_from(
            [
                data_header(flow, len(body), more=draw(st.booleans())) + body,
                open_frame(flow, draw(st.integers(0, 0xFFFF)), bulk=draw(st.booleans())),
                end_frame(Kind.CLOSE, draw(st.text(max_size=20)), flow),
                credit_frame(flow, draw(st.integers(0, 0xFFFFFFFF))),
                small_frame(Kind.PING, draw(st.binary(min_size=8, max_size=8))),
                small_frame(Kind.PONG, draw(st.binary(min_size=8, max_size=8))),
                draw(st.binary(max_size=30)),
            ]
        )
    )


PAYLOADS = st.lists(plausible_frames(), max_size=30).map(chunked)
TALK = chunked(
    [
        data_header(1, 3, more=False) + b"abc" + small_frame(Kind.PING, bytes(8)),
        open_frame(3, 64, bulk=True) + data_header(3, 2, more=False) + b"go",
        end_frame(Kind.CLOSE, "done", 3) + data_header(0, 4, more=False) + b"done",
    ]
)
FRAMES = chunked([b"\x82\x03abc\x89\x00", b"\x82", b"\x02xy"])

LINKS = {
    "mesh.link.handshake.Responder.accept_untrusted": Target(lambda data: responder().accept_untrusted(data), (M1,)),
    "mesh.link.handshake.Initiator.answer_untrusted": Target(
        lambda data: initiator().answer_untrusted(data),
        (M2,),
        ("mesh.link.handshake._agreed_untrusted", "mesh.link.handshake._check_proof_untrusted"),
    ),
    "mesh.link.handshake.Responder.finish_untrusted": Target(take_m3, (M3,)),
    "mesh.link.handshake.Session.refused_untrusted": Target(
        SESSION.refused_untrusted, (seal_once(SESSION.refusal_key, REFUSAL, b""),)
    ),
    "mesh.link.handshake.Session.refused_untrusted inside": Target(inside_refusal, (REFUSAL,)),
    "mesh.link.handshake.leaving_notice_untrusted": Target(
        lambda data: leaving_notice_untrusted(data, (GATE,), RECORD.wire, NOW), (M1,)
    ),
    "mesh.link.handshake.Initiator.left_untrusted": Target(lambda data: initiator().left_untrusted(data), (NOTICE,)),
    "mesh.link.upgrade.read_notice_untrusted": Target(
        lambda data: read_notice_untrusted([(b"hivemesh-left", data)]), (write_hello(NOTICE),)
    ),
    "mesh.link.upgrade.read_request_untrusted": Target(
        take_request, (REQUEST,), ("mesh.link.upgrade._headers_untrusted", "mesh.link.upgrade._hello_untrusted")
    ),
    "mesh.link.websocket.FrameBuffer.next_untrusted": Target(
        take_pieces,
        (FRAMES,),
        ("mesh.link.websocket._body_bounds_untrusted",),
        near=st.lists(st.binary(max_size=60), max_size=20).map(chunked),
    ),
    "mesh.link.mux.Mux.receive_untrusted": Target(take_payloads, (TALK,), near=PAYLOADS),
    "mesh.link.link.Link._take_untrusted": Target(take_on_link, (TALK,), near=PAYLOADS),
    "mesh.link.frames.split_untrusted": Target(take_split, (chunks_of(TALK)[1],)),
    "mesh.link.frames.reason_untrusted": Target(take_reason, (b"this machine stops",)),
    "mesh.overlay.relay_transport.CircuitPipe._take_untrusted": Target(
        take_piece, (b"\x00" + bytes(300), b"\x01" + bytes(300))
    ),
}
