"""Tests of stored trees: a waiting task does not need the user's repository, and waiting tasks share their
objects.
"""

from __future__ import annotations

import os
import random
import shutil
from pathlib import Path

import pytest
import trio

from node.base.git.snapshot import take_snapshot
from node.tasks.requester.request import RunRequest
from node.tasks.requester.send_pack import write_pack
from node.tasks.state.ref_store import list_stores, tidy_stores
from tests.integration.node.base.git.test_repository import find, make, own_git, sh
from tests.integration.node.base.git.test_unpack import GIT
from tests.support.fakes.machines import Fleet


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
    assert said == b"one\n2\n"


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


async def test_a_switch_back_to_an_uncommitted_version_sends_it_no_second_time(tmp_path: Path):
    shop, sizes = make(tmp_path / "shop", {"a": "1", "large": ""}), []
    earlier: dict[bytes, Path] = {}
    for number, seed in enumerate((1, 2, 1)):
        (shop / "a").write_text(f"edit {number}")
        (shop / "large").write_bytes(random.Random(seed).randbytes(100_000))
        sent = tmp_path / f"sent{number}"
        commit = (await take_snapshot(own_git(tmp_path), await find(shop), sent, yes=True)).commit
        with (tmp_path / "pack").open("wb") as pack:
            await write_pack(GIT, sent, commit, pack.fileno(), earlier, earlier)
            sizes.append(os.fstat(pack.fileno()).st_size)
        earlier[bytes.fromhex(commit)] = sent
    assert sizes[2] < 1_000 < sizes[1]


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


async def test_a_waiting_task_survives_a_rebase_and_gc(tmp_path: Path):
    shop = make(tmp_path / "shop", {"a": "as sent\n"})
    fleet = Fleet(tmp_path / "fleet")
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(120):
        async with laptop.up() as asks:
            task = (await asks.start(RunRequest(mini.node, ["cat", "a"], cwd=shop, detach=True))).task
            (shop / "a").write_text("rewritten\n")
            sh(shop, "commit", "-qam", "rewritten", "--amend")
            sh(shop, "reflog", "expire", "--expire=now", "--all")
            sh(shop, "gc", "-q", "--prune=now")
            await tidy_stores(asks.context)
            async with mini.up():
                assert (await asks.wait_final(task.key)).state == "done"
                assert [piece.data async for piece in asks.follow(task.key)] == [b"as sent\n"]  # type: ignore[union-attr]
            shutil.rmtree(asks.context.folder_of(task.key))
            await tidy_stores(asks.context)
            assert list_stores(laptop.folder) == []
