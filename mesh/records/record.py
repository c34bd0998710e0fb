"""Records: signed entries that only their author can replace. Functions to sign, parse, admit and expire them.

A record is ``head || signature``. Its id is the hash of the head alone, since one author can make several valid
signatures of the same bytes. The merge keeps the greatest (version, id) per (author, kind, key), and of those
the greatest ``quota`` per (author, kind). It is associative, commutative and idempotent
(tests/unit/mesh/records/test_record.py), so all machines reach the same state. An empty body is a tombstone,
and counts like any other value. A record's expiry depends only on its version and kind, so a newer version
always outlives the one it replaced.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from typing import Annotated

from mesh.base.clock import FUTURE_MS_MAX, VERSION_MAX, version_ms
from mesh.base.codec import Id16, Malformed, Range, Size, decode_untrusted, encode
from mesh.base.crypto import SIGNATURE_BYTES, Context, SigningKey, content_id, verify
from mesh.base.errors import MeshError
from mesh.base.names import MeshId, NodeId, OwnerId, node_id
from mesh.records.kinds import (
    CERTIFICATE,
    EPOCH,
    EXPULSION,
    KINDS,
    SKEW_MS,
    KindRule,
    Role,
    Subject,
    may_author,
    rule_of,
)

BODY_BYTES_MAX = 3072
"""The largest body that the record format allows; each kind has its own, smaller limit."""
RECORD_BYTES_MAX = BODY_BYTES_MAX + 256
"""The largest record, in bytes; a longer one is malformed and not stored."""
KEPT_IF_EXPELLED = (CERTIFICATE, EPOCH, EXPULSION)
"""Kinds that are stored from expelled authors too. :class:`~mesh.records.members.Members` decides which of those
records count, and needs the same set of them on every machine."""


@dataclass(frozen=True, slots=True)
class Head:
    """The signed part of a record."""

    kind: Annotated[int, Range(0, 65535)]
    author: Id16
    key: Annotated[bytes, Size(0, 32)]
    version: Annotated[int, Range(1, VERSION_MAX)]
    body: Annotated[bytes, Size(0, BODY_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class Record:
    """A parsed record with its original bytes. A later record of the same author, kind and key replaces it.

    Attributes:
        wire: ``head || signature``, exactly as sent.
        record_id: 32 bytes, the hash of the head.
    """

    kind: int
    author: NodeId
    key: bytes
    version: int
    body: bytes
    record_id: bytes
    wire: bytes

    @property
    def order(self) -> tuple[int, bytes]:
        """Sort key for records of the same author, kind and key: the greatest one replaces the others."""
        return self.version, self.record_id

    @property
    def register(self) -> tuple[bytes, int, bytes]:
        """Author, kind and key: of all records that agree in these three, only the newest counts."""
        return self.author, self.kind, self.key

    def is_signed_by(self, public_key: bytes, mesh: MeshId) -> bool:
        """Check the signature."""
        return verify(public_key, Context.RECORD, mesh, self.wire[:-SIGNATURE_BYTES], self.wire[-SIGNATURE_BYTES:])


def _record(head: Head, head_bytes: bytes, signature: bytes) -> Record:
    return Record(
        head.kind,
        NodeId(head.author),
        head.key,
        head.version,
        head.body,
        content_id(head_bytes),
        head_bytes + signature,
    )


def make(key: SigningKey, mesh: MeshId, kind: int, register_key: bytes, version: int, body: bytes) -> Record:
    """Sign a record; it replaces the author's earlier record of the same kind and key.

    Args:
        key: The author's signing key.
        mesh: The mesh that the record is valid in.
        kind: Number of a record kind.
        register_key: At most 32 bytes.
        version: Greater than every version this author ever used.
        body: At most as many bytes as the kind allows; empty for a tombstone.

    Returns:
        The record.
    """
    head = Head(kind, node_id(key.public), register_key, version, body)
    head_bytes = encode(head)
    return _record(head, head_bytes, key.sign(Context.RECORD, mesh, head_bytes))


def parse_untrusted(wire: bytes) -> Record:
    """Parse a record. Its signature and its author's rights are not checked here but by :func:`admit`.

    Args:
        wire: Untrusted bytes.

    Returns:
        The parsed record, not authenticated yet.

    Raises:
        Malformed: The bytes are not a record.
    """
    if len(wire) > RECORD_BYTES_MAX:
        raise Malformed("a record is too large")
    if len(wire) <= SIGNATURE_BYTES:
        raise Malformed("a record is too short")
    head_bytes, signature = wire[:-SIGNATURE_BYTES], wire[-SIGNATURE_BYTES:]
    head = decode_untrusted(Head, head_bytes, bytes_max=RECORD_BYTES_MAX)
    return _record(head, head_bytes, signature)


def readable_records(wires: Iterable[bytes]) -> list[Record]:
    """Parse records, and leave out the malformed ones. No signature is checked."""
    found = []
    for wire in wires:
        with suppress(Malformed):
            found.append(parse_untrusted(wire))
    return found


class Verdict(Enum):
    """Result of the admission check of a record."""

    ADMIT = "admit"
    HOLD = "its time is too far in the future; it may be accepted later"
    UNKNOWN_AUTHOR = "its author's certificate is not known here yet"
    EXPIRED = "it has expired"
    EXPELLED = "its author was expelled"
    REPLACED = "its author has replaced its key by a new one"
    FORGED = "its signature was not made with its author's key"
    FORBIDDEN = "its author may not write this kind about that subject"
    UNSOUND = "its content does not match the schema of its kind"


@dataclass(frozen=True, slots=True)
class Author:
    """The facts about a record's author that the admission check needs.

    Attributes:
        root: True if this is the mesh's root key.
        expelled: True if the machine was expelled, under this or an earlier key.
        until: The greatest version that counts, if the author has rotated to another key.
    """

    public_key: bytes
    roles: Role
    owner: OwnerId
    root: bool
    expelled: bool
    until: int | None = None


def is_kept_after_rotation(kind: int) -> bool:
    """Return whether records of a kind are stored although their author has rotated to another key; :class:`Members`
    decides if they count.
    """
    return kind in KEPT_IF_EXPELLED or rule_of(kind).terminal


AuthorOf = Callable[[NodeId], Author | None]
BodyCheck = Callable[[bytes, bytes], NodeId | None]
"""Function that checks a record's body: (record key, body) -> the machine that the record is about,
None for the author itself; raises Malformed."""


def subject_of(author: NodeId, owner: OwnerId, about: NodeId | None, author_of: AuthorOf) -> Subject:
    """Classify the machine a record is about, as seen from the record's author."""
    if about is None or about == author:
        return Subject.SELF
    other = author_of(about)
    return Subject.SAME_OWNER if other is not None and other.owner == owner else Subject.OTHER


def expires_ms(rule: KindRule, version: int) -> int | None:
    """Compute when a record of this kind and version expires, in ms since 1970; None for never."""
    return None if rule.life_ms is None else version_ms(version) + rule.life_ms


def admit(record: Record, *, mesh: MeshId, author_of: AuthorOf, bodies: dict[int, BodyCheck], now_ms: int) -> Verdict:
    """Decide whether a record may be stored, shown and forwarded.

    It depends on signature, certificate chain and role, not on whether the author's certificate has expired: otherwise
    stores would diverge when a certificate runs out.

    Args:
        record: A parsed record.
        mesh: This mesh.
        author_of: Looks up authors, the root included.
        bodies: The body check of every known kind.
        now_ms: This machine's wall clock.

    Returns:
        ADMIT, or the reason for refusing or delaying the record.
    """
    rule = rule_of(record.kind)
    early = _before_signature(record, rule, now_ms)
    if early is not None:
        return early
    author = author_of(record.author)
    if author is None:
        return Verdict.UNKNOWN_AUTHOR
    if author.expelled and record.kind not in KEPT_IF_EXPELLED:
        return Verdict.EXPELLED
    if author.until is not None and record.version > author.until and not is_kept_after_rotation(record.kind):
        return Verdict.REPLACED
    if not record.is_signed_by(author.public_key, mesh):
        return Verdict.FORGED
    return check_rights(record, author, author_of, bodies)


def _before_signature(record: Record, rule: KindRule, now_ms: int) -> Verdict | None:
    """Check size and time, which costs less than checking the signature."""
    if len(record.body) > rule.body_bytes_max:
        return Verdict.UNSOUND
    if rule.terminal:
        return None
    if version_ms(record.version) > now_ms + FUTURE_MS_MAX:
        return Verdict.HOLD
    end = expires_ms(rule, record.version)
    return Verdict.EXPIRED if end is not None and end + SKEW_MS < now_ms else None


def check_rights(record: Record, author: Author, author_of: AuthorOf, bodies: dict[int, BodyCheck]) -> Verdict:
    """Check a correctly signed record's body, and whether its author may write it.

    It runs on admission, and again whenever records are evaluated: roles change after a record was stored, and a record
    that its author may no longer write no longer counts.
    """
    rule = rule_of(record.kind)
    about: NodeId | None = None
    if record.kind in KINDS and record.body:
        try:
            about = bodies[record.kind](record.key, record.body)
        except MeshError:
            return Verdict.UNSOUND
    if not record.body:
        # A tombstone withdraws its author's own record. Terminal kinds cannot be withdrawn. Records of the root's kinds
        # can only be replaced: otherwise an admin could withdraw a machine's certificate, which excludes it without a
        # visible
        # expulsion.
        allowed = not (rule.terminal or rule.root) and any(author.roles & role for role in rule.authors)
    elif author.root:
        allowed = rule.root
    else:
        allowed = may_author(rule, author.roles, subject_of(record.author, author.owner, about, author_of))
    return Verdict.ADMIT if allowed else Verdict.FORBIDDEN


def quota_group(kind: int) -> int:
    """Return the group of records that share one quota: each known kind is its own, all unknown kinds are one (-1)."""
    return kind if kind in KINDS else -1
