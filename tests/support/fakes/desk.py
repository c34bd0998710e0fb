"""A laptop's task code without its background services, and workers that only give prepared replies."""

from __future__ import annotations

import os
import subprocess
from collections.abc import AsyncIterator, Awaitable, Iterator
from contextlib import asynccontextmanager, contextmanager, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
import trio

from mesh.base.errors import Refused
from mesh.base.names import TaskId
from mesh.base.ports import Incoming
from node.base.messages.tasks import TaskSpec
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.base.operations.questions import Question
from node.tasks import service
from node.tasks.handlers import TaskHandlers
from node.tasks.progress import ProgressReporter
from node.tasks.requester.given_up import GivenUpTasks
from node.tasks.requester.request import RunRequest
from node.tasks.state.task import REQUESTED, Key, Task
from tests.support.fakes.machines import Fleet, Machine
from tests.support.fakes.trees import ENVIRON

SPEC = TaskSpec(1, (b"true",), "", None, None, 60)
AGENT = CallingAgent(ProcessKey(50, 500), name="claude")


class Desk:
    """The laptop, with its owner's machines ``mini`` and ``box``, and another person's ``bens``."""

    def __init__(self, laptop: Machine, tasks: service.Tasks) -> None:
        self.laptop, self.tasks, self.context = laptop, tasks, tasks.context
        self.mini, self.box = map(laptop.fleet.machine, ("mini", "box"))
        self.bens = laptop.fleet.machine("bens", "ben")
        self.progress = ProgressReporter(laptop.directory, tasks, None, GivenUpTasks(tasks.context, None, tasks.retry))
        self.handlers = TaskHandlers(laptop.directory, tasks, self.progress)

    async def add(self, state: str = "done", *, spec: dict[str, Any] | None = None, **fields: Any) -> Task:
        """Store a task with a folder; by default one that the laptop has requested of ``mini``."""
        side, requester = fields.pop("side", REQUESTED), fields.pop("requester", self.laptop)
        key = Key(side, requester.node, TaskId(os.urandom(16)), fields.pop("attempt", 1))
        worker = self.mini if side == REQUESTED else self.laptop
        task = replace(Task(key, worker.node, replace(SPEC, **spec or {}), state, self.context.now_ms()), **fields)
        self.folder(task).mkdir()
        await self.context.store.put(task)
        return task

    async def start(self, **fields: Any) -> Task:
        """Submit a task, which nothing sends."""
        return (await self.tasks.start(replace(RunRequest(self.mini.node, ["true"]), **fields))).task

    def folder(self, task: Task) -> Path:
        return self.context.folder_of(task.key)

    def stored(self, task: Task) -> Task | None:
        return self.context.store.get(task.key)

    def reply(self, machine: Machine, *messages: bytes) -> list[Incoming]:
        """Let a machine answer every channel alike; returns the list that gets those channels."""
        opened = []

        async def take(incoming: Incoming) -> None:
            opened.append(incoming)
            for message in messages:
                await incoming.channel.send(message)
            await incoming.channel.aclose()

        self.laptop.fleet.network.join(machine.node).take = take
        return opened


@asynccontextmanager
async def open_desk(folder: Path) -> AsyncIterator[Desk]:
    laptop = Fleet(folder).machine("laptop")
    laptop.environment["HOME"] = str(folder / "people/me")
    with patch.object(service, "_run_services", lambda *_: nullcontext()), trio.fail_after(60):
        async with laptop.up() as tasks:
            yield Desk(laptop, tasks)


def call(operation: str, agent: CallingAgent | None = None, **args: object) -> Call:
    return Call(operation, args, agent=agent)


@contextmanager
def refused(reason: str) -> Iterator[None]:
    """Expect a block to be refused for a reason."""
    with pytest.raises(Refused) as caught:
        yield
    assert caught.value.reason == reason


def commit(top: Path, parent: str, files: dict[str, str | None]) -> str:
    """Write a commit that no branch has and that changes or deletes some files; without a parent, a first one."""
    lines = ["commit refs/made", "mark :1", "committer Ana <ana@example.invalid> 1 +0000", "data 0"]
    if parent:
        lines.append(f"from {parent}^0")
    for name, text in files.items():
        lines.append(f"D {name}" if text is None else f"M 644 inline {name}\ndata {len(text)}\n{text}")
    feed = "\n".join([*lines, "", "get-mark :1", ""])
    words = ["git", "fast-import", "--quiet", "--force"]
    return subprocess.run(
        words, cwd=top, env=ENVIRON, input=feed, capture_output=True, text=True, check=True
    ).stdout.strip()


async def answer_to(asking: Awaitable[object], reason: str, choice: str = "yes") -> dict[str, dict[str, str]]:
    """Return the ``answers`` for the question that a call ends with."""
    with pytest.raises(Question) as asked:
        await asking
    assert asked.value.reason == reason
    return {asked.value.question["digest"]: {"choice": choice}}
