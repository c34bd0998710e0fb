"""Relays, long lines and sparse meshes, timed by the simulator's clock."""

from __future__ import annotations

import pytest
import trio

from mesh.base.ports import Channel
from mesh.link.mux import BULK_WINDOW_BYTES, GROWTH_BYTES_MAX
from mesh.overlay import peer_selection
from mesh.overlay.relay_routes import SHARE_BURST_S, TOTAL_RATES
from mesh.records.presence import PERIOD_S_MIN
from tests.sim.machine import Machine
from tests.sim.scenes import connect, play_scene, until, way
from tests.support.fakes.overlays import RELAY_BYTES_S


class Flood:
    """Sends all that some channels take."""

    def __init__(self, nursery: trio.Nursery, *channels: tuple[Channel, Channel]) -> None:
        self.sent_bytes = 0
        self.taken_bytes = 0
        self.is_read = True
        for near, far in channels:
            nursery.start_soon(self._send, near)
            nursery.start_soon(self._take, far)

    async def _send(self, channel: Channel) -> None:
        while True:
            await channel.send(bytes(50_000))
            self.sent_bytes += 50_000

    async def _take(self, channel: Channel) -> None:
        while self.is_read:
            message = await channel.receive()
            self.taken_bytes += len(message)

    async def bytes_a_s(self, time_s: float) -> float:
        before = self.taken_bytes
        await trio.sleep(time_s)
        return (self.taken_bytes - before) / time_s


def test_greedy_neighbours_get_their_share_and_the_relay_keeps_answering():
    async def script(between: Machine, *ends: Machine) -> None:
        channels = []
        for left, right in zip(ends[:8], ends[8:], strict=True):
            await until(lambda left=left, right=right: left.linked(right) or left.overlay.look_for(right.id))
            channels.append(await connect(left, right))
        async with trio.open_nursery() as nursery:
            flood = Flood(nursery, *channels)
            with trio.move_on_after(3):
                while True:
                    assert await between.overlay.links[ends[0].id].link.answers(1.0)
            nursery.cancel_scope.cancel()
        share_bytes = TOTAL_RATES * RELAY_BYTES_S * (3 + SHARE_BURST_S)
        assert 0.8 * share_bytes <= flood.taken_bytes <= share_bytes

    play_scene(script, 17, apart=lambda *pair: 0 not in pair, owners=lambda number: f"p{number}")


def test_in_a_sparse_mesh_all_learn_at_once_of_new_and_lost_machines(monkeypatch: pytest.MonkeyPatch):
    """No machine is linked to all others: the presences are enough, long before a period is over."""
    for name, value in {"FULL_MESH_MAX": 3, "DIALLED_RANDOM": 1, "INBOUND_MAX": 2, "DEGREE_MAX": 4}.items():
        monkeypatch.setattr(peer_selection, name, value)
    monkeypatch.setattr("mesh.overlay.relay.CIRCUIT_MESH_MAX", 3)

    def all_see(viewers, others, state: str) -> bool:
        pairs = [(viewer, other) for viewer in viewers for other in others if other is not viewer]
        return all(viewer.replica.member(other.id).state == state for viewer, other in pairs)

    async def script(*machines: Machine) -> None:
        assert all_see(machines, machines, "live")
        await until(lambda: max(len(machine.overlay.links) for machine in machines) <= 4, 30)
        *rest, dead = machines
        await dead.stop(silent=False)
        await until(lambda: all_see(rest, [dead], "stale") and all_see(rest, rest, "live"), PERIOD_S_MIN / 3)

    play_scene(script, 6)


@pytest.mark.parametrize("slow_end", ["m2", "m3"])
def test_a_circuit_moves_to_a_faster_relay_once_and_its_channel_goes_on(slow_end: str):
    async def script(*machines: Machine) -> None:
        laptop, mini = machines[2:]
        (first,) = way(laptop, mini)
        near, far = await connect(laptop, mini)
        network = laptop.world.network
        network.latency_s = lambda a, b: 0.1 if {a.name, b.name} == {first, slow_end} else 0.010
        await until(lambda: way(laptop, mini) != (first,) and way(mini, laptop) != (first,), 60)
        taken = laptop.overlay.links[mini.id]
        network.latency_s = lambda a, b: 0.009 if first in (a.name, b.name) else 0.010
        await trio.sleep(200)
        assert laptop.overlay.links[mini.id] is taken
        await near.send(b"still")
        assert await far.receive() == b"still"
        await near.aclose()
        await until(lambda: not laptop.world.named(first).overlay.relaying.relay.circuits, 10)

    play_scene(script, 4, apart=lambda *pair: set(pair) == {2, 3})


def test_a_window_grows_on_a_long_line_within_its_bound(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("tests.sim.network.WINDOW_BYTES", 1 << 30)

    async def script(laptop: Machine, mini: Machine) -> None:
        mini.station.delay_s = 0.14
        async with trio.open_nursery() as nursery:
            flood = Flood(nursery, await connect(laptop, mini))
            await trio.sleep(3)
            assert await flood.bytes_a_s(2) > 0.9 * laptop.station.bytes_per_s
            flood.is_read = False
            await trio.sleep(10)
            assert flood.sent_bytes - flood.taken_bytes <= 2 * BULK_WINDOW_BYTES + GROWTH_BYTES_MAX
            nursery.cancel_scope.cancel()

    play_scene(script, 2)


def test_a_slow_line_behind_a_relay_is_used_and_messages_still_overtake():
    async def script(vps: Machine, laptop: Machine, mini: Machine) -> None:
        vps.station.bytes_per_s = 250_000
        near, far = await connect(laptop, mini)
        async with trio.open_nursery() as nursery:
            flood = Flood(nursery, (near, far))
            assert await flood.bytes_a_s(10) > 0.9 * 250_000
            for typing, within_s in ((lambda: None, 1.0), (near.note_typing, 0.14)):
                typing()
                await trio.sleep(2)
                link = laptop.overlay.links[mini.id].link
                assert await link.answers(5)
                assert link.rtt_ms < 1000 * within_s
            assert await flood.bytes_a_s(7) > 0.75 * 250_000
            nursery.cancel_scope.cancel()

    play_scene(script, 3, apart=lambda *pair: set(pair) == {1, 2})


def test_a_detour_ends_when_the_shorter_route_is_back_although_that_is_no_faster():
    async def script(vps: Machine, bystander: Machine, laptop: Machine, far: Machine) -> None:
        network = laptop.world.network
        network.latency_s = lambda a, b: 0.0005 if {a.name, b.name} == {vps.name, bystander.name} else 0.010
        cuts = {(laptop.name, vps.name), (vps.name, laptop.name)}
        network.cuts |= cuts
        laptop.overlay.links[vps.id].link.abort("cut")
        await until(lambda: way(laptop, far) == (bystander.name, vps.name))
        network.cuts -= cuts
        await until(lambda: way(laptop, vps) == ())
        await until(lambda: way(laptop, far) == (vps.name,))

    play_scene(script, 4, apart=lambda *pair: 3 in pair and 0 not in pair)
