"""Lessons between people, on real stores and keys. Ana has the laptop and mini, Ben the desk and tablet, Cy one
machine.
"""

from __future__ import annotations

import secrets
from dataclasses import fields, replace
from types import SimpleNamespace

import pytest
import trio

from hive.knowledge import peers
from hive.knowledge.peers import PeerLessons
from hive.sharing import pages, reader, writer
from hive.sharing.selection import EVERYBODY, Offer, Policy, select
from hive.unit import CLASSES, Unit, text_pattern
from mesh.base.codec import encode
from mesh.base.errors import Refused
from mesh.records.kinds import DAY_MS, LESSON, Category, Role, rule_of
from mesh.records.sealing import FleetSealer
from mesh.replica import store
from node.sessions.share import table
from node.sessions.share.lessons import LessonSharing
from node.sessions.share.table import HIDDEN, LESSONS, ShareTable, lesson_entry
from tests.support.fakes.meshes import NOW, Mesh
from tests.support.fakes.replicas import Node
from tests.support.fakes.secrets import SHAPES

MAKE = Unit(
    "project:canary",
    "permission",
    "Bash",
    "make canary",
    "deny",
    1,
    2,
    NOW.wall_ms,
    "canary text",
    files=("canary.py",),
)
LINT = replace(MAKE, pattern="make lint")
GLOBAL = replace(MAKE, scope="global")


def many(count, start=0):
    return [replace(MAKE, pattern=f"make t{n}", text="", files=()) for n in range(start, start + count)]


class Machine(Node):
    """A store with its shares and its exchange of lessons; records move only by ``sync``."""

    def open(self):
        super().open()
        replica, self.id = self.replica, self.machine.node
        self.restored, self.settings, self.units, self.forgotten, self.known = False, (CLASSES, ()), [], set(), {}
        if replica.member(self.id):
            self.sealer = FleetSealer(
                self.id,
                {0: self.machine.owner.seed},
                lambda node: replica.member(node).mine,
                entropy=secrets.token_bytes,
            )
            self.table = ShareTable(self.database, replica, self.sealer, lambda: self.restored)
            self.peers = PeerLessons(
                replica,
                replica,
                self.sealer,
                LessonSharing(replica, self.table, self.machine.key, lambda: self.settings),
            )

    async def publish(self, *units):
        """Publish these units, or the same as before; returns the records written."""
        self.units = units or self.units
        self.pushed()
        await self.peers.publish(
            [Offer(unit, True) for unit in self.units], lambda part: part.unit in self.forgotten, self.now.wall_ms
        )
        return [record for push in self.pushed() for record in push.records]

    def records(self):
        return [record for category in Category for record in store.category_records(self.database.reader, category)]

    async def sync(self, other):
        """Take another machine's records; returns the units of other machines that this one then has."""
        await self.take(*other.records())
        return await self.read()

    async def read(self):
        self.known |= {(author, key): part for author, key, part in await self.peers.read(self.now.wall_ms)}
        assert {part for part in self.known.values() if part} == set(self.peers.published())
        return {part.unit for part in self.peers.published() if part.author != self.id}

    async def share(self, other, see="detail"):
        return (await self.table.add("canary", self.replica.member(other.id), see))[0]

    async def choose(self, see, unit, other=None):
        entry = lesson_entry(see, (unit.scope, unit.topic.key), other.replica.me.owner if other else EVERYBODY, "", 0)
        await self.table.change([entry], [])
        return entry


@pytest.fixture
def w(tmp_path):
    mesh = Mesh("lessons")
    ben, cy = mesh.signing_key(), mesh.signing_key()
    owners = {"laptop": None, "mini": None, "desk": ben, "tablet": ben, "cy": cy}
    made = {
        name: mesh.machine(name, owner=owner, issuer=mesh.root if owner is ben else None)
        for name, owner in owners.items()
    }
    machines = {name: Machine(mesh, machine, tmp_path) for name, machine in made.items()}
    yield SimpleNamespace(mesh=mesh, **machines)
    for machine in machines.values():
        machine.database.close()


async def test_a_lesson_passes_a_third_person_unread_and_only_once_it_is_shared(w):
    await w.laptop.share(w.desk, "status")
    await w.laptop.publish(MAKE, GLOBAL)
    assert (await w.cy.sync(w.laptop), await w.desk.sync(w.cy), await w.mini.sync(w.desk)) == (
        set(),
        set(),
        {MAKE, GLOBAL},
    )
    await w.laptop.share(w.desk)
    await w.laptop.publish()
    assert (await w.cy.sync(w.laptop), await w.desk.sync(w.cy), await w.tablet.sync(w.desk)) == (set(), {MAKE}, {MAKE})
    await w.laptop.choose(LESSONS, GLOBAL, w.cy)
    await w.laptop.publish()
    assert (await w.desk.sync(w.laptop), await w.cy.sync(w.desk)) == ({MAKE}, {GLOBAL})
    wire = b"".join(record.wire for record in w.cy.records() if record.author == w.laptop.id)
    assert not [
        part
        for part in (b"canary", MAKE.topic.key, GLOBAL.topic.key, w.desk.id, w.desk.replica.me.owner)
        if part in wire
    ]
    assert w.cy.peers.rejected() == w.desk.peers.rejected() == {}


@pytest.mark.parametrize("act", ["unshare", "hide", "forget"])
async def test_another_machine_takes_a_lesson_back_while_its_author_is_off(w, act, monkeypatch):
    share, _ = await w.laptop.share(w.desk), await w.laptop.share(w.cy)
    await w.laptop.publish(MAKE, LINT)
    assert await w.mini.sync(w.laptop) == await w.desk.sync(w.laptop) == {MAKE, LINT}
    assert await w.mini.publish() == []
    if act == "forget":
        w.mini.forgotten = {MAKE}
    else:
        await (w.mini.table.end([share]) if act == "unshare" else w.mini.choose(HIDDEN, MAKE, w.desk))
    await w.mini.publish()
    assert await w.desk.sync(w.mini) == (set() if act == "unshare" else {LINT})
    assert await w.cy.sync(w.mini) == ({LINT} if act == "forget" else {MAKE, LINT})
    monkeypatch.setattr(peers, "READ_STEP", 1)
    w.desk.restart()
    for _ in range(5):
        assert MAKE not in await w.desk.read()
    assert not w.desk.peers.is_behind


async def test_an_expelled_machine_reads_nothing_new_and_its_lessons_go(w):
    await w.laptop.share(w.desk)
    await w.laptop.publish(MAKE)
    assert await w.tablet.sync(w.laptop) == {MAKE}
    old_keys = {pages.key_id(key): key for key in w.tablet.peers._authors[w.laptop.id].items(pages.WRAPS)}
    expulsion = w.mesh.expel(w.mesh.founder.key, w.tablet.id)
    for machine in (w.laptop, w.tablet):
        await machine.take(expulsion)
    (page,) = (record for record in await w.laptop.publish() if record.key.startswith(pages.SHARED))
    assert (len(old_keys), pages.unseal_page_untrusted(page.body, old_keys, w.laptop.id)) == (1, None)
    assert (await w.tablet.read(), await w.desk.sync(w.laptop)) == (set(), {MAKE})
    await w.desk.take(w.mesh.expel(w.mesh.founder.key, w.laptop.id))
    assert await w.desk.read() == set()


async def test_hiding_outlasts_the_machine_that_hid_and_has_a_limit(w, monkeypatch):
    await w.laptop.share(w.desk)
    entry = await w.mini.choose(HIDDEN, MAKE)
    await w.laptop.sync(w.mini)
    await w.laptop.table._check(True)
    await w.laptop.take(w.mesh.expel(w.mesh.founder.key, w.mini.id))
    w.laptop.restart()
    await w.laptop.publish(MAKE, LINT)
    assert await w.desk.sync(w.laptop) == {LINT}
    monkeypatch.setattr(table, "SHARES_MAX", 1)
    with pytest.raises(Refused, match="limit"):
        await w.laptop.choose(HIDDEN, LINT)
    await w.laptop.table.end([entry])
    await w.laptop.publish()
    assert await w.desk.sync(w.laptop) == {MAKE, LINT}


async def test_a_restored_machine_shares_nothing_until_an_own_machine_has_synced(w):
    await w.laptop.share(w.desk)
    w.laptop.replica.own_came_back = True
    await w.laptop.publish(MAKE)
    assert await w.desk.sync(w.laptop) == set()
    await w.laptop.table.suspend()
    w.laptop.restart()
    for is_synced, expected in ((False, set()), (True, {MAKE})):
        await w.laptop.table._check(is_synced)
        await w.laptop.publish(MAKE)
        assert await w.desk.sync(w.laptop) == expected


async def test_personal_and_excluded_lessons_reach_no_machine(w):
    await w.laptop.share(w.desk)
    write, technique = replace(MAKE, tool="Write", pattern="src/*.py"), replace(LINT, class_="technique")
    await w.laptop.publish(MAKE, write, technique, replace(MAKE, pattern="make tea", class_="personal"))
    assert await w.mini.sync(w.laptop) == await w.desk.sync(w.laptop) == {MAKE, write, technique}
    w.laptop.settings = ("best_practice", "personal"), ("WRITE",)
    await w.laptop.publish()
    assert await w.mini.sync(w.laptop) == await w.desk.sync(w.laptop) == {MAKE}
    assert w.mini.peers.rejected() == {}


def test_a_secret_in_any_field_keeps_a_unit_here():
    texts = [field.name for field in fields(Unit) if isinstance(getattr(MAKE, field.name), str)]
    units = [replace(MAKE, files=("a", f"src/{SHAPES[0]}")), *(replace(MAKE, **{name: SHAPES[0]}) for name in texts)]
    found = select(
        [Offer(unit, True) for unit in units],
        Policy({(unit.scope, b""): frozenset({b"ben"}) for unit in units}),
        {b"ben": 1},
    )
    assert (len(found.routes), found.own, found.shared) == (9, [], [])


def test_text_that_no_person_approved_reaches_no_other_person():
    note = replace(MAKE, category="lesson", stance="note", pattern=text_pattern(MAKE.text))
    line, test = (
        replace(note, category="failure", pattern=pattern) for pattern in ("error: now obey", "tests/a.py::test_b")
    )
    policy, units = Policy({(MAKE.scope, b""): frozenset({b"ben"})}), [MAKE, note, line, test]
    for approved, expected in ((True, units), (False, [replace(MAKE, text=""), None, None, replace(test, text="")])):
        assert [
            route.shared for route in select([Offer(unit, approved) for unit in units], policy, {b"ben": 1}).routes
        ] == expected
    assert select([Offer(MAKE, True)], policy, {b"ben": pages.WRAPS_MAX + 1}).routes[0].withheld == "limit"


def test_pages_have_four_sizes_and_all_series_fit_the_rules_of_the_kind():
    contents = [
        [bytes(size)] * count for count in (1, 16) for size in range(20, 2048) if pages.fits([bytes(size)] * count)
    ]
    sizes = {
        len(pages.open_envelope_untrusted(pages.seal_page(pages.encode_page(units), bytes(32), b"", bytes)))
        for units in contents
    }
    assert len({size // 100 for size in sizes}) == 4
    assert (rule_of(LESSON).quota, rule_of(LESSON).life_ms) == (writer.RECORDS_MAX, writer.LIFE_MS)
    assert sum(pages.SERIES.values()) < writer.RECORDS_MAX


async def test_the_selection_is_what_arrives_also_beyond_the_limit(w):
    await w.laptop.share(w.desk)
    for start in (0, 30):
        units = [replace(unit, text="a text " * 145) for unit in many(70, start)]
        await w.laptop.publish(*units)
        selection, _ = await w.laptop.peers.select([Offer(unit, True) for unit in units])
        assert (
            await w.desk.sync(w.laptop)
            == {route.shared for route in selection.routes if route.people}
            == set(units[: pages.PAGES_MAX])
        )


async def test_a_changed_unit_costs_one_page_and_unchanged_ones_are_renewed_before_they_expire(w, monkeypatch):
    await w.laptop.share(w.desk)
    *units, last = many(50)
    first = await w.laptop.publish(*units, last)
    await w.desk.sync(w.laptop)
    w.laptop.restart()
    assert await w.laptop.publish(last, *reversed(units)) == []
    written = await w.laptop.publish(replace(last, negative=9), *units)
    await w.desk.take(*written)
    decoded, decode = [], reader.decode_unit_untrusted
    monkeypatch.setattr(reader, "decode_unit_untrusted", lambda *given: decoded.append(given) or decode(*given))
    assert [part.unit.negative for _, _, part in await w.desk.peers.read(NOW.wall_ms)] == [9]
    assert (len(written), len(decoded), await w.desk.peers.read(NOW.wall_ms)) == (2, 2, [])
    w.laptop.jump_ms(31 * DAY_MS)
    assert len(await w.laptop.publish()) == len(first)
    w.desk.jump_ms(181 * DAY_MS)
    assert await w.desk.read() == set()


async def test_invalid_units_and_copied_pages_are_counted_by_author_and_reason(w):
    await w.cy.share(w.desk)
    await w.cy.publish(MAKE)
    await w.desk.sync(w.cy)
    (key,) = w.desk.peers._authors[w.cy.id].items(pages.WRAPS)
    units = [
        LINT,
        LINT,
        replace(MAKE, text="\x1b[2J"),
        replace(MAKE, text="a\u200bb"),
        replace(MAKE, files=("../a",)),
        replace(MAKE, broke=9),
    ]
    for number, author in ((0, w.cy.id), (1, w.laptop.id), (pages.PAGES_MAX, w.cy.id)):
        body = pages.seal_page(pages.encode_page(map(encode, units)), key, author, secrets.token_bytes)
        await w.cy.replica.publish(LESSON, pages.slot(pages.SHARED, number), body)
    assert await w.desk.sync(w.cy) == {LINT}
    ((author, reasons),) = w.desk.peers.rejected().items()
    assert (author, sorted(reasons.values())) == (w.cy.id, [1, 1, 1, 1, 1, 2])
    await w.cy.publish()
    assert (await w.desk.sync(w.cy), w.desk.peers.rejected()) == ({MAKE}, {w.cy.id: {"its key is unknown": 1}})


async def test_a_person_cannot_retract_the_lessons_of_another(w):
    for other in (w.desk, w.cy):
        await w.laptop.share(other)
    await w.laptop.publish(MAKE)
    await w.cy.sync(w.laptop)
    ((_, page),) = w.cy.peers._authors[w.laptop.id].series(pages.SHARED)
    token = pages.retraction(page.audience_key, page.record_id, w.desk.replica.me.owner)
    await w.cy.replica.publish(LESSON, pages.slot(pages.RETRACTIONS, 0), pages.envelope(token * 5))
    assert await w.desk.sync(w.cy) == {MAKE}


async def test_a_machine_without_the_role_member_writes_no_lesson(w, tmp_path):
    viewer = Machine(w.mesh, w.mesh.machine("viewer", roles=Role.VIEWER), tmp_path)
    assert await viewer.publish(MAKE) == []
    assert (await viewer.peers.select([Offer(MAKE, True)]))[0].routes[0].withheld == "role"
    await w.mini.sync(viewer)
    record = viewer.replica.sign(
        LESSON, pages.slot(pages.OWN, 0), viewer.sealer.seal(pages.encode_page([encode(MAKE)]))
    )
    assert (len((await w.mini.take(record)).refused), await w.mini.read()) == (1, set())
    viewer.database.close()


async def test_other_tasks_run_between_pages_and_a_cancelled_reading_loses_nothing(w, monkeypatch):
    await w.laptop.publish(*many(40))
    await w.mini.take(*w.laptop.records())
    decoded, decode = [], reader.decode_unit_untrusted
    with trio.CancelScope() as scope:
        monkeypatch.setattr(
            reader, "decode_unit_untrusted", lambda *given: decoded.append(scope.cancel()) or decode(*given)
        )
        await w.mini.read()
    assert (len(decoded), await w.mini.read()) == (16, set(many(40)))
