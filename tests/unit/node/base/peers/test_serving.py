"""One contract for serving channels: closing words, time limit and bound of every purpose."""

from __future__ import annotations

import math
from dataclasses import replace
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from mesh.base.errors import OurFault, PeerFault, Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import Channel, Channels, Incoming
from node.base.peers.purposes import (
    PURPOSE_CIRCUIT,
    PURPOSE_FOLLOW,
    PURPOSE_PROMOTION,
    PURPOSE_ROTATION,
    PURPOSE_SAY,
    PURPOSE_SEARCH,
    PURPOSES,
    Purpose,
)
from node.base.peers.serving import serve
from node.base.supervisor import REPLACED
from node.sessions.say.delivery import OUTCOME_S
from node.sessions.search.scan import SEARCH_S
from tests.support.fakes.channels import ALL_MINE, FakeNetwork
from tests.support.fakes.machines import Fleet, Machine


async def test_other_people_get_half_of_the_channels_and_closed_ones_are_reused(tmp_path: Path):
    """Anyone who may run a task here holds a channel for as long as it runs."""
    fleet = Fleet(tmp_path)
    mini, laptop, strange = fleet.machine("mini"), fleet.machine("laptop"), fleet.machine("strange", "somebody")
    ends = {machine.node: fleet.network.join(machine.node) for machine in (mini, laptop, strange)}

    async def hold(one: Incoming) -> None:
        await one.channel.send(b"served")
        await one.channel.receive()
        await one.channel.aclose()

    async def ask(machine: Machine) -> Channel | None:
        channel = await ends[machine.node].open_channel(mini.node, PURPOSE_FOLLOW.number, b"")
        try:
            assert await channel.receive() == b"served"
        except Unreachable:
            return None
        return channel

    with trio.fail_after(30):
        async with trio.open_nursery() as nursery:
            await nursery.start(serve, ends[mini.node], mini.directory, replace(PURPOSE_FOLLOW, at_once=4), hold)
            first, second, third = [await ask(strange) for _ in range(3)]
            assert first is not None
            assert second is not None
            assert third is None
            assert all([await ask(laptop), await ask(laptop)])
            assert await ask(laptop) is None
            await first.send(b"over")
            while await ask(strange) is None:  # noqa: ASYNC110 - the end of a talk wakes nobody here
                await trio.sleep(0.005)
            nursery.cancel_scope.cancel()


async def test_one_machine_that_takes_all_channels_does_not_lock_out_the_owners_others(nursery: trio.Nursery):
    network, purpose = FakeNetwork(), replace(PURPOSE_FOLLOW, at_once=8)
    greedy, *others = (network.join(NodeId(bytes([number]) * 16)) for number in range(4))

    async def hold(incoming: Incoming) -> None:
        await incoming.channel.send(b"served")
        await trio.sleep_forever()

    async def is_served(machine: Channels) -> bool:
        try:
            return await (await machine.open_channel(THERE, purpose.number, b"")).receive() == b"served"
        except Unreachable:
            return False

    await nursery.start(serve, network.join(THERE), ALL_MINE, purpose, hold)
    assert [await is_served(greedy) for _ in range(9)] == [True] * 8 + [False]
    assert [await is_served(machine) for machine in (others[0], *others)] == [True, False, True, False]


HERE, THERE = NodeId(b"h" * 16), NodeId(b"t" * 16)
SERVED = [one for one in PURPOSES if one not in (PURPOSE_CIRCUIT, PURPOSE_ROTATION, PURPOSE_PROMOTION)]
FAILURE_WORDS = dict.fromkeys((40, 100, 110, 122, 170, 180, 215, 240, 253, 254), "refused") | {
    200: "done",
    220: "done",
    255: "failed",
}
"""The closing words of released versions after an error; the other purposes send the fault's sentence."""


async def closing_words(channel: Channel) -> str:
    try:
        assert await channel.receive() is None
    except Unreachable as closed:
        return closed.message
    return ""


@pytest.mark.parametrize("purpose", SERVED, ids=lambda purpose: purpose.name)
async def test_every_purpose_is_served_with_its_closing_words_its_time_limit_and_its_bound(
    purpose: Purpose, nursery: trio.Nursery, autojump_clock: MockClock, bugs
):
    network = FakeNetwork()
    here = network.join(HERE)

    async def handler(incoming: Incoming) -> None:
        if incoming.request == b"garbage":
            raise PeerFault("that is garbage")
        if incoming.request == b"replaced":
            raise OurFault(REPLACED, reason="files_replaced")
        if incoming.request == b"bug":
            raise KeyError("a secret")
        if incoming.request == b"wait":
            await incoming.channel.send(b"waiting")
            await trio.sleep_forever()

    async def words_after(request: bytes) -> str:
        return await closing_words(await here.open_channel(THERE, purpose.number, request))

    await nursery.start(serve, network.join(THERE), ALL_MINE, purpose, handler)
    assert await words_after(b"fine") == ""
    assert await words_after(b"garbage") == FAILURE_WORDS.get(purpose.number, "that is garbage")
    assert await words_after(b"replaced") == REPLACED
    words = await words_after(b"bug")
    assert ("error" in words, "secret" in words) == (True, False)
    await wait_all_tasks_blocked()
    bugs.clear()

    began_s, waiting = trio.current_time(), []
    for _ in range(purpose.at_once):
        waiting.append(await here.open_channel(THERE, purpose.number, b"wait"))
        assert await waiting[-1].receive() == b"waiting"
    assert await words_after(b"fine") == "busy"
    if purpose.serve_s < math.inf:
        assert await closing_words(waiting[0]) == FAILURE_WORDS.get(purpose.number, "")
        assert trio.current_time() - began_s == purpose.serve_s
        await wait_all_tasks_blocked()
        assert await words_after(b"fine") == ""


def test_a_message_to_a_session_has_time_for_its_outcome():
    assert PURPOSE_SAY.serve_s > OUTCOME_S


def test_a_search_has_time_to_say_how_far_it_got():
    assert PURPOSE_SEARCH.serve_s > SEARCH_S


async def test_a_handler_is_ended_at_the_time_limit(nursery: trio.Nursery, autojump_clock: MockClock):
    async def hold(incoming: Incoming) -> None:
        await trio.sleep_forever()

    network, purpose = FakeNetwork(), replace(PURPOSE_FOLLOW, serve_s=5)
    await nursery.start(serve, network.join(THERE), ALL_MINE, purpose, hold)
    channel = await network.join(HERE).open_channel(THERE, purpose.number, b"")
    with trio.fail_after(10):
        assert await closing_words(channel) == ""
