"""Signed statements about membership: genesis, certificates, expulsions and key commitments.

``mesh.records.members`` computes the list of members from them. ``owner`` is the hash of a person's public key, and
counts only where that key signed for this machine: an admin cannot claim that a machine belongs to another person.
"""

from __future__ import annotations

import functools
from dataclasses import dataclass, replace
from typing import Annotated

from mesh.base.codec import (
    Count,
    Id16,
    Key32,
    Malformed,
    Range,
    Signature,
    Size,
    decode_or_none,
    decode_untrusted,
    encode,
)
from mesh.base.crypto import Context, SigningKey, content_id, verify
from mesh.base.names import MeshId, NodeId, OwnerId, clean_name, node_id, owner_id
from mesh.records.kinds import ROLES_ALL, Role

CERTIFICATE_BYTES_MAX = 1024
"""The largest certificate, in bytes; a longer one is malformed and refused."""
CERTIFICATES_CACHED_MAX = 16_384
"""Maximum number of verified certificates that are cached, so that their signatures are not checked again;
the least recently used goes. In a mesh with more, every change of its members checks all of them again."""
KEEP_MAX = 48
"""Maximum number of certificates issued by an admin that can stay valid when the admin is expelled or rotates its key;
more are refused (`limit`)."""
RENEW_GRACE_S = 30 * 86_400
"""Time after its expiry in which a certificate is still renewed automatically; later the machine needs a new invite."""
LIFE_S = 90 * 86_400
"""Validity of a certificate. After two thirds of that time any admin machine renews it over a link. A machine whose
certificate has expired can sync control records only."""

Seconds = Annotated[int, Range(0, 1 << 40)]


@dataclass(frozen=True, slots=True)
class Genesis:
    """The founding statement of a mesh; its hash is the mesh's id."""

    root_key: Key32
    admin_key: Key32
    created_s: Seconds
    nonce: Id16


@dataclass(frozen=True, slots=True)
class CertificateBody:
    """The signed part of a certificate: what an admin (or the root) states about one machine.

    Attributes:
        lineage: Id of the machine's first key, which stays the same when the key is rotated.
        not_after_s: None only for admins: their certificates do not expire, and the root expels them.
        invite: The invite it was issued for, so that an issuer restored from a backup can count the invite's uses.
    """

    public_key: Key32
    owner_key: Key32
    lineage: Id16
    name: Annotated[str, Size(1, 63)]
    owner_name: Annotated[str, Size(1, 63)]
    roles: Annotated[int, Range(1, ROLES_ALL)]
    issuer: Id16
    serial: Annotated[bytes, Size(8, 8)]
    not_before_s: Seconds
    not_after_s: Seconds | None
    invite: Id16 | None


@dataclass(frozen=True, slots=True)
class SignedCertificate:
    """An encoded certificate: the signed body, the issuer's signature and the owner's."""

    body: Annotated[bytes, Size(1, 700)]
    signature: Signature
    owner_signature: Signature | None


@dataclass(frozen=True, slots=True)
class Expulsion:
    """An admin's or the root's statement that a machine is excluded for ever, whatever key it uses.

    Attributes:
        keep: Hashes of the certificates issued by the expelled machine that stay valid.
    """

    lineage: Id16
    keep: Annotated[tuple[Key32, ...], Count(KEEP_MAX)]


@dataclass(frozen=True, slots=True)
class EpochBody:
    """A commitment to a network key or to an owner's group key; members accept only keys that match a commitment."""

    commitment: Key32


@dataclass(frozen=True, slots=True)
class LeavingBody:
    """A machine's own statement that it has left the mesh. The machine also deletes its key, so this cannot
    be undone.
    """

    at_s: Seconds


@dataclass(frozen=True, slots=True)
class Certified:
    """The content of a certificate whose signature and chain are valid.

    Attributes:
        owner_proven: True if the owner's key signed for this machine; if not, ``owner`` is
            an id that no other machine has.
        fingerprint: BLAKE2b-256 of the encoded certificate.
    """

    node: NodeId
    public_key: bytes
    owner: OwnerId
    owner_proven: bool
    owner_name: str
    name: str
    roles: Role
    lineage: bytes
    issuer: bytes
    serial: bytes
    not_before_s: int
    not_after_s: int | None
    invite: bytes | None
    fingerprint: bytes
    wire: bytes


def mesh_id(genesis: bytes) -> MeshId:
    """Derive a mesh's id from its encoded genesis."""
    return MeshId(content_id(genesis, size=16))


def sign_owner(owner_key: SigningKey, mesh: MeshId, lineage: bytes, public_key: bytes) -> bytes:
    """Sign, with the owner's key, that a machine belongs to this owner."""
    return owner_key.sign(Context.OWNER, mesh, lineage + public_key)


def issue(issuer: SigningKey, mesh: MeshId, body: CertificateBody, owner_signature: bytes | None) -> bytes:
    """Sign a certificate.

    Args:
        issuer: The root's or an admin's key; ``body.issuer`` must be its id.
        mesh: The mesh.
        body: The content to sign.
        owner_signature: From :func:`sign_owner`, or None where the owner did not sign.

    Returns:
        The encoded certificate.
    """
    assert body.issuer == node_id(issuer.public)
    body_bytes = encode(body)
    return encode(SignedCertificate(body_bytes, issuer.sign(Context.CERTIFICATE, mesh, body_bytes), owner_signature))


def renewal(wire: bytes, issuer: SigningKey, mesh: MeshId, *, serial: bytes, now_s: int) -> bytes:
    """Renew a machine's certificate: same key, machine id, owner and roles, valid for another ``LIFE_S``.

    Args:
        wire: Its current certificate, already verified.
        issuer: An admin's key.
        mesh: The mesh.
        serial: 8 unpredictable bytes.
        now_s: Start of the new validity.
    """
    signed, body = open_untrusted(wire)
    fresh = replace(body, issuer=node_id(issuer.public), serial=serial, not_before_s=now_s, not_after_s=now_s + LIFE_S)
    return issue(issuer, mesh, fresh, signed.owner_signature)


@functools.lru_cache(maxsize=CERTIFICATES_CACHED_MAX)
def open_untrusted(wire: bytes) -> tuple[SignedCertificate, CertificateBody]:
    """Parse a certificate without checking its signatures.

    Raises:
        Malformed: The bytes are not a certificate.
    """
    signed = decode_untrusted(SignedCertificate, wire, bytes_max=CERTIFICATE_BYTES_MAX)
    return signed, decode_untrusted(CertificateBody, signed.body, bytes_max=700)


def certificate_body_untrusted(wire: bytes) -> CertificateBody | None:
    """Parse a certificate's body without checking its signatures; None where it is invalid."""
    try:
        return open_untrusted(wire)[1]
    except Malformed:
        return None


def nobody(node: NodeId) -> OwnerId:
    """Make an owner id that only this machine has, for a machine whose owner is not proven."""
    return OwnerId(content_id(b"unproven owner" + node, size=16))


@functools.lru_cache(maxsize=CERTIFICATES_CACHED_MAX)
def certified_by(wire: bytes, issuer_key: bytes, mesh: MeshId) -> Certified | None:
    """Verify a certificate's signatures; None where the issuer's is not valid.

    The result is cached, since every evaluation of the membership records checks every certificate again.
    """
    signed, body = open_untrusted(wire)
    if not verify(issuer_key, Context.CERTIFICATE, mesh, signed.body, signed.signature):
        return None
    node = node_id(body.public_key)
    proven = signed.owner_signature is not None and verify(
        body.owner_key, Context.OWNER, mesh, body.lineage + body.public_key, signed.owner_signature
    )
    owner = owner_id(body.owner_key) if proven else nobody(node)
    return Certified(
        node,
        body.public_key,
        owner,
        proven,
        clean_name(body.owner_name),
        clean_name(body.name),
        Role(body.roles),
        body.lineage,
        body.issuer,
        body.serial,
        body.not_before_s,
        body.not_after_s,
        body.invite,
        content_id(wire),
        wire,
    )


def read_epoch(body: bytes) -> bytes | None:
    """Parse the body of a key commitment; None where it is invalid."""
    epoch = decode_or_none(EpochBody, body, bytes_max=128)
    return None if epoch is None else epoch.commitment


def read_expulsion(body: bytes) -> Expulsion | None:
    """Parse an expulsion's body; None where it is invalid."""
    return decode_or_none(Expulsion, body, bytes_max=2048)


def found(
    *, root: SigningKey, owner: SigningKey, node: SigningKey, name: str, owner_name: str, now_s: int, nonce: bytes
) -> tuple[bytes, bytes]:
    """Create a new mesh with one machine: its founding statement and that machine's certificate.

    Args:
        root: The mesh's new root key.
        owner: The founder's own key.
        node: This machine's key; it becomes the first admin.
        name: The machine's display name.
        owner_name: The person's display name.
        now_s: Wall clock.
        nonce: 24 unpredictable bytes: 16 for the genesis, 8 for the serial.

    Returns:
        The encoded genesis, and this machine's certificate, signed by the root and countersigned by the owner.
    """
    genesis = encode(Genesis(root.public, node.public, now_s, nonce[:16]))
    mesh = mesh_id(genesis)
    me = node_id(node.public)
    roles = Role.MEMBER | Role.WORKER | Role.RELAY | Role.ADMIN
    body = CertificateBody(
        node.public,
        owner.public,
        me,
        name,
        owner_name,
        int(roles),
        node_id(root.public),
        nonce[16:24],
        now_s,
        None,
        None,
    )
    return genesis, issue(root, mesh, body, sign_owner(owner, mesh, me, node.public))
