"""Connections to executors: locks, exit files, finding an executor again after a restart."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

import pytest
import trio

from mesh.base.errors import OurFault
from node.base.system.open_at import open_fifo, open_folder
from node.tasks.executor.job import JobSpec
from node.tasks.executor.main import LAST_WORD
from node.tasks.launcher.executor_handle import (
    ExecutorHandle,
    has_executor,
    has_started,
    launch,
    prepare_folder,
    read_exit,
    reattach,
)
from node.tasks.launcher.kill import kill_processes
from tests.support.fakes.apple_rules import as_kqueue

DEADLINE_S = 20


def job(folder: Path, script: str) -> JobSpec:
    env = {"PATH": os.environ["PATH"], "HIVEMESH_TASK": folder.name}
    return JobSpec((b"sh", b"-c", script.encode()), env, folder / "tree", 60, 0.3, 0.3, 1 << 24)


@pytest.mark.parametrize(
    ("last", "late_s"), [(LAST_WORD, 0.1), (b"", 1.0)], ids=["with the last word", "killed or of a released version"]
)
async def test_an_end_is_seen_where_the_end_of_a_fifo_is_no_event(
    tmp_path: Path, monkeypatch, autojump_clock, last: bytes, late_s: float
):
    monkeypatch.setattr(trio.lowlevel, "wait_readable", as_kqueue(trio.lowlevel.wait_readable))
    prepare_folder(tmp_path / "t")
    at = open_folder(tmp_path / "t")
    executor, words = ExecutorHandle(at, open_fifo(at, "news", os.O_RDONLY)), open_fifo(at, "news", os.O_WRONLY)

    async def end() -> None:
        os.write(words, LAST_WORD)  # As a task can; it ends nothing.
        await trio.sleep_until(59.995)
        os.write(words, last)
        await trio.sleep_until(60)
        os.close(words)

    with trio.fail_at(60 + late_s):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(end)
            assert await executor.wait_notification() is None
            assert trio.current_time() >= 60
    await executor.aclose()


async def test_an_executor_says_a_last_word(tmp_path: Path):
    prepare_folder(folder := tmp_path / "t")
    executor = await launch(folder, job(folder, "true"))
    await executor.reap()
    assert await executor.wait_notification() == b"s" + LAST_WORD
    await executor.aclose()


async def test_a_running_executor_is_found_again_and_can_be_cancelled(tmp_path: Path):
    """The second node of a home finds the first one's task by its lock."""
    folder = tmp_path / "t"
    prepare_folder(folder)
    assert not has_executor(folder)
    assert reattach(folder) is None
    with trio.fail_after(DEADLINE_S):
        executor = await launch(folder, job(folder, "echo up; sleep 300"))
        assert has_executor(folder), "from before the process could run"
        await executor.aclose()
        again = reattach(folder)
        assert again is not None
        while not has_started(folder):  # noqa: ASYNC110 - a file wakes nobody
            await trio.sleep(0.01)
        again.cancel()
        while await again.wait_notification() is not None:
            continue
        await again.aclose()
        await executor.reap()
    exit_ = read_exit(folder)
    assert exit_ is not None
    assert exit_.code == 130
    assert not has_executor(folder)
    assert reattach(folder) is None


async def test_an_executor_outlives_its_node(tmp_path: Path):
    """A killed node ends no task."""
    folder = tmp_path / "t"
    prepare_folder(folder)
    code = f"""
import trio, os
from pathlib import Path
from node.tasks.launcher.executor_handle import launch, JobSpec
folder = Path({str(folder)!r})
async def main():
    await launch(folder, JobSpec((b"sh", b"-c", b"sleep 0.3; echo done"), {{"PATH": os.environ["PATH"]}}, folder / "tree", 60, 1, 1, 1 << 24))
    os.kill(os.getpid(), 9)
trio.run(main)
"""  # noqa: E501
    import sys

    root = Path(__file__).parents[5]
    node = await trio.run_process([sys.executable, "-c", code], check=False, cwd=root)
    assert node.returncode == -9
    with trio.fail_after(DEADLINE_S):
        executor = reattach(folder)
        while executor is not None and await executor.wait_notification() is not None:
            continue
        if executor is not None:
            await executor.aclose()
    exit_ = read_exit(folder)
    assert exit_ is not None
    assert (exit_.code, exit_.output_bytes) == (0, 5)


async def test_a_node_that_stops_during_a_launch_still_sends_the_whole_job(tmp_path: Path):
    """The start is recorded before the launch, so with an incomplete job the task would be lost."""
    folder = tmp_path / "t"
    prepare_folder(folder)
    with trio.fail_after(DEADLINE_S):
        with trio.CancelScope() as scope:
            scope.cancel()
            executor = await launch(folder, job(folder, "echo up; exit 4"))
        while await executor.wait_notification() is not None:
            continue
        await executor.aclose()
        await executor.reap()
    exit_ = read_exit(folder)
    assert exit_ is not None
    assert (exit_.code, exit_.output_bytes) == (4, 3)


def test_a_folder_is_made_once(tmp_path: Path):
    prepare_folder(tmp_path / "t")
    assert (tmp_path / "t").stat().st_mode & 0o777 == 0o700
    with pytest.raises(OurFault):
        prepare_folder(tmp_path / "t")
    assert not has_executor(tmp_path / "nowhere")


@pytest.mark.parametrize("text", ["", "outcome exited\n", "garbage", "outcome exited\nstatus x\n", "\0" * 10])
def test_an_incomplete_exit_file_is_ignored(tmp_path: Path, text: str):
    (tmp_path / "exit").write_text(text)
    assert read_exit(tmp_path) is None


def _fifo(path: Path) -> None:
    os.mkfifo(path)


def _link(path: Path) -> None:
    path.symlink_to("/etc/passwd")


@pytest.mark.parametrize("name", ["exit", "birth", "lock", "news", "orders"])
@pytest.mark.parametrize("put", [_fifo, _link, Path.mkdir, Path.touch])
def test_replaced_files_neither_block_nor_are_trusted(tmp_path: Path, name: str, put: Callable[[Path], None]):
    """A task runs in a folder below and can replace these files; opening a FIFO in blocking mode would stop the whole
    node.
    """
    folder = tmp_path / "t"
    prepare_folder(folder)
    (folder / name).unlink(missing_ok=True)
    put(folder / name)
    assert not has_executor(folder)
    assert reattach(folder) is None
    assert read_exit(folder) is None
    assert not has_started(folder)


def test_a_replaced_folder_is_not_accepted(tmp_path: Path):
    folder = tmp_path / "t"
    prepare_folder(folder)
    inode = folder.stat().st_ino
    (folder / "birth").write_text("1 2 3 4")
    assert has_started(folder, inode)
    folder.rename(tmp_path / "moved")
    (tmp_path / "other").mkdir()
    (tmp_path / "other" / "birth").write_text("1 2 3 4")
    folder.symlink_to(tmp_path / "other")
    assert not has_started(folder)
    folder.unlink()
    (tmp_path / "other").rename(folder)
    assert has_started(folder)
    assert not has_started(folder, inode)


async def test_orders_are_written_only_to_a_fifo(tmp_path: Path):
    folder, kept = tmp_path / "t", tmp_path / "kept"
    prepare_folder(folder)
    kept.write_text("precious")
    with trio.fail_after(DEADLINE_S):
        executor = await launch(folder, job(folder, "sleep 300"))
        while b"s" not in (await executor.wait_notification() or b"s"):
            continue
        (folder / "orders").unlink()
        os.link(kept, folder / "orders")
        executor.cancel()
        os.kill(executor.pid, 9)
        while await executor.wait_notification() is not None:
            continue
        await executor.aclose()
        await executor.reap()
        assert kill_processes(folder, folder.name) >= 1
    assert kept.read_text() == "precious"


async def test_no_executor_starts_in_a_used_or_changed_folder(tmp_path: Path):
    folder = tmp_path / "t"
    prepare_folder(folder)
    (folder / "trouble").symlink_to(tmp_path / "victim")
    with pytest.raises(OurFault):
        await launch(folder, job(folder, "true"))
    assert not (tmp_path / "victim").exists()
