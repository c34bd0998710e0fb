"""Measuring a task's use of disk, processes and memory."""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node.tasks.executor import limits
from node.tasks.executor.limits import COUNTED, ProcessLimits
from node.tasks.launcher.executor_handle import OWN_FOLDERS, prepare_folder

MIB = 1 << 20


@pytest.fixture
def folder(tmp_path: Path):
    prepare_folder(tmp_path / "task")
    fd = os.open(tmp_path / "task", os.O_RDONLY)
    yield tmp_path / "task"
    os.close(fd)


def at(folder: Path) -> int:
    return os.open(folder, os.O_RDONLY)


def total(folder: Path) -> int:
    fd = at(folder)
    try:
        return list(limits._sizes(fd))[-1]
    finally:
        os.close(fd)


def test_every_folder_a_task_writes_into_counts():
    assert set(COUNTED) == {"repo", *OWN_FOLDERS}


def test_each_file_below_the_folders_counts_once_and_no_other_file(folder: Path):
    empty = total(folder)
    (folder / "tree" / "a" / "b").mkdir(parents=True)
    (folder / "tree" / "a" / "b" / "file").write_bytes(b"x" * MIB)
    (folder / "shm" / "file").write_bytes(b"x" * MIB)
    os.link(folder / "shm" / "file", folder / "shm" / "again")
    (folder / "home" / "out").symlink_to("/usr")
    (folder / "log").mkdir()
    (folder / "log" / "much").write_bytes(b"x" * 8 * MIB)
    assert 2 * MIB <= total(folder) - empty < 3 * MIB


def test_a_sparse_file_counts_by_its_size_on_disk(folder: Path):
    with (folder / "tmp" / "sparse").open("wb") as file:
        file.truncate(1 << 33)
    assert total(folder) < MIB


def test_sizes_are_added_up_in_slices(folder: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(limits, "WALK_SLICE_ENTRIES", 10)
    for number in range(35):
        (folder / "tree" / str(number)).write_bytes(b"x")
    fd = at(folder)
    sums = list(limits._sizes(fd))
    os.close(fd)
    assert len(sums) == 4
    assert sums == sorted(sums)


def test_the_disk_limit_is_exceeded_as_soon_as_a_slice_shows_it(folder: Path):
    (folder / "tree" / "big").write_bytes(b"x" * 2 * MIB)
    fd = at(folder)
    found = ProcessLimits(fd, 0, 0, MIB, 0.0)
    assert found.exceeded(os.getpid(), 0.1, time.monotonic) == ""
    assert found.exceeded(os.getpid(), 1.1, time.monotonic) == "disk"
    fine = ProcessLimits(fd, 0, 0, 100 * MIB, 0.0)
    assert [fine.exceeded(os.getpid(), now_s, time.monotonic) for now_s in (1.1, 1.4, 1.7, 9.0)] == [""] * 4
    os.close(fd)


@settings(max_examples=20)
@given(st.integers(0, 100), st.floats(0.001, 2.0))
def test_walking_takes_a_small_part_of_the_time(looks: int, walk_s: float):
    """The pause after a walk is twenty times as long as the walk."""
    fd = os.open("/", os.O_RDONLY)
    found = ProcessLimits(fd, 0, 0, 1 << 60, 0.0)
    os.close(fd)
    now_s = walked_s = 0.0
    clock = [0.0]

    def tick() -> float:
        clock[0] += walk_s / 2
        return clock[0]

    for _ in range(looks):
        now_s += limits.CHECK_S
        before_s = clock[0]
        found.exceeded(1, now_s, tick)
        walked_s += clock[0] - before_s
        now_s += clock[0] - before_s
    assert walked_s <= now_s / 8 + 3 * walk_s


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux limits memory and processes")
def test_this_machines_figures_can_be_read():
    assert limits.count_threads() > 1
    assert limits._used_bytes() > MIB
    assert limits._share_bytes(os.getpid()) > MIB


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux limits memory and processes")
def test_processes_and_memory_of_a_tree_are_added_up(folder: Path):
    fd = at(folder)
    over = ProcessLimits(fd, MIB, 0, 0, -100.0)
    pid = os.fork()
    if pid == 0:
        time.sleep(60)
        os._exit(0)
    try:
        assert over.exceeded(os.getpid(), 0.0, time.monotonic) == "memory"
        assert ProcessLimits(fd, 0, 10_000, 0, -100.0).exceeded(os.getpid(), 0.0, time.monotonic) == ""
        few = ProcessLimits(fd, 0, 1, 0, -100.0)
        few._processes_max = 0.5  # type: ignore[assignment]
        assert few.exceeded(os.getpid(), 0.0, time.monotonic) == "processes"
        assert ProcessLimits(fd, 1 << 45, 1 << 20, 0, -100.0).exceeded(os.getpid(), 0.0, time.monotonic) == ""
    finally:
        os.kill(pid, 9)
        os.waitpid(pid, 0)
        os.close(fd)


@pytest.mark.parametrize(("link", "target"), [("tmp", "outside"), ("tree/link", "outside/large")])
def test_nothing_behind_a_link_counts(folder: Path, link: str, target: str):
    (folder / "outside").mkdir()
    (folder / "outside/large").write_bytes(os.urandom(MIB))
    (folder / "tmp").rmdir()
    (folder / link).symlink_to(folder / target)
    assert total(folder) < MIB
