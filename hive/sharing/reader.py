"""Decryption and validation of one machine's lesson records. A record is decoded once."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence, Set
from dataclasses import dataclass, field

from hive.sharing import pages
from hive.sharing.pages import AUDIENCES, OWN, RETRACTIONS, SHARED, WRAPS
from hive.unit import KEY_BYTES, PERSONAL, Unit, decode_unit_untrusted
from mesh.base.clock import version_ms
from mesh.base.codec import Malformed
from mesh.base.crypto import digest
from mesh.base.names import OwnerId
from mesh.base.ports import Entry, Sealer


@dataclass(slots=True)
class Opened:
    """The content of one lesson record, as far as this machine can read it.

    Attributes:
        content: Hash of ``audience_key`` and the plain content; empty if the record cannot be decrypted.
        units: By topic key.
        items: The entries of a list; of WRAPS, the keys for this machine.
        rejected: One reason for each invalid part.
    """

    record_id: bytes
    version: int
    content: bytes = b""
    audience_key: bytes = b""
    units: dict[bytes, Unit] = field(default_factory=dict)
    items: Sequence[bytes] = ()
    rejected: list[str] = field(default_factory=list)


class AuthorRecords:
    """The opened lesson records of one machine.

    Args:
        owner: The person that it belongs to.
        mine: That person is the user.
        sealer: Decrypts what is sealed for the user's machines.
        pair_key: Returns the key that this machine has in common with the author, or None.
    """

    def __init__(self, owner: OwnerId, mine: bool, sealer: Sealer, pair_key: Callable[[], bytes | None]) -> None:
        self.owner = owner
        self.mine = mine
        self._sealer = sealer
        self._pair_key = pair_key
        self.records: dict[bytes, Opened] = {}

    def opening(self, entries: Sequence[Entry]) -> Iterator[int]:
        """Open the author's current records, which replace ``records`` at the end; yields the number of units in each
        new one.
        """
        records: dict[bytes, Opened] = {}
        keys: dict[bytes, bytes] = {}
        for entry in sorted(entries, key=lambda one: (one.key.startswith(SHARED), one.key)):
            opened = self.records.get(entry.key)
            is_locked = (
                opened is None
                or not opened.content
                or (opened.audience_key and pages.key_id(opened.audience_key) not in keys)
            )
            if opened is None or is_locked or opened.record_id != entry.record_id:
                opened = self._open(entry, keys)
                yield len(opened.units) + len(opened.rejected)
            if pages.series_of(entry.key) in (WRAPS, AUDIENCES):
                keys |= {pages.key_id(item[:32]): item[:32] for item in opened.items}
            records[entry.key] = opened
        self.records = records

    def series(self, series: bytes | None) -> Iterator[tuple[bytes, Opened]]:
        """List the records of a series with their keys; for None, those that are no pages."""
        return ((key, opened) for key, opened in self.records.items() if pages.series_of(key) == series)

    def items(self, series: bytes) -> set[bytes]:
        """Return the entries of all pages of a list."""
        return {item for _, opened in self.series(series) for item in opened.items}

    def units(self, reader: OwnerId, retracted: Set[bytes]) -> dict[bytes, Opened]:
        """Map the key of each topic to the one record that counts for it: the newest page, else a record of that topic
        alone.
        """
        paged = sorted(
            (opened for _, opened in self.series(OWN if self.mine else SHARED)), key=lambda opened: opened.version
        )

        def is_retracted(opened: Opened, key: bytes) -> bool:
            return any(
                pages.retraction(opened.audience_key, opened.record_id, reader, part) in retracted
                for part in (b"", key)
            )

        found = (*(opened for _, opened in self.series(None)), *paged)
        return {
            key: opened for opened in found for key in opened.units if not (retracted and is_retracted(opened, key))
        }

    def _open(self, entry: Entry, keys: dict[bytes, bytes]) -> Opened:
        opened, series = Opened(entry.record_id, entry.version), pages.series_of(entry.key)
        try:
            if series is None and len(entry.key) != KEY_BYTES:
                raise Malformed("its key is unknown")
            plain: bytes | None
            if series in (WRAPS, RETRACTIONS):
                plain = pages.open_envelope_untrusted(entry.body)
            elif series == SHARED:
                opened.audience_key, plain = pages.unseal_page_untrusted(entry.body, keys, entry.author) or (b"", None)
            else:
                plain = self._sealer.unseal(entry.body, entry.author) if self.mine else None
            if plain is not None:
                opened.content = digest(opened.audience_key, plain)
                self._decode(opened, series, entry.key, plain)
        except Malformed as fault:
            opened.rejected.append(fault.message)
        return opened

    def _decode(self, opened: Opened, series: bytes | None, key: bytes, plain: bytes) -> None:
        if series is None:
            if plain:
                _add_unit(opened, plain, key)
        elif series == WRAPS:
            pair_key = None if self.mine else self._pair_key()
            opened.items = pages.unwrap(plain, pair_key) if pair_key else ()
        elif series in (OWN, SHARED):
            for data in pages.decode_page_untrusted(plain):
                _add_unit(opened, data, None)
        else:
            opened.items = pages.list_items(series, plain)


def _add_unit(opened: Opened, data: bytes, stated_key: bytes | None) -> None:
    try:
        unit = decode_unit_untrusted(data, version_ms(opened.version))
    except Malformed as fault:
        opened.rejected.append(fault.message.removeprefix("Unit: "))
        return
    key = unit.topic.key
    if stated_key not in (None, key) or key in opened.units:
        opened.rejected.append("it has the id of another unit")
    elif unit.class_ == PERSONAL:
        opened.rejected.append("its class is personal")
    else:
        opened.units[key] = unit
