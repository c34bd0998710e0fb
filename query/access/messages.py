"""Grants and revocations as records of the mesh, so that the owner's other machines can list and revoke grants.

The mesh decides who may publish such a record about which machine, and stores its content as bytes; the record kinds
are 6 and 7 (docs/internals/protocol.md, section 3). Only the machine that a grant names answers questions for it, from
its own register, and the host to which that machine has published the project.

A record's key is the grant's id. A revocation whose key ends in ``lost`` reports a grant that was lost in a restore,
and is withdrawn if the grant comes back. One whose key ends in ``rotation`` replaces the grant's secret, and takes
effect only on the machine that wrote it.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Id16, Id32, Range, Size, added_later, decode_or_none
from mesh.base.names import GRANT_ID_BYTES, PROJECT_BYTES_MAX

GRANTS_MAX = 256
"""Active grants at one time; a further one is refused until one is revoked or expires."""
LABEL_BYTES_MAX = 80
"""Bytes of a grant's label; a longer one is refused."""
REASON_BYTES_MAX = 120
"""Bytes of the reason for a revocation; the rest is cut off."""
SCOPE_BYTES_MAX = 16
"""Bytes of the name of a scope; a record with a longer one is invalid."""
SCOPES_MAX = 4
"""Scopes of one grant; a record with more is invalid."""
EXPIRES_S_MAX = 1 << 36
"""Latest expiry time of a grant, in seconds since 1970; a record with a later one is invalid."""
RATE_PER_MIN_MAX = 6_000
"""Questions per minute that a grant can allow; a higher ``--rate`` is a usage error."""
PER_DAY_MAX = 1_000_000
"""Questions per day that a grant can allow; a higher ``--per-day`` is a usage error."""
CONTENT_BYTES_MAX = 450
"""Bytes of an encoded grant or revocation record."""


_GrantId = Annotated[bytes, Size(GRANT_ID_BYTES, GRANT_ID_BYTES)]
_TimeMs = Annotated[int, Range(0, EXPIRES_S_MAX * 1000)]
_Scopes = Annotated[tuple[Annotated[str, Size(1, SCOPE_BYTES_MAX)], ...], Count(SCOPES_MAX)]


@dataclass(frozen=True, slots=True)
class GrantBody:
    """Record that shows a grant to the owner's other machines.

    Attributes:
        grant: Id of the grant.
        hash: Keyed hash of the secret. The key stays on the serving machine, so the hash is useless elsewhere.
        project: The project that the grant opens.
        scopes: The operations it allows.
        expires_s: Time of expiry, in seconds since 1970.
        rate_per_min: Questions allowed per minute.
        per_day: Questions allowed per UTC day.
        serve_at: Id of the machine that answers the questions.
        label: The owner's name for the grant.
        parent: Id of the grant that it was derived from, or empty.
        sealed: Project and label, encrypted for the owner's machines; their own fields are then placeholders.
    """

    grant: _GrantId
    hash: Id32
    project: Annotated[str, Size(1, PROJECT_BYTES_MAX)]
    scopes: _Scopes
    expires_s: Annotated[int, Range(0, EXPIRES_S_MAX)]
    rate_per_min: Annotated[int, Range(1, RATE_PER_MIN_MAX)]
    per_day: Annotated[int, Range(1, PER_DAY_MAX)]
    serve_at: Id16
    label: Annotated[str, Size(0, LABEL_BYTES_MAX)]
    parent: Annotated[bytes, Size(0, GRANT_ID_BYTES)] = added_later(b"")
    sealed: Annotated[bytes, Size(0, 256)] = added_later(b"")


@dataclass(frozen=True, slots=True)
class RevocationBody:
    """Record that revokes a grant; it applies as soon as it is received, without regard to clocks.

    Attributes:
        grant: Id of the grant.
        reason: Reason for the revocation, for the owner only.
    """

    grant: _GrantId
    reason: Annotated[str, Size(0, REASON_BYTES_MAX)] = ""


@dataclass(frozen=True, slots=True)
class RotationBody:
    """Record that revokes the earlier secrets of a grant; it has the record kind of a revocation.

    Its second field is a number, so versions without rotation cannot mistake it for the revocation of the grant.

    Attributes:
        rotated_ms: Time of the rotation; of two rotations the later one applies.
        hash: Keyed hash of the new secret.
        previous_hash: Keyed hash of the secret before it.
        overlap_ends_ms: Time until which the previous secret is accepted too; 0 for not at all.
    """

    grant: _GrantId
    rotated_ms: Annotated[int, Range(1, EXPIRES_S_MAX * 1000)]
    hash: Id32
    previous_hash: Id32
    overlap_ends_ms: _TimeMs


@dataclass(frozen=True, slots=True)
class GrantCopy:
    """A grant as the host of a published index gets it: without its label, and with verifiers for keyed hashes."""

    grant: _GrantId
    scopes: _Scopes
    created_ms: _TimeMs
    expires_ms: _TimeMs
    rate_per_min: Annotated[int, Range(1, RATE_PER_MIN_MAX)]
    per_day: Annotated[int, Range(1, PER_DAY_MAX)]
    parent: Annotated[bytes, Size(0, GRANT_ID_BYTES)]
    verifier: Id32
    previous_verifier: Id32
    rotated_ms: _TimeMs
    overlap_ends_ms: _TimeMs


@dataclass(frozen=True, slots=True)
class GrantCopies:
    """All grants of a published project that are not revoked."""

    grants: Annotated[tuple[GrantCopy, ...], Count(GRANTS_MAX)]


Ending = RevocationBody | RotationBody
"""A record that ends a token."""


def ending_from_untrusted(content: bytes) -> Ending | None:
    """Decode a revocation or a rotation; None for anything else."""
    revocation = decode_or_none(RevocationBody, content, bytes_max=CONTENT_BYTES_MAX)
    return revocation or decode_or_none(RotationBody, content, bytes_max=CONTENT_BYTES_MAX)
