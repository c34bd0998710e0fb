"""Kept channels outlast a gap; the machine counts as away meanwhile, and nothing else arrives late."""

from __future__ import annotations

import random

import pytest
import trio

from mesh.base.codec import encode
from mesh.base.errors import Unreachable
from mesh.base.ports import GAP_S, Channel
from mesh.link.keepalive import SILENT_S
from mesh.overlay.overlay import OLD_LINKS_MAX
from mesh.records.certificates import Expulsion
from mesh.records.kinds import EXPULSION
from tests.sim.machine import Machine
from tests.sim.scenes import PURPOSES, connect, play_scene, until, way


@pytest.fixture(params=["direct", "relayed"])
def play(request: pytest.FixtureRequest):
    is_relayed = request.param == "relayed"

    def run(script, seed: int = 1) -> None:
        async def checked(vps: Machine, laptop: Machine, mini: Machine) -> None:
            assert way(laptop, mini) == (("m0",) if is_relayed else ())
            await script(vps, laptop, mini)

        play_scene(checked, 3, apart=lambda *pair: is_relayed and set(pair) == {1, 2}, seed=seed)

    return run


def end_gap(machine: Machine) -> None:
    machine.station.frozen = False
    machine.world.network.mend()


async def fails_after_s(channel: Channel) -> float:
    began_s = trio.current_time()
    with pytest.raises(Unreachable):
        await channel.receive()
    return trio.current_time() - began_s


@pytest.mark.parametrize("gap_s", [5, 240])
def test_every_byte_arrives_once_through_a_gap_at_each_end(play, gap_s: int):
    pieces = [random.Random(number).randbytes(50_000) for number in range(120)]

    async def send(channel: Channel) -> None:
        for piece in pieces:
            await channel.send(piece)
        await channel.aclose()

    async def gap(machine: Machine) -> None:
        machine.station.frozen = True
        await trio.sleep(gap_s)
        end_gap(machine)

    async def script(_, laptop: Machine, mini: Machine) -> None:
        near, far = await connect(laptop, mini, kept=True)
        arrived = []
        async with trio.open_nursery() as nursery:
            nursery.start_soon(send, near)
            while (piece := await far.receive()) is not None:
                arrived.append(piece)
                if len(arrived) in (10, 100):
                    await gap(laptop if len(arrived) == 10 else mini)
        assert arrived == pieces
        await until(lambda: laptop.linked(mini) and mini.linked(laptop))
        if gap_s > SILENT_S:
            await until(lambda: len(laptop.overlay._running) == len(mini.overlay._running) == 2)

    play(script)


def test_the_machine_is_away_at_once_and_the_kept_channel_ends_after_five_minutes(play):
    async def script(_, laptop: Machine, mini: Machine) -> None:
        kept, _ = await connect(laptop, mini, kept=True)
        plain, _ = await connect(laptop, mini)
        mini.station.frozen = True
        assert await fails_after_s(plain) == pytest.approx(SILENT_S, abs=0.2)
        await until(lambda: not laptop.linked(mini), 0.2)
        assert await fails_after_s(kept) == pytest.approx(GAP_S - SILENT_S, abs=2)

    play(script)


@pytest.mark.parametrize("seed", [0, 2, 4])
def test_a_request_that_was_reported_as_failed_never_arrives(play, seed: int):
    """Its bytes are still delivered, to a machine for which the gap began later."""

    async def script(_, laptop: Machine, mini: Machine) -> None:
        near, far = await connect(laptop, mini, kept=True)
        cuts = mini.world.network.cuts
        one_way = {("m2", "m0"), ("m2", "m1")} - cuts
        cuts |= one_way
        await trio.sleep(seed)
        await near.send(b"still heard")
        assert await far.receive() == b"still heard"
        mini.station.frozen = True
        await fails_after_s(await laptop.overlay.open_channel(mini.id, PURPOSES[0], b"allow"))
        cuts -= one_way
        end_gap(mini)
        await near.send(b"after")
        assert await far.receive() == b"after"
        await trio.sleep(10)
        with pytest.raises(trio.WouldBlock):
            mini.overlay.incoming(PURPOSES).receive_nowait()

    play(script, seed)


def test_a_machine_that_is_removed_during_a_gap_gets_nothing_more(play):
    async def script(vps: Machine, laptop: Machine, mini: Machine) -> None:
        near, far = await connect(laptop, mini, kept=True)
        laptop.station.frozen = True
        await far.send(b"secret")
        await trio.sleep(30)
        removal = (EXPULSION, laptop.id, encode(Expulsion(laptop.id, ())))
        await vps.ask(vps.keyring.publish_with_new_keys, [removal], gate=True, fleet=True)
        assert await fails_after_s(far) < 1
        await trio.sleep(0.1)
        end_gap(laptop)
        await fails_after_s(near)

    play(script)


def test_a_restart_of_the_peer_ends_a_kept_channel_as_soon_as_it_is_linked(play):
    async def script(_, laptop: Machine, mini: Machine) -> None:
        near, _ = await connect(laptop, mini, kept=True)
        await mini.stop(silent=True)
        await trio.sleep(20)
        mini.world.start(mini)
        await until(lambda: laptop.linked(mini))
        assert await fails_after_s(near) < 0.1

    play(script)


def test_only_some_old_links_stay():
    async def script(laptop: Machine, mini: Machine) -> None:
        channels = []
        for _ in range(OLD_LINKS_MAX + 1):
            channels.append(await connect(laptop, mini, kept=True))
            mini.station.frozen = True
            await trio.sleep(15)
            end_gap(mini)
            await trio.sleep(90)
        assert await fails_after_s(channels[0][0]) == 0
        for near, far in channels[1:]:
            await near.send(b"still")
            assert await far.receive() == b"still"

    play_scene(script, 2)
