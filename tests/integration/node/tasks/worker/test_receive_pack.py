"""Only missing objects are sent: two machines with real repositories, and mirrors that are damaged or missing."""

from __future__ import annotations

import os
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from mesh.base.errors import Unreachable
from node.base.messages.tasks import TASK_MESSAGES
from node.base.messages.transfer import PackChunk
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.requester import send_pack
from node.tasks.requester.request import RunRequest
from node.tasks.service import Tasks
from node.tasks.state.run_times import RunTimes
from node.tasks.state.task import Task
from tests.integration.node.base.git.test_repository import make, sh
from tests.support.fakes.channels import FakeChannel, FakeChannels
from tests.support.fakes.launched import real_sandbox
from tests.support.fakes.machines import FAST, Fleet, Machine
from tests.support.fakes.overlays import until

LARGE_BYTES = 300_000


class Pair:
    """Two machines, and the mirror on the worker."""

    def __init__(self, laptop: Machine, mini: Machine, asks: Tasks) -> None:
        self.laptop, self.mini, self.asks = laptop, mini, asks

    async def run(
        self, folder: Path, script: str = "git fsck --connectivity-only --no-dangling && git log --format=%s && cat a"
    ) -> tuple[Task, str]:
        begun = await self.asks.start(RunRequest(self.mini.node, ["sh", "-c", script], cwd=folder, yes=True))
        over = await self.asks.wait_final(begun.task.key)
        text = b"".join([piece.data async for piece in self.asks.follow(over.key)])  # type: ignore[union-attr]
        assert over.state == "done", (over.reason, over.detail, text)
        return over, text.decode()

    def packs(self) -> list[Path]:
        return sorted((self.mini.folder / "repos").glob("*/*.git/objects/pack/*.pack"))

    async def brought(self, folder: Path) -> int:
        """Run with a tree; how many bytes of packs came with it."""
        before = set(self.packs())
        await self.run(folder)
        return sum(path.stat().st_size for path in set(self.packs()) - before)


@asynccontextmanager
async def pair(tmp_path: Path, sandbox: Sandbox | None = None, times: RunTimes = FAST) -> AsyncIterator[Pair]:
    fleet = Fleet(tmp_path / "fleet")
    laptop, mini = fleet.machine("laptop", times=times), fleet.machine("mini")
    mini.sandbox = sandbox or mini.sandbox
    with trio.fail_after(60):
        async with laptop.up() as asks, mini.up():
            yield Pair(laptop, mini, asks)


def shop(tmp_path: Path) -> Path:
    """A repository whose one large file does not shrink."""
    folder = make(tmp_path / "shop", {"a": "1\n"})
    (folder / "large").write_bytes(os.urandom(LARGE_BYTES))
    sh(folder, "add", "-A")
    sh(folder, "commit", "-qm", "two")
    return folder


async def test_for_a_second_tree_only_new_objects_are_sent(tmp_path: Path):
    folder = shop(tmp_path)
    async with pair(tmp_path) as two:
        assert (await two.run(folder))[1] == "two\none\n1\n"
        assert two.packs()[0].stat().st_size > LARGE_BYTES
        (folder / "a").write_text("2\n")
        assert 0 < await two.brought(folder) < 2_000
        assert (await two.run(folder))[1] == "two\none\n2\n"
        assert await two.brought(folder) == 0, "the very same tree is the very same commit"
        (folder / "data").write_bytes(os.urandom(LARGE_BYTES))
        assert await two.brought(folder) > LARGE_BYTES
        (folder / "a").write_text("3\n")
        assert 0 < await two.brought(folder) < 2_000, "an untracked file that went there before stays where it is"


async def test_a_missing_or_damaged_mirror_is_not_needed(tmp_path: Path):
    """The mirror was deleted between two runs, or lacks objects so that a received pack cannot be completed."""
    folder = shop(tmp_path)
    async with pair(tmp_path) as two:
        await two.run(folder)
        shutil.rmtree(two.mini.folder / "repos")
        (folder / "a").write_text("2\n")
        assert (await two.run(folder))[1].endswith("2\n")
        assert two.packs()[0].stat().st_size > LARGE_BYTES
        for text, harm in (("3\n", "pack"), ("4\n", "idx")):
            for path in two.packs():
                path.with_suffix(f".{harm}").unlink()
            (folder / "a").write_text(text)
            assert (await two.run(folder))[1].endswith(text)
            (folder / "a").write_text(f"and {text}")
            assert (await two.run(folder))[1].endswith(text), "the mirror was made again"
            assert two.packs()


@pytest.mark.parametrize(("ref", "reason"), [("HEAD", "checkout"), ("", "")])
async def test_a_damaged_tree_fails_one_run_and_is_sent_again_for_the_next(tmp_path: Path, ref: str, reason: str):
    """With a git state, the damage shows during the transfer, and no run fails."""
    folder = make(tmp_path / "shop", {"a": "1\n"})
    async with pair(tmp_path) as two:
        request = RunRequest(two.mini.node, ["cat", "a"], cwd=folder, ref=ref)
        await two.asks.wait_final((await two.asks.start(request)).task.key)
        pack = two.packs()[0]
        pack.chmod(0o600)
        pack.write_bytes(bytes(pack.stat().st_size))
        begun = await two.asks.start(request)
        assert (await two.asks.wait_final(begun.task.key)).reason == reason
        assert (await two.run(folder))[1].endswith("1\n")


async def test_a_sandboxed_task_can_read_the_mirror_but_not_change_it(tmp_path: Path):
    """The history is available, the mirror is read-only, and no file name in the task's repository leads
    into it.
    """
    folder = shop(tmp_path)
    async with pair(tmp_path, await real_sandbox(tmp_path)) as two:
        script = """git log --format=%s
            store=$(tr -d '"' < $(git rev-parse --git-dir)/objects/info/alternates)
            for at in $store $store/pack $store/info; do touch $at/x 2> /dev/null && echo written; done
            git gc -q && git fsck > fsck && cat a"""
        for text in ("2\n", "3\n"):
            (folder / "a").write_text(text)
            assert (await two.run(folder, script))[1] == f"two\none\n{text}"
        assert len(two.packs()) == 2


async def test_a_shallow_clone_also_sends_only_new_objects(tmp_path: Path):
    """Its trees share files but no history."""
    source = shop(tmp_path)
    sh(tmp_path, "clone", "-q", "--depth", "1", f"file://{source}", "thin")
    async with pair(tmp_path) as two:
        assert await two.brought(tmp_path / "thin") > LARGE_BYTES
        (tmp_path / "thin" / "a").write_text("2\n")
        assert 0 < await two.brought(tmp_path / "thin") < 2_000
        assert (await two.run(tmp_path / "thin"))[1] == "two\n2\n"


async def test_locks_that_a_crash_left_in_a_mirror_do_no_harm(tmp_path: Path):
    folder = shop(tmp_path)
    async with pair(tmp_path) as two:
        await two.run(folder)
        store = two.packs()[0].parents[2]
        for name in (
            "index.lock",
            "HEAD.lock",
            "packed-refs.lock",
            "config.lock",
            "shallow.lock",
            "gc.pid",
            "objects/pack/tmp_pack_x",
        ):
            (store / name).touch()
        (folder / "a").write_text("2\n")
        assert 0 < await two.brought(folder) < 2_000


@pytest.mark.parametrize("kept", ["intact", "damaged", "ignored", "forged"])
async def test_a_broken_transfer_goes_on_where_it_stopped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kept: str):
    """A damaged start is sent again, as is any by a released requester; one that is wrongly built on is refused."""
    folder, send, sizes = shop(tmp_path), FakeChannel.send, []

    def arrived() -> list[Path]:
        return [one for one in two.mini.folder.rglob("tmp_pack_*") if one.stat().st_size > LARGE_BYTES / 2]

    async def break_once(channel: FakeChannel, data: bytes) -> None:
        if isinstance(TASK_MESSAGES.decode_untrusted(data, bytes_max=1 << 16), PackChunk):
            sizes.append(len(data))
            if not broken and sum(sizes[:-1]) > 0.6 * LARGE_BYTES:
                await until(arrived, 60)
                broken.extend(arrived())
                if kept in ("damaged", "forged"):
                    broken[0].chmod(0o600)
                    with broken[0].open("r+b") as file:
                        os.pwrite(file.fileno(), bytes(100), 5000)
                sizes.clear()
                channel.break_off()
        await send(channel, data)

    async def unchecked(_, want) -> int:
        return want.kept_bytes if kept == "forged" else 0

    broken: list[Path] = []
    monkeypatch.setattr(FakeChannel, "send", break_once)
    if kept in ("ignored", "forged"):
        monkeypatch.setattr(send_pack, "_resumable_bytes", unchecked)
    async with pair(tmp_path) as two:
        if kept == "forged":
            begun = await two.asks.start(RunRequest(two.mini.node, ["true"], cwd=folder))
            assert ((await two.asks.wait_final(begun.task.key)).reason, two.packs()) == ("bad_tree", [])
        else:
            await two.run(folder, "git fsck")
            assert sum(sizes) < 0.55 * LARGE_BYTES if kept == "intact" else sum(sizes) > LARGE_BYTES
    assert broken


@pytest.mark.parametrize("returns", [True, False])
async def test_a_run_that_has_begun_to_send_waits_out_a_gap_or_never_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, returns: bool
):
    folder, send = shop(tmp_path), FakeChannel.send
    times = replace(FAST, gap_s=60 if returns else 3 * FAST.reach_s)

    async def refuse(*_, **__) -> None:
        raise Unreachable("there is no link")

    async def break_off(channel: FakeChannel, data: bytes) -> None:
        if isinstance(TASK_MESSAGES.decode_untrusted(data, bytes_max=1 << 16), PackChunk):
            gap.setattr(FakeChannels, "open_channel", refuse)
            channel.break_off()
        await send(channel, data)

    async with pair(tmp_path, times=times) as two:
        with monkeypatch.context() as gap:
            gap.setattr(FakeChannel, "send", break_off)
            key = (await two.asks.start(RunRequest(two.mini.node, ["touch", f"{tmp_path}/ran"], cwd=folder))).task.key
            await until(lambda: "five minutes" in two.asks.with_wait(two.asks.context.store.get(key)).detail, 60)
            with trio.move_on_after(2 * FAST.reach_s if returns else 60):
                await two.asks.wait_final(key)
        task = await two.asks.wait_final(key)
    assert (task.state, task.reason) == (("done", "") if returns else ("failed", "unreachable"))
    assert (tmp_path / "ran").exists() == returns
