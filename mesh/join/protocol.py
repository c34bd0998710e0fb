"""The join protocol: six messages between a machine that has an invite link and the one that issued it.

Both sides are pure. It resembles the handshake of links, with the invite's secret in place of the network key::

    J1 I->R  "HJ1" version invite e_I mac(seed)
    J2 R->I  e_R
    J3 I->R  AEAD{joiner's key, name, owner key and its signature, Sig}
    J4 R->I  AEAD{genesis, issuer's chain, Sig}          the joiner can now show mesh, issuer, owner, roles
    J5 I->R  AEAD{}                                      confirmation: only now a use of the invite is spent
    J6 R->I  AEAD{certificate, network keys, group key, control records}
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Annotated

from mesh.base.clock import version_ms
from mesh.base.codec import Count, Id16, Key32, Signature, Size, added_later, decode_untrusted, encode
from mesh.base.crypto import (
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
    verify,
)
from mesh.base.errors import PeerFault
from mesh.base.names import MeshId, NodeId, OwnerId, clean_name, node_id, owner_id
from mesh.records.certificates import LIFE_S, CertificateBody, Certified, EpochBody, Genesis, issue, mesh_id, sign_owner
from mesh.records.invite import VERSION, BadInvite, InviteBody, Name, OpenInvite
from mesh.records.kinds import CERTIFICATE, EPOCH, EXPULSION, Role
from mesh.records.members import Members
from mesh.records.network_keys import network_key_commitment
from mesh.records.record import RECORD_BYTES_MAX, Record, Verdict, admit, parse_untrusted
from mesh.records.schemas import BODIES

REFUSALS = {
    b"HJ-expired": ("expired", "this invite has expired"),
    b"HJ-used": ("used", "this invite was used already, or was revoked"),
    b"HJ-denied": ("denied", "nobody approved this machine on the machine that issued the invite"),
}
"""Refusals that the issuer of an invite sends in place of its answers J2 or J6, only to a machine that proved it has
the invite. They are not signed: an attacker who can change one could as well cut the connection."""
WAIT = b"HJ-wait"
"""Message by which the issuer asks the joining machine to wait for the approval of a user."""

MAGIC = b"HJ1"
NETWORK_KEYS_MAX = 8
"""Maximum number of network keys a new machine gets; the newest are chosen."""
SNAPSHOT_MAX = 64
"""Maximum number of records a new machine gets when it joins; it receives the others over its first link."""
TRUSTED_MAX = 100
"""Machines that a new one trusts on its inviter's word; the others must ask there."""
ENDED_RULES_MAX = 400
"""Ended rules that a new machine is told of; those that some machine still has come first."""
JOIN_MESSAGE_BYTES_MAX = 60_000
"""The largest message of the join protocol, in bytes; a longer one ends it, and no use of the invite is spent."""


@dataclass(frozen=True, slots=True)
class JoinRequest:
    """The new machine's keys and name (message J3 of the join protocol)."""

    public_key: Key32
    name: Name
    owner_key: Key32 | None
    owner_signature: Signature | None
    signature: Signature


@dataclass(frozen=True, slots=True)
class JoinOffer:
    """The issuer's mesh and certificates (message J4 of the join protocol)."""

    genesis: Annotated[bytes, Size(1, 200)]
    chain: Annotated[tuple[Annotated[bytes, Size(1, 1024)], ...], Count(2)]
    signature: Signature


@dataclass(frozen=True, slots=True)
class JoinGrant:
    """Everything the new machine needs to be a member (message J6 of the join protocol).

    Attributes:
        certificate: The new machine's certificate, as the record that the issuer stored.
        fleet_key: The owner's group key; only if the new machine belongs to the issuer's owner.
        records: The most important control records; the others arrive over the first link.
        forwarder: The member to which the new machine is connected, if that is not the issuer.
        ended_rules: Ids of the rules for all machines that have ended for the issuer.
        trusted: The owner's machines that the issuer trusts.
    """

    certificate: Annotated[bytes, Size(1, RECORD_BYTES_MAX)]
    gates: Annotated[tuple[Key32, ...], Count(NETWORK_KEYS_MAX)]
    fleet_key: Key32 | None
    records: Annotated[tuple[Annotated[bytes, Size(1, RECORD_BYTES_MAX)], ...], Count(SNAPSHOT_MAX)]
    forwarder: Id16 | None = added_later(None)
    ended_rules: Annotated[tuple[Annotated[bytes, Size(8, 8)], ...], Count(ENDED_RULES_MAX)] = added_later(())
    trusted: Annotated[tuple[Id16, ...], Count(TRUSTED_MAX)] = added_later(())


@dataclass(frozen=True, slots=True)
class Joined:
    """The checked result of joining a mesh: keys, certificate and records that the new machine must store."""

    mesh: MeshId
    genesis: bytes
    certified: Certified
    gates: tuple[bytes, ...]
    fleet_key: bytes | None
    records: tuple[Record, ...]
    issuer: Certified
    reached: NodeId
    """The machine at the address that was dialled: the issuer, or a member that forwarded the join."""
    ended_rules: tuple[bytes, ...] = ()
    trusted: tuple[bytes, ...] = ()


class JoinKeys:
    """The encryption keys of one join or pairing, which both sides derive from the messages so far.

    Args:
        seed: The shared secret: that of the invite link, or empty when pairing.
        secret: This side's ephemeral secret key.
        peer: The other side's ephemeral public key.
        messages: All messages so far, in order.
    """

    def __init__(self, seed: bytes, secret: bytes, peer: bytes, *messages: bytes) -> None:
        self.transcript = digest(*messages)
        self._root = digest(exchange(secret, peer), self.transcript, key=seed, person=b"hivemesh-join")

    def derive(self, label: str) -> bytes:
        """Derive a key of 32 bytes that depends on all messages so far."""
        return derive(self._root, label, self.transcript)

    def seal(self, label: str, plain: bytes) -> bytes:
        """Encrypt the next message of the join or pairing."""
        sealed = seal_once(self.derive(label), plain, self.transcript)
        self.transcript = digest(self.transcript, sealed)
        return sealed

    def unseal_untrusted(self, label: str, sealed: bytes) -> bytes:
        """Decrypt the next message of the join or pairing.

        Raises:
            PeerFault: The message is too large.
            BadSeal: The message was changed, or the sender does not know the shared secret.
        """
        if len(sealed) > JOIN_MESSAGE_BYTES_MAX:
            raise PeerFault("a message of the join protocol is too large")
        plain = unseal_once(self.derive(label), sealed, self.transcript)
        self.transcript = digest(self.transcript, sealed)
        return plain


_HELLO_BYTES = len(MAGIC) + 1 + 16 + 32 + 16


def _mac(seed: bytes, head: bytes) -> bytes:
    return digest(head, size=16, key=seed, person=b"hivemesh-join")


def invite_of_untrusted(hello: bytes) -> bytes:
    """Parse the invite's id from the joining machine's first message (J1).

    Raises:
        PeerFault: The message is not a J1.
    """
    if len(hello) != _HELLO_BYTES or hello[:3] != MAGIC or hello[3] != VERSION:
        raise PeerFault("not a request to join")
    return hello[4:20]


class Joiner:
    """The side that joins with an invite link.

    Args:
        invite: From :func:`mesh.records.invite.read_link_untrusted`.
        key: The new machine's new key.
        owner: Its owner's key, if the invite is for another person than the issuer's owner.
        name: The new machine's display name.
        entropy: Source of randomness.

    Attributes:
        hello: The first message (J1).
        exchange: The session keys, after both sides have sent their public keys.
    """

    def __init__(
        self, invite: InviteBody, key: SigningKey, owner: SigningKey | None, name: str, *, entropy: Entropy
    ) -> None:
        self._key = key
        self._owner = owner
        self._name = name
        self.invite = invite
        self.exchange: JoinKeys | None = None
        self._issuer: Certified | None = None
        self._genesis = b""
        public, self._secret = exchange_keypair(entropy)
        head = MAGIC + bytes((VERSION,)) + invite.invite + public
        self.hello = head + _mac(invite.seed, head)

    def request_untrusted(self, reply: bytes) -> bytes:
        """Process the issuer's ephemeral key (J2); returns the request to join (J3).

        Raises:
            PeerFault: The message is not a J2.
        """
        if len(reply) != 32:
            raise PeerFault("the answer to the request to join has the wrong length")
        ours = self.exchange = JoinKeys(self.invite.seed, self._secret, reply, self.hello, reply)
        mesh = MeshId(self.invite.mesh)
        me = node_id(self._key.public)
        owner_key = owner_signature = None
        if self._owner is not None:
            owner_key, owner_signature = self._owner.public, sign_owner(self._owner, mesh, me, self._key.public)
        signature = self._key.sign(Context.JOIN_INITIATOR, mesh, ours.transcript)
        request = JoinRequest(self._key.public, self._name, owner_key, owner_signature, signature)
        return ours.seal("join request", encode(request))

    def confirm_untrusted(self, sealed: bytes, *, now_s: int) -> tuple[bytes, Certified]:
        """Verify the issuer's offer (J4); returns the confirmation (J5).

        Args:
            sealed: Untrusted bytes.
            now_s: Wall clock.

        Returns:
            J5, and the issuer's certificate, to show to the user.

        Raises:
            PeerFault, Refused: The peer is not the issuer named in the link, or is in another mesh.
        """
        assert self.exchange is not None
        before = self.exchange.transcript
        plain = self.exchange.unseal_untrusted("join offer", sealed)
        offer = decode_untrusted(JoinOffer, plain, bytes_max=JOIN_MESSAGE_BYTES_MAX)
        mesh = MeshId(self.invite.mesh)
        if mesh_id(offer.genesis) != mesh:
            raise PeerFault("the other machine is in another mesh than the invite")
        if not verify(self.invite.issuer_key, Context.JOIN_RESPONDER, mesh, before, offer.signature):
            raise PeerFault("the other machine does not hold the key that the invite names")
        genesis = decode_untrusted(Genesis, offer.genesis, bytes_max=200)
        issuer = Members(genesis, mesh).check_untrusted(offer.chain, now_s=now_s, me=node_id(self._key.public))
        if issuer.public_key != self.invite.issuer_key:
            raise PeerFault("the other machine presented a certificate that is not its own")
        self._issuer, self._genesis = issuer, offer.genesis
        return self.exchange.seal("join confirmation", b""), issuer

    def finish_untrusted(self, sealed: bytes, *, now_ms: int) -> Joined:
        """Process the issuer's last message (J6): the new machine's certificate and keys. It is refused if it differs
        from the invite.

        Raises:
            PeerFault, Refused: The content differs from the invite, or its records are not valid.
        """
        assert self.exchange is not None
        assert self._issuer is not None
        plain = self.exchange.unseal_untrusted("join grant", sealed)
        grant = decode_untrusted(JoinGrant, plain, bytes_max=JOIN_MESSAGE_BYTES_MAX)
        mesh = MeshId(self.invite.mesh)
        genesis = decode_untrusted(Genesis, self._genesis, bytes_max=200)
        records = _admitted_untrusted((*grant.records, grant.certificate), genesis, mesh, now_ms)
        own = Members(genesis, mesh, records).certificates.get(node_id(self._key.public))
        if own is None:
            raise PeerFault("the certificate received is not valid")
        self._promised(own)
        _committed(grant.gates, records)
        if self.invite.mine != (grant.fleet_key is not None):
            raise PeerFault(
                "the other machine sent a group key although the invite is for another person, or sent none"
            )
        reached = NodeId(grant.forwarder or self._issuer.node)
        return Joined(
            mesh,
            self._genesis,
            own,
            grant.gates,
            grant.fleet_key,
            records,
            self._issuer,
            reached,
            grant.ended_rules,
            grant.trusted,
        )

    def _promised(self, own: Certified) -> None:
        assert self._issuer is not None
        owner = self._issuer.owner if self.invite.mine else None
        expected_key = self._owner.public if self._owner is not None and not self.invite.mine else None
        if own.public_key != self._key.public or own.roles != Role(self.invite.roles) or not own.owner_proven:
            raise PeerFault("the certificate received differs from the invite")
        if own.invite != self.invite.invite or (owner is not None and own.owner != owner):
            raise PeerFault("the certificate received differs from the invite")
        if self.invite.life_s is not None and (
            own.not_after_s is None or own.not_after_s - own.not_before_s > self.invite.life_s
        ):
            raise PeerFault("the certificate received is valid for longer than the invite allows")
        if expected_key is not None and own.owner != owner_id(expected_key):
            raise PeerFault("the certificate received names another owner")


class Issuer:
    """The side that issued the invite: checks the new machine and signs its certificate.

    Args:
        invite: The open invite; this object serves one machine.
        key: This machine's key; it must be an admin.
        owner: The owner's key, to sign for further machines of this owner; None if it is not on this machine.
        genesis: The encoded genesis.
        chain: This machine's certificate chain.
        entropy: Source of randomness.
        owners: The owners of all members; another person's machine may not join with one of their keys.
    """

    def __init__(
        self,
        invite: OpenInvite,
        key: SigningKey,
        owner: SigningKey | None,
        genesis: bytes,
        chain: tuple[bytes, ...],
        *,
        entropy: Entropy,
        owners: Collection[OwnerId] = (),
    ) -> None:
        self.invite = invite
        self._key = key
        self._owner = owner
        self._genesis = genesis
        self._chain = chain
        self._entropy = entropy
        self._owners = owners
        self.exchange: JoinKeys | None = None
        self.request: JoinRequest | None = None

    def accept_untrusted(self, hello: bytes, *, now_s: int) -> bytes:
        """Check the joining machine's first message (J1); returns this side's ephemeral key (J2).

        Raises:
            PeerFault: The message was not made with the invite's secret.
            BadInvite: The invite has expired or was used.
        """
        body = self.invite.body
        if invite_of_untrusted(hello) != body.invite or not same(_mac(body.seed, hello[:-16]), hello[-16:]):
            raise PeerFault("the request to join does not prove that the machine has the invite")
        if now_s > body.expires_s:
            raise BadInvite("this invite has expired", reason="expired", hint="make a new one: hivemesh invite")
        if self.invite.uses_left < 1:
            raise BadInvite("this invite was already used", reason="used", hint="make a new one: hivemesh invite")
        public, secret = exchange_keypair(self._entropy)
        self.exchange = JoinKeys(body.seed, secret, hello[20:52], hello, public)
        return public

    def offer_untrusted(self, sealed: bytes) -> tuple[bytes, JoinRequest]:
        """Check the request to join (J3); returns the offer with this machine's certificates (J4).

        Raises:
            PeerFault: The new machine does not prove its key or, if it needs one, its owner's key.
        """
        assert self.exchange is not None
        mesh = MeshId(self.invite.body.mesh)
        before = self.exchange.transcript
        plain = self.exchange.unseal_untrusted("join request", sealed)
        request = decode_untrusted(JoinRequest, plain, bytes_max=JOIN_MESSAGE_BYTES_MAX)
        if not verify(request.public_key, Context.JOIN_INITIATOR, mesh, before, request.signature):
            raise PeerFault("the joining machine does not hold the key it sent")
        self._check_owner(request)
        self.request = request
        signature = self._key.sign(Context.JOIN_RESPONDER, mesh, self.exchange.transcript)
        return self.exchange.seal("join offer", encode(JoinOffer(self._genesis, self._chain, signature))), request

    def certificate_untrusted(self, sealed: bytes, *, now_s: int) -> bytes:
        """Check that the joining machine confirmed (J5), and sign its certificate.

        The caller must store it and spend one use in one transaction.

        Raises:
            PeerFault: The message is not a J5.
        """
        assert self.exchange is not None
        self.exchange.unseal_untrusted("join confirmation", sealed)
        assert self.request is not None
        body, request = self.invite.body, self.request
        mesh, lineage = MeshId(body.mesh), node_id(request.public_key)
        if request.owner_key is not None:
            owner_key, owner_signature = request.owner_key, request.owner_signature
        else:
            assert self._owner is not None, "invites for own machines are created only where the owner's key is"
            owner_key = self._owner.public
            owner_signature = sign_owner(self._owner, mesh, lineage, request.public_key)
        certificate = CertificateBody(
            request.public_key,
            owner_key,
            lineage,
            clean_name(request.name),
            clean_name(body.owner_name, fallback="somebody"),
            body.roles,
            node_id(self._key.public),
            self._entropy(8),
            now_s,
            now_s + (body.life_s or LIFE_S),
            body.invite,
        )
        return issue(self._key, mesh, certificate, owner_signature)

    def _check_owner(self, request: JoinRequest) -> None:
        """Check that the new machine sent an owner key exactly if the invite is for another person, and that it proves
        that key.
        """
        if self.invite.body.mine != (request.owner_key is None):
            raise PeerFault("the joining machine's owner does not match the invite")
        if request.owner_key is not None:
            lineage = node_id(request.public_key)
            signature = request.owner_signature or b""
            if not verify(
                request.owner_key, Context.OWNER, MeshId(self.invite.body.mesh), lineage + request.public_key, signature
            ):
                raise PeerFault("the joining machine does not hold the owner key it sent")
            if owner_id(request.owner_key) in self._owners:
                raise PeerFault(
                    "the joining machine uses the key of an owner who already has machines in this mesh; "
                    "the key may be stolen"
                )

    def grant(self, grant: JoinGrant) -> bytes:
        """Make the last message (J6), with the new machine's certificate and keys. The certificate must have been
        stored durably before.
        """
        assert self.exchange is not None
        return self.exchange.seal("join grant", encode(grant))


def _admitted_untrusted(wires: tuple[bytes, ...], genesis: Genesis, mesh: MeshId, now_ms: int) -> tuple[Record, ...]:
    """Admit the control records received, certificates first, so that authors are known before their other records."""
    parsed = [record for record in map(parse_untrusted, wires) if record.kind in (CERTIFICATE, EPOCH, EXPULSION)]
    parsed.sort(key=lambda r: (r.kind != CERTIFICATE, r.author != node_id(genesis.root_key), r.order))
    admitted: list[Record] = []
    members = Members(genesis, mesh)
    for record in parsed:
        # The new machine's clock may be wrong by days, so records that the issuer has are never held back as too far in
        # the future.
        at_ms = max(now_ms, version_ms(record.version))
        verdict = admit(record, mesh=mesh, author_of=members.author, bodies=BODIES, now_ms=at_ms)
        if verdict is Verdict.ADMIT:
            admitted.append(record)
            if record.kind == CERTIFICATE:
                members = Members(genesis, mesh, admitted)
    return tuple(admitted)


def _committed(gates: tuple[bytes, ...], records: tuple[Record, ...]) -> None:
    """Check that every network key received matches a commitment signed by an admin."""
    commitments = {
        decode_untrusted(EpochBody, record.body, bytes_max=128).commitment
        for record in records
        if record.kind == EPOCH and record.body
    }
    if not gates or any(network_key_commitment(gate) not in commitments for gate in gates):
        raise PeerFault("the other machine sent a network key that no admin has committed to")


def refusal_of(word: bytes) -> BadInvite:
    """Convert a refusal message from the issuer into an error."""
    reason, message = REFUSALS[word]
    return BadInvite(message, reason=reason, hint="ask the person who made it for a new one")
