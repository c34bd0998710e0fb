"""Automatic connections over real sockets: to members that are due and to unauthenticated announcements."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import Unreachable
from mesh.link.link import Link
from mesh.overlay import dial_scheduler as room
from mesh.overlay import peer_selection as degree
from mesh.overlay.dial_policy import PAUSED
from mesh.overlay.overlay import ACCEPTED_MAX
from mesh.overlay.peer_selection import named_untrusted
from tests.support.fakes.overlays import Machine, founder, open_machine, open_two, until
from tests.support.fakes.replicas import Cast


async def test_a_sighting_leads_to_a_member_and_a_lie_is_tried_less_and_less(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    async with open_machine(tmp_path / "one", founder()) as one:
        goods = await one.invited("two")
        unlisted = goods.__class__(goods.keys, goods.genesis, goods.records, goods.gates, goods.fleet_key)
        async with open_machine(tmp_path / "two", unlisted, addresses=()) as two:
            assert not two.overlay.links
            two.overlay.sighted("an-instance", (one.address,))
            await until(lambda: two.linked(one))
            tries = 0
            listener = (await trio.open_tcp_listeners(0, host="127.0.0.1"))[0]
            address = f"127.0.0.1:{listener.socket.getsockname()[1]}"

            async def count() -> None:
                nonlocal tries
                while True:
                    stream = await listener.accept()
                    tries += 1
                    await stream.aclose()

            async with trio.open_nursery() as nursery, listener:
                nursery.start_soon(count)
                for _ in range(20):
                    one.overlay.sighted("a-liar", (address,))
                    await trio.sleep(0.05)
                await until(lambda: tries >= 1)
                nursery.cancel_scope.cancel()
            assert tries <= 6
            one.overlay.sighted("a-liar", ())
            assert one.linked(two)


async def test_a_crowd_of_sightings_is_bounded(tmp_path: Path):
    async with open_machine(tmp_path / "one", founder()) as one:
        for number in range(2 * room.SIGHTED_MAX):
            one.overlay.sighted(f"liar-{number}", ("127.0.0.1:1",))
        assert len(one.overlay._scheduler._sighted) == room.SIGHTED_MAX


async def test_only_a_missing_link_is_looked_for_every_second(tmp_path: Path):
    """Without one, the scheduler waits for a change."""
    async with open_two(tmp_path) as (one, two):
        scheduler = one.overlay._scheduler

        def settled() -> bool:
            return scheduler._is_settled(scheduler._current(), scheduler._neighbours(one.replica.now_ms() / 1000))

        await until(settled)
        one.overlay.sighted("a-stranger", ("127.0.0.1:1",))
        assert not settled()
        one.overlay.sighted("a-stranger", ())
        assert settled()
        two.cut()
        await until(lambda: not one.overlay.links)
        assert not settled()
        scheduler._connecting.add(two.replica.me.node)
        assert not settled(), "an attempt to connect may still fail"


async def test_in_a_large_mesh_a_needed_machine_is_looked_for_until_a_command_uses_a_circuit_to_it(cast: Cast):
    machines = [cast.mesh.machine(f"m{number}") for number in range(degree.FULL_MESH_MAX)]
    node, unused = cast.node(), None
    ring = node.replica.member_ids()
    after = degree.successor(node.replica.me.node, ring)
    far, *others = (machine for machine in machines if machine.node != after)
    await node.take(cast.presence(far, []))
    links = {
        peer: SimpleNamespace(
            since=node.now, address="192.0.2.9:9847", is_direct=True, link=SimpleNamespace(busy=False)
        )
        for peer in (after, *(one.node for one in others[:3]))
    }
    scheduler = room.DialScheduler(
        node.replica,
        node.database,
        unused,
        lambda: node.now,
        lambda: 0.5,
        gates=lambda: 1,
        loopback=False,
        links=links,
        keep=unused,
    )

    def look() -> tuple[list[object], bool]:
        neighbours = scheduler._neighbours(node.now.steady_s)
        return [what for what, *_ in scheduler._candidates(ring, neighbours, node.now.steady_s)], scheduler._is_settled(
            ring, neighbours
        )

    assert look() == ([], True)
    scheduler.look_for(far.node)
    assert look() == ([far.node], False)
    links[far.node] = SimpleNamespace(since=node.now, address=None, is_direct=False, link=SimpleNamespace(busy=True))
    assert look() == ([], False)
    links[far.node].link.busy = False
    assert look() == ([far.node], False)
    node.pass_s(room.WANTED_S)
    assert look() == ([], True)


async def test_a_machine_counts_as_dialled_until_its_link_is_kept(tmp_path: Path):
    """In a gap it would be dialled again, and the second link would end the requests on the first."""
    async with open_two(tmp_path) as (one, two), trio.open_nursery() as nursery:
        scheduler, before = one.overlay._scheduler, one.overlay.links[two.id]
        kept: list[Link] = []

        async def keep(link: Link) -> None:
            kept.append(link)

        async def dial(*_: object) -> Link:
            return before.link

        scheduler._dial, scheduler._keep = dial, keep
        await scheduler._attempt(nursery, two.id, (two.address,), two.id)
        assert kept == [before.link]


async def test_a_member_announced_under_twenty_names_is_one_machine_with_one_link(tmp_path: Path):
    """A machine is its key; what it is announced as changes nothing."""
    async with open_two(tmp_path) as (one, two):
        await until(lambda: all(m.addresses for m in (*one.replica.members(), *two.replica.members())))
        before = one.overlay.links[two.id].link
        for number in range(1, 21):
            name = "box" if number == 1 else f"box-{number}"
            one.overlay.sighted(name, (two.address,))
            await trio.sleep(0.01)
            if number < 20:
                one.overlay.sighted(name, ())
        await trio.sleep(0.2)
        assert [member.name for member in one.replica.members()] == ["other"]
        assert list(one.overlay.links) == [two.id]
        assert one.overlay.links[two.id].link is before
        assert not before.closed.is_set()


async def test_a_machine_that_connects_too_often_is_refused_with_the_reason(tmp_path: Path):
    """Whatever becomes of the links, so many a minute."""
    async with open_two(tmp_path) as (one, two):
        one.cut_off = True  # It does not dial back meanwhile.
        for _ in range(ACCEPTED_MAX + 1):
            link = await _answered(one, two)
            if link.close_reason:
                break
        assert "too often" in link.close_reason


async def _answered(one: Machine, two: Machine) -> Link:
    """Dial once more, and wait until the other side has either kept the link or turned it away."""
    one.cut_off = False
    link = await two.overlay.connect([one.address], one.id)
    one.cut_off = True
    await until(
        lambda: (
            link.closed.is_set()
            or (one.linked(two) and not one.overlay.links[two.id].link.initiator and _is_same(one, two, link))
        )
    )
    return link


def _is_same(one: Machine, two: Machine, link: Link) -> bool:
    return one.overlay.links[two.id].link.session.salt == link.session.salt


async def test_a_full_machine_turns_one_more_away_and_names_others(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    for name, value in (("FULL_MESH_MAX", 1), ("INBOUND_MAX", 0), ("PASSING_MAX", 0)):
        monkeypatch.setattr(degree, name, value)
    async with open_machine(tmp_path / "one", founder()) as one:
        goods = await one.invited("two")
        unlisted = goods.__class__(goods.keys, goods.genesis, goods.records, goods.gates, goods.fleet_key)
        async with open_machine(tmp_path / "two", unlisted, addresses=()) as two:
            link = await two.overlay.connect([one.address], one.id)
            await until(link.closed.is_set)
            assert named_untrusted(link.close_reason) == []
            assert not one.overlay.links


async def test_a_long_pause_ends_on_a_new_network_and_is_skipped_now_and_then_for_a_command(cast: Cast):
    mini = cast.mesh.machine("mini")
    node, unused = cast.node(), None
    await node.take(cast.presence(mini, []))
    scheduler = room.DialScheduler(
        node.replica,
        node.database,
        unused,
        lambda: node.now,
        lambda: 0.5,
        gates=lambda: 1,
        loopback=False,
        links={},
        keep=unused,
    )
    (address,) = scheduler.judge_addresses(mini.node, node.now.steady_s)

    async def fail(nursery, addresses, expected, policy):
        allowed.append(policy.allows(address, address))
        raise Unreachable("no answer")

    allowed, scheduler._dial = [], fail
    for _ in range(20):
        scheduler._policy_for(mini.node).failed(address)
    for wait_s in (0, 1, room.URGENT_S):
        node.pass_s(wait_s)
        scheduler.look_for(mini.node)
        await scheduler._try(unused, mini.node, (address,), mini.node)
    assert allowed == [True, False, True]
    assert scheduler.judge_addresses(mini.node, node.now.steady_s) == {address: PAUSED}
    scheduler.network_changed()
    assert (scheduler.judge_addresses(mini.node, node.now.steady_s), scheduler.failures) == ({address: ""}, {})


async def test_a_change_of_network_ends_only_links_that_are_dead(tmp_path: Path):
    async with open_two(tmp_path) as (one, two):
        await until(lambda: all(m.addresses for m in (*one.replica.members(), *two.replica.members())))
        held = one.overlay.links[two.id]
        one.overlay.network_changed({"192.0.2.1"})
        await until(lambda: held.probed is not None and held.probed.is_set())
        assert not held.link.close_reason
        one.overlay.network_changed({"127.0.0.1"})
        assert held.link.close_reason == room.MOVED
        await until(lambda: one.overlay.links.get(two.id, held) is not held)


async def test_pauses_for_a_lost_relay_grow_only_after_the_time_for_a_restart(cast: Cast):
    relay, node, unused = cast.mesh.machine("relay"), cast.node(), None
    scheduler = room.DialScheduler(
        node.replica,
        node.database,
        unused,
        lambda: node.now,
        lambda: 0.99,
        gates=lambda: 1,
        loopback=False,
        links={},
        keep=unused,
    )

    async def fail(*_):
        raise Unreachable("no answer")

    scheduler._dial = fail
    scheduler.lost(relay.node, "the node stops")
    for is_restarting in (True, False):
        for _ in range(10):
            await scheduler._try(unused, relay.node, (), relay.node)
        assert scheduler._members.may_dial(relay.node, node.now.steady_s + 2) == is_restarting
        node.pass_s(room.RESTART_S)
