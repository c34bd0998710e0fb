"""The lesson records that a machine should have, and the writes that lead to them within the quota."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass

from hive.sharing import pages
from hive.sharing.pages import AUDIENCES, OWN, SHARED, WRAPS
from hive.sharing.reader import AuthorRecords
from hive.sharing.selection import Audience, Selection, arrange
from hive.unit import Unit
from mesh.base.clock import version_ms
from mesh.base.crypto import derive, digest
from mesh.base.names import OwnerId

RECORDS_MAX = 200
"""Lesson records of one machine, tombstones included; at a further one, every store drops the oldest."""
LIFE_MS = 180 * 86_400_000
RENEW_MS = 30 * 86_400_000
"""Age at which an unchanged record is published again, so that it does not expire."""


@dataclass(frozen=True, slots=True)
class Draft:
    """The plain content of a record, and for a page of SHARED the key to encrypt it with."""

    plain: bytes
    audience_key: bytes = b""

    @property
    def content(self) -> bytes:
        """Hash to compare with that of an opened record."""
        return digest(self.audience_key, self.plain)


def draft_pages(
    selection: Selection, own: AuthorRecords, secret: bytes, readers: Mapping[OwnerId, list[bytes]]
) -> dict[bytes, Draft]:
    """Draft the pages of units and keys, by record key. An audience's key changes whenever its machines do.

    Args:
        selection: The units that leave.
        own: The records that this machine has published.
        secret: A key that only this machine has.
        readers: For each person, the keys that this machine has in common with their machines.
    """
    pair_keys = {
        page.audience: sorted(key for person in page.audience for key in readers[person]) for page in selection.shared
    }
    keys = {audience: derive(secret, "audience", *found) for audience, found in pair_keys.items()}
    lists = pages.list_pages(
        WRAPS, sorted(pages.wrap(keys[audience], one) for audience, found in pair_keys.items() for one in found)
    )
    lists |= pages.list_pages(AUDIENCES, sorted(key + person for audience, key in keys.items() for person in audience))
    drafts = {key: Draft(plain) for key, plain in lists.items()}
    for series, packed in ((OWN, selection.own), (SHARED, selection.shared)):
        numbers = {topic: key[-1] for key, opened in own.series(series) for topic in opened.units}
        for number, page in arrange(packed, numbers).items():
            drafts[pages.slot(series, number)] = Draft(
                pages.encode_page(page.units.values()), keys.get(page.audience, b"")
            )
    return drafts


def retractions(author: AuthorRecords, audience_of: Callable[[bytes, Unit], Audience]) -> Iterable[bytes]:
    """List the tokens that take back what another machine of the user still shares, and no longer may."""
    readers = sorted(author.items(AUDIENCES))
    for _, opened in author.series(SHARED):
        allowed = {key: audience_of(key, unit) for key, unit in opened.units.items()}
        for person in (item[32:] for item in readers if item[:32] == opened.audience_key):
            ended = [key for key, people in allowed.items() if person not in people]
            for key in [b""] if len(ended) == len(allowed) else ended:
                yield pages.retraction(opened.audience_key, opened.record_id, person, key)


def due(drafts: Mapping[bytes, Draft], own: AuthorRecords, now_ms: int) -> list[bytes]:
    """List the keys of the records that are missing, different or old."""
    fresh = {
        key: opened.content for key, opened in own.records.items() if now_ms - version_ms(opened.version) < RENEW_MS
    }
    return [key for key, draft in drafts.items() if fresh.get(key) != draft.content]


def write_order(changed: list[bytes], wanted: Collection[bytes], versions: Mapping[bytes, int]) -> list[bytes]:
    """Put the wanted records that the quota would drop before the changed ones, so that it drops only unwanted ones."""
    surplus = len(versions.keys() | changed) - RECORDS_MAX
    renewed = []
    for key in sorted(versions, key=versions.__getitem__):
        if surplus <= 0:
            break
        if key in wanted:
            renewed.append(key)
        else:
            surplus -= 1
    return list(dict.fromkeys((*renewed, *changed)))
