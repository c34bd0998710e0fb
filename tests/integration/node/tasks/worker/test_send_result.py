"""Transfer of a result: interrupted, resumed, missing, falsified, and kept until it has arrived."""

from __future__ import annotations

import dataclasses
import os
from pathlib import Path

from node.base.messages.tasks import STATES, TASK_MESSAGES, Follow, TaskReport
from node.base.messages.transfer import ResultChunk, ResultTaken
from node.base.peers.purposes import PURPOSE_FOLLOW, PURPOSE_OFFER
from node.tasks.state.task import Task, folder_name
from tests.integration.node.tasks.requester.test_tracker import scripted
from tests.integration.node.tasks.worker.test_server import Rogue, rogue

NOTHING = b"hivemesh-result 1\n\n"


def report(task: Task, result_bytes: int) -> TaskReport:
    return TaskReport(task.key.task, 1, STATES.index("done"), 0, "", "", None, None, 0, (), result_bytes=result_bytes)


async def test_a_task_is_final_only_when_its_result_has_arrived(tmp_path: Path):
    """Also if the reply to the offer already reports the end, a part is missing, or the link breaks during the
    transfer.
    """
    async with scripted(tmp_path) as s:
        task = await s.start(detach=True)
        over = report(task, len(NOTHING))
        await s.reply(PURPOSE_OFFER.number, over)
        await s.reply(PURPOSE_FOLLOW.number, ResultChunk(0, NOTHING[:7]), over)
        await s.reply(PURPOSE_OFFER.number, dataclasses.replace(over, state=STATES.index("running")))
        await s.reply(PURPOSE_FOLLOW.number, ResultChunk(9, NOTHING[9:]))
        assert not s.asks.task(task.text_id).final
        incoming = await s.inbox.receive()
        follow = TASK_MESSAGES.decode_untrusted(incoming.request, bytes_max=1_000)
        assert isinstance(follow, Follow)
        assert follow.result_offset == 7, "it goes on where it stood"
        for message in (ResultChunk(7, NOTHING[7:]), over):
            await incoming.channel.send(TASK_MESSAGES.encode(message))
        assert await incoming.channel.receive() == TASK_MESSAGES.encode(ResultTaken())
        final = await s.asks.wait_final(task.key)
        assert (final.state, final.result_bytes) == ("done", len(NOTHING))
        assert final.result is not None


async def test_an_invalid_result_is_reported_and_the_task_still_ends(tmp_path: Path):
    async with scripted(tmp_path) as s:
        task = await s.start()
        await s.reply(PURPOSE_OFFER.number, report(task, 7))
        await s.reply(PURPOSE_FOLLOW.number, ResultChunk(0, b"garbage"), report(task, 7))
        final = await s.asks.wait_final(task.key)
        assert (final.state, final.result) == ("done", None)
        assert "its result waits in" in final.detail
        assert "has no head" in final.detail


async def finished(r: Rogue, result: bytes) -> Task:
    """A finished task of the worker, with a result where its executor stores one."""
    task = await r.begun()
    over = await r.works.wait_final(task.key)
    (r.mini.folder / "tasks" / folder_name(task.key) / "result").write_bytes(result)
    await r.works.context.store.put(dataclasses.replace(over, result_bytes=len(result)))
    return over


async def test_a_result_is_sent_from_any_offset_and_kept_until_the_requester_has_it(tmp_path: Path):
    """A link that breaks before the confirmation changes nothing."""
    async with rogue(tmp_path) as r:
        result = os.urandom(100_000)
        task = await finished(r, result)
        for offset in (0, 60_000, 100_000):
            channel = await r.open(PURPOSE_FOLLOW.number, TASK_MESSAGES.encode(Follow(task.key.task, 1, 0, offset)))
            came = b""
            while isinstance(
                message := TASK_MESSAGES.decode_untrusted(await channel.receive() or b"", bytes_max=60_000), ResultChunk
            ):
                assert message.offset == offset + len(came)
                came += message.data
            assert came == result[offset:]
            assert isinstance(message, TaskReport)
            assert message.result_bytes == len(result)
            assert r.works.task(task.text_id).fetched_ms == 0
            if offset == 100_000:
                await channel.send(TASK_MESSAGES.encode(ResultTaken()))
                assert await channel.receive() is None
            await channel.aclose()
        assert r.works.task(task.text_id).fetched_ms > 0


async def test_a_missing_result_is_reported(tmp_path: Path):
    async with rogue(tmp_path) as r:
        task = await finished(r, b"x" * 10)
        (r.mini.folder / "tasks" / folder_name(task.key) / "result").unlink()
        message = await r.ask(PURPOSE_FOLLOW.number, Follow(task.key.task, 1, 0))
        assert isinstance(message, TaskReport)
        assert (message.result_bytes, message.detail) == (
            0,
            "the result of this task is no longer on the machine that ran it",
        )
