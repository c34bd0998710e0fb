"""The inbox items about detached tasks that did not get done, and about runs that go on for hours."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from mesh.base.names import NodeId, TaskId
from node.base.messages.tasks import TIMEOUT_S_MAX, TaskSpec
from node.inbox.sources.questions import Question
from node.tasks.requester.given_up import GONE_S, LONG_MS, GivenUpTasks
from node.tasks.state.task import DECLINED, REQUESTED, AnyMachine, Key, Task

SPEC = TaskSpec(1, (b"make", b"report"), "", None, None, 60)
NOW_MS = 10 * LONG_MS


def detached(number: int, state: str, **fields: Any) -> Task:
    key = Key(REQUESTED, NodeId(b"q" * 16), TaskId(bytes([number]) * 16), 1)
    task = Task(key, NodeId(b"w" * 16), SPEC, state, number, is_detached=True, tells_end=True)
    return replace(task, **fields)


class Requester:
    """Stands in for the context, the store and the inbox of a node whose tasks are all for mini."""

    def __init__(self, folder: Path, *tasks: Task, mini: str = "active") -> None:
        self.folder = folder
        self.tasks = {task.key: task for task in tasks}
        self.items: dict[str, Question] = {}
        self.retried: list[Key] = []
        self.store = SimpleNamespace(
            get=self.tasks.get,
            live=lambda _: [task for task in self.tasks.values() if not task.final],
            detached_failures=lambda: [task for task in self.tasks.values() if task.final],
        )
        self.directory = SimpleNamespace(member=lambda node: SimpleNamespace(node=node, name="mini", state=mini))
        for task in tasks:
            self.folder_of(task.key).mkdir()

    def now_ms(self) -> int:
        return NOW_MS

    def folder_of(self, key: Key) -> Path:
        return self.folder / f"{key.task.hex()}-{key.attempt}"

    @contextmanager
    def opened(self, task: Task) -> Iterator[int]:
        at = os.open(self.folder_of(task.key), os.O_RDONLY)
        try:
            yield at
        finally:
            os.close(at)

    async def ask_person(self, question: Question) -> None:
        self.items[question.key] = question

    def withdraw(self, key: str) -> None:
        self.items.pop(key, None)

    async def retry(self, key: Key) -> None:
        self.retried.append(key)

    async def start(self) -> list[Any]:
        """Start as after a restart, and return the items once a worker that is gone would count as such."""
        self.items.clear()
        node: Any = self
        with trio.move_on_after(2 * GONE_S):
            await GivenUpTasks(node, node, node.retry).run()
        return list(self.items.values())


@pytest.mark.parametrize(
    ("task", "what", "advice", "can_retry"),
    [
        (detached(1, "failed", reason="unreachable"), "gave up waiting for mini", "again: hivemesh task retry", True),
        (detached(1, "failed", reason="not_found", exit_code=127), "not started", "again: hivemesh task retry", True),
        (detached(1, "failed", started_ms=1, exit_code=3), "did not finish: failed", "hivemesh logs", False),
        (detached(1, "lost", started_ms=1), "did not finish: lost", "again: hivemesh task retry", False),
        (detached(1, "refused", reason=DECLINED), "refused", "new task, copy its command from: hivemesh show", False),
        (
            detached(1, "refused", reason="expelled"),
            "refused",
            "elsewhere, copy its command from: hivemesh show",
            False,
        ),
    ],
    ids=["away", "no program", "failed", "lost", "declined", "removed"],
)
async def test_an_end_is_named_with_a_way_on_and_sent_again_only_if_that_is_safe(
    tmp_path: Path, autojump_clock: MockClock, task: Task, what: str, advice: str, can_retry: bool
):
    node = Requester(tmp_path, task)
    [item] = await node.start()
    assert item.what.endswith(what)
    assert "make report" in item.text
    assert item.hints[0].endswith(f"{advice} {task.text_id[:12]}")
    assert ("retry" in item.options) == can_retry
    await item.settle("retry", "")
    assert node.retried == ([task.key] if can_retry else [])


async def test_a_dismissed_or_retried_task_is_not_named_after_a_restart(tmp_path: Path, autojump_clock: MockClock):
    first, second = (detached(number, "failed", reason="unreachable") for number in (1, 2))
    retried = detached(3, "refused")
    node = Requester(tmp_path, first, second, retried, replace(retried, key=retried.key.next_attempt, state="done"))
    [item] = await node.start()
    assert item.what == "2 tasks gave up waiting for their machine"
    await item.settle("dismiss", "")
    items = await node.start()
    assert (items, node.retried) == ([], [])


@pytest.mark.parametrize(
    ("any_machine", "advice"), [(None, "hivemesh task cancel"), (AnyMachine(), "remove that machine")]
)
async def test_a_task_on_a_machine_that_is_gone_is_named_and_its_end_is_news_again(
    tmp_path: Path, autojump_clock: MockClock, any_machine: AnyMachine | None, advice: str
):
    task = detached(1, "accepted", any_machine=any_machine)
    node = Requester(tmp_path, task, mini="gone")
    [item] = await node.start()
    assert item.text.startswith("mini: the machine is gone")
    assert advice in item.hints[0]
    assert item.options == ("ok",), "it may have run"
    await item.settle("ok", "")
    items = await node.start()
    assert items == []
    node.tasks[task.key] = replace(task, state="lost")
    [item] = await node.start()
    assert item.what.endswith("lost")


async def test_a_long_run_without_a_limit_is_named_once(tmp_path: Path, autojump_clock: MockClock):
    unlimited = replace(SPEC, timeout_s=TIMEOUT_S_MAX)
    long = detached(1, "running", spec=unlimited, started_ms=NOW_MS - LONG_MS)
    young = detached(2, "running", spec=unlimited, started_ms=NOW_MS - LONG_MS + 1)
    limited = detached(3, "running", started_ms=1)
    node = Requester(tmp_path, long, young, limited)
    [item] = await node.start()
    assert item.what == "a run on mini has gone on for over 4 hours"
    assert item.hints == (f"  to end: hivemesh task cancel {long.text_id[:12]}",)
    await item.settle("ok", "")
    items = await node.start()
    assert items == []
