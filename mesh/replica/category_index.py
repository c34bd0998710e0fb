"""Index of the stored records by category, for comparing stores: a hash of the content, the size, and the records in
order.

The hash is kept per bucket (the first byte of the id), so that opening a link costs the same however large the store
is: triggers count the changes of each bucket, and only changed buckets are read again. It hashes the list of all ids
and is not a sum, so nobody can construct two different stores with equal hashes. Which records are offered also depends
on the time: not those about to expire, and not those whose version is too far ahead of this machine's clock.

For each bucket, its byte and ``B(its ids, ascending)`` are written, and the content is ``B`` of all that. The digest on
a link is ``H(content; 16 bytes, keyed salt, "hivemesh-lanes")``.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from mesh.base.clock import FUTURE_MS_MAX, VERSION_MAX
from mesh.base.crypto import content_id
from mesh.base.db import Connection
from mesh.link.messages import NAME_BYTES
from mesh.records.kinds import KINDS, SKEW_MS, Category

SCHEMA = """
    CREATE TABLE record_anew (
      id BLOB PRIMARY KEY NOT NULL, author BLOB NOT NULL, kind INTEGER NOT NULL, quota_group INTEGER NOT NULL,
      key BLOB NOT NULL, version INTEGER NOT NULL, lane INTEGER NOT NULL, expires_ms INTEGER,
      received_ms INTEGER NOT NULL, wire BLOB NOT NULL
    );
    INSERT INTO record_anew SELECT id,author,kind,quota_group,key,version,CASE WHEN kind IN (6,7) THEN 4 ELSE lane END,expires_ms,received_ms,wire FROM record;
    DROP TABLE record;
    ALTER TABLE record_anew RENAME TO record;
    CREATE UNIQUE INDEX record_register ON record (author, kind, key);
    CREATE INDEX record_kind ON record (kind);
    CREATE INDEX record_expiry ON record (expires_ms) WHERE expires_ms IS NOT NULL;
    CREATE INDEX record_order ON record (lane, version, id);
    CREATE INDEX record_quota ON record (author, quota_group, version, id);
    CREATE TABLE bucket (lane INTEGER NOT NULL, byte BLOB NOT NULL, changes INTEGER NOT NULL, PRIMARY KEY (lane, byte)) WITHOUT ROWID;
    INSERT INTO bucket SELECT lane, substr(id,1,1), 1 FROM record GROUP BY 1, 2;
    CREATE TRIGGER record_came AFTER INSERT ON record BEGIN
      INSERT INTO bucket VALUES (NEW.lane, substr(NEW.id,1,1), 1) ON CONFLICT DO UPDATE SET changes=changes+1;
    END;
    CREATE TRIGGER record_went AFTER DELETE ON record BEGIN
      INSERT INTO bucket VALUES (OLD.lane, substr(OLD.id,1,1), 1) ON CONFLICT DO UPDATE SET changes=changes+1;
    END;
    """  # noqa: E501
"""SQL migration of the table of records: moves grants to a category of their own, and stores rows outside the index
of ids, which halves the cost of a new record."""

_OFFERED = (
    "lane=? AND (expires_ms IS NULL OR expires_ms>?) AND (version<=? OR kind IN ("
    + ",".join(str(rule.number) for rule in KINDS.values() if rule.terminal)
    + "))"
)


ONE_BY_ONE_MAX = 8
"""Records are hashed in buckets, by the first byte of their ids. Up to this many changed buckets are read one by one.
Beyond that, all records of the category are read in version order, in which they are stored next to each other:
100,000 records take 0.2 s that way, and 5 s bucket by bucket."""


def _skew_ms(category: Category) -> int:
    """Return how long before its expiry a record is no longer offered to peers, in ms; 0 for categories with
    short-lived records.
    """
    return 0 if category in (Category.PRESENCE, Category.INVENTORY) else SKEW_MS


def _newest(now_ms: int) -> int:
    """Return the greatest version of a record that is offered to peers now; greater ones lie too far in the future."""
    return max(0, min(((now_ms + FUTURE_MS_MAX + 1) << 16) - 1, VERSION_MAX))


class _Kept:
    """Cached hashes of one category's buckets, and the time for which they are valid."""

    def __init__(self) -> None:
        self.changes: dict[bytes, int] = {}
        self.hashes: dict[bytes, bytes] = {}
        self.total = -1
        self.at_ms = 0
        self.root: bytes | None = None


class CategoryIndexes:
    """The stored records by category, as they are compared with a peer's.

    Args:
        reader: A read-only connection.
        now_ms: Reads the wall clock.
        cached: The connections of categories whose newest records are elsewhere.
    """

    def __init__(
        self, reader: Connection, now_ms: Callable[[], int], cached: Mapping[Category, Connection] | None = None
    ) -> None:
        self._readers = {**dict.fromkeys(Category, reader), **(cached or {})}
        self._now_ms = now_ms
        self._kept = {category: _Kept() for category in Category}

    def _condition(self, category: Category) -> tuple[int, int, int]:
        now_ms = self._now_ms()
        return category.value, now_ms + _skew_ms(category), _newest(now_ms)

    def items(self, category: Category) -> list[tuple[int, bytes]]:
        """List the records of a category that are offered to peers now, as (version, id) in ascending order."""
        rows = self._readers[category].execute(
            f"SELECT version, id FROM record WHERE {_OFFERED} ORDER BY version, id", self._condition(category)
        )
        return list(rows)

    def size(self, category: Category) -> int:
        """Count the stored records of a category, including those that are not offered to peers now."""
        return int(self._readers[category].execute("SELECT count(*) FROM record WHERE lane=?", (category.value,)).get)

    def root(self, category: Category, also: Collection[bytes] = ()) -> bytes:
        """Hash the ids of all records of a category that are offered to peers now.

        Args:
            category: The category.
            also: Ids to include as if they were stored.

        Returns:
            32 bytes.
        """
        kept = self._fresh(category)
        if also:
            return self._root({**kept.hashes, **self._with(category, also)})
        if kept.root is None:
            kept.root = self._root(kept.hashes)
        return kept.root

    @staticmethod
    def _root(hashes: dict[bytes, bytes]) -> bytes:
        return content_id(b"".join(byte + hashes[byte] for byte in sorted(hashes) if hashes[byte]))

    def _with(self, category: Category, also: Collection[bytes]) -> dict[bytes, bytes]:
        groups: dict[bytes, set[bytes]] = {}
        for record_id in also:
            groups.setdefault(record_id[:1], set()).add(record_id)
        held = self._buckets(category, groups)
        return {byte: _hash(sorted(ids.union(held[byte]))) for byte, ids in groups.items()}

    def _buckets(self, category: Category, wanted: Collection[bytes]) -> dict[bytes, list[bytes]]:
        """List the ids of the records in some buckets (by the first byte of the id), in ascending order."""
        if len(wanted) <= ONE_BY_ONE_MAX:
            return {byte: self._bucket(category, byte) for byte in wanted}
        found: dict[bytes, list[bytes]] = {byte: [] for byte in wanted}
        for _, record_id in self.items(category):
            if record_id[:1] in found:
                found[record_id[:1]].append(record_id)
        for ids in found.values():
            ids.sort()
        return found

    def _bucket(self, category: Category, byte: bytes) -> list[bytes]:
        rows = self._readers[category].execute(
            f"SELECT id FROM record WHERE id>=? AND id<=? AND {_OFFERED} ORDER BY id",
            (byte, byte + b"\xff" * 31, *self._condition(category)),
        )
        return [row[0] for row in rows]

    def _fresh(self, category: Category) -> _Kept:
        kept = self._kept[category]
        stale = self._crossed(category, kept)
        query = "SELECT sum(changes) FROM bucket WHERE lane=?"
        total = int(self._readers[category].execute(query, (category.value,)).get or 0)
        if total != kept.total:
            for byte, changes in self._readers[category].execute(
                "SELECT byte, changes FROM bucket WHERE lane=?", (category.value,)
            ):
                if kept.changes.get(byte) != changes:
                    kept.changes[byte] = changes
                    stale.add(byte)
            kept.total = total
        for byte, ids in self._buckets(category, stale).items():
            kept.hashes[byte] = _hash(ids)
            kept.root = None
        return kept

    def _crossed(self, category: Category, kept: _Kept) -> set[bytes]:
        """Find the buckets in which records expired or became valid since they were last hashed."""
        now_ms = self._now_ms()
        early_ms, late_ms = sorted((kept.at_ms, now_ms))
        kept.at_ms = now_ms
        if kept.total < 0 or early_ms == late_ms:
            return set()
        skew_ms = _skew_ms(category)
        rows = self._readers[category].execute(
            "SELECT id FROM record WHERE lane=? AND expires_ms>? AND expires_ms<=?"
            " UNION ALL SELECT id FROM record WHERE lane=? AND version>? AND version<=?",
            (
                category.value,
                early_ms + skew_ms,
                late_ms + skew_ms,
                category.value,
                _newest(early_ms),
                _newest(late_ms),
            ),
        )
        return {row[0][:1] for row in rows}

    # Records by name.

    def holds(self, name: bytes) -> bool:
        """Return whether a record whose id begins with these bytes (its name) is stored."""
        return self._wire(name) is not None

    def wires(self, names: Iterable[bytes]) -> list[bytes]:
        """Return the encoded records whose ids begin with these bytes (their names); missing ones are left out."""
        wanted = dict.fromkeys(names)  # Send each record once, or a small request could cause a large answer.
        return [wire for wire in map(self._wire, wanted) if wire is not None]

    def _wire(self, name: bytes) -> bytes | None:
        for reader in dict.fromkeys(self._readers.values()):
            row = reader.execute("SELECT wire FROM record WHERE id>=? AND id<=?", _named(name)).fetchone()
            if row is not None:
                return bytes(row[0])
        return None


def _named(name: bytes) -> tuple[bytes, bytes]:
    return name, name + b"\xff" * (32 - NAME_BYTES)


def _hash(ids: Sequence[bytes]) -> bytes:
    return content_id(b"".join(ids)) if ids else b""
