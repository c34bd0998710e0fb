"""Packs the git states of a machine into the bodies of a few records, and reads those of other machines.

Versions that do not know the kind keep 64 records of all unknown kinds together, so one record holds several checkouts,
and the keys are the numbers from 0.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from mesh.base.codec import decode_untrusted, encode
from mesh.base.crypto import digest
from node.base.messages.git import PLAIN_BYTES_MAX, TAG_BYTES, TAGS_MAX, Checkout, Checkouts, GitState

RECORDS_MAX = 16
"""Records with the git states of one machine; other machines show none for the rows that do not fit, ended ones first.
"""


def row_tag(row_id: str) -> bytes:
    """Return the short hash by which a record names a session or a terminal."""
    return digest(row_id.encode(errors="replace"), size=16, person=b"hivemesh-git")[:TAG_BYTES]


def pack(states: Mapping[str, GitState]) -> list[bytes]:
    """Encode the states of sessions and terminals, given by their ids with the most important first."""
    by_state: dict[GitState, list[bytes]] = {}
    for row_id, state in states.items():
        by_state.setdefault(state, []).append(row_tag(row_id))
    records: list[tuple[Checkout, ...]] = []
    for state, tags in by_state.items():
        for start in range(0, len(tags), TAGS_MAX):
            checkout = Checkout(state, tuple(sorted(tags[start : start + TAGS_MAX])))
            if records and len(encode(Checkouts((*records[-1], checkout)))) <= PLAIN_BYTES_MAX:
                records[-1] += (checkout,)
            else:
                records.append((checkout,))
    return [encode(Checkouts(record)) for record in records[:RECORDS_MAX]]


def unpack_untrusted(plain: bytes) -> Iterable[tuple[bytes, GitState]]:
    """Decode the body of a record into the state of each tag.

    Raises:
        Malformed: It is no such body.
    """
    found = decode_untrusted(Checkouts, plain, bytes_max=PLAIN_BYTES_MAX)
    return [(tag, checkout.state) for checkout in found.checkouts for tag in checkout.tags]
