"""The targets of pairing: links, codes, and every message of both exchanges."""

from __future__ import annotations

from hypothesis import strategies as st

from mesh.base.codec import encode
from mesh.join.forwarder import FORWARD_MESSAGES, ForwardInvites
from mesh.join.pake import CodeIssuer, CodeJoiner, slot_of_untrusted
from mesh.join.protocol import Issuer, Joiner, JoinGrant, invite_of_untrusted
from mesh.join.short_code import address_payload, read_code_untrusted, slot_payload, write_code, write_words
from mesh.records.invite import InviteBody, OpenInvite, read_link_untrusted, write_link
from mesh.records.kinds import Role
from tests.fuzz.fixed import GATE, MESH, MINI
from tests.fuzz.target import Target
from tests.support.fakes.meshes import NOW, NOW_S, Drawn

INVITE = InviteBody(
    1,
    MESH.mesh,
    MESH.founder.key.public,
    bytes(16),
    bytes(16),
    int(Role.MEMBER),
    1,
    NOW_S + 60,
    True,
    "ana",
    ("192.0.2.1:1",),
)


def joiner() -> Joiner:
    return Joiner(INVITE, MINI.key, None, "mini", entropy=Drawn("j"))


def issuer() -> Issuer:
    chain = (MESH.founder.certificate,)
    return Issuer(OpenInvite(INVITE, 1), MESH.founder.key, MESH.ana, MESH.genesis, chain, entropy=Drawn("s"))


def exchange() -> dict[str, bytes]:
    """Every message of a sound pairing, and what is inside the sealed ones."""
    asks, grants, reader = joiner(), issuer(), issuer()
    answer = grants.accept_untrusted(asks.hello, now_s=NOW_S)
    request = asks.request_untrusted(answer)
    reader.accept_untrusted(asks.hello, now_s=NOW_S)
    assert reader.exchange is not None
    offer, _ = grants.offer_untrusted(request)
    other = joiner()
    other.request_untrusted(answer)
    assert other.exchange is not None
    confirmation, _ = asks.confirm_untrusted(offer, now_s=NOW_S)
    grants.certificate_untrusted(confirmation, now_s=NOW_S)
    records = tuple(r.wire for r in MESH.records)
    grant = grants.grant(JoinGrant(MINI.record.wire, (GATE,), GATE, records))
    return {
        "j1": asks.hello,
        "j2": answer,
        "j3": request,
        "j4": offer,
        "j5": confirmation,
        "j6": grant,
        "in j3": reader.exchange.unseal_untrusted("join request", request),
        "in j4": other.exchange.unseal_untrusted("join offer", offer),
        "in j6": encode(JoinGrant(MINI.record.wire, (GATE,), GATE, records)),
    }


SOUND = exchange()


def take_j2(data: bytes) -> None:
    joiner().request_untrusted(data)


def take_j3(data: bytes) -> None:
    grants = issuer()
    grants.accept_untrusted(SOUND["j1"], now_s=NOW_S)
    grants.offer_untrusted(data)


def take_j4(data: bytes) -> None:
    asks = joiner()
    asks.request_untrusted(SOUND["j2"])
    asks.confirm_untrusted(data, now_s=NOW_S)


def take_j5(data: bytes) -> None:
    grants = issuer()
    grants.accept_untrusted(SOUND["j1"], now_s=NOW_S)
    grants.offer_untrusted(SOUND["j3"])
    grants.certificate_untrusted(data, now_s=NOW_S)


def take_j6(data: bytes) -> None:
    asks = joiner()
    asks.request_untrusted(SOUND["j2"])
    asks.confirm_untrusted(SOUND["j4"], now_s=NOW_S)
    asks.finish_untrusted(data, now_ms=NOW.wall_ms)


def inside_j3(data: bytes) -> None:
    """Who holds the link holds the keys of the exchange, so what is inside the seal is as hostile as the seal."""
    asks, grants = joiner(), issuer()
    asks.request_untrusted(grants.accept_untrusted(asks.hello, now_s=NOW_S))
    assert asks.exchange is not None
    assert grants.exchange is not None
    asks.exchange.transcript = grants.exchange.transcript
    grants.offer_untrusted(asks.exchange.seal("join request", data))


def inside_j4(data: bytes) -> None:
    asks, grants = joiner(), issuer()
    request = asks.request_untrusted(grants.accept_untrusted(asks.hello, now_s=NOW_S))
    assert grants.exchange is not None
    grants.exchange.unseal_untrusted("join request", request)
    asks.confirm_untrusted(grants.exchange.seal("join offer", data), now_s=NOW_S)


def inside_j6(data: bytes) -> None:
    asks, grants = joiner(), issuer()
    offer, _ = grants.offer_untrusted(asks.request_untrusted(grants.accept_untrusted(asks.hello, now_s=NOW_S)))
    confirmation, _ = asks.confirm_untrusted(offer, now_s=NOW_S)
    assert grants.exchange is not None
    grants.exchange.unseal_untrusted("join confirmation", confirmation)
    asks.finish_untrusted(grants.exchange.seal("join grant", data), now_ms=NOW.wall_ms)


LINK = write_link(MESH.founder.key, INVITE)


def take_link(data: bytes) -> None:
    read_link_untrusted(data.decode("latin-1"))


def take_code(data: bytes) -> None:
    assert read_code_untrusted(data.decode(errors="replace")).password


WORDS = st.lists(st.sampled_from(["abandon", "ability", "zoo", "7K", "Q4T9F", "M", "-", " "]), max_size=9).map(" ".join)
SHORT, LONG = slot_payload(5, 12_345_678), address_payload("192.0.2.7", 9847, 87_654_321)
CODES = tuple(
    write(payload, long=payload == LONG).encode() for write in (write_code, write_words) for payload in (SHORT, LONG)
)

CODE = read_code_untrusted(CODES[0].decode())
ASKING = CodeJoiner(CODE, entropy=Drawn("d"))
GIVING = CodeIssuer(CODE.password, ASKING.hello, entropy=Drawn("c"))


def take_c1(data: bytes) -> None:
    """A run of the exchange that is begun goes through to its answer."""
    slot_of_untrusted(data)
    assert not CodeIssuer(bytes(10), data, entropy=Drawn("c")).is_proved(bytes(32))


def take_c2(data: bytes) -> None:
    CodeJoiner(CODE, entropy=Drawn("d")).proof_untrusted(data)


def take_c4(data: bytes) -> None:
    asks = CodeJoiner(CODE, entropy=Drawn("d"))
    asks.proof_untrusted(GIVING.reply)
    asks.link_untrusted(data)


JOIN = {
    "mesh.join.protocol.invite_of_untrusted": Target(invite_of_untrusted, (SOUND["j1"],)),
    "mesh.join.protocol.Issuer.accept_untrusted": Target(
        lambda data: issuer().accept_untrusted(data, now_s=NOW_S), (SOUND["j1"],)
    ),
    "mesh.join.protocol.Joiner.request_untrusted": Target(take_j2, (SOUND["j2"],)),
    "mesh.join.protocol.Issuer.offer_untrusted": Target(
        take_j3, (SOUND["j3"],), ("mesh.join.protocol.JoinKeys.unseal_untrusted",)
    ),
    "mesh.join.protocol.Issuer.offer_untrusted inside": Target(inside_j3, (SOUND["in j3"],)),
    "mesh.join.protocol.Joiner.confirm_untrusted": Target(take_j4, (SOUND["j4"],)),
    "mesh.join.protocol.Joiner.confirm_untrusted inside": Target(inside_j4, (SOUND["in j4"],)),
    "mesh.join.protocol.Issuer.certificate_untrusted": Target(take_j5, (SOUND["j5"],)),
    "mesh.join.protocol.Joiner.finish_untrusted": Target(take_j6, (SOUND["j6"],), refuses="certificate received"),
    "mesh.join.protocol.Joiner.finish_untrusted inside": Target(
        inside_j6, (SOUND["in j6"],), ("mesh.join.protocol._admitted_untrusted",), refuses="certificate received"
    ),
    "mesh.base.codec.Registry.decode_untrusted invites": Target(
        lambda data: FORWARD_MESSAGES.decode_untrusted(data, bytes_max=8192),
        (FORWARD_MESSAGES.encode(ForwardInvites((INVITE.invite,), 3600)),),
    ),
    "mesh.records.invite.read_link_untrusted": Target(
        take_link, (LINK.encode(),), ("mesh.records.invite._read_signed_untrusted",)
    ),
    "mesh.join.short_code.read_code_untrusted": Target(
        take_code, CODES, near=st.one_of(st.text(max_size=60), WORDS).map(str.encode)
    ),
    "mesh.join.pake.slot_of_untrusted": Target(take_c1, (ASKING.hello,), rounds=20),
    "mesh.join.pake.CodeJoiner.proof_untrusted": Target(take_c2, (GIVING.reply,), rounds=20),
    "mesh.join.pake.CodeJoiner.link_untrusted": Target(take_c4, (GIVING.link(LINK),), rounds=10),
}
