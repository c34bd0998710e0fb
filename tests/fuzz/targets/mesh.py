"""The targets of what the mesh agrees on: records, certificates, messages, and what takes them in."""

from __future__ import annotations

import string
from dataclasses import replace
from functools import cache
from ipaddress import ip_address, ip_network

import trio
from hypothesis import strategies as st

from mesh.base.codec import Malformed, decode_untrusted, encode, load_untrusted
from mesh.base.names import NodeId, base32
from mesh.discovery.announcements import (
    ADDRESSES_MAX,
    INSTANCE_BYTES_MAX,
    SERVICE_TYPE,
    LocalView,
    RawAnnouncement,
    is_tag,
    make_instance,
    parse_announcement_untrusted,
)
from mesh.link.messages import (
    CIRCUIT_MESSAGES,
    MESSAGE_BYTES_MAX,
    MESSAGES,
    CircuitAnswer,
    CircuitOpen,
    Copied,
    Cut,
    Digests,
    Keys,
    Leaf,
    Ranges,
    Span,
)
from mesh.overlay.clone_guard import CloneGuard
from mesh.overlay.peer_selection import NAMED_MAX, full_reason, named_untrusted
from mesh.overlay.punch_policy import public_address_untrusted
from mesh.overlay.relay_routes import RefusalReason, RelayState, RelayTable, read_answer_untrusted, read_open_untrusted
from mesh.records import kinds, presence
from mesh.records.certificates import (
    EpochBody,
    Expulsion,
    SignedCertificate,
    certificate_body_untrusted,
    open_untrusted,
)
from mesh.records.clone_proof import ProofBody, proven_untrusted, read_proof_untrusted
from mesh.records.kinds import EXPULSION, Category
from mesh.records.network_keys import network_key_commitment
from mesh.records.offline_root import read_file_untrusted, write_file
from mesh.records.presence import Presence
from mesh.records.record import Record, Verdict, make, parse_untrusted
from mesh.records.schemas import BODIES
from mesh.replica.group_keys import FLEET, GroupKeys
from mesh.replica.keystore import Identity
from mesh.replica.reconcile import CATEGORIES, Reconciler
from mesh.replica.replica import Replica
from mesh.replica.store import put_secret
from mesh.replica.sync import control_only
from node.base.messages import hole_punch
from node.machines.offline_root import learn_untrusted
from tests.fuzz.fixed import GATE, MEMBERS, MESH, MINI, PRESENCE, RECORD, SESSION, opened
from tests.fuzz.target import Target, chunked, chunks_of
from tests.support.fakes.meshes import NOW, NOW_S, Drawn
from tests.unit.mesh.replica.test_reconcile import Shelf, item

# Records --------------------------------------------------------------------------------------------------------


def take_record(data: bytes) -> None:
    record = parse_untrusted(data)
    if record.wire != RECORD.wire:
        assert MESH.judge(record, MEMBERS) is not Verdict.ADMIT or record in MESH.records


@cache
def replica() -> Replica:
    return opened("replica", MESH.founder)[2]


def take_records(data: bytes) -> None:
    """Whatever comes over a link, the store holds what the mesh's own machines signed and nothing else."""
    held = replica()
    taken = trio.run(held.take_untrusted, chunks_of(data), MINI.node)
    assert len(taken.arrived) <= len(chunks_of(data)) <= taken.forged + len(taken.arrived)
    assert {entry.record_id for entry in held.entries(kinds.PRESENCE)} <= {RECORD.record_id}
    assert len(held.members_now.certificates) == len(MEMBERS.certificates)
    while held.pushed.statistics().current_buffer_used:
        held.pushed.receive_nowait()


def take_presence(data: bytes) -> None:
    said = presence.read_untrusted(Record(kinds.PRESENCE, MINI.node, b"", 1, data, bytes(32), b""))
    assert said is None or isinstance(said, Presence)


def take_proof(data: bytes) -> None:
    """Whatever it is, it proves nothing: what is inside was not signed by two machines."""
    assert proven_untrusted(data, MESH.mesh) is None


def take_body(data: bytes) -> None:
    for number, body in BODIES.items():
        try:
            about = body(b"", data)
        except Malformed:
            continue
        assert about is None or len(about) == 16, number


def take_chain(data: bytes) -> None:
    MEMBERS.check_untrusted((data,), now_s=NOW_S, me=NodeId(bytes(16)))


# The root's word ------------------------------------------------------------------------------------------------

OUT = make(MESH.root, MESH.mesh, EXPULSION, b"l" * 16, MESH.version(), encode(Expulsion(b"l" * 16, ())))


def take_file(data: bytes) -> None:
    for record in read_file_untrusted(data.decode("latin-1"), MESH.mesh, MEMBERS.root):
        assert record.author == MEMBERS.root


@cache
def rooted() -> tuple[Identity, object, Replica]:
    return opened("root", MESH.founder)


def take_word(data: bytes) -> None:
    """A handshake teaches the root's expulsions and nothing else."""
    identity, database, held = rooted()
    learn_untrusted(chunks_of(data), identity, database, held)  # type: ignore[arg-type]
    assert held.members_now.expelled_lineages <= {b"l" * 16}


# Keys and copies ------------------------------------------------------------------------------------------------

NEXT_GATE = b"next gate key".ljust(32, b".")
EPOCH = make(
    MESH.founder.key,
    MESH.mesh,
    kinds.EPOCH,
    network_key_commitment(NEXT_GATE)[:16],
    MESH.version(),
    encode(EpochBody(network_key_commitment(NEXT_GATE))),
)


@cache
def keyring() -> GroupKeys:
    _, database, held = opened("keyring", MESH.founder)
    trio.run(held.take_untrusted, [EPOCH.wire], MINI.node)
    database.write_now(lambda connection: put_secret(connection, FLEET, 0, bytes(range(32))))
    return GroupKeys(database, held, lambda: NOW, Drawn("k"))


def take_keys(data: bytes) -> None:
    """A key is kept where an admin committed to it, and nowhere else."""
    ring = keyring()
    trio.run(ring.take_untrusted, [data[at : at + 32] for at in range(0, len(data), 32)])
    assert {gate.key for gate in ring.ring()} <= {NEXT_GATE}


@cache
def duplicates() -> CloneGuard:
    _, database, held = opened("copies", MINI)
    return CloneGuard(held, database, b"\x7f" * 8, lambda: NOW, lambda: 0.5, lambda: None)


def take_copied(data: bytes) -> None:
    """Nobody who does not hold this machine's key makes it believe that it was copied."""
    told = MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX)
    copies = duplicates()
    if isinstance(told, Copied):
        copies.check_notice_untrusted(told.statement)
    assert MINI.node not in copies.known() or (isinstance(told, Copied) and told.statement == SESSION.statement)
    copies._seen_at_s.clear()


# Messages -------------------------------------------------------------------------------------------------------


RANGES = Ranges(
    1,
    0,
    (Span(0, b"", (Cut(5 << 16, b"", bytes(12)),)),),
    (Leaf(5 << 16, b"", 9 << 16, b"", (bytes(12),)),),
    last=True,
    later=False,
)


def take_ranges(data: bytes) -> None:
    """Ranges of anybody are answered within bounds, whichever side began and whatever was compared before."""
    told = MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX)
    if not isinstance(told, Ranges):
        return
    for leads in (False, True):
        items = {item(number) for number in range(40)}
        core = Reconciler(
            bytes(16),
            leads=leads,
            offers=Shelf({category: items for category in Category}),
            is_open=lambda category: True,
            may_index=lambda count: True,
            may_digest=lambda count: True,
        )
        core.start(0, "era")
        core.on_digests(Digests((b"x" * 16,) * len(CATEGORIES)), 0, "era")
        for number in (told.round, told.round + 2):
            out, lacking = core.on_ranges_untrusted(replace(told, round=number))
            assert all(len(MESSAGES.encode(message)) <= MESSAGE_BYTES_MAX for message in out)
            assert len(lacking) <= sum(len(leaf.names) for leaf in told.leaves)


def take_message(data: bytes) -> None:
    MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX)


ROUTE = tuple(NodeId(bytes((number,)) * 16) for number in range(4))
CIRCUIT = CIRCUIT_MESSAGES.encode(CircuitOpen(ROUTE, 1, bytes(57)))


def take_circuit(data: bytes) -> None:
    """Whatever is asked for, a relay hands on only what names it and its neighbour, each machine once."""
    relay = RelayTable(ROUTE[1])
    around = RelayState(set(ROUTE), lambda node: node in ROUTE, True)
    wanted = read_open_untrusted(data)
    verdict = relay.admit(wanted, ROUTE[0], around, 0.0, direct=True)
    assert isinstance(verdict, RefusalReason) or wanted.route[:3] == ROUTE[:3]


def take_named(data: bytes) -> None:
    named = named_untrusted(data.decode(errors="replace"))
    assert named is None or (len(named) <= NAMED_MAX and all(len(node) == 16 for node in named))


# The local network ----------------------------------------------------------------------------------------------

HOST_MARK = b"m" * 32
HERE = (
    LocalView(None, (ip_network("192.0.2.0/24"), ip_network("fe80::/64"))),
    LocalView(HOST_MARK, (ip_network("0.0.0.0/0"), ip_network("::/0"))),
    LocalView(b"x" * 32, ()),
)


def heard_of(data: bytes) -> RawAnnouncement:
    """Name, port, text, and the addresses, each behind the number of its interface."""
    name, port, text, *addresses = [*chunks_of(data), b"", b"", b""]
    found = tuple((piece[4:], int.from_bytes(piece[:4], "big", signed=True)) for piece in addresses)
    return RawAnnouncement(
        name.decode("utf-8", "surrogatepass" if b"\xed" in name else "replace"),
        int.from_bytes(port, "big", signed=True),
        found,
        text,
    )


def announced(name: str, port: int, addresses: list[bytes], text: bytes) -> bytes:
    wide = [(1).to_bytes(4, "big") + address for address in addresses]
    return chunked([name.encode("utf-8", "replace"), port.to_bytes(5, "big", signed=True), text, *wide])


def take_heard(data: bytes) -> None:
    """Any announcement is bounded, or nothing."""
    try:
        heard = heard_of(data)
    except UnicodeDecodeError:
        return
    for here in HERE:
        sighting = parse_announcement_untrusted(heard, here, 1.0)
        if sighting is None:
            continue
        assert 0 < len(sighting.instance.encode()) <= INSTANCE_BYTES_MAX
        assert sighting.instance.isprintable()
        assert 0 < len(sighting.addresses) == len(set(sighting.addresses)) <= ADDRESSES_MAX
        assert sighting.tag is None or is_tag(sighting.tag.encode())
        for host, port in sighting.addresses:
            _check_address(host, port, here)


def _check_address(host: str, port: int, here: LocalView) -> None:
    plain, _, scope = host.partition("%")
    address = ip_address(plain)
    assert 0 < port < 65536
    assert bool(scope) == address.is_link_local
    assert not address.is_multicast
    assert not address.is_unspecified
    assert not (address.is_loopback and here.host_mark is None)
    assert not (address.version == 4 and address.is_link_local)
    assert getattr(address, "ipv4_mapped", None) is None


_letters = string.ascii_lowercase + "234567"
_labels = st.one_of(
    st.text(max_size=80),
    st.text(alphabet=_letters, min_size=16, max_size=16),
    st.builds(make_instance, st.binary(min_size=5, max_size=5), st.just(HOST_MARK), st.integers(1, 65535)),
)
_special = [
    ip_address(text).packed for text in ("127.0.0.1", "::1", "fe80::1", "10.0.0.1", "::ffff:127.0.0.1", "0.0.0.0")
]
_texts = st.one_of(
    st.binary(max_size=500),
    st.lists(st.binary(max_size=30), max_size=6).map(lambda items: b"".join(bytes([len(i)]) + i for i in items)),
    st.binary(min_size=13, max_size=13).map(lambda tag: b"\x03v=1\x0ft=" + tag),
    st.text(alphabet=_letters, min_size=13, max_size=13).map(lambda tag: b"\x03v=1\x0ft=" + tag.encode()),
)
ANNOUNCED = st.builds(
    announced,
    st.one_of(st.text(max_size=120), _labels.map(lambda label: f"{label}.{SERVICE_TYPE}")),
    st.integers(-(2**31), 2**31),
    st.lists(
        st.one_of(st.binary(max_size=20), st.ip_addresses().map(lambda a: a.packed), st.sampled_from(_special)),
        max_size=30,
    ),
    _texts,
)
INSTANCE = make_instance(bytes(5), HOST_MARK, 9847)
SEEN = announced(
    f"{INSTANCE}.{SERVICE_TYPE}", 9847, [ip_address("192.0.2.7").packed, _special[0]], b"\x03v=1\x0ft=" + b"a" * 13
)

COPIES = encode(ProofBody(MINI.key.public, (), (RECORD.wire, RECORD.wire)))

MESH_TARGETS = {
    "mesh.records.record.parse_untrusted": Target(take_record, (RECORD.wire,)),
    "mesh.replica.replica.Replica.take_untrusted": Target(
        take_records, (chunked([RECORD.wire, MINI.record.wire]),), rounds=40
    ),
    "mesh.records.presence.read_untrusted": Target(take_presence, (PRESENCE,)),
    "mesh.records.clone_proof.read_proof_untrusted": Target(read_proof_untrusted, (COPIES,)),
    "mesh.records.clone_proof.proven_untrusted": Target(take_proof, (COPIES,)),
    "mesh.overlay.clone_guard.CloneGuard.check_notice_untrusted": Target(
        take_copied, (MESSAGES.encode(Copied(SESSION.statement)),)
    ),
    "mesh.records.members.Members.check_untrusted": Target(take_chain, (MINI.certificate,)),
    "mesh.records.certificates.certificate_body_untrusted": Target(certificate_body_untrusted, (MINI.certificate,)),
    "mesh.records.certificates.open_untrusted": Target(open_untrusted.__wrapped__, (MINI.certificate,)),
    "mesh.records.schemas.BODIES": Target(take_body, (PRESENCE,)),
    "mesh.records.offline_root.read_file_untrusted": Target(take_file, (write_file(MESH.mesh, [OUT]).encode(),)),
    "node.machines.offline_root.learn_untrusted": Target(take_word, (chunked([OUT.wire]),)),
    "mesh.replica.group_keys.GroupKeys.take_untrusted": Target(take_keys, (NEXT_GATE + GATE,), rounds=40),
    "mesh.replica.sync.control_only": Target(lambda data: control_only([data]), (MINI.record.wire,)),
    "mesh.base.codec.load_untrusted": Target(lambda data: load_untrusted(data, bytes_max=4096), (MINI.certificate,)),
    "mesh.base.codec.decode_untrusted": Target(
        lambda data: decode_untrusted(SignedCertificate, data, bytes_max=4096), (MINI.certificate,)
    ),
    "mesh.base.codec.Registry.decode_untrusted": Target(
        take_message, (MESSAGES.encode(RANGES), MESSAGES.encode(Keys((bytes(32),) * 2)))
    ),
    "mesh.replica.reconcile.Reconciler.on_ranges_untrusted": Target(take_ranges, (MESSAGES.encode(RANGES),)),
    "mesh.overlay.punch_policy.public_address_untrusted": Target(
        lambda data: public_address_untrusted(data.decode(errors="replace")), (b"11.0.1.2:9847", b"[2e00::1]:9847")
    ),
    "mesh.base.codec.Registry.decode_untrusted hole punch": Target(
        lambda data: hole_punch.PUNCH_MESSAGES.decode_untrusted(data, bytes_max=hole_punch.MESSAGE_BYTES_MAX),
        (hole_punch.PUNCH_MESSAGES.encode(hole_punch.Punch("11.0.1.2:9847")),),
    ),
    "mesh.overlay.relay_routes.read_open_untrusted": Target(take_circuit, (CIRCUIT,)),
    "mesh.overlay.relay_routes.read_answer_untrusted": Target(
        read_answer_untrusted, (CIRCUIT_MESSAGES.encode(CircuitAnswer(bytes(300))),)
    ),
    "mesh.overlay.peer_selection.named_untrusted": Target(
        take_named, (full_reason([MINI.node, MESH.founder.node]).encode(), base32(MINI.node).encode())
    ),
    "mesh.discovery.announcements.parse_announcement_untrusted": Target(take_heard, (SEEN,), near=ANNOUNCED),
}
