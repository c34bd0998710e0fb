"""The handshake between two members: three messages that authenticate both machines and derive the link's keys.

It is SIGMA-I (as in TLS 1.3 and IKEv2) with the network key mixed in. Message 1 is a header of the websocket
request, so a client without the network key gets a plain 404 and learns nothing. The network key does not
authenticate a machine; it only prevents probing. The layout of everything before authentication is fixed;
docs/internals/protocol.md lists the bytes::

    M1 I->R  "HM1" min max hour e_I mac            mac = BLAKE2b-128(network key, all before it)
    M2 R->I  min max chosen e_R AEAD(kR; Proof)    Proof signs th1 = H(M1, M2 head)
    M3 I->R  AEAD(kI; Proof)                       Proof signs th2 = H(th1, M2);  th3 = H(th2, M3)

Source: Krawczyk, "SIGMA", 2003; decisions/0003.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Annotated

from mesh.base.clock import Now
from mesh.base.codec import Count, Range, Size, added_later, decode_untrusted, encode
from mesh.base.crypto import (
    BadSeal,
    Context,
    Entropy,
    SigningKey,
    derive,
    digest,
    exchange,
    exchange_keypair,
    same,
    seal_once,
    unseal_once,
)
from mesh.base.errors import PeerFault, Refused
from mesh.base.names import MeshId, NodeId
from mesh.base.recent import put_newest
from mesh.records.certificates import Certified
from mesh.records.clone_proof import Statement, signed_bytes
from mesh.records.members import Expelled, Replaced
from mesh.records.network_keys import network_key_commitment
from mesh.records.presence import REVISION
from mesh.records.record import RECORD_BYTES_MAX, parse_untrusted

VERSION = 1
VERSION_MIN = 1
MAGIC = b"HM1"
HELLO_BYTES = len(MAGIC) + 2 + 4 + 32 + 16
REPLY_HEAD_BYTES = 3 + 32
PROOF_BYTES_MAX = 4096
"""The largest proof in a handshake message; a longer one ends the handshake."""
REFUSAL_BYTES_MAX = RECORD_BYTES_MAX + 512
"""The largest refusal from a peer; a longer one counts as a broken protocol."""
ROOT_RECORDS_MAX = 4
"""Maximum number of expulsions by the root key a handshake message can contain."""
ROOT_RECORD_BYTES_MAX = 1800
"""The largest expulsion that is sent in handshakes; larger ones are synced over links or applied from files."""
ROOT_BYTES_MAX = 1800
"""The size of all expulsions in one handshake message together; the oldest are left out."""
HOURS_OFF_MAX = 36
"""By how many hours the clocks of two machines may differ; with more they cannot connect. A recorded first handshake
message is useless after this time."""
HELLO_CACHE_S = 120
"""Time for which the first message of a handshake is remembered, so that a replay is refused."""
HELLO_CACHE_MAX = 4096
"""Maximum number of first handshake messages that are remembered to refuse replays; the oldest is forgotten first."""


class NotForUs(Refused):
    """The first handshake message was not made with a network key of this mesh, so the sender is no member."""

    kind = "not_for_us"


class Incompatible(Refused):
    """The two machines have no protocol version in common."""

    kind = "incompatible"


@dataclass(frozen=True, slots=True)
class Proof:
    """The part of handshake messages 2 and 3 by which a machine proves its identity.

    Attributes:
        chain: The sender's certificate, and its issuer's.
        boot: Id of the node's start; see ``mesh.records.clone_proof``.
        counter: Rises with every handshake of one boot; two clones with one key cannot both keep it rising.
        signature: Signature of the transcript, the boot and the counter.
        root: Expulsions signed by the root key, newest first. They are applied before certificates are checked: a
            certificate or expulsion by an expelled admin may be all that keeps two members apart.
        revision: The sender's ``REVISION``; 0 if it is below 10.
    """

    chain: Annotated[tuple[Annotated[bytes, Size(1, 1024)], ...], Count(2)]
    boot: Annotated[bytes, Size(8, 8)]
    counter: Annotated[int, Range(0, 1 << 62)]
    signature: Annotated[bytes, Size(64, 64)]
    root: Annotated[tuple[Annotated[bytes, Size(1, ROOT_RECORD_BYTES_MAX)], ...], Count(ROOT_RECORDS_MAX)] = ()
    revision: Annotated[int, Range(0, 65_535)] = added_later(0)


@dataclass(frozen=True, slots=True)
class RefusalNotice:
    """The reason why an authenticated machine is refused, encrypted with the keys of the handshake.

    Attributes:
        proof: The record that excludes the machine, if there is one.
    """

    reason: Annotated[str, Size(1, 32)]
    message: Annotated[str, Size(1, 400)]
    proof: Annotated[bytes, Size(0, RECORD_BYTES_MAX)]


class HandshakeRefused(Refused):
    """The machine that answered refuses this one, and gives the reason.

    Args:
        peer: The machine that refused.
        proof: The record that excludes this machine, not verified yet; or empty.
    """

    def __init__(self, message: str, *, reason: str, peer: NodeId, proof: bytes) -> None:
        super().__init__(message, reason=reason, hint="see `hivemesh status` on both machines")
        self.peer = peer
        self.proof = proof


@dataclass(frozen=True, slots=True)
class Credentials:
    """This machine's identity for a handshake, and the functions that check the peer's.

    Attributes:
        check: Verifies a peer's certificate chain and returns the certificate, or raises Refused or Malformed.
        counter: The next value of this boot's handshake counter.
        root: Expulsions signed by the root key, to send to the peer.
        learn: Receives the expulsions that the peer sent, untrusted; called before ``check``.
    """

    key: SigningKey
    mesh: MeshId
    chain: tuple[bytes, ...]
    boot: bytes
    counter: int
    check: Callable[[tuple[bytes, ...]], Certified]
    root: tuple[bytes, ...] = ()
    learn: Callable[[tuple[bytes, ...]], None] | None = None


@dataclass(frozen=True, slots=True)
class Session:
    """The result of a handshake: the peer's identity and the keys of the link.

    Attributes:
        peer: The machine at the other end, authenticated by its key.
        send_key: Key for sending; 32 bytes.
        receive_key: Key for receiving; 32 bytes.
        salt: 16 bytes that both sides know and neither chose.
        statement: The peer's signed statement, kept for clone detection.
        key_commitment: Commitment to the network key that the handshake used.
        refusal_key: Decrypts the peer's refusal, which may arrive in place of its first payload.
        peer_revision: The revision of the protocol that the peer speaks.
    """

    peer: NodeId
    peer_public_key: bytes
    peer_certificate: bytes
    peer_boot: bytes
    statement: Statement
    send_key: bytes
    receive_key: bytes
    salt: bytes
    version: int
    key_commitment: bytes = b""
    refusal_key: bytes = b""
    peer_revision: int = REVISION

    def refused_untrusted(self, data: bytes) -> HandshakeRefused:
        """Decode the refusal that arrived in place of the peer's first payload.

        Raises:
            PeerFault: The message is no refusal either.
        """
        if len(data) > REFUSAL_BYTES_MAX or not self.refusal_key:
            raise PeerFault("the peer's first message is neither a payload nor a refusal")
        refusal = decode_untrusted(RefusalNotice, unseal_once(self.refusal_key, data, b""), bytes_max=REFUSAL_BYTES_MAX)
        return HandshakeRefused(refusal.message, reason=refusal.reason, peer=self.peer, proof=refusal.proof)


def _proof(credentials: Credentials, context: Context, transcript: bytes) -> bytes:
    signed = signed_bytes(transcript, credentials.boot, credentials.counter)
    signature = credentials.key.sign(context, credentials.mesh, signed)
    return encode(
        Proof(credentials.chain, credentials.boot, credentials.counter, signature, credentials.root, REVISION)
    )


def _check_proof_untrusted(
    data: bytes, credentials: Credentials, context: Context, transcript: bytes
) -> tuple[Statement, Certified, int]:
    proof = decode_untrusted(Proof, data, bytes_max=PROOF_BYTES_MAX)
    if proof.root and credentials.learn is not None:
        credentials.learn(proof.root)
    certified = credentials.check(proof.chain)
    initiator = context is Context.LINK_INITIATOR
    statement = Statement(initiator, transcript, proof.boot, proof.counter, proof.signature)
    if not statement.is_signed_by(certified.public_key, credentials.mesh):
        raise PeerFault("the peer does not hold the key of its certificate")
    return statement, certified, proof.revision


def _session(
    root: bytes,
    transcript: bytes,
    statement: Statement,
    certified: Certified,
    revision: int,
    *,
    initiator: bool,
    version: int,
    network_key: bytes,
) -> Session:
    forth, back = derive(root, "initiator to responder", transcript), derive(root, "responder to initiator", transcript)
    salt = derive(root, "salt", transcript)[:16]
    return Session(
        certified.node,
        certified.public_key,
        certified.wire,
        statement.boot,
        statement,
        forth if initiator else back,
        back if initiator else forth,
        salt,
        version,
        network_key_commitment(network_key),
        derive(root, "refusal", transcript),
        revision,
    )


class Initiator:
    """The side of a handshake that opened the connection.

    Args:
        credentials: This machine's identity.
        network_key: The newest network key.
        entropy: Source of randomness.
        now: The clock.
        expected: The only machine to accept, or None for any member.
        lineage: That machine's lineage id, if known; its key may have been rotated meanwhile.
    """

    def __init__(
        self,
        credentials: Credentials,
        network_key: bytes,
        *,
        entropy: Entropy,
        now: Now,
        expected: NodeId | None,
        lineage: bytes | None = None,
    ) -> None:
        self._credentials = credentials
        self._network_key = network_key
        self._expected = expected
        self._lineage = lineage
        public, self._secret = exchange_keypair(entropy)
        hour = now.wall_ms // 3_600_000
        head = MAGIC + bytes((VERSION_MIN, VERSION)) + hour.to_bytes(4, "big") + public
        self.hello = head + _hello_mac(network_key, head)

    def answer_untrusted(self, reply: bytes) -> tuple[bytes, Session]:
        """Process the responder's handshake message (2); returns the last message (3) and the session.

        Args:
            reply: Untrusted bytes.

        Returns:
            Message 3 and the session.

        Raises:
            PeerFault: The reply does not belong to this hello, or the peer does not prove its key.
            Refused: The peer is not a member, is expelled, expired or not the expected machine, or has another version.
        """
        if not REPLY_HEAD_BYTES < len(reply) <= REPLY_HEAD_BYTES + PROOF_BYTES_MAX + 16:
            raise PeerFault("the answer to the first handshake message has the wrong length")
        head, sealed = reply[:REPLY_HEAD_BYTES], reply[REPLY_HEAD_BYTES:]
        version = _agreed_untrusted(head[0], head[1], head[2])
        first = digest(self.hello, head)
        root = digest(exchange(self._secret, head[3:]), first, key=self._network_key, person=b"hivemesh-link")
        plain = unseal_once(derive(root, "responder proof", first), sealed, first)
        statement, certified, revision = _check_proof_untrusted(plain, self._credentials, Context.LINK_RESPONDER, first)
        if self._expected is not None and certified.node != self._expected and certified.lineage != self._lineage:
            raise Refused(f"another machine answered there: {certified.name}", reason="other_machine")
        second = digest(first, reply)
        own = _proof(self._credentials, Context.LINK_INITIATOR, second)
        closing = seal_once(derive(root, "initiator proof", second), own, second)
        third = digest(second, closing)
        session = _session(
            root, third, statement, certified, revision, initiator=True, version=version, network_key=self._network_key
        )
        return closing, session

    def left_untrusted(self, notice: bytes) -> HandshakeRefused:
        """Decrypt the record by which the machine left the mesh, as made by :func:`leaving_notice_untrusted`.

        Raises:
            PeerFault, Malformed: The notice is no answer to this handshake.
        """
        record = parse_untrusted(unseal_once(derive(self._network_key, "leaving notice", self.hello), notice, b""))
        return HandshakeRefused("that machine has left this mesh", reason="left", peer=record.author, proof=record.wire)


class HelloCache:
    """The ephemeral keys in the first handshake messages (hellos) of the last two minutes, so that a replayed one is
    not answered.
    """

    def __init__(self) -> None:
        self._seen: dict[bytes, float] = {}

    def is_new(self, ephemeral: bytes, now: Now) -> bool:
        """Remember the ephemeral key of a first handshake message; False if it was seen before. At HELLO_CACHE_MAX the
        oldest is forgotten.
        """
        for key in [key for key, at in self._seen.items() if at + HELLO_CACHE_S < now.steady_s]:
            del self._seen[key]
        if ephemeral in self._seen:
            return False
        put_newest(self._seen, ephemeral, now.steady_s, HELLO_CACHE_MAX)
        return True


class Responder:
    """The side of a handshake that accepted the connection.

    Args:
        credentials: This machine's identity.
        network_keys: The accepted network keys, newest first.
        seen: Cache shared by all responders of this node.
        entropy: Source of randomness.
        now: The clock.
    """

    def __init__(
        self, credentials: Credentials, network_keys: Sequence[bytes], seen: HelloCache, *, entropy: Entropy, now: Now
    ) -> None:
        self._credentials = credentials
        self._network_keys = network_keys
        self._seen = seen
        self._entropy = entropy
        self._now = now
        self._root = self._transcript = b""
        self._version = 0
        self._network_key = b""
        self.refusal: bytes | None = None

    def accept_untrusted(self, hello: bytes) -> bytes:
        """Process the initiator's first handshake message (1); returns the answer (2).

        Args:
            hello: Untrusted bytes.

        Returns:
            Message 2.

        Raises:
            NotForUs: The hello was not made with a network key of this mesh, is a replay, or its clock is too far off.
            Incompatible: There is no common protocol version.
            PeerFault: The key in the hello is unusable.
        """
        network_key = self._network_key = _network_key_of(hello, self._network_keys, self._now)
        public = hello[9:41]
        if not self._seen.is_new(public, self._now):
            raise NotForUs("the first handshake message was received before", reason="replay")
        version = min(VERSION, hello[4])
        if version < VERSION_MIN or version < hello[3]:
            raise Incompatible(
                f"the peer supports protocol versions {hello[3]} to {hello[4]}, this machine {VERSION_MIN} to "
                f"{VERSION}",
                reason="version",
                hint="update hivemesh on the older machine",
            )
        mine, secret = exchange_keypair(self._entropy)
        head = bytes((VERSION_MIN, VERSION, version)) + mine
        first = digest(hello, head)
        root = digest(exchange(secret, public), first, key=network_key, person=b"hivemesh-link")
        own = _proof(self._credentials, Context.LINK_RESPONDER, first)
        reply = head + seal_once(derive(root, "responder proof", first), own, first)
        self._root, self._transcript, self._version = root, digest(first, reply), version
        return reply

    def finish_untrusted(self, closing: bytes) -> Session:
        """Process the initiator's last handshake message (3); returns the session, which exists only now.

        Args:
            closing: Untrusted bytes.

        Returns:
            The session.

        Raises:
            PeerFault: The peer does not prove its key.
            Refused: The peer is not a member, is expelled or expired; ``refusal`` then
                contains the message to send to it.
        """
        assert self._root, "message 1 comes first"
        if len(closing) > PROOF_BYTES_MAX + 16:
            raise PeerFault("the last message of the handshake is too large")
        second = self._transcript
        try:
            plain = unseal_once(derive(self._root, "initiator proof", second), closing, second)
        except BadSeal:
            raise PeerFault("the last message of the handshake cannot be decrypted") from None
        third = digest(second, closing)
        try:
            statement, certified, revision = _check_proof_untrusted(
                plain, self._credentials, Context.LINK_INITIATOR, second
            )
        except Refused as refused:
            proved = refused.proof if isinstance(refused, (Expelled, Replaced)) else b""
            notice = encode(RefusalNotice(refused.reason, refused.message[:100], proved))
            self.refusal = seal_once(derive(self._root, "refusal", third), notice, b"")
            raise
        return _session(
            self._root,
            third,
            statement,
            certified,
            revision,
            initiator=False,
            version=self._version,
            network_key=self._network_key,
        )


def _network_key_of(hello: bytes, network_keys: Sequence[bytes], now: Now) -> bytes:
    """Find the network key that a first handshake message was made with."""
    if len(hello) != HELLO_BYTES or hello[:3] != MAGIC:
        raise NotForUs("not a hello of this mesh", reason="not_for_us")
    hour = int.from_bytes(hello[5:9], "big")
    if abs(hour - now.wall_ms // 3_600_000) > HOURS_OFF_MAX:
        raise NotForUs("the clock of the machine that connects differs too much from this one's", reason="clock")
    for network_key in network_keys:
        if same(_hello_mac(network_key, hello[:41]), hello[41:]):
            return network_key
    raise NotForUs("not a hello of this mesh", reason="not_for_us")


def leaving_notice_untrusted(hello: bytes, network_keys: Sequence[bytes], leaving: bytes, now: Now) -> bytes:
    """Encrypt the record by which this machine left a mesh, for a member that connects to it.

    Args:
        hello: The member's first handshake message, untrusted.
        network_keys: The network keys of the mesh that was left.
        leaving: The record.
        now: The clock.

    Raises:
        NotForUs: The message was not made with one of these keys.
    """
    return seal_once(derive(_network_key_of(hello, network_keys, now), "leaving notice", hello), leaving, b"")


def _hello_mac(network_key: bytes, head: bytes) -> bytes:
    return digest(head, size=16, key=network_key, person=b"hivemesh-hello")


def _agreed_untrusted(low: int, high: int, chosen: int) -> int:
    """Check that the responder chose the highest common version, as both sides compute it."""
    if chosen != min(VERSION, high) or chosen < VERSION_MIN or chosen < low:
        raise Incompatible(
            f"the peer supports protocol versions {low} to {high}, this machine {VERSION_MIN} to {VERSION}",
            reason="version",
            hint="update hivemesh on the older machine",
        )
    return chosen


def discovery_tag(network_key: bytes, now: Now) -> bytes:
    """Compute the 8-byte tag by which members recognise each other on the local network in this hour.

    It proves nothing.
    """
    hour = max(0, now.wall_ms // 3_600_000)  # A board without a battery starts in 1970, which has no hour before.
    return digest(hour.to_bytes(4, "big"), size=8, key=network_key, person=b"hivemesh-lan")
