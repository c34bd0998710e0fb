"""The work of jobs on machines in one process, without an engine: real tasks, sandboxes and git, with
scripted agents.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import trio

from mesh.base.errors import Refused
from node.base.config.model_endpoint import Endpoint
from node.base.config.run_settings import RunSettings
from node.jobs.report_check import objections_to
from node.jobs.state.actions import RunAgent, RunCommand
from node.jobs.state.events import Ended, Started
from node.jobs.work.ports import JobSite, WorkSettings
from node.jobs.work.work import Work
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.launcher.probe import probe_sandbox
from node.tasks.service import Tasks
from tests.process.jobs import NAMES, JobModels, job_models, kill_tasks, with_agents
from tests.support.fakes.machines import FAST, Fleet, Machine
from tests.support.fakes.trees import git, make_repository

_found: list[Sandbox] = []


@dataclass
class Site:
    """Machines of which the first has the repository ``top`` and runs the job."""

    fleet: Fleet
    machines: list[Machine]
    tasks: list[Tasks]
    models: JobModels
    top: Path
    nursery: trio.Nursery
    settings: WorkSettings = field(default_factory=WorkSettings)
    endpoint: Endpoint | None = None
    started: dict[str, Started] = field(default_factory=dict)
    numbers: Any = field(default_factory=count)

    def __post_init__(self) -> None:
        self.job = JobSite("thejob", self.top, "a title")
        self.commit = git(self.top, "rev-parse", "HEAD").strip()
        self.restart()

    def restart(self) -> None:
        """Forget all that the work has in memory."""
        self.work = Work(self.tasks[0], self.nursery, lambda: self.settings, self._endpoint)

    def _endpoint(self) -> Endpoint:
        if self.endpoint is None:
            raise Refused("none is set up", reason="no_model")
        return self.endpoint

    def _fields(self, given: dict[str, Any]) -> dict[str, Any]:
        return {"id": f"thejob/one/write/{next(self.numbers)}", "step": "one", "commit": self.commit} | given

    def command(self, line: str, **given: Any) -> RunCommand:
        return RunCommand(command=line, **self._fields(given))

    def agent(self, *lines: str, **given: Any) -> RunAgent:
        return RunAgent(**self._fields({"role": "writer.small", "prompt": ("\n".join(("Do it.", *lines)),)} | given))

    async def run(self, action: RunAgent | RunCommand) -> Ended:
        async def started(event: Started) -> None:
            await trio.lowlevel.checkpoint()
            self.started[event.id] = event

        with trio.fail_after(120):
            found = await self.work.perform(action, self.job, started)
        assert isinstance(found, Ended), found
        return found

    def begin(self, action: RunAgent | RunCommand) -> list[Ended]:
        """Run an action in the background; its end is added to the returned list."""
        ends: list[Ended] = []

        async def run() -> None:
            ends.append(await self.run(action))

        self.nursery.start_soon(run)
        return ends

    def set(self, number: int, **changes: Any) -> None:
        self.machines[number].settings = replace(self.machines[number].settings, **changes)


async def eventually(true: Callable[[], Any]) -> Any:
    """Wait for a condition, with a deadline that only a fault reaches."""
    with trio.fail_after(120):
        while not (found := true()):  # noqa: ASYNC110 - the condition may be in another thread or process
            await trio.sleep(0.02)
    return found


@asynccontextmanager
async def open_site(
    folder: Path,
    machines: int = 1,
    *,
    files: dict[str, str] | None = None,
    agents: Sequence[str] = ("claude", "codex"),
    real: bool = False,
    sandbox: bool = True,
) -> AsyncIterator[Site]:
    """Start machines with the default settings, but for ``runs = "mine"`` on all but the first."""
    fleet = Fleet(folder)
    made = [fleet.machine(name, times=replace(FAST, reach_s=30)) for name in NAMES[:machines]]
    if sandbox and not _found:
        _found.append(await probe_sandbox(made[0].environment, folder, os.uname().machine))
    if sandbox and not _found[0].works:
        pytest.skip(_found[0].reason)
    with job_models() as models:
        for machine in made:
            machine.settings = RunSettings(
                runs="ask" if machine is made[0] else "mine", network_allow=(models.address,)
            )
            machine.environment = with_agents(
                machine.environment | {"HOME": str(folder / "user")},
                folder / f"{machine.name}-bin",
                models,
                agents,
                real=real,
            )
            machine.sandbox = _found[0] if sandbox else machine.sandbox
        try:
            async with AsyncExitStack() as stack:
                tasks = [await stack.enter_async_context(machine.up()) for machine in made]
                for one in tasks:
                    one.queue.runner.check_reports = objections_to
                async with trio.open_nursery() as nursery:
                    yield Site(
                        fleet,
                        made,
                        tasks,
                        models,
                        make_repository(folder / "shop", files or {"a.txt": "one\n"}),
                        nursery,
                    )
                    nursery.cancel_scope.cancel()
        finally:
            for machine in made:
                kill_tasks(machine.folder)
