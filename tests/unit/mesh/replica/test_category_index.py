"""The index of record categories: the cached hash always equals the plain one, whatever changes the store and at any
time.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence

import pytest

from mesh.base.clock import FUTURE_MS_MAX
from mesh.base.crypto import content_id
from mesh.base.db import Connection
from mesh.link.messages import NAME_BYTES
from mesh.records.kinds import GRANT, LESSON, PRESENCE, ROTATION, SESSION, SKEW_MS, SUCCESSION, Category, rule_of
from mesh.replica import store
from mesh.replica.category_index import CategoryIndexes
from tests.support.fakes.meshes import NOW, Mesh

NOW_MS = NOW.wall_ms
MESH = Mesh("lanes")
AUTHORS = [MESH.machine(name) for name in ("mini", "mac", "box")]
KINDS = (LESSON, SESSION, PRESENCE, GRANT, ROTATION, 999)


@pytest.fixture
def db() -> Iterator[Connection]:
    connection = made(store.SCHEMA)
    yield connection
    connection.close()


def made(scripts: Sequence[str]) -> Connection:
    connection = Connection(":memory:")
    for script in scripts:
        connection.execute(script)
    return connection


def plain(categories: CategoryIndexes, category: Category, also: tuple[bytes, ...] = ()) -> bytes:
    """The root hash by definition."""
    ids = sorted({record_id for _, record_id in categories.items(category)}.union(also))
    buckets: dict[bytes, list[bytes]] = {}
    for record_id in ids:
        buckets.setdefault(record_id[:1], []).append(record_id)
    return content_id(b"".join(byte + content_id(b"".join(held)) for byte, held in sorted(buckets.items())))


@pytest.mark.parametrize("seed", range(6))
def test_the_kept_hash_equals_the_plain_one_after_any_writes_sweeps_and_steps_of_time(db: Connection, seed: int):
    chance = random.Random(seed)
    clock = [NOW_MS]
    categories = CategoryIndexes(db, lambda: clock[0])
    for _ in range(120):
        act = chance.randrange(6)
        if act < 3:
            kind, age_ms = (
                chance.choice(KINDS),
                chance.choice([-FUTURE_MS_MAX * 2, -1000, 0, 60_000, 880_000, 3_590_000, 179 * 86_400_000]),
            )
            record = MESH.sign(
                chance.choice(AUTHORS), kind, bytes([chance.randrange(6)]), b"x", max(1, clock[0] - age_ms << 16)
            )
            store.put_record(db, record, clock[0])
        elif act == 3:
            clock[0] += chance.choice([-5_000, 1, 1_000, 60_000, SKEW_MS, 900_000])
        elif act == 4:
            store.sweep(db, clock[0], clock[0] // 1000)
        else:
            store.drop_author(db, chance.choice(AUTHORS).node)
        category = chance.choice(list(Category))
        also = tuple(content_id(bytes([n])) for n in range(chance.randrange(3)))
        assert categories.root(category) == plain(categories, category)
        assert categories.root(category, also) == plain(categories, category, also)
        assert categories.root(category) == CategoryIndexes(db, lambda: clock[0]).root(category), (
            "and one that begins anew"
        )


def test_two_stores_with_the_same_records_hash_the_same_whatever_order_they_came_in(db: Connection):
    other = made(store.SCHEMA)
    records = [MESH.sign(AUTHORS[n % 3], 999, bytes([n]), b"x", (NOW_MS << 16) + n) for n in range(40)]
    store.put_records(db, records, NOW_MS)
    store.put_records(other, records[::-1], NOW_MS)
    ours, theirs = CategoryIndexes(db, lambda: NOW_MS), CategoryIndexes(other, lambda: NOW_MS)
    assert ours.root(Category.HIVE) == theirs.root(Category.HIVE) != ours.root(Category.CONTROL)
    assert ours.size(Category.HIVE) == 40
    other.close()


def test_records_from_the_future_are_not_offered_except_terminal_ones(db: Connection):
    far = (NOW_MS + 2 * FUTURE_MS_MAX) << 16
    lesson, rotation = MESH.sign(AUTHORS[0], LESSON, b"", b"x", far), MESH.sign(AUTHORS[0], ROTATION, b"", b"x", far)
    store.put_records(db, [lesson, rotation], NOW_MS)
    categories = CategoryIndexes(db, lambda: NOW_MS)
    assert categories.items(Category.HIVE) == []
    assert [i for _, i in categories.items(Category.CONTROL)] == [rotation.record_id]


def test_a_record_is_found_by_the_first_half_of_its_id(db: Connection):
    record = MESH.sign(AUTHORS[0], LESSON, b"", b"x", NOW_MS << 16)
    store.put_record(db, record, NOW_MS)
    categories = CategoryIndexes(db, lambda: NOW_MS)
    name = record.record_id[:NAME_BYTES]
    assert categories.holds(name)
    assert categories.wires([name, name, bytes(NAME_BYTES)]) == [record.wire]
    assert not categories.holds(bytes(NAME_BYTES))


def test_hashing_again_after_one_write_reads_one_bucket_and_not_the_store(
    db: Connection, monkeypatch: pytest.MonkeyPatch
):
    records = [MESH.sign(AUTHORS[0], 999, bytes([n]), b"x", (NOW_MS << 16) + n) for n in range(60)]
    store.put_records(db, records, NOW_MS)
    categories, read = CategoryIndexes(db, lambda: NOW_MS), list[bytes]()
    really = CategoryIndexes._buckets
    monkeypatch.setattr(
        CategoryIndexes,
        "_buckets",
        lambda self, category, wanted: (read.extend(wanted), really(self, category, wanted))[1],
    )
    categories.root(Category.HIVE)
    whole, read[:] = len(read), []
    categories.root(Category.HIVE)
    assert (whole > 30, read) == (True, [])
    record = MESH.sign(AUTHORS[1], 999, b"", b"x", NOW_MS << 16)
    store.put_record(db, record, NOW_MS)
    categories.root(Category.HIVE)
    assert read == [record.record_id[:1]]


def test_a_store_of_the_version_before_is_taken_over_whole():
    """Grants have a category of their own now; existing records are hashed like new ones."""
    connection = made(store.SCHEMA[:2])
    records = [MESH.sign(AUTHORS[0], kind, b"", b"x", NOW_MS << 16) for kind in KINDS]
    for record in records:
        category = Category.CONTROL if record.kind == GRANT else rule_of(record.kind).category
        connection.execute(
            "INSERT INTO record VALUES (?,?,?,?,?,?,?,NULL,?,?)",
            (
                record.record_id,
                record.author,
                record.kind,
                record.kind,
                record.key,
                record.version,
                category.value,
                NOW_MS,
                record.wire,
            ),
        )
    for script in store.SCHEMA[2:]:
        connection.execute(script)
    categories = CategoryIndexes(connection, lambda: NOW_MS)
    for category in Category:
        assert {i for _, i in categories.items(category)} == {
            r.record_id for r in records if rule_of(r.kind).category is category
        }
        assert categories.root(category) == plain(categories, category)
    connection.close()


def test_records_stored_as_an_unknown_kind_are_migrated():
    """An older version stored key rotation requests as an unknown kind for a week: they were missing from the list of
    members, and control records were never in sync with a store that had them in the right category."""
    connection = made(store.SCHEMA[:2])
    record = MESH.sign(AUTHORS[0], SUCCESSION, b"k", b"x", NOW_MS << 16)
    row = (
        record.record_id,
        record.author,
        record.kind,
        -1,
        record.key,
        record.version,
        Category.HIVE.value,
        NOW_MS + 10**9,
        NOW_MS,
        record.wire,
    )
    connection.execute("INSERT INTO record VALUES (?,?,?,?,?,?,?,?,?,?)", row)
    for script in store.SCHEMA[2:]:
        connection.execute(script)
    fresh = made(store.SCHEMA)
    store.put_record(fresh, record, NOW_MS)
    columns = "SELECT id, quota_group, lane, expires_ms FROM record"
    assert list(connection.execute(columns)) == list(fresh.execute(columns))
    old, new = CategoryIndexes(connection, lambda: NOW_MS), CategoryIndexes(fresh, lambda: NOW_MS)
    assert [old.root(category) for category in Category] == [new.root(category) for category in Category]
    connection.close()
    fresh.close()


def test_many_buckets_cost_one_reading_of_the_category(db: Connection):
    """Read bucket by bucket, a large category blocked everything else for seconds, at start and at digests with many
    refusals.
    """
    records = [MESH.sign(AUTHORS[n % 3], LESSON, bytes([n]), b"x", (NOW_MS << 16) + n) for n in range(150)]
    store.put_records(db, records, NOW_MS)
    categories, asked = CategoryIndexes(db, lambda: NOW_MS), list[str]()
    db.exec_trace = lambda cursor, statement, bindings: asked.append(statement) or True
    first = categories.root(Category.HIVE)
    also = tuple(content_id(bytes([n])) for n in range(200))
    more = categories.root(Category.HIVE, also)
    db.exec_trace = None
    assert len(asked) < 16, asked
    assert (first, more) == (plain(categories, Category.HIVE), plain(categories, Category.HIVE, also))
