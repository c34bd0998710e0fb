"""Tests of stored trees: a waiting task does not need the user's repository, and an ended one uses little
disk space.
"""

from __future__ import annotations

import random
import shutil
from pathlib import Path

import pytest
import trio

from node.base.git.snapshot import take_snapshot
from node.tasks.requester import send_pack as sending
from node.tasks.requester.request import RunRequest
from node.tasks.requester.send_pack import write_pack
from node.tasks.state.task import folder_name
from tests.fakes.machines import Fleet
from tests.integration.node.base.git.test_repository import find, make, own_git, sh
from tests.integration.node.base.git.test_unpack import GIT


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


async def test_an_edit_of_a_large_uncommitted_file_is_sent_as_a_difference(tmp_path: Path):
    shop, content = make(tmp_path / "shop", {"a": "1"}), random.Random(1).randbytes(100_000)
    earlier: dict[bytes, Path] = {}

    async def edit_and_pack() -> int:
        sent = tmp_path / f"sent{len(earlier)}"
        (shop / "large").write_bytes(content + b"%d" % len(earlier))
        commit = (await take_snapshot(own_git(tmp_path), await find(shop), sent, yes=True)).commit
        with (tmp_path / "pack").open("wb") as pack:
            await write_pack(GIT, sent, commit, pack.fileno(), earlier, earlier)
        earlier[bytes.fromhex(commit)] = sent
        return (tmp_path / "pack").stat().st_size

    assert await edit_and_pack() > len(content)
    assert await edit_and_pack() < 1_000
    sh(shop, "commit", "-q", "--allow-empty", "-m", "two")
    assert await edit_and_pack() < 1_000
    shutil.rmtree(tmp_path / "sent1")
    assert await edit_and_pack() < 1_000, "an edit needs only the last snapshot"
    (shop / "new").touch()
    assert await edit_and_pack() > len(content), "a snapshot that is deleted meanwhile costs only bytes"


@pytest.mark.parametrize("keep_dirty", [False, True])
async def test_each_small_pack_completes_the_one_before(tmp_path: Path, keep_dirty: bool):
    large = random.Random(1).randbytes(50_000).hex()
    shop = make(tmp_path / "shop", {"a/b/x": "0", "a/gone": "0", "c/line\nbreak": "0", "c/large": large})
    sh(tmp_path, "init", "-q", "--bare", "there")
    earlier: dict[bytes, Path] = {}
    for edit in (
        "true",
        "echo 1 >a/b/x",
        "echo 2 >a/b/x; echo 2 >>c/large",
        "echo 3 >>c/large; chmod +x a/b/x",
        "rm a/gone; git add a; echo 4 >a/b/x",
        "echo 5 | tee c/line*",
        "mv c/large a/b/",
    ):
        await trio.run_process(edit, shell=True, cwd=shop)
        sent = tmp_path / f"sent{len(earlier)}"
        snapshot = await take_snapshot(own_git(tmp_path), await find(shop), sent, yes=True, keep_dirty=keep_dirty)
        commit = snapshot.git_state or snapshot.commit
        with (tmp_path / "pack").open("wb") as pack:
            await write_pack(GIT, sent, commit, pack.fileno(), earlier, earlier)
        data = (tmp_path / "pack").read_bytes()
        await trio.run_process(["git", "unpack-objects", "-q"], stdin=data, cwd=tmp_path / "there")
        sh(tmp_path / "there", "rev-list", "--objects", "--quiet", commit)
        assert not earlier or len(data) < 3_000, edit
        earlier[bytes.fromhex(commit)] = sent
