"""Tests of stored trees: a waiting task does not need the user's repository, and an ended one uses little
disk space.
"""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
import trio

from node.tasks.requester import send_pack as sending
from node.tasks.requester.submit import RunRequest
from node.tasks.state.task import folder_name
from tests.fakes.machines import Fleet
from tests.integration.node.base.git.test_repository import make, sh


async def test_a_waiting_task_does_not_need_its_repository(tmp_path: Path):
    folder = make(tmp_path / "shop", {"a": "1\n"})
    (folder / "a").write_text("2\n")
    fleet = Fleet(tmp_path / "fleet")
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(60):
        async with laptop.up() as asks:
            task = (
                await asks.start(
                    RunRequest(mini.node, ["sh", "-c", "git log --format=%s && cat a"], cwd=folder, detach=True)
                )
            ).task
            shutil.rmtree(folder)
            async with mini.up():
                over = await asks.wait_final(task.key)
                assert over.state == "done", over.detail
            said = b"".join([piece.data async for piece in asks.follow(task.key)])  # type: ignore[union-attr]
    assert said == b"the work tree as it was sent\none\n2\n"


async def test_the_copy_of_a_large_tree_is_deleted_after_the_task(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(sending, "KEPT_BYTES_MAX", 10)
    folder = make(tmp_path / "shop", {"a": "1\n"})
    fleet = Fleet(tmp_path / "fleet")
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(60):
        async with laptop.up() as asks:
            task = (await asks.start(RunRequest(mini.node, ["false"], cwd=folder, detach=True))).task
            sent = laptop.folder / "tasks" / folder_name(task.key) / "sent"
            assert list((sent / "objects" / "pack").glob("*.pack"))
            async with mini.up():
                assert (await asks.wait_final(task.key)).state == "failed"
                while (sent / "objects" / "pack").exists():  # noqa: ASYNC110 - a folder's removal wakes nobody
                    await trio.sleep(0.01)
                assert sh(sent, "cat-file", "-t", str(task.spec.tree)) == "commit"
                again = await asks.retry(task.key)
                assert (await asks.wait_final(again.key)).reason == "exit", "it can be tried again"
