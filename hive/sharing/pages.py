"""Format of lesson records: pages of units under numbered keys, and the keys that let other people read them.

All are records of the lesson kind with the outer form of a sealed body, so every version stores and forwards them. A
record's key says nothing about its content, and the keys are reused, so that tombstones cannot fill the kind's quota.

A page is ``[up to 16 encoded units, padding]``. An *audience* is a set of other people who may read it; its key K
changes with the set of their machines. A record's key is three letters and a page number:

- ``own``: a page, sealed with the group key;
- ``for``: the id of K, and a page that is encrypted with K and bound to the author;
- ``key``: for each machine of an audience, the id of K, and K encrypted for that machine;
- ``who``: for each person of an audience, K and the person's id, sealed with the group key;
- ``end``: retractions, each a hash, keyed with K, of a page's record id, a person and a lesson's topic key.

A record under a lesson's topic key holds that one lesson. Such records are only read.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated, Final

from mesh.base.codec import Count, Malformed, Range, Size, decode_untrusted, encode
from mesh.base.crypto import SEAL_OVERHEAD_BYTES, BadSeal, Entropy, derive, digest, seal, seal_once, unseal, unseal_once

OWN: Final = b"own"
"""Series of the pages of units for the author's own machines."""
SHARED: Final = b"for"
"""Series of the pages of units for an audience: a set of other people."""
WRAPS: Final = b"key"
"""Series of the audiences' keys, each encrypted once per reading machine."""
AUDIENCES: Final = b"who"
"""Series of the audiences' keys and people, for the author's own machines."""
RETRACTIONS: Final = b"end"
"""Series of the retractions of units that another machine of the same person has shared."""

PAGES_MAX = 64
"""Pages of units that a machine publishes for its owner, and as many for other people; further units stay on it."""
PAGE_UNITS_MAX = 16
"""Units in one page; a page with more is rejected."""
LIST_PAGES_MAX = 16
"""Pages in each of the other series; one with a higher number is rejected."""
SERIES: Final = {
    WRAPS: LIST_PAGES_MAX,
    AUDIENCES: LIST_PAGES_MAX,
    RETRACTIONS: LIST_PAGES_MAX,
    OWN: PAGES_MAX,
    SHARED: PAGES_MAX,
}
ITEM_BYTES: Final = {WRAPS: 64, AUDIENCES: 48, RETRACTIONS: 8}
_PLAIN_BYTES = 2048
WRAPS_MAX = LIST_PAGES_MAX * _PLAIN_BYTES // ITEM_BYTES[WRAPS]
"""Reading machines, added up over all audiences of one machine; the units of a further audience are not shared."""
_ID_BYTES = 16
_ROOM_BYTES = 2024
_PADDING_STEP = _ROOM_BYTES // 4


@dataclass(frozen=True, slots=True)
class _Envelope:
    """The outer form that the mesh requires of a lesson record."""

    epoch: Annotated[int, Range(0, 65535)]
    content: Annotated[bytes, Size(SEAL_OVERHEAD_BYTES, _PLAIN_BYTES + SEAL_OVERHEAD_BYTES)]


@dataclass(frozen=True, slots=True)
class _Page:
    units: Annotated[tuple[Annotated[bytes, Size(0, _PLAIN_BYTES)], ...], Count(PAGE_UNITS_MAX)]
    padding: Annotated[bytes, Size(0, _PLAIN_BYTES)]


def slot(series: bytes, number: int) -> bytes:
    """Return the record key of a page."""
    return series + bytes([number])


def series_of(key: bytes) -> bytes | None:
    """Return the series of a record key; None if it is the key of no page."""
    return key[:3] if len(key) == 4 and key[3] < SERIES.get(key[:3], 0) else None


def fits(units: Sequence[bytes]) -> bool:
    """Return whether encoded units fit into one page."""
    return len(units) <= PAGE_UNITS_MAX and sum(map(len, units)) + 3 * len(units) <= _ROOM_BYTES


def encode_page(units: Iterable[bytes]) -> bytes:
    """Encode units as a page of one of four sizes, so that its length does not give away a command's."""
    ordered = tuple(sorted(units))
    used = len(encode(_Page(ordered, b""))) - 3
    return encode(_Page(ordered, bytes(-used % _PADDING_STEP)))


def decode_page_untrusted(plain: bytes) -> tuple[bytes, ...]:
    """Split a decrypted page into encoded units.

    Raises:
        Malformed: The bytes are no page.
    """
    return decode_untrusted(_Page, plain, bytes_max=_PLAIN_BYTES).units


def list_pages(series: bytes, items: Sequence[bytes]) -> dict[bytes, bytes]:
    """Join items of a series' size to pages, by record key; those beyond its last page are left out."""
    count = _PLAIN_BYTES // ITEM_BYTES[series]
    starts = range(0, len(items), count)[:LIST_PAGES_MAX]
    return {
        slot(series, n): b"".join(items[start : start + count]).ljust(SEAL_OVERHEAD_BYTES, b"\0")
        for n, start in enumerate(starts)
    }


def list_items(series: bytes, content: bytes) -> list[bytes]:
    """Split a page of ``list_pages``; an incomplete last item is ignored."""
    size = ITEM_BYTES[series]
    return [content[start : start + size] for start in range(0, len(content) - size + 1, size)]


def envelope(content: bytes) -> bytes:
    """Make a record's body of content that needs no further encryption."""
    return encode(_Envelope(0, content))


def open_envelope_untrusted(body: bytes) -> bytes:
    """Return the content of a record's body.

    Raises:
        Malformed: The body has another form.
    """
    return decode_untrusted(_Envelope, body, bytes_max=_PLAIN_BYTES + 128).content


def key_id(key: bytes) -> bytes:
    """Return the public name of an audience's key."""
    return digest(key, size=_ID_BYTES, person=b"hivemesh-readers")


def wrap(key: bytes, pair_key: bytes) -> bytes:
    """Encrypt an audience's key with the key that its author and one reader have in common; the result
    names no reader.
    """
    return key_id(key) + seal_once(derive(pair_key, "audience key", key_id(key)), key, b"")


def unwrap(content: bytes, pair_key: bytes) -> list[bytes]:
    """Decrypt those keys in a page of WRAPS that are for this machine."""
    found = []
    for item in list_items(WRAPS, content):
        with suppress(BadSeal):
            found.append(unseal_once(derive(pair_key, "audience key", item[:_ID_BYTES]), item[_ID_BYTES:], b""))
    return found


def seal_page(plain: bytes, key: bytes, author: bytes, entropy: Entropy) -> bytes:
    """Encrypt a page for an audience; it cannot be decrypted in a record of another author."""
    return envelope(key_id(key) + seal(key, plain, entropy=entropy, associated=author))


def unseal_page_untrusted(body: bytes, keys: Mapping[bytes, bytes], author: bytes) -> tuple[bytes, bytes] | None:
    """Decrypt a page with one of some keys, given by id; returns that key and the page, or None if it is for other
    readers.

    Raises:
        Malformed: The body has another form, or does not match the key that it names.
    """
    content = open_envelope_untrusted(body)
    key = keys.get(content[:_ID_BYTES])
    try:
        return None if key is None else (key, unseal(key, content[_ID_BYTES:], associated=author))
    except BadSeal:
        raise Malformed("it was changed, or copied from another author") from None


def retraction(key: bytes, record_id: bytes, person: bytes, lesson: bytes = b"") -> bytes:
    """Return the token that takes one lesson of a page, or the whole page, from a person; only the page's readers
    recognise it.
    """
    return digest(record_id, person, lesson, size=ITEM_BYTES[RETRACTIONS], key=key, person=b"hivemesh-retract")
