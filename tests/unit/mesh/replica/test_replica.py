"""One machine's replica: publishing, admission, listing, notifications; restarts, wrong clocks, hostile peers, damaged
rows.
"""

from __future__ import annotations

import os
import random
from collections import deque
from collections.abc import Sequence
from pathlib import Path

import pytest
import trio
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from mesh.base import db
from mesh.base.clock import FUTURE_MS_MAX, Now, version_ms
from mesh.base.codec import encode
from mesh.base.db import Connection, StorageFull
from mesh.base.errors import Refused
from mesh.base.names import node_id
from mesh.link.messages import NAME_BYTES, Digests, Have, Ranges, Want
from mesh.records import kinds, rotation
from mesh.records.certificates import Expulsion
from mesh.records.kinds import DAY_MS, Category, Role, rule_of
from mesh.records.record import Record, Verdict, make, parse_untrusted
from mesh.records.schemas import AboutBody
from mesh.replica import replica, store
from mesh.replica.reconcile import CATEGORIES, Message, Reconciler, batches
from tests.support.fakes.meshes import NOW, Machine
from tests.support.fakes.replicas import SEALED, UNKNOWN, Cast, Node

# Publishing -----------------------------------------------------------------------------------------------------------


async def test_published_records_are_durable_listed_and_sent(cast: Cast):
    node = cast.node()
    record_id = await node.replica.publish(kinds.LESSON, b"k", SEALED)
    (push,) = node.pushed()
    assert push.source is None
    assert [r.record_id for r in push.records] == [record_id]
    node.restart()
    (entry,) = node.replica.entries(kinds.LESSON)
    assert (entry.record_id, entry.key, entry.body, entry.author) == (record_id, b"k", SEALED, cast.mesh.founder.node)
    assert entry.owner == node.replica.me.owner
    assert entry.received_ms == NOW.wall_ms


async def test_a_newer_version_replaces_and_versions_go_on_after_a_restart(cast: Cast):
    """The clock and what was seen are loaded before anything is published."""
    node = cast.node()
    await node.replica.publish(UNKNOWN, b"k", b"1")
    first = node.replica.entries(UNKNOWN)[0].version
    node.jump_ms(-3_600_000)
    node.restart()
    await node.replica.publish(UNKNOWN, b"k", b"2")
    (entry,) = node.replica.entries(UNKNOWN)
    assert entry.body == b"2"
    assert entry.version > first


async def test_withdrawn_registers_are_listed(cast: Cast):
    node = cast.node()
    await node.replica.withdraw(UNKNOWN, b"k")
    assert node.pushed() == []
    await node.replica.publish(UNKNOWN, b"k", b"1")
    await node.replica.withdraw(UNKNOWN, b"k")
    assert node.replica.entries(UNKNOWN) == []
    assert set(node.replica.withdrawn(UNKNOWN)) == {b"k"}
    version = node.replica.withdrawn(UNKNOWN)[b"k"]
    await node.replica.withdraw(UNKNOWN, b"k")
    assert node.replica.withdrawn(UNKNOWN) == {b"k": version}


@pytest.mark.parametrize(
    ("kind", "key", "body"),
    [
        (kinds.LESSON, b"k", b"not sealed"),
        (kinds.LESSON, b"k", bytes(2305)),
        (kinds.LESSON, b"k", bytes(4000)),
        (kinds.LESSON, b"k" * 33, SEALED),
        (kinds.PRESENCE, b"k", SEALED),
        (kinds.GRANT_REVOCATION, b"k", b""),
        (UNKNOWN, b"k", bytes(513)),
    ],
)
async def test_records_that_would_be_refused_are_not_published(cast: Cast, kind: int, key: bytes, body: bytes):
    """Refused where it is made, and nothing of it stays."""
    node = cast.node()
    with pytest.raises(Refused):
        await node.replica.publish(kind, key, body)
    assert node.replica.entries(kind) == []
    assert node.pushed() == []


async def test_a_viewer_may_not_publish_records_of_members(cast: Cast):
    node = cast.node(cast.viewer)
    assert not node.replica.may(Role.MEMBER)
    with pytest.raises(Refused) as caught:
        await node.replica.publish(kinds.LESSON, b"k", SEALED)
    assert caught.value.reason == "forbidden"


async def test_a_full_disk_publishes_nothing(cast: Cast):
    node = cast.node()
    pages = node.database._writer.execute("PRAGMA page_count").get
    node.database._writer.execute(f"PRAGMA max_page_count={pages}")

    async def fill() -> None:
        for number in range(200):
            await node.replica.publish(kinds.LESSON, number.to_bytes(2, "big"), SEALED)

    with pytest.raises(StorageFull):
        await fill()
    listed = {entry.record_id for entry in node.replica.entries(kinds.LESSON)}
    pushed = {r.record_id for push in node.pushed() for r in push.records}
    assert listed == pushed


# Taking ---------------------------------------------------------------------------------------------------------------


async def test_valid_records_are_stored_and_forwarded_once(cast: Cast):
    """What is not newer is not forwarded; the id is the author's, not the relay's."""
    node = cast.node()
    records = [cast.mesh.sign(cast.mini, UNKNOWN, bytes([n]), b"x") for n in range(3)]
    taken = await node.take(*records, source=cast.bens.node)
    assert taken == replica.MergeResult(tuple(records), (), 0)
    (push,) = node.pushed()
    assert (set(push.records), push.source) == (set(records), cast.bens.node)
    for _ in range(3):
        again = await node.take(*records, source=cast.viewer.node)
        assert again.refused == ()
    assert node.pushed() == []


async def test_two_records_of_one_version_settle_without_end_of_forwarding(cast: Cast):
    """Two leave records of one clock, from two sides."""
    node = cast.node()
    two = [cast.mesh.sign(cast.mini, UNKNOWN, b"k", bytes([n]), NOW.wall_ms << 16) for n in range(2)]
    for _ in range(5):
        for record in two:
            await node.take(record)
    assert len(node.pushed()) <= 2
    (entry,) = node.replica.entries(UNKNOWN)
    assert entry.record_id == max(r.record_id for r in two)


async def test_refused_records_are_reported_with_the_time_they_may_be_stored(cast: Cast):
    node = cast.node()
    stranger = Machine(cast.mesh.signing_key(), cast.mesh.ana, b"", cast.mini.record)
    future = cast.mesh.sign(cast.mini, UNKNOWN, b"1", b"x", NOW.wall_ms + FUTURE_MS_MAX + 1 << 16)
    unknown = cast.mesh.sign(stranger, UNKNOWN, b"2", b"x")
    old = cast.mesh.sign(cast.mini, UNKNOWN, b"3", b"x", 1)
    unsound = cast.mesh.sign(cast.mini, kinds.LESSON, b"4", b"x")
    forbidden = cast.mesh.sign(cast.viewer, kinds.LESSON, b"5", SEALED)
    forged = parse_untrusted(cast.mesh.sign(cast.mini, UNKNOWN, b"6", b"x").wire[:-64] + bytes(64))
    taken = await node.take(future, unknown, old, unsound, forbidden, forged)
    assert set(taken.arrived) == {future, unknown, old, unsound, forbidden, forged}
    assert {r.record: r.until_ms for r in taken.refused} == {
        future: NOW.wall_ms + 1,
        unknown: None,
        old: None,
        unsound: None,
        forbidden: None,
        forged: None,
    }
    assert taken.forged == 1
    assert node.replica.entries(UNKNOWN) == []
    node.pass_s(2)
    taken = await node.take(future)
    assert len(node.replica.entries(UNKNOWN)) == 1, "held back, not refused"


async def test_an_unparsable_record_counts_as_forged(cast: Cast):
    node = cast.node()
    taken = await node.replica.take_untrusted([b"", b"x", bytes(5000), cast.mini.record.wire[:-1]], cast.mini.node)
    assert taken.forged == 4
    assert taken.arrived == ()
    assert node.pushed() == []


async def test_a_batch_in_any_order_is_taken_whole(cast: Cast):
    """A new machine's certificate and its records, issued by a new admin, travel together."""
    node = cast.node()
    admin = cast.mesh.machine("admin", roles=Role.ADMIN | Role.MEMBER)
    fresh = cast.mesh.machine("fresh", issuer=admin.key)
    records = [
        cast.mesh.sign(fresh, UNKNOWN, b"k", b"x"),
        cast.mesh.sign(admin, UNKNOWN, b"k", b"x"),
        fresh.record,
        admin.record,
    ]
    for attempt in (records, records[::-1]):
        other = cast.node(cast.mini) if attempt is records else node
        await other.take(*attempt)
        assert {e.author for e in other.replica.entries(UNKNOWN)} == {fresh.node, admin.node}
        assert other.replica.member(fresh.node) is not None


async def test_an_expulsion_counts_from_its_arrival(cast: Cast):
    """I4: within the same batch already."""
    node = cast.node()
    await node.take(cast.mesh.sign(cast.mini, UNKNOWN, b"before", b"x"))
    expulsion = cast.mesh.sign(
        cast.mesh.founder, kinds.EXPULSION, cast.mini.node, encode(Expulsion(cast.mini.node, ()))
    )
    later = cast.mesh.sign(cast.mini, UNKNOWN, b"after", b"x")
    assert node.replica.entries(UNKNOWN)
    taken = await node.take(expulsion, later)
    assert [r.record for r in taken.refused] == [later]
    assert node.replica.entries(UNKNOWN) == []
    member = node.replica.member(cast.mini.node)
    assert member is not None
    assert member.state == "expelled"
    node.restart()
    assert node.replica.entries(UNKNOWN) == [], "forgetting is real, also after a restart"


async def test_an_expulsion_takes_effect_whatever_its_authors_clock(cast: Cast):
    for number, clock_ms in enumerate((-50 * 365 * DAY_MS, -200 * DAY_MS, 660_000, DAY_MS, 75 * 365 * DAY_MS)):
        node = cast.node([cast.mesh.founder, cast.mini, cast.viewer][number % 3])
        version = max(1, NOW.wall_ms + clock_ms << 16)
        record = cast.mesh.sign(
            cast.mesh.founder, kinds.EXPULSION, cast.bens.node, encode(Expulsion(cast.bens.node, ())), version
        )
        await node.take(record)
        member = node.replica.member(cast.bens.node)
        assert member is not None
        assert member.state == "expelled"
        node.database.close()
        node.folder = node.folder / str(number)
        node.folder.mkdir()
        node.open()


async def test_a_revocation_from_1970_is_listed(cast: Cast):
    """The view of grants is made of entries."""
    node = cast.node()
    revocation = cast.mesh.sign(cast.mini, kinds.GRANT_REVOCATION, bytes(10), encode(AboutBody(cast.mini.node, b"")), 1)
    await node.take(revocation)
    await node.database.write(lambda c: store.sweep(c, NOW.wall_ms, NOW.wall_ms // 1000))
    assert [e.record_id for e in node.replica.entries(kinds.GRANT_REVOCATION)] == [revocation.record_id]


any_kind = st.sampled_from([*kinds.KINDS, UNKNOWN, 8])


async def test_any_signed_body_is_admitted_or_refused_and_breaks_no_view(tmp_path: Path):
    """A member may sign anything; none of it breaks the list of members, now or after a restart."""
    cast = Cast(tmp_path)
    node = cast.node()

    @settings(max_examples=80, deadline=None, suppress_health_check=list(HealthCheck))
    @given(any_kind, st.binary(max_size=32), st.binary(max_size=120), st.integers(1, NOW.wall_ms + 1000 << 16))
    def sign(kind: int, key: bytes, body: bytes, version: int) -> None:
        made.append(cast.mesh.sign(cast.mesh.founder, kind, key, body, version))

    made: list[Record] = []
    sign()
    await node.take(*made)
    for _ in range(2):
        node.replica.members()
        for kind in kinds.KINDS:
            node.replica.entries(kind)
            node.replica.withdrawn(kind)
        assert node.replica.me.state == "live"
        node.restart()
    node.database.close()


def test_a_node_with_hostile_rows_starts_and_lists(cast: Cast):
    """Node with a poisoned database starts."""
    node = cast.node()
    good = cast.presence(cast.mini, [])

    def poison(connection) -> None:
        for number in range(200):
            wire = os.urandom(number) if number % 2 else good.wire[: number + 60]
            connection.execute(
                "INSERT OR REPLACE INTO record VALUES (?,?,?,?,?,?,?,?,?,?)",
                (
                    os.urandom(32),
                    cast.mini.node,
                    number % 50,
                    number % 50,
                    os.urandom(5),
                    1 << 62,
                    number % 5,
                    None,
                    0,
                    wire,
                ),
            )

    node.database.write_now(poison)
    node.restart()
    for kind in [*kinds.KINDS, UNKNOWN]:
        node.replica.entries(kind)
    assert len(node.replica.members()) == 3
    for category in Category:
        assert wires(node, category) is not None


# The clock -----------------------------------------------------------------------------------------------------------


async def test_own_versions_do_not_run_ahead_of_the_linked_machines_clocks(cast: Cast):
    """A clock in 2099 does not bury every later record of this machine."""
    node = cast.node()
    for machine in (cast.mini, cast.bens, cast.viewer):
        await node.take(cast.presence(machine, [cast.mesh.founder.node], version=NOW.wall_ms << 16))
    node.linked = {cast.mini.node, cast.bens.node, cast.viewer.node}
    node.jump_ms(75 * 365 * DAY_MS)
    await node.replica.publish(UNKNOWN, b"k", b"jumped")
    written = store.register(node.database.reader, cast.mesh.founder.node, UNKNOWN, b"k")
    assert written is not None
    assert version_ms(written.version) <= NOW.wall_ms + FUTURE_MS_MAX
    node.jump_ms(-75 * 365 * DAY_MS)
    await node.replica.publish(UNKNOWN, b"k", b"mended")
    mended = store.register(node.database.reader, cast.mesh.founder.node, UNKNOWN, b"k")
    assert mended is not None
    other = cast.node(cast.mini)
    await other.take(mended)
    assert [e.body for e in other.replica.entries(UNKNOWN)] == [b"mended"]
    assert abs(node.replica.clock_ahead_ms) <= FUTURE_MS_MAX


async def test_a_slow_clock_does_not_make_records_expire_on_arrival(cast: Cast):
    """A session lives 15 minutes from its author's clock; an hour behind, it would be over before it came."""
    node, other = cast.node(cast.mini), cast.node(cast.bens)
    for machine in (cast.bens, cast.viewer):
        await node.take(cast.presence(machine, [cast.mini.node], version=NOW.wall_ms << 16))
    node.linked = {cast.bens.node, cast.viewer.node}
    assert node.replica.clock_difference_ms == 0
    node.jump_ms(-3_600_000)
    assert node.replica.clock_difference_ms == -3_600_000
    await node.replica.publish(kinds.SESSION, b"k", SEALED)
    await other.take(*node.pushed()[-1].records)
    assert [e.key for e in other.replica.entries(kinds.SESSION)] == [b"k"]


async def test_records_an_author_may_no_longer_write_do_not_count(cast: Cast):
    node = cast.node()
    await node.take(cast.mesh.sign(cast.mini, kinds.LESSON, b"k", SEALED))
    assert len(node.replica.entries(kinds.LESSON)) == 1
    demoted = cast.mesh.certificate(cast.mini.key, cast.mini.owner, roles=Role.VIEWER)
    await node.take(
        make(cast.mesh.founder.key, cast.mesh.mesh, kinds.CERTIFICATE, cast.mini.node, cast.mesh.version(), demoted)
    )
    assert node.replica.entries(kinds.LESSON) == []


async def test_an_invalid_new_certificate_does_not_remove_a_machine_from_its_own_mesh(cast: Cast):
    node = cast.node(cast.mini)
    spoiled = bytearray(cast.mini.certificate)
    spoiled[-1] ^= 1
    record = make(
        cast.mesh.founder.key, cast.mesh.mesh, kinds.CERTIFICATE, cast.mini.node, cast.mesh.version(), bytes(spoiled)
    )
    await node.take(record)
    assert node.replica.me.node == cast.mini.node
    assert node.replica.may(Role.MEMBER)


async def test_a_jump_without_links_shows_as_a_clock_ahead(cast: Cast):
    node = cast.node()
    node.jump_ms(DAY_MS)
    await node.replica.publish(UNKNOWN, b"k", b"x")
    node.jump_ms(-DAY_MS)
    assert node.replica.clock_ahead_ms > FUTURE_MS_MAX


# Waking
# -------------------------------------------------------------------------------------------------------------------


async def test_watchers_are_notified_once_for_their_kinds(cast: Cast):
    node = cast.node()
    lessons, presences = node.replica.changes([kinds.LESSON]), node.replica.changes([kinds.PRESENCE, UNKNOWN])
    for number in range(3):
        await node.replica.publish(kinds.LESSON, bytes([number]), SEALED)
    lessons.receive_nowait()
    for channel in (lessons, presences):
        with pytest.raises(trio.WouldBlock):
            channel.receive_nowait()
    await node.take(cast.presence(cast.mini, []))
    presences.receive_nowait()


async def test_expired_records_are_deleted_and_watchers_notified(cast: Cast):
    node = cast.node()
    await node.replica.publish(kinds.SESSION, b"k", SEALED)
    watcher = node.replica.changes([kinds.SESSION])
    node.pass_s(1600)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(node.replica.run_sweep)
        with trio.fail_after(30):
            await watcher.receive()
        nursery.cancel_scope.cancel()
    assert store.register(node.database.reader, cast.mesh.founder.node, kinds.SESSION, b"k") is None


async def test_records_of_an_expelled_machine_are_deleted_so_that_stores_stay_in_sync(cast: Cast):
    """A machine that stored the records earlier and one that refuses them now must not differ until they expire."""
    before, after = cast.node(), cast.node(cast.bens)
    written = [
        cast.mesh.sign(cast.mini, kind, b"k", body)
        for kind, body in ((UNKNOWN, b"x"), (kinds.LESSON, SEALED), (kinds.SESSION, SEALED))
    ]
    await before.take(*written, cast.mesh.sign(cast.viewer, UNKNOWN, b"k", b"x"))
    expulsion = cast.mesh.sign(
        cast.mesh.founder, kinds.EXPULSION, cast.mini.node, encode(Expulsion(cast.mini.node, ()))
    )
    for node in (before, after):
        await node.take(expulsion)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(before.replica.run_sweep)
        with trio.fail_after(30):
            while before.replica.categories.holds(written[0].record_id[:NAME_BYTES]):  # noqa: ASYNC110 - the sweep says nothing of it
                await trio.sleep(0.01)
        nursery.cancel_scope.cancel()
    assert len(before.replica.entries(UNKNOWN)) == 1
    await level(before, after)
    assert all(ids(before, category) == ids(after, category) for category in Category)


async def test_a_sweep_that_the_disk_refuses_is_tried_again(
    cast: Cast, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
):
    monkeypatch.setattr(db, "BUSY_TIMEOUT_MS", 10)
    monkeypatch.setattr(replica, "SWEEP_S", 0.01)
    node = cast.node()
    await node.replica.publish(kinds.SESSION, b"k", SEALED)
    watcher = node.replica.changes([kinds.SESSION])
    node.pass_s(1600)
    other = Connection(str(node.database.path))
    other.execute("BEGIN IMMEDIATE")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(node.replica.run_sweep)
        with trio.fail_after(30):
            while "not deleted" not in caplog.text:  # noqa: ASYNC110 - a log has no event to wait for
                await trio.sleep(0.01)
            other.execute("ROLLBACK")
            await watcher.receive()
        nursery.cancel_scope.cancel()
    other.close()


async def test_a_record_below_a_full_quota_changes_nothing(cast: Cast):
    """And it is not passed on."""
    node = cast.node()
    flood = [
        cast.mesh.sign(cast.mini, 1000 + n, b"", b"x", (NOW.wall_ms << 16) + n) for n in range(kinds.UNKNOWN_QUOTA + 1)
    ]
    await node.take(*flood[1:])
    node.pushed()
    await node.take(flood[0])
    assert node.pushed() == []
    assert not node.replica.categories.holds(flood[0].record_id[:NAME_BYTES])


async def test_a_record_signed_elsewhere_in_the_node_is_applied_and_sent(cast: Cast):
    node = cast.node()
    key = cast.mesh.signing_key()
    wire = cast.mesh.certificate(key, cast.mesh.ana)
    record = node.replica.sign(kinds.CERTIFICATE, node_id(key.public), wire)
    await node.database.write(lambda c: store.put_record(c, record, NOW.wall_ms))
    await node.replica.publish_signed([record])
    assert node.replica.member(node_id(key.public)) is not None
    assert [push.records for push in node.pushed()] == [(record,)]


# Two replicas over one link
# --------------------------------------------------------------------------------------------


def ids(node: Node, category: Category) -> list[bytes]:
    """The records of a category that a machine offers now."""
    return [record_id for _, record_id in node.replica.categories.items(category)]


def wires(node: Node, category: Category) -> list[bytes]:
    return node.replica.categories.wires([i[:NAME_BYTES] for i in ids(node, category)])


def ends(one: Node, two: Node) -> dict[Node, Reconciler]:
    """Both ends of one link."""
    return {
        node: Reconciler(
            b"s" * 16,
            leads=node is one,
            offers=node.replica.categories,
            is_open=lambda category: True,
            may_index=lambda count: True,
            may_digest=lambda count: True,
        )
        for node in (one, two)
    }


async def level(
    one: Node, two: Node, cores: dict[Node, Reconciler] | None = None, asked: list[bytes] | None = None
) -> tuple[int, dict[Node, Reconciler]]:
    """One comparison, to the end; returns how many messages went both ways, and the ends for the next one."""
    cores = cores or ends(one, two)
    queue = deque((two, m) for m in cores[one].start(one.now.wall_ms, one.replica.members_now))
    sent = 0

    def want(node: Node, category: Category, names: Sequence[bytes]) -> list[Message]:
        lacking = [name for name in names if not node.replica.categories.holds(name)]
        cores[node].on_offered(category, lacking)
        if asked is not None:
            asked.extend(lacking)
        return [Want(tuple(lacking))] if lacking else []

    while queue:
        to, message = queue.popleft()
        back, sent = (one if to is two else two), sent + 1
        out: list[Message] = []
        if isinstance(message, Digests):
            out = cores[to].on_digests(message, to.now.wall_ms, to.replica.members_now)
        elif isinstance(message, Ranges):
            out, lacking = cores[to].on_ranges_untrusted(message)
            out = [*want(to, CATEGORIES[message.lane], lacking), *out]
        elif isinstance(message, Have):
            out = want(to, CATEGORIES[message.lane], message.names)
        elif isinstance(message, Want):
            cores[to].on_wanted(message.names)
            out = list(batches(to.replica.categories.wires(message.names)))
        else:
            taken = await to.replica.take_untrusted(message.records, back.machine.node)
            for record in taken.arrived:
                cores[to].on_arrived(record.record_id[:NAME_BYTES])
            for refusal in taken.refused:
                record = refusal.record
                cores[to].on_rejected(record.record_id, rule_of(record.kind).category, record.version, refusal.until_ms)
        queue.extend((back, m) for m in out)
        assert sent < 200
    return sent, cores


@pytest.mark.parametrize("seed", range(8))
async def test_two_replicas_with_any_content_and_clocks_get_in_sync_and_stay_quiet(cast: Cast, seed: int):
    """Certificates run out, clocks differ by 9 to 11 minutes, records are young, old and expired.

    What differs afterwards is a matter of the clocks alone: over, not yet, or superseded by what the other holds back.
    """
    chance = random.Random(seed)
    one, two = cast.node(), cast.node(cast.mini)
    two.jump_ms(chance.choice([0, -540_000, 540_000, -660_000, 660_000]))
    authors = [cast.mesh.founder, cast.mini, cast.bens]
    for node in (one, two):
        for _ in range(40):
            age_ms = chance.choice([0, 60_000, 500_000, DAY_MS, 8 * DAY_MS, 179 * DAY_MS, 200 * DAY_MS])
            kind, body = chance.choice(
                [(UNKNOWN, b"x"), (UNKNOWN, b""), (kinds.LESSON, SEALED), (kinds.SESSION, SEALED)]
            )
            await node.take(
                cast.mesh.sign(
                    chance.choice(authors), kind, bytes([chance.randrange(9)]), body, NOW.wall_ms - age_ms << 16
                )
            )
    late = cast.mesh.machine("late", not_after_s=NOW.wall_ms // 1000 + 1)
    await one.take(late.record, cast.mesh.sign(late, UNKNOWN, b"k", b"x", NOW.wall_ms << 16))
    two.pass_s(2)
    one.pass_s(2)
    _, cores = await level(one, two)
    for category in (Category.CONTROL, Category.HIVE):
        for node, other in ((one, two), (two, one)):
            lacking = set(ids(node, category)) - set(ids(other, category))
            offered = [parse_untrusted(w) for w in node.replica.categories.wires([i[:NAME_BYTES] for i in lacking])]
            for record in offered:
                verdict = other.replica._judge(record, other.now.wall_ms)
                newer = store.register(other.database.reader, record.author, record.kind, record.key)
                assert verdict in (Verdict.HOLD, Verdict.EXPIRED) or (newer is not None and newer.order >= record.order)
    # What the second comparison finds gone at the other side it forgets; from then on nothing is asked for.
    await level(one, two, cores)
    asked: list[bytes] = []
    again, _ = await level(one, two, cores, asked)
    assert again <= 2 + 2 * len(Category), "digests, and names where one clock offers what the other does not"
    assert asked == []


async def test_comparing_replicas_in_sync_costs_one_message_each(cast: Cast):
    one, two = cast.node(), cast.node(cast.mini)
    for number in range(30):
        await one.replica.publish(UNKNOWN, bytes([number]), b"x")
    _, cores = await level(one, two)
    assert ids(one, Category.HIVE) == ids(two, Category.HIVE)
    assert (await level(one, two, cores))[0] == 2
    assert cores[one].control_settled
    assert cores[two].control_settled


async def test_the_members_are_computed_once_for_a_batch_of_certificates(cast: Cast, monkeypatch: pytest.MonkeyPatch):
    """Once for each would make joining take the square of the members. Their other records in the batch still find
    them.
    """
    node, computed, members = cast.node(), [], replica.Members
    admin = cast.mesh.machine("admin", roles=Role.ADMIN)
    new = [cast.mesh.machine(f"m{number}", issuer=admin.key) for number in range(20)]
    monkeypatch.setattr(replica, "Members", lambda *args: computed.append(1) or members(*args))
    merged = await node.take(*(cast.presence(one, []) for one in new), *(one.record for one in new), admin.record)
    assert (merged.refused, len(computed)) == ((), 2)
    assert {one.node for one in new} <= node.replica.members_now.certificates.keys() & node.replica.heard.keys()


async def test_two_certificates_of_one_version_in_one_batch_are_an_equivocation(cast: Cast):
    node, mesh = cast.node(cast.mini), cast.mesh
    key, version = mesh.signing_key(), mesh.version()
    both = [
        mesh.sign(
            mesh.founder, kinds.CERTIFICATE, node_id(key.public), mesh.certificate(key, mesh.ana, name=name), version
        )
        for name in "ab"
    ]
    await node.take(*both)
    assert list(store.equivocators(node.database.reader)) == [mesh.founder.node]


def test_expiry_is_known_without_computing_who_is_live(cast: Cast, monkeypatch: pytest.MonkeyPatch):
    """Links ask for it with every message, and every presence makes the states stale."""
    cast.mesh.expel(cast.mesh.root, cast.viewer.node)
    node, asked = cast.node(cast.mini), [one.node for one in (cast.mesh.founder, cast.mini, cast.bens, cast.viewer)]
    assert not any(map(node.replica.is_expired, asked))
    node.pass_s(91 * 86_400)
    with monkeypatch.context() as patch:
        patch.setattr(node.replica.outage, "judge", None)
        expired = [node.replica.is_expired(one) for one in asked]
    assert expired == [node.replica.member(one).state == "expired" for one in asked] == [False, True, True, False]


async def test_an_own_record_that_comes_back_shows_a_restore_and_is_outranked_by_the_next(cast: Cast):
    node = cast.node()
    lost = cast.mesh.sign(node.machine, kinds.LESSON, b"key", SEALED, (NOW.wall_ms + 60_000) << 16)
    await node.take(lost)
    assert node.replica.own_came_back
    await node.replica.withdraw(kinds.LESSON, b"key")
    assert node.replica.entries(kinds.LESSON) == []


async def test_the_sweep_deletes_what_a_replaced_key_signed_after_its_end(cast: Cast):
    mesh, old, node = cast.mesh, cast.mini, cast.node()
    new = mesh.machine(lineage=old.node)
    ended = rotation.end(old.key, new.key, mesh.mesh, until=mesh.version(), keep=())
    await node.take(mesh.sign(old, kinds.LESSON, b"by a copy", SEALED))
    assert node.replica.entries(kinds.LESSON)
    await node.take(new.record, mesh.sign(old, kinds.ROTATION, new.node, encode(ended)))
    node.database.write_now(node.replica._sweep, NOW.wall_ms)
    assert node.replica.entries(kinds.LESSON) == []


async def test_versions_that_were_sent_without_saving_are_not_used_again_after_a_power_cut(cast: Cast):
    node = cast.node()
    for _ in range(2):
        node.pass_s(30)
        await node.replica.publish(kinds.PRESENCE, b"", cast.presence(node.machine, []).body)
    sent = node.replica.newest
    node.now = Now(0, 1.0)
    node.restart()
    assert node.replica.sign(kinds.PRESENCE, b"", b"").version > sent
