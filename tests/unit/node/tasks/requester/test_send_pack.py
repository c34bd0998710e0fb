"""A worker gets only what is stored for its task, and only while the task has not ended."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.messages.transfer import WantPack
from node.tasks.requester.send_pack import PackSender
from node.tasks.state.task import Task
from tests.support.fakes.bare_node import Channel
from tests.support.fakes.desk import Desk, open_desk
from tests.support.fakes.trees import make_repository, write


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    top = make_repository(tmp_path / "shop", {".gitignore": "data/\n"})
    write(top, {"data/a": "a"})
    return top


async def send(desk: Desk, task: Task, *, of_extra_files: bool = False) -> tuple[bool, str]:
    """Return whether the worker got anything, and the refusal."""
    sender, channel = PackSender(desk.context), Channel(task.worker, lambda _: None)
    try:
        await sender.send(channel, task, WantPack((), of_extra_files=of_extra_files))
    except Refused as refusal:
        return bool(channel.sent), refusal.message
    finally:
        sender.release(task.key)
    return bool(channel.sent), ""


async def test_no_tree_is_sent_for_a_task_that_has_ended(tmp_path: Path, shop: Path):
    async with open_desk(tmp_path) as desk:
        task = await desk.start(cwd=shop)
        assert await send(desk, task) == (True, "")
        await desk.context.store.put(replace(task, state="cancelled"))
        assert await send(desk, task) == (False, "the task has ended")


async def test_no_tree_is_sent_through_a_link_in_the_place_of_its_repository(tmp_path: Path, shop: Path):
    async with open_desk(tmp_path) as desk:
        task = await desk.start(cwd=shop)
        sent = desk.folder(task) / "sent"
        sent.symlink_to(sent.rename(tmp_path / "elsewhere"))
        was_sent, refusal = await send(desk, task)
        assert (was_sent, "no longer stored" in refusal) == (False, True)


async def test_further_files_that_are_no_longer_stored_are_refused(tmp_path: Path, shop: Path):
    async with open_desk(tmp_path) as desk:
        task = await desk.start(cwd=shop, with_paths=("data",))
        assert await send(desk, task, of_extra_files=True) == (True, "")
        shutil.rmtree(desk.context.extra_mirror_of(task).folder)
        was_sent, refusal = await send(desk, task, of_extra_files=True)
        assert (was_sent, "no longer stored" in refusal) == (False, True)
