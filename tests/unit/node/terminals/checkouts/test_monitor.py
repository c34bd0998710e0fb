"""The causes and the pace of readings, on a clock that moves only when the test says so."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock, active_thread_count, wait_all_tasks_blocked, wait_all_threads_completed

from mesh.base.errors import Refused
from node.base.messages.git import GitState
from node.base.projects.work_tree import WorkTree
from node.base.system.inotify import FolderWatches
from node.terminals.checkouts import monitor
from node.terminals.checkouts.monitor import FAILURES_MAX, FOLDERS_MAX, GitMonitor
from node.terminals.checkouts.task_tree import find_checkout


class Rig:
    """A monitor of two checkouts, whose readings are counted."""

    def __init__(self, folder: Path, clock: MockClock) -> None:
        self.folder, self.clock = folder.resolve(), clock
        self.reads: Counter[str] = Counter()
        self.told = self.changed = 0
        self.takes_s, self.fails = 0.0, False
        self.monitor = GitMonitor(lambda path: find_checkout("/tasks", path), self._read, lambda: 30, self._tell)
        for name in ("a/.git", "a/src", "b/.git", "plain"):
            (folder / name).mkdir(parents=True)
        (folder / "a/.git/HEAD").touch()
        (folder / "b/.git/HEAD").touch()
        self.followed = [str(self.folder / name) for name in ("a", "a/src", "b", "plain")]
        self.monitor.follow(self.followed)

    def _tell(self) -> None:
        self.told += 1

    async def _read(self, tree: WorkTree) -> GitState:
        self.reads[Path(tree.top).name] += 1
        changed = self.changed
        await trio.sleep(self.takes_s)
        if self.fails:
            raise Refused("git took too long", reason="timeout")
        return GitState("main", None, None, changed, 0, 0, self.reads.total())

    def state(self, name: str) -> GitState | None:
        return self.monitor.state_of(str(self.folder / name))

    async def wait(self, seconds: float = 0, steps: int = 1) -> None:
        """Let time pass, and everything happen that is due."""
        for step_s in (0, *[seconds / steps] * steps):
            self.clock.jump(step_s)
            while True:
                await wait_all_tasks_blocked()
                if not active_thread_count():
                    break
                await wait_all_threads_completed()


@pytest.fixture
async def rig(tmp_path: Path, mock_clock: MockClock, nursery: trio.Nursery) -> Rig:
    made = Rig(tmp_path, mock_clock)
    nursery.start_soon(made.monitor.run)
    await made.wait(1)
    return made


async def test_one_reader_a_checkout_and_none_while_nothing_happens(rig: Rig, mock_clock: MockClock) -> None:
    await rig.wait(86_400, 5)
    assert rig.reads == {"a": 1, "b": 1}
    assert (rig.state("a") is rig.state("a/src") is not None, rig.state("plain")) == (True, None)
    assert trio.lowlevel.current_statistics().seconds_to_next_deadline == float("inf")


async def test_a_flood_of_writes_is_read_twice_and_the_last_one_is_seen(rig: Rig, mock_clock: MockClock) -> None:
    for rig.changed in range(1, 30):
        rig.monitor.written(str(rig.folder / "a/src/file"))
        await rig.wait()
    await rig.wait(1)
    assert (rig.reads, getattr(rig.state("a"), "changed", None)) == ({"a": 3, "b": 1}, 29)


async def test_a_look_waits_for_new_readings_and_an_equal_state_is_no_news(rig: Rig, mock_clock: MockClock) -> None:
    before, told = rig.state("a"), rig.told
    await rig.monitor.look(rig.followed)
    await rig.monitor.look(rig.followed)
    assert (rig.reads, rig.state("a"), rig.told) == ({"a": 2, "b": 2}, before, told)
    (rig.folder / "plain/.git").mkdir()
    await rig.wait(1)
    await rig.monitor.look(rig.followed)
    assert rig.state("plain") is not None


async def test_a_look_does_not_wait_for_a_checkout_that_was_slow(rig: Rig, mock_clock: MockClock) -> None:
    rig.takes_s = 1.5
    rig.monitor.watch(1)
    await rig.wait(10, 5)
    await rig.monitor.look(rig.followed)
    await rig.wait()
    assert rig.reads == {"a": 3, "b": 3}


async def test_a_watch_reads_at_intervals_until_it_lapses(rig: Rig, mock_clock: MockClock) -> None:
    rig.monitor.watch(70)
    await rig.wait(200, 40)
    assert rig.reads == {"a": 4, "b": 4}


async def test_failures_keep_the_state_at_first_and_end_the_retries(rig: Rig, mock_clock: MockClock) -> None:
    rig.fails = True
    await rig.monitor.look(rig.followed)
    assert rig.state("a") is not None
    await rig.wait(100, 10)
    assert (rig.state("a"), rig.reads["a"]) == (None, 1 + FAILURES_MAX)
    rig.fails = False
    await rig.monitor.look(rig.followed)
    assert rig.state("a") is not None


@pytest.mark.parametrize("has_inotify", [True, False])
async def test_a_changed_index_is_read(
    tmp_path: Path, mock_clock: MockClock, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch, has_inotify: bool
) -> None:
    watches = FolderWatches()
    watches.handle = watches.handle if has_inotify else -1
    monkeypatch.setattr(monitor, "FolderWatches", lambda: watches)
    rig = Rig(tmp_path, mock_clock)
    nursery.start_soon(rig.monitor.run)
    rig.monitor.watch(0 if watches.handle >= 0 else 20)
    await rig.wait(1)
    (rig.folder / "b/.git/index").touch()
    await rig.wait(10, 5)
    assert rig.reads == {"a": 1, "b": 2}
    rig.monitor.follow([])
    await rig.wait()
    assert (watches.watched, rig.state("b")) == ({}, None)


async def test_folders_beyond_the_limit_have_no_state(rig: Rig, mock_clock: MockClock) -> None:
    rig.monitor.follow(
        [str(rig.folder / "a"), *(f"/missing/{number}" for number in range(FOLDERS_MAX)), str(rig.folder / "b")]
    )
    await rig.wait()
    assert (rig.state("a") is not None, rig.state("b")) == (True, None)
