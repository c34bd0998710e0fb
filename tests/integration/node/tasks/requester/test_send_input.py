"""Tests of a command's input: a command never takes part of it for all of it."""

from __future__ import annotations

import math
from pathlib import Path

import pytest
import trio

from mesh.base.errors import Usage
from node.tasks.requester.request import RunRequest
from node.tasks.state.output_reader import Frame
from tests.support.fakes.machines import FAST, Fleet
from tests.support.fakes.overlays import until


@pytest.mark.parametrize("complete", [True, False])
async def test_only_a_command_with_incomplete_input_is_cancelled_without_its_sender(tmp_path: Path, complete: bool):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(30):
        async with laptop.up() as asks, mini.up():
            task = (
                await asks.start(
                    RunRequest(
                        mini.node,
                        [
                            "sh",
                            "-c",
                            f"head -c 11; touch {tmp_path}/read; cat; until [ -e {tmp_path}/go ]; do sleep 0.02; done",
                        ],
                        takes_input=True,
                    )
                )
            ).task
            pieces = [b"first", b"second", *[b""] * complete]
            reported = []

            async def receive() -> bytes:
                return pieces.pop(0) if pieces else await trio.sleep(math.inf)  # type: ignore[func-returns-value]

            async def report(offset: int, over: bool) -> None:
                reported.append((offset, over))

            sender = asks.input_sender
            async with trio.open_nursery() as nursery:
                nursery.start_soon(asks.input_sender.send, task.key, 0, receive, report)
                await until(lambda: (11, complete) in reported and (tmp_path / "read").exists())
                for later_s in (0, 2 * FAST.abandoned_s):
                    await sender.cancel_abandoned(trio.current_time() + later_s)
                assert not asks.task(task.text_id).cancel_asked, "its sender is connected"
                nursery.cancel_scope.cancel()
            assert reported == [(0, False), (5, False), (11, False), *[(11, True)] * complete]
            await sender.cancel_abandoned(trio.current_time() + 2 * FAST.abandoned_s)
            (tmp_path / "go").touch()
            assert (await asks.wait_final(task.key)).state == ("done" if complete else "cancelled")
            assert (
                b"".join([piece.data async for piece in asks.follow(task.key) if isinstance(piece, Frame)])
                == b"firstsecond"
            )


async def test_other_tasks_take_no_input(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(30):
        async with laptop.up() as asks, mini.up():
            task = (await asks.start(RunRequest(mini.node, ["true"]))).task
            with pytest.raises(Usage):
                await asks.input_sender.send(task.key, 0, trio.sleep_forever, trio.sleep)  # type: ignore[arg-type]
