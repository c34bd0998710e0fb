"""Tests of the handlers for tasks: answers to requests appear at their place in the output."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import trio

from node.base.config.run_settings import RunSettings
from node.base.messages.tasks import AnswerRecord
from node.base.operations.call import Call
from node.tasks.progress import ProgressReporter
from node.tasks.requester.request import RunRequest
from node.tasks.state.output_reader import Frame
from tests.support.fakes.machines import Fleet
from tests.support.fakes.overlays import until


class RecordingCall(Call):
    """Call that keeps the events and the output that it would send."""

    def __init__(self) -> None:
        super().__init__("logs", {})
        self.sent: list[object] = []

    async def event(self, event: object) -> None:
        await trio.lowlevel.checkpoint()
        self.sent.append(event["text"])  # type: ignore[index]

    async def output(self, stream: str, offset: int, data: bytes) -> None:
        await trio.lowlevel.checkpoint()
        self.sent.append((offset, data))


class EndedTask:
    """A task that has ended, with an answer after its first line and one after its end."""

    tracker = Mock(install_end=Mock(return_value=4))
    context = Mock(folder_of=Mock(return_value=Path("/nonexistent")))

    def answers(self, key: object) -> tuple[AnswerRecord, ...]:
        return tuple(AnswerRecord(bytes([at]) * 16, False, "cyd", f"after {at}", "make", 1, at) for at in (4, 8))

    async def follow(self, key: object, offset: int, *, wait: bool) -> AsyncIterator[Frame]:
        await trio.lowlevel.checkpoint()
        yield Frame(offset, 1, b"one\ntwo\n"[offset:])


async def test_logs_show_answers_between_the_lines_that_they_divide():
    for since, expected in ((0, [(0, b"one\n"), "after 4", (4, b"two\n"), "after 8"]), (5, [(5, b"wo\n"), "after 8"])):
        call = RecordingCall()
        await ProgressReporter(None, EndedTask(), None, None).report_output(call, None, since, wait=False)  # type: ignore[arg-type]
        assert call.sent == expected


async def test_a_detached_task_says_that_it_waits_for_approval(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini", settings=RunSettings(runs="ask"))
    call = AsyncMock(texts=Mock(return_value=[]))
    async with laptop.up() as asks, mini.up():
        task = (await asks.start(RunRequest(mini.node, ["true"], tree=False, detach=True))).task
        await until(lambda: asks.task(task.text_id).state == "asking")
        await ProgressReporter(None, asks, None, None).report_approval(call, task.key, 5)  # type: ignore[arg-type]
    call.event.assert_awaited_once_with({"kind": "state", "state": "asking"})
