"""Detection of cloned identities: two machines that run with one key. The proof is two statements signed by that key.

A machine signs its boot id in every handshake (:class:`Statement`) and in every presence. A boot id begins with the
time of the node's start, which is later than everything any earlier boot of that home signed
(``node.base.storage.restore_mark``). So each signed statement shows that a boot was alive from its start until then,
and the order in which statements arrive does not matter:

- If a boot is alive after another one began, they ran on two machines; after a restart or a restored backup, the new
  boot begins later than anything the old one signed.
- Within one boot, the handshake number and the time since the start rise together. A machine that was copied while it
  ran (a virtual machine) has the same boot id, and soon signs two handshakes with one number, or a lower number later.
- Two different presences of one version were written by two machines.

Two such statements are a proof (record kind 8) that everybody can check, whoever sends it, and
nobody can make without the key.

A boot id is the start time in milliseconds (6 bytes) and 2 random bytes. The counter of a handshake has the seconds
since the start in its upper bits, and the number of the handshake in the lower 32.
"""

from __future__ import annotations

import functools
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Annotated

from mesh.base.clock import version_ms
from mesh.base.codec import Count, Id32, Key32, Malformed, Range, Signature, Size, decode_untrusted
from mesh.base.crypto import Context, Entropy, verify
from mesh.base.names import MeshId, NodeId, node_id
from mesh.base.recent import put_newest
from mesh.records.kinds import COPY_PROOF, PRESENCE
from mesh.records.presence import read_untrusted
from mesh.records.record import Record, parse_untrusted

PROOF_BODY_BYTES_MAX = 2560
"""The largest proof that an identity is cloned, in bytes; a longer one is malformed and not stored."""
PRESENCE_WIRE_BYTES_MAX = 1200
"""The largest presence record inside a proof that an identity is cloned, in bytes."""
OVERLAP_MS_MIN = 1_000
"""By how much two runs of a node (boots) under one key must overlap in time to count as two machines; less is taken
for one machine whose clock was set."""
BOOTS_KEPT_MAX = 4
"""Maximum number of boots (runs of a node) of one machine that are remembered for comparison; the one with the oldest
sign of life is forgotten first."""
HANDSHAKES_KEPT_MAX = 16
"""Maximum number of handshakes of one machine that are remembered for comparison; the oldest is forgotten first."""
MACHINES_KEPT_MAX = 4096
"""Maximum number of machines that are watched for clones; the one without a new statement for
longest is forgotten first."""
PROOFS_CACHED_MAX = 256
"""Maximum number of checked proofs that are cached, so that their signatures are not verified again;
the least recently used goes."""


@dataclass(frozen=True, slots=True)
class Statement:
    """A machine's signed statement in one handshake.

    Anybody with its public key can verify it, also later and elsewhere.

    Attributes:
        initiator: True if the machine opened the connection.
        transcript: Hash of the handshake up to the message with the signature.
        boot: Id of the node's start.
    """

    initiator: bool
    transcript: Id32
    boot: Annotated[bytes, Size(8, 8)]
    counter: Annotated[int, Range(0, 1 << 62)]
    signature: Signature

    def is_signed_by(self, public_key: bytes, mesh: MeshId) -> bool:
        """Return whether the statement was signed by this key, for this mesh."""
        context = Context.LINK_INITIATOR if self.initiator else Context.LINK_RESPONDER
        return verify(public_key, context, mesh, signed_bytes(self.transcript, self.boot, self.counter), self.signature)


def signed_bytes(transcript: bytes, boot: bytes, counter: int) -> bytes:
    """Build the bytes that each side of a handshake signs."""
    return transcript + boot + counter.to_bytes(8, "big")


def make_boot(start_ms: int, entropy: Entropy) -> bytes:
    """Make a boot id: six bytes with the time of the node's start, then two random ones.

    Args:
        start_ms: Wall clock in milliseconds, later than everything earlier boots of this home signed.
        entropy: Randomness.
    """
    return start_ms.to_bytes(6, "big") + entropy(2)


def boot_start_ms(boot: bytes) -> int:
    """Read from a boot id when that run of the node began, by the clock of its machine, in ms since 1970."""
    return int.from_bytes(boot[:6], "big")


def make_counter(elapsed_s: float, number: int) -> int:
    """Make a handshake's counter: seconds since the node's start in the upper bits, the handshake's number in the lower
    32.
    """
    return (int(elapsed_s) & 0x3FFFFFFF) << 32 | (number & 0xFFFFFFFF)


@dataclass(frozen=True, slots=True)
class ProofBody:
    """Two statements, signed by one key, that one machine cannot both have made.

    Attributes:
        public_key: The key that signed both.
        handshakes: The statements that come from handshakes.
        presences: The statements that are presence records, as encoded.
    """

    public_key: Key32
    handshakes: Annotated[tuple[Statement, ...], Count(2)]
    presences: Annotated[tuple[Annotated[bytes, Size(1, PRESENCE_WIRE_BYTES_MAX)], ...], Count(2)]


@dataclass(frozen=True, slots=True)
class SignOfLife:
    """Evidence from a signed statement that one run of a node (a boot) lasted until some time.

    Attributes:
        end_ms: The latest time at which it shows the boot alive.
        source: The handshake statement or presence record.
    """

    boot: bytes
    end_ms: int
    source: Statement | Record

    @property
    def start_ms(self) -> int:
        """When this run of the node began, in ms since 1970."""
        return boot_start_ms(self.boot)


def sign_of(source: Statement | Record) -> SignOfLife | None:
    """Convert a handshake statement or a presence into a sign of life; None for any other record."""
    if isinstance(source, Statement):
        start_ms = boot_start_ms(source.boot)
        return SignOfLife(source.boot, start_ms + (source.counter >> 32) * 1000, source)
    presence = read_untrusted(source) if source.kind == PRESENCE else None
    if presence is None:
        return None
    return SignOfLife(presence.boot, max(boot_start_ms(presence.boot), version_ms(source.version)), source)


def conflict(one: SignOfLife, other: SignOfLife) -> bool:
    """Return whether two signs of life under one key can only come from two machines, which proves a cloned identity;
    their order does not matter.
    """
    if one.boot != other.boot:
        first, second = sorted((one, other), key=lambda sign: (sign.start_ms, -sign.end_ms))
        return first.end_ms - second.start_ms >= OVERLAP_MS_MIN
    if isinstance(one.source, Statement) and isinstance(other.source, Statement):
        return _forked(one.source, other.source)
    if isinstance(one.source, Record) and isinstance(other.source, Record):
        return one.source.version == other.source.version and one.source.record_id != other.source.record_id
    return False


def _forked(one: Statement, other: Statement) -> bool:
    first, second = sorted((one, other), key=lambda s: s.counter & 0xFFFFFFFF)
    if first.counter & 0xFFFFFFFF == second.counter & 0xFFFFFFFF:
        return (first.transcript, first.counter) != (second.transcript, second.counter)
    return first.counter >> 32 > second.counter >> 32


@dataclass(slots=True)
class _Seen:
    """The remembered signs of life of one machine."""

    lasting: dict[bytes, SignOfLife] = field(default_factory=dict)
    handshakes: deque[SignOfLife] = field(default_factory=lambda: deque(maxlen=HANDSHAKES_KEPT_MAX))

    def add(self, sign: SignOfLife) -> SignOfLife | None:
        """Remember a sign of life; returns an earlier one that conflicts with it, if any."""
        against = next((kept for kept in (*self.lasting.values(), *self.handshakes) if conflict(kept, sign)), None)
        held = self.lasting.get(sign.boot)
        if held is None or sign.end_ms >= held.end_ms:
            self.lasting[sign.boot] = sign
        if len(self.lasting) > BOOTS_KEPT_MAX:
            del self.lasting[min(self.lasting, key=lambda boot: self.lasting[boot].end_ms)]
        if isinstance(sign.source, Statement):
            self.handshakes.append(sign)
        return against


class CloneWitness:
    """Remembers what other machines signed about themselves, and finds conflicts that prove a cloned identity."""

    def __init__(self) -> None:
        self._seen: dict[bytes, _Seen] = {}

    def see(self, public_key: bytes, source: Statement | Record) -> ProofBody | None:
        """Compare a signed statement, whose signature was verified, with earlier ones of that key.

        Args:
            public_key: The key that signed it.
            source: A handshake statement or a presence record.

        Returns:
            A proof if it conflicts with an earlier statement, else None.
        """
        sign = sign_of(source)
        if sign is None:
            return None
        seen = self._seen.get(public_key, _Seen())
        put_newest(self._seen, public_key, seen, MACHINES_KEPT_MAX)
        against = seen.add(sign)
        return None if against is None else _proof(public_key, against.source, source)


def _proof(public_key: bytes, *sources: Statement | Record) -> ProofBody:
    handshakes = tuple(s for s in sources if isinstance(s, Statement))
    return ProofBody(public_key, handshakes, tuple(s.wire for s in sources if isinstance(s, Record)))


def read_proof_untrusted(body: bytes) -> ProofBody:
    """Parse a proof of a cloned identity, without checking its signatures.

    Raises:
        Malformed: It does not contain exactly two statements.
    """
    proof = decode_untrusted(ProofBody, body, bytes_max=PROOF_BODY_BYTES_MAX)
    if len(proof.handshakes) + len(proof.presences) != 2:
        raise Malformed("a clone proof must contain two signed statements")
    return proof


@functools.lru_cache(maxsize=PROOFS_CACHED_MAX)
def proven_untrusted(body: bytes, mesh: MeshId) -> tuple[bytes, bytes] | None:
    """Verify a proof of a cloned identity by the two signatures inside, whoever sent it.

    Args:
        body: The body of a record of kind 8.
        mesh: This mesh.

    Returns:
        The two boot ids, equal for a machine copied while it ran; None if the proof is not valid.
    """
    try:
        proof = read_proof_untrusted(body)
        records = [parse_untrusted(wire) for wire in proof.presences]
    except Malformed:
        return None
    if not all(statement.is_signed_by(proof.public_key, mesh) for statement in proof.handshakes):
        return None
    if not all(_is_presence_of(record, proof.public_key, mesh) for record in records):
        return None
    sources: list[Statement | Record] = [*proof.handshakes, *records]
    signs = [sign for source in sources if (sign := sign_of(source)) is not None]
    if len(signs) != 2 or not conflict(*signs):
        return None
    return signs[0].boot, signs[1].boot


def _is_presence_of(record: Record, public_key: bytes, mesh: MeshId) -> bool:
    return record.kind == PRESENCE and record.author == node_id(public_key) and record.is_signed_by(public_key, mesh)


def cloned_nodes(records: Iterable[Record], mesh: MeshId) -> dict[NodeId, int]:
    """Find the cloned identities: each node that runs twice, with the newest version of a proof about it.

    Args:
        records: Admitted records by any author; only clone proofs (kind 8) are used.
        mesh: This mesh.
    """
    found: dict[NodeId, int] = {}
    for record in records:
        if record.kind == COPY_PROOF and record.body and proven_untrusted(record.body, mesh) is not None:
            node = NodeId(record.key)
            found[node] = max(found.get(node, 0), record.version)
    return found
