"""Ids and names of nodes, owners, meshes, tasks and grants: how they are derived, formatted and parsed.

A node's id is the first 16 bytes of its fingerprint, which is the BLAKE2b-160 of its public key. The ``~suffix`` shown
in tables and the prefixes people type are the start of the fingerprint in base32.
"""

from __future__ import annotations

import hashlib
import re
import unicodedata
from base64 import b32decode, b32encode
from functools import lru_cache
from typing import NewType

from mesh.base.errors import Usage

NodeId = NewType("NodeId", bytes)
"""Id of a node, 16 bytes: the start of the fingerprint of its public key."""
OwnerId = NewType("OwnerId", bytes)
"""Id of an owner, 16 bytes: the start of the fingerprint of that person's public key."""
MeshId = NewType("MeshId", bytes)
"""Id of a mesh, 16 bytes: BLAKE2b-128 of its encoded genesis."""
TaskId = NewType("TaskId", bytes)
"""Id of a task, 16 random bytes that the requester chooses."""
GrantId = NewType("GrantId", bytes)
"""Id of an outsider's grant, 10 random bytes."""

ID_BYTES = 16
GRANT_ID_BYTES = 10
NAME_BYTES_MAX = 63
"""Length limit of a machine's or person's name; longer ones are cut, and a longer `name` setting is a usage error."""
PROJECT_BYTES_MAX = 64
"""Length limit of a project's name; a name made from a folder is cut to it."""
SUFFIX_CHARS = 4

_PROJECT = re.compile(r"[a-z0-9._-]{1,64}\Z")
_BLANK = re.compile("[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u3164\ufe00-\ufe0f\uffa0\U000e0100-\U000e01ef]")
"""Characters that Unicode classes as letters or marks, but that are drawn as nothing."""


def fingerprint(public_key: bytes) -> bytes:
    """Compute a public key's fingerprint, which people compare to check a machine.

    Args:
        public_key: 32 bytes, Ed25519.

    Returns:
        BLAKE2b-160 of the key.
    """
    return hashlib.blake2b(public_key, digest_size=20).digest()


def node_id(public_key: bytes) -> NodeId:
    """Derive a node's id from its public key.

    Args:
        public_key: 32 bytes, Ed25519.

    Returns:
        The first 16 bytes of the fingerprint.
    """
    return NodeId(fingerprint(public_key)[:ID_BYTES])


def owner_id(public_key: bytes) -> OwnerId:
    """Derive an owner's id from the owner's public key.

    Args:
        public_key: 32 bytes, Ed25519.

    Returns:
        The first 16 bytes of the fingerprint.
    """
    return OwnerId(fingerprint(public_key)[:ID_BYTES])


def base32(data: bytes) -> str:
    """Write bytes in lower-case base32 without padding."""
    return b32encode(data).decode().rstrip("=").lower()


def unbase32(text: str) -> bytes:
    """Parse base32 typed by a person: case, dashes and spaces are ignored.

    Args:
        text: At most 64 characters.

    Returns:
        The bytes.

    Raises:
        Usage: Not base32.
    """
    clean = text.replace("-", "").replace(" ", "").upper()
    if len(clean) > 64:
        raise Usage("that identifier is too long")
    try:
        return b32decode(clean + "=" * (-len(clean) % 8))
    except ValueError:
        raise Usage("that is not an identifier (letters a-z and digits 2-7)") from None


def fingerprint_text(public_key: bytes) -> str:
    """Format a public key's fingerprint in eight groups of four for people to compare."""
    text = base32(fingerprint(public_key))
    return "-".join(text[i : i + 4] for i in range(0, len(text), 4))


def suffix(node: bytes) -> str:
    """Return the start of an id in base32: the four characters shown behind a name (``mini~k7q2``)."""
    return base32(node)[:SUFFIX_CHARS]


@lru_cache(maxsize=1024)
def clean_name(text: str, *, fallback: str = "machine") -> str:
    """Make a display name safe to show and to announce.

    Removes control, bidirectional, zero-width and blank characters, normalises to NFC, trims, and cuts at a character
    boundary to 63 bytes of UTF-8, the limit of an mDNS label.

    Args:
        text: Untrusted text, typed by a person or sent by a peer.
        fallback: The result where no characters are left.

    Returns:
        A name of 1 to 63 bytes.
    """
    spaced = "".join(" " if c == "~" or c.isspace() else c for c in _BLANK.sub("", text[:400]))
    shown = "".join(c for c in spaced if unicodedata.category(c)[0] != "C")
    kept = " ".join(unicodedata.normalize("NFC", shown).split())
    while len(kept.encode()) > NAME_BYTES_MAX:
        kept = kept[:-1]
    return kept.strip() or fallback


def name_key(text: str) -> str:
    """Normalise a name for comparison, so that names that differ only in case, width or invisible
    characters are equal.
    """
    return unicodedata.normalize("NFKC", clean_name(text)).casefold()


def project_name(text: str) -> str:
    """Validate a project's name.

    Args:
        text: A name given by a person or in a repository.

    Returns:
        The name, unchanged.

    Raises:
        Usage: Not 1 to 64 of ``[a-z0-9._-]``, or it starts with a dot.
    """
    if not _PROJECT.match(text) or text.startswith("."):
        raise Usage(f"{text[:80]!r} is not a project name: 1 to 64 of a-z 0-9 . _ - and no leading dot")
    return text


def project_from(text: str) -> str:
    """Turn any folder name into a project name: lower case, other characters become dashes.

    A name with characters outside ASCII gets two dashes and its hash added, where there is room, because every released
    version refuses such characters, and dropping them would give ``店铺`` and ``薪资`` one name.
    """
    whole = unicodedata.normalize("NFKC", text).casefold()
    folded = re.sub(r"[^a-z0-9._-]+", "-", whole).strip("-.")[:PROJECT_BYTES_MAX] or "project"
    if whole.isascii():
        return folded
    hashed = f"{folded}--{hashlib.blake2b(whole.encode(errors='surrogatepass'), digest_size=4).hexdigest()}"
    return hashed if len(hashed) <= PROJECT_BYTES_MAX else folded


def typed_project(text: str) -> str:
    """Return the project that a person means by its name, or by the name of its folder if that is not ASCII.

    Raises:
        Usage: It is neither.
    """
    is_folder = (
        not text.isascii()
        and len(text) <= 255
        and not any(c in "/*" or unicodedata.category(c) in ("Cc", "Cs") for c in text)
    )
    return project_from(text) if is_folder else project_name(text)
