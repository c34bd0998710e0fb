"""Capacity requests between machines, and the choice of the least busy machine."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from mesh.base.errors import Refused, Unreachable
from node.base.config.run_settings import RunSettings
from node.base.messages.tasks import TASK_MESSAGES, AskCapacity, Cancel, Capacity
from node.base.operations.caller import CallingAgent, ProcessKey
from node.base.peers.purposes import PURPOSE_CAPACITY
from node.tasks import service
from node.tasks.launcher.gpu import has_gpu
from node.tasks.requester.request import RunRequest
from tests.support.fakes.machines import Fleet
from tests.support.fakes.overlays import until

ASKED = TASK_MESSAGES.encode(AskCapacity(1, None, 60))


def test_a_gpu_is_one_by_its_driver_or_its_maker(tmp_path: Path):
    assert not has_gpu((str(tmp_path / "none"),), "linux x86_64")
    (tmp_path / "nvidiactl").touch()
    assert has_gpu((str(tmp_path / "nvidiactl"),), "linux x86_64")
    assert has_gpu((), "darwin arm64")
    assert not has_gpu((), "darwin x86_64")


async def test_any_picks_the_least_busy_allowed_machine_and_explains_why_not_the_others(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop = fleet.machine("laptop")
    mini, tower = fleet.machine("mini", settings=RunSettings(runs="mine", slots=2)), fleet.machine("tower")
    phone, off = fleet.machine("phone", roles=("member",)), fleet.machine("off", settings=RunSettings(runs="off"))
    bens = fleet.machine("bens", "ben")
    with trio.fail_after(20):
        async with laptop.up() as asks, mini.up(), tower.up(), off.up(), bens.up():
            busy = (await asks.start(RunRequest(tower.node, ["sleep", "300"]))).task
            await until(lambda: asks.task(busy.text_id).state == "running")
            phone.state = "gone"
            choice = await asks.placement.pick(None, None, [])
            assert choice.node == mini.node
            assert re.fullmatch(
                r"mini: 0 of 2 slots taken, [0-9.]+ of [0-9]+ processors idle(, [0-9.]+ GB of memory free)?", choice.why
            )
            assert [one.split(" (")[0] for one in choice.others] == ["tower", "off", "phone"], (
                "another person's is not even asked"
            )
            assert choice.others[0].startswith("tower (1 of 2 slots taken, ")
            assert "phone (not a worker)" in choice.others
            approved = await asks.placement.pick(None, None, [], caller=CallingAgent(ProcessKey(1, 1)))
            assert "asks a person" in approved.why, "these machines have no sandbox"
            assert bens.node not in {b for a, b, purpose in fleet.network.opened if purpose == PURPOSE_CAPACITY.number}
            mini.state = "gone"
            fleet.network.cut(laptop.node, mini.node)
            assert (await asks.placement.pick(None, None, [])).node == tower.node
            with pytest.raises(Refused) as refused:
                await asks.placement.pick(None, None, ["os=macos"])
            assert refused.value.reason == "no_machine"
            assert "tower (runs linux)" in refused.value.message
            assert "mini (unreachable" in refused.value.message
            await asks.cancel(busy.key)
            await asks.wait_final(busy.key)


async def test_a_machine_that_may_run_nothing_here_learns_only_the_reason(tmp_path: Path):
    fleet = Fleet(tmp_path)
    mini, bens = fleet.machine("mini"), fleet.machine("bens", "ben")
    with trio.fail_after(20):
        async with mini.up(), bens.up():
            channel = await fleet.network.ends[bens.node].open_channel(mini.node, PURPOSE_CAPACITY.number, ASKED)
            capacity = TASK_MESSAGES.decode_untrusted(await channel.receive() or b"", bytes_max=60_000)
            assert isinstance(capacity, Capacity)
            assert capacity == Capacity("deny", capacity.detail)
            assert "no line of its policy" in capacity.detail


async def test_invalid_requests_end_their_channel_and_excess_channels_are_closed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(20):
        async with laptop.up() as asks, mini.up():
            ends = fleet.network.ends[laptop.node]
            for request in (b"garbage", TASK_MESSAGES.encode(Cancel(b"t" * 16, 1))):
                channel = await ends.open_channel(mini.node, PURPOSE_CAPACITY.number, request)
                with pytest.raises(Unreachable):
                    await channel.receive()
        monkeypatch.setattr(service, "PURPOSE_CAPACITY", replace(PURPOSE_CAPACITY, at_once=0))
        async with laptop.up() as asks, mini.up():
            with pytest.raises(Refused, match="busy"):
                await asks.placement.pick(None, None, [])


async def test_a_machine_that_does_not_answer_is_skipped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.tasks.requester.capacity.ANSWER_S", 0.05)
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(20):
        inbox = fleet.network.join(mini.node).incoming(PURPOSE_CAPACITY.numbers)
        async with laptop.up() as asks:
            with pytest.raises(Refused, match="did not answer in time"):
                await asks.placement.pick(None, None, [])
        await inbox.aclose()


async def test_any_waits_for_the_first_link_of_a_node_that_has_just_started(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")

    async def link_later() -> None:
        await trio.sleep(0.1)
        mini.state = "live"
        fleet.network.mend(laptop.node, mini.node)

    async with laptop.up() as asks, mini.up(), trio.open_nursery() as nursery:
        mini.state = "stale"
        fleet.network.cut(laptop.node, mini.node)
        nursery.start_soon(link_later)
        assert (await asks.placement.pick(None, None, [])).node == mini.node
