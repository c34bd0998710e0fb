"""Machines agree on holds, whatever the order in which they meet and whatever has expired."""

from __future__ import annotations

from dataclasses import replace

import apsw
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.base.clock import read_clock
from mesh.base.codec import encode
from mesh.base.names import NodeId
from mesh.records.kinds import HOLD
from mesh.records.sealing import FleetSealer
from node.base.messages.hold import FLEET, MACHINE, PROJECT, ROUND_MAX, SESSION, Hold, HoldBody, HoldEnd
from node.limits.hold.merge import BODY_BYTES_MAX, ENDS_TOLD_MS, PAGES_MAX, Published, agrees, bodies, news
from node.limits.hold.records import REFRESH_MS, HoldRecords
from node.tasks.state.holds import ENDED_MAX, SCHEMA, STOP_SCHEMA, hold_on, put_holds, read_holds
from tests.support.fakes.machines import Fleet


def hold(number: int, scope: int = FLEET, target: str = "", round_: int = 1) -> Hold:
    return Hold(number.to_bytes(8), round_, scope, target, "night", "laptop", number)


class Machine:
    def __init__(self) -> None:
        self.db = apsw.Connection(":memory:")
        self.db.execute(SCHEMA + STOP_SCHEMA)

    def held(self) -> set[tuple[bytes, int]]:
        return {(one.id, one.round) for one in read_holds(self.db).in_force}

    def off(self) -> None:
        put_holds(self.db, (), [HoldEnd(*one) for one in self.held()], 0)

    def published(self, others: tuple[Published, ...] = (), now_ms: int = 0) -> Published:
        found = bodies(read_holds(self.db), others, now_ms).values()
        return Published(
            tuple(one for body in found for one in body.holds),
            tuple(one for body in found for one in body.ends),
            may_end=True,
        )

    def take(self, *published: Published) -> None:
        put_holds(self.db, *news(read_holds(self.db), published), 0)

    def meet(self, other: Machine, now_ms: int = 0) -> None:
        for one, two in ((self, other), (other, self)) * 2:
            one.take(two.published((one.published((), now_ms),), now_ms))


@settings(max_examples=60)
@given(
    st.lists(st.tuples(st.sampled_from(("on", "off", "meet")), st.integers(0, 2), st.integers(0, 2)), max_size=20),
    st.sampled_from((0, 9 * ENDS_TOLD_MS)),
)
def test_exactly_the_holds_that_no_off_has_seen_remain_also_after_months(
    steps: list[tuple[str, int, int]], now_ms: int
):
    machines, rounds, ended = [Machine() for _ in range(3)], {}, {}
    for what, one, other in steps:
        if what == "on":
            new = hold(one, round_=rounds.get(one.to_bytes(8), 0) + 1)
            rounds[new.id] = new.round
            put_holds(machines[one].db, [new], (), 0)
        elif what == "off":
            ended |= {id_: max(last, ended.get(id_, 0)) for id_, last in machines[one].held()}
            machines[one].off()
        else:
            machines[one].meet(machines[other], now_ms)
    for one, other in ((0, 1), (1, 2), (0, 2), (0, 1), (1, 2)):
        machines[one].meet(machines[other], now_ms)
    for machine in machines:
        assert machine.held() == {(id_, last) for id_, last in rounds.items() if last > ended.get(id_, 0)}
        assert agrees(read_holds(machine.db), machines[0].published())


def test_the_hold_of_one_machine_is_neither_taken_nor_ended_by_another_and_a_worker_ends_nothing():
    own, other = Machine(), Machine()
    put_holds(own.db, [hold(1, MACHINE), hold(2)], (), 0)
    other.take(own.published())
    assert other.held() == {(hold(2).id, 1)}
    own.take(Published(ends=(HoldEnd(hold(1).id, 9),), may_end=True), Published(ends=(HoldEnd(hold(2).id, 9),)))
    own.take(Published(holds=(hold(2, PROJECT, "nothing", 2), hold(1, PROJECT, "nothing", 2))))
    assert [one.scope for one in read_holds(own.db).in_force] == [FLEET, MACHINE]
    restored = Machine()
    restored.take(replace(own.published(), is_me=True))
    assert restored.held() == own.held()


def test_a_workers_records_set_no_hold_and_nobody_vouches_for_a_reason_given_in_its_name():
    stored, forged = read_holds(Machine().db), hold(2, SESSION, "claude:abc")
    assert news(stored, [Published((hold(1),), may_set=False)]) == ([], [])
    assert [news(stored, [Published((forged,))], name)[0][0].reason for name in ("laptop", "mini")] == ["", "night"]


def test_a_project_is_held_alone_and_a_session_holds_no_task():
    machine = Machine()
    put_holds(machine.db, [hold(1, PROJECT, "shop"), hold(2, SESSION, "web")], (), 0)
    assert [hold_on(machine.db, [name]) for name in ("shop", "web", "")] == [hold(1, PROJECT, "shop"), None, None]


def test_records_stay_within_what_released_versions_keep_and_carry_the_fleets_hold_first():
    machine = Machine()
    longest = [
        Hold(number.to_bytes(8), ROUND_MAX, SESSION, "t" * 96, "r" * 160, "b" * 64, (1 << 47) - 1)
        for number in range(200)
    ]
    machine.take(Published(tuple(longest)), Published((hold(999),)))
    put_holds(machine.db, (), [HoldEnd((1000 + number).to_bytes(8), ROUND_MAX) for number in range(ENDED_MAX + 5)], 0)
    stored = read_holds(machine.db)
    found = bodies(stored, (), 0)
    assert (len(found), len(stored.ended), len(stored.in_force)) == (PAGES_MAX + 1, ENDED_MAX, 65)
    assert found[b"\0"].holds[0].scope == FLEET
    assert all(len(encode(body)) <= BODY_BYTES_MAX for body in found.values())
    assert (
        len(FleetSealer(NodeId(bytes(16)), {65_535: bytes(32)}, bool, entropy=bytes).seal(bytes(BODY_BYTES_MAX))) <= 512
    )


@pytest.mark.parametrize(
    ("later_ms", "new_key", "renewed"),
    [(0, False, False), (2 * REFRESH_MS, False, True), (-2 * REFRESH_MS, False, True), (0, True, True)],
)
async def test_a_record_is_renewed_daily_and_under_a_new_group_key(
    tmp_path, later_ms: int, new_key: bool, renewed: bool
):
    node, keys = Fleet(tmp_path).machine("laptop"), {1: bytes(32)}
    records = HoldRecords(node.records, node.directory, FleetSealer(node.node, keys, bool, entropy=bytes))
    wanted = {b"\0": HoldBody((hold(1),))}
    await records.publish(wanted, read_clock().wall_ms)
    (first,) = node.records.entries(HOLD)
    keys |= {2: b"k" * 32} if new_key else {}
    await records.publish(wanted, first.received_ms + later_ms)
    assert (node.records.entries(HOLD)[0].version != first.version) == renewed
    assert records.read()[node.node].holds == (hold(1),)
