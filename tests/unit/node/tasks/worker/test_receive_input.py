"""A command gets each byte of its input once, also after a broken link."""

from __future__ import annotations

import os
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from mesh.base.errors import PeerFault
from mesh.base.ports import Incoming
from node.base.messages.tasks import INPUT_BYTES_MAX, KIND_INPUT, KIND_TTY, TASK_MESSAGES, Input, InputChunk, InputTaken
from node.base.messages.transfer import ResultChunk
from node.cli.commands.run.send_input import KEPT_BYTES_MAX, PIECE_BYTES
from node.tasks.cluster.spool import SPOOL
from node.tasks.state.task import WORKED, Task
from node.tasks.worker import receive_input
from node.tasks.worker.receive_input import UNCONFIRMED_BYTES_MAX, InputReceiver
from tests.support.fakes.bare_node import Channel
from tests.support.fakes.desk import Desk, open_desk
from tests.support.fakes.machines import Machine


async def waiting_in_a_cluster(desk: Desk) -> tuple[Task, Path]:
    """Store a task of ``mini``, and return it with the folder in which its input waits."""
    task = await desk.add("running", side=WORKED, requester=desk.mini, spec={"kind": KIND_INPUT, "cluster": "hpc"})
    (spool := desk.folder(task) / SPOOL).mkdir()
    return task, spool


async def send(desk: Desk, sender: Machine, task: Task, *chunks: InputChunk) -> Channel:
    messages = map(TASK_MESSAGES.encode, chunks)
    channel = Channel(sender.node, lambda _: next(messages, None))
    await InputReceiver(desk.context).serve(Incoming(channel, 0, TASK_MESSAGES.encode(Input(task.key.task, 1))))
    return channel


def stored(spool: Path) -> bytes:
    return b"".join(piece.read_bytes() for piece in sorted(spool.iterdir()))


async def test_input_that_is_sent_again_is_stored_once_and_none_after_a_gap_or_the_end(tmp_path):
    async with open_desk(tmp_path) as desk:
        task, spool = await waiting_in_a_cluster(desk)
        await send(desk, desk.mini, task, InputChunk(0, b"one "))
        await send(desk, desk.mini, task, InputChunk(0, b"one two"))
        with pytest.RaisesGroup(PeerFault):
            await send(desk, desk.mini, task, InputChunk(8, b"after a gap"))
        await send(desk, desk.mini, task, InputChunk(7, b""))
        await send(desk, desk.mini, task, InputChunk(7, b"after the end"))
        assert stored(spool) == b"one two"


async def test_a_stream_of_input_is_confirmed_in_large_steps_and_its_rest_at_once(tmp_path, monkeypatch):
    assert PIECE_BYTES == INPUT_BYTES_MAX
    assert 4 * UNCONFIRMED_BYTES_MAX <= KEPT_BYTES_MAX, "the command line would wait for confirmations"
    monkeypatch.setattr(receive_input, "_write", AsyncMock())
    async with open_desk(tmp_path) as desk:
        task = await desk.add("running", side=WORKED, requester=desk.mini, spec={"kind": KIND_INPUT})
        (desk.folder(task) / "taken").write_bytes(bytes(8))
        os.mkfifo(desk.folder(task) / "input")
        full = [InputChunk(number * PIECE_BYTES, bytes(PIECE_BYTES)) for number in range(12)]
        end = 12 * PIECE_BYTES + 4
        channel = await send(desk, desk.mini, task, *full, InputChunk(end - 4, b"rest"), InputChunk(end, b""))
        confirmed = [InputTaken(0), InputTaken(10 * PIECE_BYTES), InputTaken(end), InputTaken(end, over=True)]
        assert channel.sent == list(map(TASK_MESSAGES.encode, confirmed))


@pytest.mark.parametrize(
    "spec",
    [{"kind": KIND_INPUT}, {"kind": KIND_INPUT, "cluster": "hpc"}, {"kind": KIND_TTY}],
    ids=["pipe", "cluster", "terminal"],
)
async def test_another_message_does_not_pass_for_input(tmp_path, spec):
    async with open_desk(tmp_path) as desk:
        task = await desk.add("running", side=WORKED, requester=desk.mini, spec=spec)
        folder = desk.folder(task)
        (folder / SPOOL).mkdir()
        (folder / "taken").write_bytes(bytes(64))
        os.mkfifo(folder / "input")
        with pytest.RaisesGroup(pytest.RaisesExc(PeerFault, match="something else"), flatten_subgroups=True):
            await send(desk, desk.mini, task, ResultChunk(0, b"no input"))
        assert stored(folder / SPOOL) == b""
