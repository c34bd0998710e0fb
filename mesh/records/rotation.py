"""Key rotation of a machine, in three steps: request, certificate for the new key, end of the old key.

The *request* (a succession record) is signed by both keys and reaches every admin; it changes nothing by itself. An
admin *approves* it with a certificate for the new key with the same lineage; from then on both keys can open links.
The *end* (a rotation record) is signed by a machine that has that certificate, with both keys: somebody who stole
the old key cannot sign for the new one. It names the last version that the old key used and, for an admin, the
issued certificates that stay valid.

Both records have the new node id as their key. In a succession the new key signs ``old key | new key``, and in a
rotation ``old key | new key | until as 8 bytes | hashes``. Later records of the old key are rejected, except final
kinds, certificates and epochs.
"""

from __future__ import annotations

import functools
from dataclasses import dataclass, replace
from typing import Annotated, TypeVar

from mesh.base.clock import VERSION_MAX
from mesh.base.codec import Count, Key32, Range, Signature, decode_or_none
from mesh.base.crypto import Context, SigningKey, verify
from mesh.base.names import MeshId, NodeId, node_id
from mesh.records.certificates import KEEP_MAX, LIFE_S, Certified, issue, open_untrusted
from mesh.records.kinds import DAY_MS

ASKED_MS_MAX = 7 * DAY_MS
"""Time after its arrival for which a key rotation request is shown; a new request renews it."""
ROTATIONS_CACHED_MAX = 1024
"""Maximum number of verified requests and rotations that are cached, so that signatures are not checked again;
the least recently used goes."""
SUCCESSION_BYTES_MAX = 512
"""The largest body of a key rotation request, in bytes; a longer one is malformed and not stored."""
ROTATION_BYTES_MAX = 2048
"""The largest body of a key rotation, in bytes; a longer one is malformed and not stored."""


@dataclass(frozen=True, slots=True)
class SuccessionBody:
    """A key rotation request: a new key, to replace the machine's old one. Both keys sign it.

    Attributes:
        owner_signature: The owner's signature of the new key, if the owner's key is on this machine.
    """

    old_key: Key32
    new_key: Key32
    new_signature: Signature
    owner_signature: Signature | None


@dataclass(frozen=True, slots=True)
class RotationBody:
    """A completed key rotation: the old key is no longer valid. Both keys sign it.

    Attributes:
        until: The greatest version the old key used; later records under it do not count.
        keep: Hashes of the certificates issued with the old key that stay valid.
    """

    old_key: Key32
    new_key: Key32
    until: Annotated[int, Range(1, VERSION_MAX)]
    keep: Annotated[tuple[Key32, ...], Count(KEEP_MAX)]
    new_signature: Signature


def ask(old: SigningKey, new: SigningKey, mesh: MeshId, owner_signature: bytes | None) -> SuccessionBody:
    """Create a machine's request to replace its old key by a new one.

    Args:
        old: The current key, which also signs the record.
        new: The new key.
        mesh: The mesh.
        owner_signature: From ``sign_owner`` for the new key, or None where the owner's key is on another machine.
    """
    signature = new.sign(Context.SUCCESSION, mesh, old.public + new.public)
    return SuccessionBody(old.public, new.public, signature, owner_signature)


def end(old: SigningKey, new: SigningKey, mesh: MeshId, *, until: int, keep: tuple[bytes, ...]) -> RotationBody:
    """Create the statement with which a machine ends its old key, after the new one was certified.

    Args:
        old: The old key, which also signs the record.
        new: The key that replaces it.
        mesh: The mesh.
        until: At least the greatest version the old key used.
        keep: Hashes of the certificates it issued that stay valid, at most KEEP_MAX.
    """
    signature = new.sign(Context.ROTATION, mesh, _ended(old.public, new.public, until, keep))
    return RotationBody(old.public, new.public, until, keep, signature)


BodyT = TypeVar("BodyT", SuccessionBody, RotationBody)


def _ended(old_key: bytes, new_key: bytes, until: int, keep: tuple[bytes, ...]) -> bytes:
    """Build the bytes that the new key signs to end the old one."""
    return old_key + new_key + until.to_bytes(8, "big") + b"".join(keep)


def _parse_body(author: NodeId, body_class: type[BodyT], body: bytes, bytes_max: int) -> BodyT | None:
    """Parse a body in which an author names its own key and a different new one; None where it is invalid."""
    parsed = decode_or_none(body_class, body, bytes_max=bytes_max)
    return parsed if parsed and node_id(parsed.old_key) == author and parsed.new_key != parsed.old_key else None


@functools.lru_cache(maxsize=ROTATIONS_CACHED_MAX)
def asked_by(author: NodeId, body: bytes, mesh: MeshId) -> SuccessionBody | None:
    """Parse a key rotation request and verify that both keys signed it; None where it is invalid.

    Args:
        author: The record's author; the record's own signature was verified before.
        body: Untrusted bytes.
        mesh: The mesh.
    """
    parsed = _parse_body(author, SuccessionBody, body, SUCCESSION_BYTES_MAX)
    if parsed is None or not verify(
        parsed.new_key, Context.SUCCESSION, mesh, parsed.old_key + parsed.new_key, parsed.new_signature
    ):
        return None
    return parsed


@functools.lru_cache(maxsize=ROTATIONS_CACHED_MAX)
def ended_by(author: NodeId, body: bytes, mesh: MeshId) -> RotationBody | None:
    """Parse a key rotation and verify that both keys signed it; None where it is invalid.

    Args:
        author: The record's author; the record's own signature was verified before.
        body: Untrusted bytes.
        mesh: The mesh.
    """
    parsed = _parse_body(author, RotationBody, body, ROTATION_BYTES_MAX)
    if parsed is None or not verify(
        parsed.new_key,
        Context.ROTATION,
        mesh,
        _ended(parsed.old_key, parsed.new_key, parsed.until, parsed.keep),
        parsed.new_signature,
    ):
        return None
    return parsed


def owner_signature_of(parsed: SuccessionBody, old: Certified, mesh: MeshId) -> bytes | None:
    """Return the owner's signature of the new key from a request; None where it is missing or not valid."""
    body, signature = open_untrusted(old.wire)[1], parsed.owner_signature
    if signature is None or not verify(body.owner_key, Context.OWNER, mesh, body.lineage + parsed.new_key, signature):
        return None
    return signature


def successor(
    old: Certified,
    new_key: bytes,
    owner_signature: bytes | None,
    issuer: SigningKey,
    mesh: MeshId,
    *,
    serial: bytes,
    now_s: int,
) -> bytes:
    """Issue the certificate of a machine's new key: same machine id, name, owner and roles.

    An ephemeral machine's certificate keeps its expiry, and an admin's has none. The invite is left
    out, since it was not used again.

    Args:
        old: The certificate of the key that is replaced.
        new_key: The new public key.
        owner_signature: The owner's signature of the new key; None where the owner was not
            proven for the old key either.
        issuer: An admin's key, or the root's.
        mesh: The mesh.
        serial: 8 unpredictable bytes.
        now_s: Wall clock.
    """
    body = open_untrusted(old.wire)[1]
    end_s = body.not_after_s
    if end_s is not None and end_s - body.not_before_s >= LIFE_S:
        end_s = now_s + LIFE_S
    fresh = replace(
        body,
        public_key=new_key,
        issuer=node_id(issuer.public),
        serial=serial,
        not_before_s=now_s,
        not_after_s=end_s,
        invite=None,
    )
    return issue(issuer, mesh, fresh, owner_signature)


def possible_ms(rotated_ms: int | None, now_ms: int) -> int | None:
    """Return when a machine may rotate its key again, in ms since 1970; None for now.

    Args:
        rotated_ms: When it got its current key, as far as known here. A time in the future comes
            from a wrong clock and is ignored.
        now_ms: Wall clock.
    """
    if rotated_ms is None or not 0 <= now_ms - rotated_ms < DAY_MS:
        return None
    return rotated_ms + DAY_MS
