"""Circuits between real machines over real sockets: two that cannot connect directly, and relays between them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from mesh.base.codec import encode
from mesh.base.errors import Unreachable
from mesh.link.messages import CIRCUIT_MESSAGES, CIRCUIT_PURPOSE, CircuitAnswer, CircuitOpen, CircuitRefused
from mesh.overlay import relay as relaying
from mesh.overlay import relay_routes as circuits
from mesh.overlay.overlay import INCOMING_WAITING_MAX
from mesh.overlay.relay_routes import RefusalReason, read_answer_untrusted
from mesh.records.certificates import Expulsion
from mesh.records.kinds import EXPULSION, LESSON, Role
from mesh.replica import store
from mesh.replica.join_credentials import JoinCredentials
from tests.support.fakes import overlays
from tests.support.fakes.overlays import WORKING, Machine, founder, open_machine, until
from tests.support.fakes.replicas import Cast

PURPOSES = range(64, 72)
NOWHERE = ("127.0.0.1:1",)
"""Presence values of a machine that cannot be reached directly."""


@pytest.fixture(autouse=True)
def soon(monkeypatch: pytest.MonkeyPatch) -> None:
    """Circuits are opened at once, since connecting to a closed port fails at once here; by one side, so that none is
    replaced.
    """
    monkeypatch.setattr(circuits, "APART_S", 0.2)
    for name in ("LOOK_S", "WATCH_S"):
        monkeypatch.setattr(relaying, name, 0.05)


@asynccontextmanager
async def open_line(
    folder: Path, *, relays: bool = True, right_of: str | None = None
) -> AsyncIterator[tuple[Machine, Machine, Machine]]:
    """Run two machines that cannot be reached, and one between them that both have connected to."""
    async with open_machine(folder / "between", founder("between"), relays=relays) as between:
        left_goods, right_goods = await between.invited("left"), await between.invited("right", for_person=right_of)
        async with (
            open_machine(folder / "left", left_goods, addresses=NOWHERE) as left,
            open_machine(folder / "right", right_goods, addresses=NOWHERE) as right,
        ):
            await until(lambda: between.linked(left, right))
            yield left, between, right


def via(one: Machine, other: Machine) -> tuple[bytes, ...]:
    held = one.overlay.links.get(other.id)
    return () if held is None else held.via


async def linked(left: Machine, between: Machine, right: Machine) -> None:
    await until(lambda: via(left, right) == via(right, left) == (between.id,))


async def ask(opener: Machine, relay: Machine, route: tuple[bytes, ...], at: int = 1) -> RefusalReason | str | bytes:
    """Ask a neighbour for a circuit by hand; gives what came back."""
    held = opener.overlay.links[relay.id]
    channel = await held.link.open_channel(
        CIRCUIT_PURPOSE, CIRCUIT_MESSAGES.encode(CircuitOpen(route, at, b"no hello"))
    )
    try:
        with trio.fail_after(30):
            first = await channel.receive()
    except Unreachable as ended:
        return ended.message
    assert first is not None
    answer = read_answer_untrusted(first)
    return RefusalReason(answer.why) if isinstance(answer, CircuitRefused) else answer.reply


async def test_two_machines_that_cannot_connect_directly_use_a_relay(tmp_path: Path):
    async with open_line(tmp_path) as (left, between, right):
        await linked(left, between, right)
        assert left.replica.member(right.id).state == "live"  # type: ignore[union-attr]
        inbox = right.overlay.incoming(PURPOSES)
        channel = await left.overlay.open_channel(right.id, PURPOSES[0], b"hello")
        with trio.fail_after(30):
            incoming = await inbox.receive()
            assert (incoming.request, incoming.channel.peer) == (b"hello", left.id)
            large = bytes(range(256)) * 200
            async with trio.open_nursery() as nursery:

                async def send() -> None:
                    for _ in range(20):
                        await channel.send(large)
                    await channel.aclose()

                nursery.start_soon(send)
                got = [message async for message in _all(incoming.channel)]
        assert got == [large] * 20
        await left.replica.publish(LESSON, b"k" * 16, left.sealer.seal(b"x"))
        await until(lambda: right.replica.entries(LESSON))


async def _all(channel) -> AsyncIterator[bytes]:
    while (message := await channel.receive()) is not None:
        yield message


async def test_two_relays_in_a_row_and_the_way_back_is_the_same_way(tmp_path: Path):
    """The machines know no addresses except those they connect to themselves."""
    async with open_machine(tmp_path / "near", founder("near"), addresses=NOWHERE) as near:
        left_goods, far_goods, right_goods = [await near.invited(name) for name in ("left", "far", "right")]
        right_goods = JoinCredentials(
            right_goods.keys, right_goods.genesis, right_goods.records, right_goods.gates, right_goods.fleet_key
        )
        async with (
            open_machine(tmp_path / "left", left_goods, addresses=NOWHERE) as left,
            open_machine(tmp_path / "far", far_goods, addresses=NOWHERE) as far,
            open_machine(tmp_path / "right", right_goods, addresses=NOWHERE) as right,
        ):
            await until(lambda: near.linked(left, far) and far.replica.member(right.id) is not None)
            await right.overlay.connect([far.address], far.id)
            await until(lambda: via(left, right) == (near.id, far.id) and via(right, left) == (far.id, near.id))
            await until(lambda: via(left, far) == via(far, left) == (near.id,))
            inbox = left.overlay.incoming(PURPOSES)
            await right.overlay.open_channel(left.id, PURPOSES[0], b"hello")
            with trio.fail_after(30):
                assert (await inbox.receive()).channel.peer == right.id


async def test_a_relay_has_no_cap_for_its_owner_and_a_mere_relay_none_for_its_inviter(tmp_path: Path):
    async with open_machine(tmp_path / "one", founder()) as one:
        await one.invited("mini")
        await one.invited("vps", roles=Role.RELAY)
        await one.invited("hosted", for_person="hoster", roles=Role.RELAY)
        await one.invited("tower", for_person="ben")
        certificates = one.replica.members_now.certificates
    ids = {certified.name: node for node, certified in certificates.items()}
    assert {
        relay: [name for name in ("one", "mini", "tower") if circuits.is_uncapped(certificates, ids[relay], ids[name])]
        for relay in ids
    } == {"tower": ["tower"]} | {relay: ["one", "mini"] for relay in ("one", "mini", "vps", "hosted")}


async def test_channels_that_no_service_has_taken_are_limited(tmp_path: Path):
    async with open_line(tmp_path) as (left, between, right):
        await linked(left, between, right)
        inbox = between.overlay.incoming(PURPOSES)
        for count in range(1, INCOMING_WAITING_MAX + 1):
            await left.overlay.open_channel(between.id, PURPOSES[0], b"")
            await until(lambda count=count: inbox.statistics().current_buffer_used == count)
        with pytest.raises(Unreachable, match="busy"):
            await (await left.overlay.open_channel(between.id, PURPOSES[0], b"")).receive()


async def test_a_key_overtakes_an_upload_that_is_stuck_at_the_relay(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(overlays, "RELAY_BYTES_S", 100_000)
    monkeypatch.setattr(circuits, "SHARE_BURST_S", 0.0)
    async with open_line(tmp_path, right_of="ben") as (left, between, right), trio.open_nursery() as nursery:
        await linked(left, between, right)
        inbox, arrived = right.overlay.incoming(PURPOSES), []
        upload = await left.overlay.open_channel(right.id, PURPOSES[0], b"upload", bulk=True)
        for _ in range(100):
            await upload.send(bytes(10_000))

        async def take(channel) -> None:
            async for message in _all(channel):
                arrived.append(message)

        nursery.start_soon(take, (await inbox.receive()).channel)
        await until(lambda: len(arrived) >= 5)
        before = len(arrived)
        await left.overlay.open_channel(right.id, PURPOSES[0], b"key")
        with trio.fail_after(60):
            assert (await inbox.receive()).request == b"key"
        assert len(arrived) - before < 20, "the window and the queue of one hop hold 50"
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(("right_of", "bytes_max"), [("ben", 2 << 20), (None, 3 << 20)])
async def test_a_relay_holds_no_more_than_its_windows_for_an_end_that_does_not_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, right_of: str | None, bytes_max: int
):
    monkeypatch.setattr(overlays, "RELAY_BYTES_S", 1 << 30)
    async with open_line(tmp_path, right_of=right_of) as (left, between, right):
        await linked(left, between, right)
        taken = []
        monkeypatch.setattr(right.overlay.relaying, "take_nowait", lambda incoming, *, direct: taken.append(incoming))
        request = CIRCUIT_MESSAGES.encode(CircuitOpen((left.id, between.id, right.id), 1, b"no hello"))
        hop = await left.overlay.links[between.id].link.open_channel(CIRCUIT_PURPOSE, request)
        sent = 0
        with trio.fail_after(60):
            while sent < 4 * 200_000:  # Two windows and two queues have room for this.
                await hop.send(bytes(60_000))
                sent += 60_000
        while True:
            with trio.move_on_after(1) as stuck:
                await hop.send(bytes(60_000))
                sent += 60_000
            if stuck.cancelled_caught:
                break
            assert sent < bytes_max, "somebody keeps it all"
        assert len(taken) == 1


async def test_a_circuit_states_no_link_and_is_no_way_for_another(tmp_path: Path):
    async with open_line(tmp_path) as (left, between, right):
        await linked(left, between, right)
        left.overlay.speak()
        await trio.sleep(0.5)
        heard = between.replica.heard[left.id].presence
        assert len(heard.links) == 1


async def test_a_direct_link_replaces_a_circuit_and_a_circuit_no_direct_link(tmp_path: Path):
    async with open_line(tmp_path) as (left, between, right):
        await linked(left, between, right)
        before = left.overlay.links[right.id].link
        await left.overlay.connect([right.address], right.id)
        await until(lambda: left.linked(right) and right.linked(left) and via(left, right) == via(right, left) == ())
        await until(lambda: before.closed.is_set() and not between.overlay.relaying.relay.circuits)
        await left.overlay.relaying._open(right.id, [(left.id, between.id, right.id)])
        assert via(left, right) == via(right, left) == ()
        assert left.linked(right)
        assert right.linked(left)


@asynccontextmanager
async def open_replaced(folder: Path):
    """Replace a circuit that has a channel; gives the three machines, the circuit and both ends of the channel."""
    async with open_line(folder) as (left, between, right):
        await linked(left, between, right)
        inbox, circuit = right.overlay.incoming(PURPOSES), left.overlay.links[right.id].link
        near = await left.overlay.open_channel(right.id, PURPOSES[0], b"hello", bulk=True)
        far = (await inbox.receive()).channel
        await left.overlay.connect([right.address], right.id)
        await until(lambda: left.linked(right) and right.linked(left) and via(left, right) == via(right, left) == ())
        with trio.fail_after(60):
            yield (left, between, right), circuit, near, far


async def test_a_channel_finishes_on_the_circuit_that_a_direct_link_has_replaced(tmp_path: Path):
    async with open_replaced(tmp_path) as ((left, between, right), circuit, near, far):
        later = await left.overlay.open_channel(right.id, PURPOSES[0], b"later")
        for _ in range(30):  # More than the window, so that some is still queued after the close.
            await near.send(bytes(50_000))
        await near.aclose()
        with trio.move_on_after(1.5):
            await circuit.closed.wait()
        assert [len(message) async for message in _all(far)] == [50_000] * 30
        await until(lambda: circuit.closed.is_set() and not between.overlay.relaying.relay.circuits)
        await later.send(b"this one is on the direct link")


async def test_a_replaced_circuit_serves_again_if_the_direct_link_ends(tmp_path: Path):
    async with open_replaced(tmp_path) as ((left, between, right), circuit, near, far):
        left.cut_off = True
        left.overlay.links[right.id].link._pipe.abort()
        await linked(left, between, right)
        assert left.overlay.links[right.id].link is circuit
        await near.send(b"still")
        assert await far.receive() == b"still"


async def test_an_expelled_machine_loses_a_replaced_circuit_whatever_the_relay_does(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(relaying.RelayService, "_end_overdue", lambda _: None)
    monkeypatch.setattr("mesh.overlay.overlay.MEMBERSHIP_CHECK_S", 3600)
    async with open_replaced(tmp_path) as ((left, between, _), _, _, far):
        for machine in (left, between):
            monkeypatch.setattr(machine.overlay, "_unwanted", lambda _: None)
        await between.replica.publish(EXPULSION, bytes(left.id), encode(Expulsion(bytes(left.id), ())))
        with pytest.raises(Unreachable, match="expelled"):
            await far.receive()


async def test_a_circuit_dies_with_a_link_on_its_way_and_comes_back_with_it(tmp_path: Path):
    async with open_line(tmp_path) as (left, between, right):
        await linked(left, between, right)
        link = left.overlay.links[right.id].link
        (number,) = between.overlay.relaying.relay.circuits
        right.overlay.links[between.id].link._pipe.abort()
        await until(link.closed.is_set)
        await until(lambda: number not in between.overlay.relaying.relay.circuits)
        await linked(left, between, right)


async def test_an_expelled_machine_loses_its_circuits_at_the_relay_and_at_the_other_end(tmp_path: Path):
    async with open_line(tmp_path) as (left, between, right):
        await linked(left, between, right)
        link = right.overlay.links[left.id].link
        await between.replica.publish(EXPULSION, bytes(left.id), encode(Expulsion(bytes(left.id), ())))
        await until(lambda: link.closed.is_set() and not between.overlay.relaying.relay.circuits)
        await until(lambda: left.id not in right.overlay.links)
        assert await ask(right, between, (right.id, between.id, left.id)) == RefusalReason.NOT_A_MEMBER


async def test_a_machine_that_does_not_relay_refuses_with_that_reason(tmp_path: Path):
    async with open_line(tmp_path, relays=False) as (left, between, right):
        assert await ask(left, between, (left.id, between.id, right.id)) == RefusalReason.NO_RELAY
        await trio.sleep(0.6)
        assert not left.linked(right)


async def test_a_member_without_the_role_forwards_nothing(tmp_path: Path):
    async with open_machine(tmp_path / "one", founder()) as one:
        plain = await one.invited("plain", roles=Role.MEMBER)
        far = await one.invited("far")
        async with (
            open_machine(tmp_path / "plain", plain) as between,
            open_machine(tmp_path / "far", far, addresses=NOWHERE) as right,
        ):
            await until(lambda: between.linked(one) and one.linked(right))
            assert await ask(one, between, (one.id, between.id, right.id)) == RefusalReason.NO_RELAY


async def test_a_circuit_inside_a_circuit_is_refused(tmp_path: Path):
    """At depth two already."""
    async with open_line(tmp_path) as (left, between, right):
        await linked(left, between, right)
        assert await ask(left, right, (left.id, right.id, between.id)) == RefusalReason.NESTED
        assert await ask(right, left, (right.id, left.id, between.id)) == RefusalReason.NESTED


async def test_false_ways_and_false_hellos_are_refused_and_nothing_is_kept(tmp_path: Path):
    async with open_line(tmp_path) as (left, between, right):
        await linked(left, between, right)
        count = len(between.overlay.relaying.relay.circuits)
        for route, at in [
            ((left.id, between.id, left.id), 1),
            ((left.id, between.id), 1),
            ((right.id, between.id, left.id), 1),
            ((left.id, right.id, between.id), 1),
            ((left.id, right.id, between.id), 2),
        ]:
            assert await ask(left, between, route, at) == RefusalReason.MALFORMED
        assert await ask(left, between, (left.id, between.id, b"n" * 16)) == RefusalReason.NOT_A_MEMBER
        assert await ask(left, between, (left.id, between.id, right.id)) == RefusalReason.NO_HANDSHAKE
        held = left.overlay.links[between.id]
        channel = await held.link.open_channel(CIRCUIT_PURPOSE, CIRCUIT_MESSAGES.encode(CircuitAnswer(b"x")))
        with trio.fail_after(30), pytest.raises(Unreachable):
            await channel.receive()
        assert between.linked(left)
        await until(lambda: len(between.overlay.relaying.relay.circuits) == count)


async def test_the_opener_must_be_the_first_machine_of_the_route(tmp_path: Path):
    """A relay that claims another origin gets no circuit: the handshake inside is compared with the route."""
    async with open_line(tmp_path) as (left, between, right):
        await linked(left, between, right)
        relay = between.overlay.relaying
        fourth_goods = await between.invited("fourth", roles=WORKING)
        async with open_machine(tmp_path / "fourth", fourth_goods, addresses=NOWHERE) as fourth:
            await until(lambda: fourth.linked(between) and right.replica.member(fourth.id) is not None)
            route = (fourth.id, between.id, right.id)
            initiator = relay._initiators(right.id)
            channel = await relay._onward(right.id, CIRCUIT_MESSAGES.encode(CircuitOpen(route, 2, initiator.hello)))
            first = await channel.receive()
            assert first is not None
            answer = read_answer_untrusted(first)
            assert isinstance(answer, CircuitAnswer)
            closing, _ = initiator.answer_untrusted(answer.reply)
            await channel.send(b"\0" + closing)
            with trio.fail_after(30), pytest.raises(Unreachable):
                [message async for message in _all(channel)]
            assert via(right, between) == ()
            assert right.linked(between)


def test_a_large_mesh_is_listed_only_after_a_change_a_minute_or_a_request(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    cast = Cast(tmp_path)
    far = [cast.mesh.machine(f"m{number}") for number in range(relaying.CIRCUIT_MESH_MAX)]
    node, listed, unused = cast.node(), [], None
    members = node.replica.members
    monkeypatch.setattr(node.replica, "members", lambda: listed.append(1) or members())
    service = relaying.RelayService(
        node.replica, unused, unused, lambda: node.now, lambda: 0.5, lambda: True, {}, unused
    )
    assert ([service._apart(second) for second in range(61)], len(listed)) == ([[]] * 61, 2)
    service._openings.ask_for(far[0].node, 61)
    assert service._apart(61) == [far[0].node]
    assert service._apart(10_000) == []
    node.database.write_now(
        lambda c: store.put_records(c, [cast.mesh.expel(cast.mesh.root, one.node) for one in far], node.now.wall_ms)
    )
    node.replica.stored_nowait(cast.mesh.records)
    assert set(service._apart(10_001)) == {cast.mini.node, cast.bens.node, cast.viewer.node}
    node.database.close()


async def test_a_circuit_beyond_the_limit_of_links_is_closed_once_it_is_idle(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    async with open_line(tmp_path) as (left, between, right):
        await linked(left, between, right)
        link, inbox = left.overlay.links[right.id].link, right.overlay.incoming(PURPOSES)
        monkeypatch.setattr(relaying, "CIRCUIT_MESH_MAX", 2)

        def survives(links_max: int, age_s: float) -> bool:
            monkeypatch.setattr(relaying, "DEGREE_MAX", links_max)
            monkeypatch.setattr(relaying, "ASKED_S", age_s)
            left.overlay.relaying._end_surplus()
            return not link.close_reason

        assert survives(2, 0), "within the limit"
        assert survives(1, 120), "just opened"
        channel = await left.overlay.open_channel(right.id, PURPOSES[0], b"hello")
        await inbox.receive()
        assert survives(1, 0), "in use"
        await channel.aclose()
        await until(lambda: not (via(left, right) or via(right, left) or between.overlay.relaying.relay.circuits))
        assert between.linked(left, right)
        monkeypatch.setattr(relaying, "ASKED_S", 120)
        left.overlay.look_for(right.id)
        await linked(left, between, right)
        link = left.overlay.links[right.id].link
        assert survives(1, 0), "needed by a command"


async def test_a_command_does_not_wait_until_its_target_lists_the_link_to_an_own_relay(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(circuits, "APART_S", 3600)
    async with open_line(tmp_path) as (left, between, right):
        monkeypatch.setattr(right.overlay._publisher, "_since_s", dict)
        monkeypatch.setattr(right.overlay._publisher, "clusters", ("damped",))
        right.overlay.speak()
        await until(lambda: right.id in left.replica.heard and left.replica.heard[right.id].presence.clusters)
        left.overlay.look_for(right.id)
        await linked(left, between, right)
