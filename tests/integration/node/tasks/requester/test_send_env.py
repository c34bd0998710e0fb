"""Tests of environment values: they reach only the command, and a restart loses them."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest
import trio

from mesh.base.errors import Refused, Unreachable
from mesh.base.names import TaskId
from node.base.config.run_settings import RunSettings
from node.base.messages.tasks import TASK_MESSAGES, Lend, Lent, Values
from node.base.peers.purposes import PURPOSE_LEND
from node.tasks.requester.request import RunRequest
from node.tasks.service import Tasks
from node.tasks.state.env_values import ENV_LOST
from node.tasks.state.output_reader import Frame
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.worker.receive_env import HELD_MAX
from tests.integration.node.tasks.worker.test_server import Rogue
from tests.support.fakes.files import at_rest
from tests.support.fakes.machines import Fleet, Machine
from tests.support.fakes.overlays import until

SECRET = b"canary-4f7d1c9e2b8a\xff"
LENDS = RunSettings(runs="mine", env=("TOKEN", "OTHER"))


def fleet_of(folder: Path, settings: RunSettings = LENDS) -> tuple[Fleet, Machine, Machine]:
    fleet = Fleet(folder)
    return fleet, fleet.machine("laptop"), fleet.machine("mini", settings=settings)


async def begin(asks: Tasks, mini: Machine, script: str, *, env: dict[str, bytes] | None = None) -> Task:
    wanted = RunRequest(
        mini.node, ["sh", "-c", script], tree=False, env={"TOKEN": SECRET} if env is None else env, detach=True
    )
    return (await asks.start(wanted)).task


async def said(runs: Tasks, task: Task) -> bytes:
    return b"".join([piece.data async for piece in runs.follow(task.key) if isinstance(piece, Frame)])


async def test_a_value_reaches_the_command_and_is_stored_nowhere(tmp_path: Path):
    """The value is in no output, database, log or file of either side, nor in the next task."""
    _, laptop, mini = fleet_of(tmp_path)
    with trio.fail_after(30):
        async with laptop.up() as asks, mini.up() as works:
            task = await begin(
                asks, mini, 'echo "${#TOKEN} $TOKEN"; printf %s "$TOKEN" | base64; printf %s "$TOKEN" | cut -c 1-9'
            )
            assert (await asks.wait_final(task.key)).state == "done"
            assert (await said(asks, task)).splitlines() == [b"20 ***", b"***8=", SECRET[:9]]
            after = await begin(asks, mini, "env", env={})
            await asks.wait_final(after.key)
            assert b"TOKEN" not in await said(asks, after)
            assert works.task(task.text_id).spec.env == task.spec.env == ("TOKEN",)
            for runs in (asks, works):
                assert runs.context.env_values._values == {}
            assert SECRET not in at_rest(tmp_path)
            with pytest.raises(Refused) as refused:
                await asks.retry(task.key)
            assert refused.value.reason == "no_env"
            failed = await begin(asks, mini, "echo ${#TOKEN}; exit 1")
            await asks.wait_final(failed.key)
            again = await asks.retry(failed.key, {"TOKEN": b"four"})
            await asks.wait_final(again.key)
            assert await said(asks, again) == b"4\n", "the values are the ones given now"


async def test_a_variable_that_the_worker_does_not_accept_is_refused(tmp_path: Path):
    _, laptop, mini = fleet_of(tmp_path, RunSettings(runs="mine", env=("OTHER",)))
    with trio.fail_after(30):
        async with laptop.up() as asks, mini.up() as works:
            task = await asks.wait_final((await begin(asks, mini, "true")).key)
            assert (task.state, task.reason) == ("refused", "env")
            assert "hivemesh config add tasks.env TOKEN" in task.detail
            assert works.listed() == []


async def test_a_queued_task_ends_if_the_workers_restart_lost_its_values(tmp_path: Path):
    _, laptop, mini = fleet_of(tmp_path, dataclasses.replace(LENDS, runs="ask"))
    canary = tmp_path / "ran"
    with trio.fail_after(30):
        async with laptop.up() as asks:
            async with mini.up() as works:
                task = await begin(asks, mini, f"touch {canary}")
                await until(lambda: asks.task(task.text_id).state == "asking")
                assert "with its own TOKEN" in works.inbox.items()[0].body.what
                assert works.context.env_values.get(works.listed()[0].key, ("TOKEN",)) == {"TOKEN": SECRET}
                assert SECRET not in at_rest(tmp_path)
            async with mini.up() as works:
                over = await asks.wait_final(task.key)
                assert (over.state, over.reason) == ("failed", "env_lost")
                assert "submit the task again" in over.detail
                assert works.inbox.items() == []
    assert not canary.exists()


async def test_an_unsent_task_ends_if_the_requesters_restart_lost_its_values(tmp_path: Path):
    fleet, laptop, mini = fleet_of(tmp_path)
    fleet.network.cut(laptop.node, mini.node)
    with trio.fail_after(30):
        async with mini.up() as works:
            async with laptop.up() as asks:
                task = await begin(asks, mini, "true")
                assert task.state == "queued"
            fleet.network.mend(laptop.node, mini.node)
            async with laptop.up() as asks:
                over = await asks.wait_final(task.key)
                assert (over.state, over.reason) == ("refused", ENV_LOST)
            assert works.listed() == []


async def test_values_without_a_task_are_deleted_and_a_task_without_values_is_refused(tmp_path: Path):
    _, laptop, mini = fleet_of(tmp_path)
    with trio.fail_after(30):
        async with mini.up() as works:
            await trio.sleep(0.002)
            rogue = Rogue(laptop, mini, works)
            spec = dataclasses.replace(rogue.body().spec, env=("TOKEN",))
            assert await rogue.offer(spec=spec) == ("refused", "env_lost")
            held = works.context.env_values

            async def send_env(*names: str, values: tuple[bytes, ...] = (SECRET,)) -> tuple[object, object]:
                channel = await rogue.open(PURPOSE_LEND.number, TASK_MESSAGES.encode(Lend(b"t" * 16, 1, names)))
                answers: list[object] = []
                try:
                    answers.append(TASK_MESSAGES.decode_untrusted(await channel.receive() or b"", bytes_max=60_000))
                    await channel.send(TASK_MESSAGES.encode(Values(values)))
                    answers.append(TASK_MESSAGES.decode_untrusted(await channel.receive() or b"", bytes_max=60_000))
                except Unreachable as closed:
                    answers.append(closed.message)
                return answers[0], (answers[-1], channel)

            _, (answer, channel) = await send_env("TOKEN")
            assert answer == Lent()
            assert len(held._values) == 1
            await channel.aclose()  # type: ignore[attr-defined]
            await until(lambda: held._values == {})
            for names, values in ((("TOKEN",), ()), (("TOKEN",), (b"a\0b",)), (("TOKEN", "TOKEN"), (b"a", b"b"))):
                assert isinstance((await send_env(*names, values=values))[1][0], str)  # type: ignore[index]
            for name in ("LD_PRELOAD", "MISSING"):
                assert (await send_env(name))[0].reason == "env"  # type: ignore[attr-defined]
            for number in range(HELD_MAX):
                held.put(Key(WORKED, laptop.node, TaskId(b"x" * 16), number + 1), {"TOKEN": b"x"})
            assert (await send_env("TOKEN"))[0].reason == "limit"  # type: ignore[attr-defined]


def test_values_are_hidden_in_the_repr_of_a_message():
    assert "canary" not in repr(Values((SECRET,)))
