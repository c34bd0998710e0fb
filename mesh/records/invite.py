"""Invite links: the signed content, and how a link is written and parsed.

A link contains a 128-bit secret and the issuer's public key, so nobody in between can impersonate either side while the
new machine joins (``mesh.join.protocol``). Its signature reveals typos and truncation before anything is sent.
"""

from __future__ import annotations

import base64
import re
from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Id16, Key32, Malformed, Range, Signature, Size, decode_untrusted, encode
from mesh.base.crypto import Context, SigningKey, verify
from mesh.base.errors import Refused
from mesh.base.names import MeshId
from mesh.records.kinds import ROLES_ALL, Role

PREFIX = "hmi_"
LINK_CHARS_MAX = 1024
"""The longest text that is parsed as an invite link; a longer one is refused before anything is sent."""
VERSION = 1
USES_MAX = 100
"""The largest value of `invite --uses`; above it is a usage error."""
TTL_S_MAX = 30 * 86_400
"""The largest value of `invite --expires`; above it is a usage error."""
ADDRESSES_MAX = 3
"""Maximum number of the issuer's addresses in a link; further ones are left out."""
LIFE_S_MIN, LIFE_S_MAX = 60, 7 * 86_400
"""The shortest and longest time for which an ephemeral machine can be a member."""

Name = Annotated[str, Size(1, 63)]


class BadInvite(Refused):
    """The invite cannot be used."""

    kind = "bad_invite"


@dataclass(frozen=True, slots=True)
class InviteBody:
    """The signed part of an invite.

    Attributes:
        seed: The secret that authorises a machine to join.
        roles: The roles the new machine will get; never admin.
        owner_name: The person who will own the new machine; the issuer's own name where ``mine``.
        addresses: Where the issuer listens, as ``host:port``; if empty, it is searched for on the local network.
        life_s: Validity of the new machine's certificate; None for the usual time.
    """

    version: Annotated[int, Range(1, 255)]
    mesh: Id16
    issuer_key: Key32
    invite: Id16
    seed: Id16
    roles: Annotated[int, Range(1, ROLES_ALL)]
    uses: Annotated[int, Range(1, USES_MAX)]
    expires_s: Annotated[int, Range(0, 1 << 40)]
    mine: bool
    owner_name: Name
    addresses: Annotated[tuple[Annotated[str, Size(3, 80)], ...], Count(ADDRESSES_MAX)]
    life_s: Annotated[int, Range(LIFE_S_MIN, LIFE_S_MAX)] | None = None


@dataclass(frozen=True, slots=True)
class _SignedInvite:
    body: Annotated[bytes, Size(1, 640)]
    signature: Signature


def sign_invite(key: SigningKey, body: InviteBody) -> bytes:
    """Sign an invite and encode it, as it is contained in a link."""
    assert body.issuer_key == key.public
    assert not body.roles & Role.ADMIN, "an invite never carries admin"
    body_bytes = encode(body)
    return encode(_SignedInvite(body_bytes, key.sign(Context.INVITE, MeshId(body.mesh), body_bytes)))


def write_link(key: SigningKey, body: InviteBody) -> str:
    """Sign an invite and format it as a link."""
    return PREFIX + base64.urlsafe_b64encode(sign_invite(key, body)).decode().rstrip("=")


def _read_signed_untrusted(raw: bytes) -> InviteBody:
    """Parse a signed invite.

    Args:
        raw: Untrusted bytes.

    Raises:
        Malformed: Not an invite, or not signed by the key it contains.
        BadInvite: It has another version, or grants the admin role.
    """
    signed = decode_untrusted(_SignedInvite, raw, bytes_max=LINK_CHARS_MAX)
    body = decode_untrusted(InviteBody, signed.body, bytes_max=640)
    if not verify(body.issuer_key, Context.INVITE, body.mesh, signed.body, signed.signature):
        raise Malformed("the invite is not signed by its issuer")
    if body.version != VERSION or body.roles & Role.ADMIN:
        raise BadInvite(
            "this invite was made by another version of hivemesh",
            reason="version",
            hint="update hivemesh on both machines",
        )
    return body


_WRAPPING = "\"'`>\\|\u2502\u2018\u2019\u201c\u201d\u201e\u00ab\u00bb\u00ad\u200b\u200c\u200d\u2060\ufeff"
"""Quotes, the marks of quoted, continued and framed lines, and the invisible characters at which chat programs break
long words.
"""
_AROUND = re.compile(r"^[^\w-]+|(?<=[\w-])[^\w-]+$")


def read_link_untrusted(text: str) -> InviteBody:
    """Parse a pasted invite link; spaces, line breaks, quotes, typographic dashes and punctuation around it are
    tolerated.

    Args:
        text: Untrusted text.

    Returns:
        The signed content.

    Raises:
        BadInvite: The text is mistyped, cut short or changed, or is not a link.
    """
    if len(text) > 8 * LINK_CHARS_MAX:
        raise BadInvite(
            "that is too long to be an invite",
            reason="not_an_invite",
            hint="paste the link that `hivemesh invite` printed",
        )
    for dash in "\u2010\u2011\u2012\u2013\u2014\u2015\u2212":
        text = text.replace(dash, "-")
    # Around the link any punctuation goes, as the full stop of a sentence; inside it only what the wrapping of lines
    # adds.
    clean = _AROUND.sub("", "".join(c for c in text if not (c.isspace() or c in _WRAPPING)))
    if not clean.startswith(PREFIX) or len(clean) > LINK_CHARS_MAX:
        raise BadInvite(
            "that is not an invite link", reason="not_an_invite", hint="paste the whole link; it starts with hmi_"
        )
    coded = clean[len(PREFIX) :]
    try:
        raw = base64.b64decode(coded + "=" * (-len(coded) % 4), altchars=b"-_", validate=True)
        if base64.urlsafe_b64encode(raw).decode().rstrip("=") != coded:
            raise Malformed("the link has trailing bits")
        return _read_signed_untrusted(raw)
    except (Malformed, ValueError):
        raise _typo() from None


def _typo() -> BadInvite:
    return BadInvite(
        "the invite link is incomplete or was changed; nothing was sent, and the invite can still be used",
        reason="typo",
        hint="copy the whole link again",
    )


@dataclass(frozen=True, slots=True)
class OpenInvite:
    """An invite in its issuer's list of open invites.

    Attributes:
        asks: True if a person must approve each machine that uses it.
    """

    body: InviteBody
    uses_left: int
    asks: bool = False
