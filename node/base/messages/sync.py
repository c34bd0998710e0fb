"""Messages between machines of one owner for ``lesson sync``."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Registry, Size, added_later

FILE_BYTES_MAX = 128 * 1024
"""Bytes of one offered file; an offer with a larger one is neither sent nor taken."""
OFFER_BYTES_MAX = 256 * 1024
"""Bytes of an encoded offer; a larger one is neither sent nor taken."""
FILES_MAX = 64
"""Files of one skill; a skill with more is neither sent nor taken."""
RULES_MAX = 1000
"""Allow rules of one offer, and its other rules; with more, none is sent or taken."""
RULE_BYTES_MAX = 1000
"""Bytes of an allow rule; a longer one stays on its machine."""
CHUNK_BYTES = 48 * 1024
Restrictions = Annotated[tuple[Annotated[str, Size(1, RULE_BYTES_MAX + 5)], ...], Count(RULES_MAX)]
"""Permissions, each after ``deny`` or ``ask`` and a space."""


@dataclass(frozen=True, slots=True)
class OfferedFile:
    """A text file, with its path relative to the skill's folder."""

    path: Annotated[str, Size(1, 200)]
    data: Annotated[bytes, Size(0, FILE_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class Offer:
    """Content that a person accepts or declines as a whole; its name is ``CLAUDE.md``, ``rules`` or ``skills/NAME``.

    Attributes:
        rules: Permissions that allow.
        restrictions: All of the sender's; allowances without them are never applied.
    """

    name: Annotated[str, Size(1, 200)]
    files: Annotated[tuple[OfferedFile, ...], Count(FILES_MAX)] = ()
    rules: Annotated[tuple[Annotated[str, Size(1, RULE_BYTES_MAX)], ...], Count(RULES_MAX)] = ()
    restrictions: Restrictions | None = added_later(None)


@dataclass(frozen=True, slots=True)
class OfferStart:
    """Announcement of an encoded offer, whose chunks follow the reply ``ready``."""

    size: Annotated[int, Range(1, OFFER_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class OfferChunk:
    """The next part of an encoded offer."""

    data: Annotated[bytes, Size(1, CHUNK_BYTES)]


@dataclass(frozen=True, slots=True)
class OfferReply:
    """The receiver's reply: ``ready``, ``offered`` (it is on the disk), ``same`` or ``refused``."""

    state: Annotated[str, Size(1, 16)]
    reason: Annotated[str, Size(0, 400)] = ""


SYNC_MESSAGES = Registry({140: OfferStart, 141: OfferChunk, 142: OfferReply})
"""Messages on channels with purpose 140 only."""
