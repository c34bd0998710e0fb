"""The tracker with many tasks on one worker, a link without room, and a disk without room."""

from __future__ import annotations

import errno
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
import trio

from mesh.base.db import StorageFull
from mesh.base.errors import Unreachable
from node.base.peers.purposes import PURPOSE_CANCEL, PURPOSE_FOLLOW, PURPOSE_STATES
from node.tasks.executor.output_log import LogWriter
from node.tasks.requester import tracker
from node.tasks.requester.receive_output import ResultDownload
from node.tasks.state.result import ImportedResult
from node.tasks.state.task import Task
from tests.process.tasks.test_task_system import Pair, output, pair, repository, until


def record_channels(two: Pair, monkeypatch: pytest.MonkeyPatch, refused: set[int]) -> list[int]:
    """Return the purposes of the channels that the requester opens from now on; the link has no room for some."""
    channels, purposes = two.asks.context.channels, []
    open_channel = channels.open_channel

    async def open_if_room(node, purpose, request, *, bulk=False):
        if purpose in refused:
            raise Unreachable("too many channels are open to that machine", reason="limit")
        purposes.append(purpose)
        return await open_channel(node, purpose, request, bulk=bulk)

    monkeypatch.setattr(channels, "open_channel", open_if_room)
    return purposes


async def reaches(two: Pair, task: Task, **fields: object) -> None:
    await until(lambda: fields.items() <= two.asks.json(two.asks.task(task.text_id)).items())


async def test_waiting_tasks_share_one_channel_also_after_a_break(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    async with pair(tmp_path, slots=1) as two:
        await reaches(two, blocker := await two.start("sleep", "300"), state="running")
        purposes = record_channels(two, monkeypatch, set())
        tasks = [await two.start("echo", str(number)) for number in range(3)]
        for task in tasks:
            await reaches(two, task, state="accepted")
        assert (purposes.count(PURPOSE_STATES.number), purposes.count(PURPOSE_FOLLOW.number)) == (1, 0)
        two.fleet.network.cut(two.laptop.node, two.mini.node)
        await two.works.cancel(two.there(tasks[0]).key)
        two.fleet.network.mend(two.laptop.node, two.mini.node)
        await reaches(two, tasks[0], state="cancelled")
        await reaches(two, tasks[2], ahead=2, unheard_s=0)
        await two.asks.cancel(blocker.key)
        assert [(await output(two.asks, task.key))[0] for task in tasks] == [b"", b"1\n", b"2\n"]


async def test_running_tasks_take_turns_at_the_channels_for_output(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(tracker, "OUTPUTS_MAX", 2)
    monkeypatch.setattr(tracker, "TURN_S", 0.05)
    go = tmp_path / "go"
    async with pair(tmp_path, slots=4) as two:
        script = f"echo $0; while [ ! -e {go} ]; do sleep 0.05; done; seq 20000"
        tasks = [await two.start("sh", "-c", script, str(number)) for number in range(4)]
        for task in tasks:
            await reaches(two, task, state="running", output_bytes=2)
        go.touch()
        rest = b"".join(b"%d\n" % number for number in range(1, 20_001))
        for number, task in enumerate(tasks):
            assert await output(two.asks, task.key) == (b"%d\n" % number + rest, b"", [])


async def test_a_cancel_that_found_no_room_is_unconfirmed_and_repeated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    async with pair(tmp_path) as two:
        await reaches(two, task := await two.start("sleep", "300"), state="running")
        record_channels(two, monkeypatch, refused := {PURPOSE_CANCEL.number})
        shown = two.asks.json(await two.asks.cancel(task.key))
        assert (shown["state"], shown["cancel_requested"], shown["cancel_confirmed"]) == ("running", True, False)
        refused.clear()
        await reaches(two, task, state="cancelled", cancel_confirmed=True)


@pytest.mark.parametrize("part", ["output", "result", "import"])
async def test_a_full_disk_delays_a_task_and_loses_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, part: str):
    def no_room(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    async def git_fails(*_: object) -> ImportedResult:
        two.laptop.free_bytes = 0
        return ImportedResult(None, "git failed")

    writer = {
        "output": (LogWriter, "_write_whole", no_room),
        "result": (ResultDownload, "take_untrusted", no_room),
        "import": (tracker, "import_with_artifacts", git_fails),
    }
    async with pair(tmp_path) as two:
        with monkeypatch.context() as patch:
            patch.setattr(*writer[part])
            task = await two.sh("echo said; echo 2 >> a", cwd=repository(tmp_path / "shop", a="1\n"))
            await reaches(two, task, reason="disk_full", ended_at=None)
            await until(lambda: two.there(task).final)
            two.laptop.free_bytes = 10**12
        assert await output(two.asks, task.key) == (b"said\n", b"", [])
        over = two.asks.json(two.asks.task(task.text_id))
        assert (over["state"], over["reason"], over["result"]["insertions"]) == ("done", None, 1)


async def test_a_cancel_reaches_the_worker_while_it_cannot_be_recorded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(tracker, "RECORD_WAIT_S", 0.1)
    async with pair(tmp_path) as two:
        await reaches(two, task := await two.start("sleep", "300"), state="running")
        with monkeypatch.context() as patch, trio.fail_after(30):
            patch.setattr(two.asks.context.store, "put", AsyncMock(side_effect=StorageFull("the disk is full")))
            two.laptop.free_bytes = 0
            assert two.asks.json(await two.asks.cancel(task.key))["cancel_confirmed"]
            await until(lambda: two.there(task).state == "cancelled")
            two.laptop.free_bytes = 10**12
        await reaches(two, task, state="cancelled")
