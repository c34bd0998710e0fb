"""The mesh's root key, kept offline as 24 words, and the text files with records that it signed.

The root key appoints and expels admins. No machine stores it: a person enters the 24 words on any member, which signs
records into a file. Any member can apply that file, even one without a link to another machine.

The words are those of BIP 39. A file has the line ``hivemesh root 1``, then base64 of ``[mesh id, records]``.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Annotated

from mnemonic import Mnemonic

from mesh.base.clock import next_version
from mesh.base.codec import Count, Id16, Malformed, Size, decode_untrusted, encode
from mesh.base.crypto import KEY_BYTES, SigningKey
from mesh.base.errors import Refused, Usage
from mesh.base.names import MeshId, NodeId, node_id
from mesh.records.certificates import KEEP_MAX, Certified, Expulsion, issue, open_untrusted
from mesh.records.kinds import CERTIFICATE, EXPULSION, Role
from mesh.records.record import RECORD_BYTES_MAX, Record, make, parse_untrusted

WORDS = 24
RECORDS_MAX = 8
"""Maximum number of records one file signed by the root key can contain."""
FILE_BYTES_MAX = 49_152
"""The largest file signed by the root key, in bytes; a longer one is refused (usage)."""
FIRST_LINE = "hivemesh root 1"
LINE_CHARS = 76


@dataclass(frozen=True, slots=True)
class RootBody:
    """The content of a file signed by the root key: the mesh and the signed records."""

    mesh: Id16
    records: Annotated[tuple[Annotated[bytes, Size(1, RECORD_BYTES_MAX)], ...], Count(RECORDS_MAX)]


def write_words(key: SigningKey) -> str:
    """Format a key as 24 words of the BIP39 list; the last one contains a checksum."""
    return Mnemonic("english").to_mnemonic(key.seed)


def read_words(text: str) -> SigningKey:
    """Parse a key from its 24 words.

    Raises:
        Usage: Not 24 words of the list, or the checksum is wrong.
    """
    words = text.lower().split()
    if len(words) != WORDS:
        raise Usage(
            f"the root key has {WORDS} words; {min(len(words), 1000)} were given",
            hint="write all of them, in order, with spaces between",
        )
    try:
        seed = bytes(Mnemonic("english").to_entropy(words))
    except (ValueError, LookupError):
        raise Usage(
            "those words are not a root key: one is misspelled or in the wrong place",
            hint="compare each word with the ones you wrote down",
        ) from None
    assert len(seed) == KEY_BYTES
    return SigningKey(seed)


def write_file(mesh: MeshId, records: Sequence[Record]) -> str:
    """Encode signed records as a text file."""
    text = b64encode(encode(RootBody(mesh, tuple(record.wire for record in records)))).decode()
    lines = [text[at : at + LINE_CHARS] for at in range(0, len(text), LINE_CHARS)]
    return "\n".join([FIRST_LINE, *lines, ""])


def read_file_untrusted(text: str, mesh: MeshId, root: NodeId) -> list[Record]:
    """Parse a file of root records; each record must still be admitted, like one received over a link.

    Args:
        text: Untrusted text.
        mesh: This mesh.
        root: Id of its root key.

    Returns:
        Records that claim to be signed by this mesh's root key.

    Raises:
        Usage: It is not such a file, or belongs to another mesh.
    """
    first, _, rest = text.partition("\n")
    try:
        if first.strip() != FIRST_LINE or len(text) > FILE_BYTES_MAX:
            raise Malformed("the text is not a file signed with the root key")
        body = decode_untrusted(RootBody, b64decode("".join(rest.split()), validate=True), bytes_max=FILE_BYTES_MAX)
        records = [parse_untrusted(wire) for wire in body.records]
    except (Malformed, ValueError):
        raise Usage(
            "that is not a file signed with the root key", hint="make one: hivemesh machine key root sign"
        ) from None
    if body.mesh != mesh:
        raise Usage("that file belongs to another mesh", hint="apply it on a machine of the mesh it was made for")
    if any(record.author != root for record in records):
        raise Usage(
            "that file contains records that the root key did not sign", hint="make one: hivemesh machine key root sign"
        )
    return records


def expel(
    root: SigningKey, mesh: MeshId, lineage: bytes, keep: Sequence[bytes], *, wall_ms: int, newest: int
) -> Record:
    """Sign the expulsion of a machine. Its statements about others, its own expulsions included, no longer count.

    Args:
        root: The root key.
        mesh: The mesh.
        lineage: The machine's lineage id.
        keep: Hashes of the certificates it issued that stay valid; at most KEEP_MAX.
        wall_ms: Wall clock.
        newest: The greatest version that the root key is known to have used.
    """
    if len(keep) > KEEP_MAX:
        raise Refused(
            f"that machine issued {len(keep)} certificates; an expulsion can keep at most {KEEP_MAX} of them valid",
            reason="limit",
            hint="let another admin issue the others again",
        )
    return make(root, mesh, EXPULSION, lineage, next_version(wall_ms, newest), encode(Expulsion(lineage, tuple(keep))))


def promote(root: SigningKey, mesh: MeshId, member: Certified, serial: bytes, *, wall_ms: int, newest: int) -> Record:
    """Sign a new certificate that makes a member an admin; it does not expire.

    Args:
        root: The root key.
        mesh: The mesh.
        member: Its current certificate; the owner's signature is copied from it.
        serial: 8 unpredictable bytes.
        wall_ms: Wall clock.
        newest: The greatest version that the root key is known to have used.
    """
    signed, old = open_untrusted(member.wire)
    roles = int(Role(old.roles) | Role.ADMIN | Role.MEMBER)
    from_s = min(old.not_before_s, wall_ms // 1000)
    body = replace(
        old, roles=roles, issuer=node_id(root.public), serial=serial, not_before_s=from_s, not_after_s=None, invite=None
    )
    wire = issue(root, mesh, body, signed.owner_signature)
    return make(root, mesh, CERTIFICATE, member.node, next_version(wall_ms, newest), wire)
