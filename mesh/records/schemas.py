"""Body schemas of all record kinds, checked before a record is stored.

Kinds that belong to ``node``, ``hive`` and ``query`` use one of two envelopes, so that the mesh can
check rights without knowing the content: *sealed* (only the owner's machines can read it) and *about*
(names the machine it concerns).

The record key of a certificate is the certified node id, and that of an expulsion the expelled machine id. An expulsion
lists the hashes of the certificates that the machine issued and that stay valid. The key of an epoch is the first 16
bytes of its commitment.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Id16, Malformed, Range, Size, decode_untrusted
from mesh.base.crypto import SEAL_OVERHEAD_BYTES
from mesh.base.names import NodeId, node_id
from mesh.records import kinds
from mesh.records.certificates import EpochBody, Expulsion, LeavingBody, open_untrusted
from mesh.records.clone_proof import read_proof_untrusted
from mesh.records.presence import Presence
from mesh.records.record import BodyCheck
from mesh.records.rotation import ROTATION_BYTES_MAX, SUCCESSION_BYTES_MAX, RotationBody, SuccessionBody

SEALED_PLAIN_BYTES_MAX = 2048
"""The largest content of an encrypted record body, in bytes; more is refused (`limit`)."""
ABOUT_BYTES_MAX = 450
"""The largest content of a grant or a revocation, in bytes."""


@dataclass(frozen=True, slots=True)
class SealedBody:
    """An encrypted body, which only the machines of one owner, or one machine, can read.

    Attributes:
        epoch: Version of the owner's group key that it is encrypted with.
    """

    epoch: Annotated[int, Range(0, 65535)]
    sealed: Annotated[bytes, Size(SEAL_OVERHEAD_BYTES, SEALED_PLAIN_BYTES_MAX + SEAL_OVERHEAD_BYTES)]


@dataclass(frozen=True, slots=True)
class AboutBody:
    """A body that concerns another machine, such as the one that serves a grant.

    Attributes:
        node: The machine concerned.
        content: Opaque bytes, defined by the package that owns the record kind.
    """

    node: Id16
    content: Annotated[bytes, Size(0, ABOUT_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class ForgottenBody:
    """The body of a forgotten machine's record; the record key is the machine's id.

    Attributes:
        at_ms: When the user removed it from the lists, in ms since 1970.
    """

    at_ms: Annotated[int, Range(0, 1 << 48)]


def _certificate(key: bytes, body: bytes) -> NodeId:
    _, content = open_untrusted(body)
    if key != node_id(content.public_key):
        raise Malformed("the record key of a certificate must be the id of the machine it certifies")
    return NodeId(content.lineage)


def _epoch(key: bytes, body: bytes) -> None:
    decode_untrusted(EpochBody, body, bytes_max=128)


def _leaving(key: bytes, body: bytes) -> None:
    decode_untrusted(LeavingBody, body, bytes_max=64)
    if key:
        raise Malformed("the record key must be empty where a machine states that it left")


def _expulsion(key: bytes, body: bytes) -> NodeId:
    lineage = decode_untrusted(Expulsion, body, bytes_max=2048).lineage
    if key != lineage:
        raise Malformed("the record key of an expulsion must be the machine id that it expels")
    return NodeId(lineage)


def _rotation(key: bytes, body: bytes) -> None:
    if key != node_id(decode_untrusted(RotationBody, body, bytes_max=ROTATION_BYTES_MAX).new_key):
        raise Malformed("the record key of a key rotation must be the id of the machine's new key")


def _succession(key: bytes, body: bytes) -> None:
    if key != node_id(decode_untrusted(SuccessionBody, body, bytes_max=SUCCESSION_BYTES_MAX).new_key):
        raise Malformed("the record key of a key rotation request must be the id of the machine's new key")


def _copy_proof(key: bytes, body: bytes) -> None:
    """Check the structure of a clone proof, not its signatures.

    Whoever uses the proof verifies the two signatures inside; its author need not be trusted.
    """
    if key != node_id(read_proof_untrusted(body).public_key):
        raise Malformed("the record key of a clone proof must be the id of the cloned machine")


def _presence(key: bytes, body: bytes) -> None:
    decode_untrusted(Presence, body, bytes_max=1024)
    if key:
        raise Malformed("the record key of a presence must be empty")


def _sealed(key: bytes, body: bytes) -> None:
    decode_untrusted(SealedBody, body, bytes_max=SEALED_PLAIN_BYTES_MAX + 128)


def _about(key: bytes, body: bytes) -> NodeId:
    return NodeId(decode_untrusted(AboutBody, body, bytes_max=512).node)


def _forgotten(key: bytes, body: bytes) -> None:
    decode_untrusted(ForgottenBody, body, bytes_max=32)
    if len(key) != 16:
        raise Malformed("the record key of a forgotten machine must be its id")


BODIES: dict[int, BodyCheck] = {
    kinds.CERTIFICATE: _certificate,
    kinds.EPOCH: _epoch,
    kinds.EXPULSION: _expulsion,
    kinds.ROTATION: _rotation,
    kinds.GRANT: _about,
    kinds.GRANT_REVOCATION: _about,
    kinds.COPY_PROOF: _copy_proof,
    kinds.FLEET_EPOCH: _epoch,
    kinds.LEAVING: _leaving,
    kinds.SUCCESSION: _succession,
    kinds.PRESENCE: _presence,
    kinds.SESSION: _sealed,
    kinds.WAITING: _sealed,
    kinds.LESSON: _sealed,
    kinds.ACCEPTANCE: _sealed,
    kinds.FORGOTTEN: _forgotten,
    kinds.LAST_LOOK: _sealed,
    kinds.HOLD: _sealed,
    kinds.SPEND: _sealed,
    kinds.QUOTA: _sealed,
    kinds.KEEPER: _sealed,
    kinds.INTRODUCTION: _sealed,
    kinds.TERMINAL: _sealed,
    kinds.CHECKOUT: _sealed,
    kinds.TERMINAL_ACCESS: _sealed,
    kinds.AUDIT_HEAD: _sealed,
}
