"""Carries out the actions of jobs that need an agent, a command or the model."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import trio
from msgspec import structs

from mesh.base.errors import MeshError, explained
from mesh.base.names import base32
from mesh.base.printable import duration
from node.base.config.model_endpoint import Endpoint
from node.base.messages.auto_setup import Install
from node.base.messages.steps import StepSpec
from node.base.messages.tasks import KIND_RUN, STATES, AskCapacity, TaskReport
from node.base.supervisor import Supervisor
from node.jobs.state.actions import AskModel, Cancel, RunAgent, RunCommand
from node.jobs.state.events import Done, Ended, Failed, Judged
from node.jobs.work.content import diff_text
from node.jobs.work.placer import Placer
from node.jobs.work.ports import JobSite, LoadRoleMail, Machine, OnStarted, WorkSettings
from node.jobs.work.role_run import RoleRun
from node.jobs.work.run import CANCELLED, ActionRun, Shared
from node.jobs.work.submit import StepSubmitter, key_of, put_mark
from node.tasks.requester.files.recipients import excluded_machines
from node.tasks.service import Tasks
from node.tasks.state.task import FINAL, REQUESTED, Task

RETURN_S = 10.0
"""Interval at which the worker of a task that was given up is tried, so that it stops working for nothing."""
LOST_S = 7 * 86_400.0
"""Time for which that worker is asked for the task's cost."""

_log = logging.getLogger(__name__)


class Work:
    """The work of all jobs of this machine.

    Args:
        tasks: The tasks of this machine.
        nursery: Runs what outlives an action.
        settings: Returns the present settings.
        endpoint: Returns the gate's model, or raises a MeshError that says why none can be asked.

    Attributes:
        on_change: Called when a result of :meth:`waiting` has changed.
        role_mail: Without it, no step is offered to a role.
    """

    def __init__(
        self, tasks: Tasks, nursery: Supervisor, settings: Callable[[], WorkSettings], endpoint: Callable[[], Endpoint]
    ) -> None:
        self._context, self._settings, self._endpoint = tasks.context, settings, endpoint
        placer = Placer(tasks, nursery, self.alone)
        self._shared = Shared(
            tasks,
            placer,
            StepSubmitter(tasks.context),
            lambda: settings().stall_s,
            lambda task: nursery.start_soon(self._end_later, task, task.spec.timeout_s),
        )
        self._runs: dict[str, ActionRun | RoleRun] = {}
        self.role_mail: LoadRoleMail | None = None
        self._judging = trio.CapacityLimiter(2)
        self.on_change: Callable[[], None] = lambda: None

    async def perform(
        self, action: RunAgent | RunCommand | AskModel | Cancel, site: JobSite, started: OnStarted | None = None
    ) -> Ended | Judged | Done | Failed:
        """Carry out an action, or go on with it if it was begun before.

        Args:
            action: The action.
            site: Its job.
            started: Called when a machine has accepted its task.

        Raises:
            MeshError: A cancellation could not be recorded.

        If cancelled: its task goes on.
        """
        if isinstance(action, Cancel):
            return await self._cancel(action)
        found: Ended | Judged | Failed
        try:
            if isinstance(action, AskModel):
                found = await self._ask_model(action, site)
            else:
                found = await self._run(action, site, started)
        except* (MeshError, OSError) as group:
            reason = _sentence(group)
            _log.warning("action %s failed: %s", action.id, reason)
            found = (
                Judged(id=action.id, passed=False, reasons=(reason,), is_answered=False)
                if isinstance(action, AskModel)
                else Failed(id=action.id, reason=reason)
            )
        return found

    async def _run(self, action: RunAgent | RunCommand, site: JobSite, started: OnStarted | None) -> Ended:
        try:
            if isinstance(action, RunAgent) and action.offer and self.role_mail and started:
                offered = self._runs[action.id] = RoleRun(
                    self._context, site, action, started, lambda: self.on_change()
                )
                if (ended := await offered.run(self.role_mail)) is not None:
                    return ended
            run = self._runs[action.id] = ActionRun(self._shared, site, action, started, lambda: self.on_change())
            return await run.run()
        finally:
            self._runs.pop(action.id, None)

    async def _cancel(self, cancel: Cancel) -> Done:
        await put_mark(self._context, key_of(self._context, cancel.action, CANCELLED))
        if (run := self._runs.get(cancel.action)) is not None:
            run.cancel()
        return Done(id=cancel.id)

    async def _ask_model(self, action: AskModel, site: JobSite) -> Judged:
        from node.jobs.work.model import judge

        async with self._judging:
            began_s = trio.current_time()
            judged = await judge(
                self._endpoint(), action, await diff_text(self._context, site.top, action.old, action.new)
            )
        return structs.replace(judged, took_ms=int(1000 * (trio.current_time() - began_s)))

    async def wait_cost(self, task_id: str) -> float | None:
        """Wait until the worker of a lost task reports its end, and return its cost; None if that stays unknown."""
        task = next((one for one in self._context.store.find(task_id) if one.key.side == REQUESTED), None)
        report = None if task is None else await self._end_later(task, LOST_S)
        micro = report.agent.cost_micro if report and report.agent else None
        return None if micro is None else micro / 1_000_000

    async def _end_later(self, task: Task, limit_s: float) -> TaskReport | None:
        with trio.move_on_after(limit_s):
            while True:
                with suppress(MeshError):
                    report = await self._shared.tasks.tracker.send_cancel(task)
                    if report is None or STATES[report.state] in FINAL:
                        return report
                await trio.sleep(RETURN_S)
        return None

    def direct_by(self, directions: Callable[[RunAgent], str]) -> None:
        """Take the function that returns the words which a running agent lacks."""
        self._shared.directions = directions

    async def pass_directions(self, action: str) -> bool:
        """Tell whether the agent of an action gets its new words at its next tool call, and send them if it can."""
        run = self._runs.get(action)
        return isinstance(run, ActionRun) and await run.pass_directions()

    def waiting(self, action: str) -> str:
        """Say why the task of an action does not run; empty if it does."""
        run = self._runs.get(action)
        return run.why if run else ""

    def alone(self) -> str:
        """Say why no new work starts if this machine has heard of none of the owner's others for ``jobs.alone_s``; else
        empty.
        """
        alone_s = self._settings().alone_s
        others = [member for member in self._context.directory.members() if member.is_in_fleet] if alone_s else []
        if not others or any(
            member.linked or self._context.now_ms() - (member.last_seen_ms or 0) < alone_s * 1000 for member in others
        ):
            return ""
        return (
            f"this machine has heard of none of your others for {duration(alone_s)}, "
            "and could miss a hold (jobs.alone_s)"
        )

    async def machines(self, top: Path, job: str = "any", cluster: str = "", *, widely: bool = False) -> list[Machine]:
        """List the machines that take the tasks of a job in a repository now, this one first; or only the job's
        cluster.

        Machines without a link are asked only ``widely``, or if no other takes the tasks.

        Raises:
            Refused: There is no repository.
        """
        repository = await self._shared.submitter.repository(JobSite(job, top))
        question = AskCapacity(
            KIND_RUN,
            repository.repository_id,
            self._context.settings.timeout_s,
            repository.project,
            step=StepSpec(job),
            cluster=cluster,
        )
        excluded = excluded_machines(self._context, repository)
        return [
            Machine(
                base32(member.node),
                cluster or member.name,
                told.platform,
                told.has_sandbox,
                told.verdict == "ask",
                told.network,
                told.has_auto_setup,
            )
            for member, told in await self._shared.placer.survey(question, excluded, widely=widely)
            if told.platform
        ]

    async def installs(self, top: Path, commit: str) -> tuple[Install, ...]:
        """List the installs that follow from the manifests of a commit.

        Raises:
            Refused: The commit is missing.
        """
        submitter = self._shared.submitter
        return await submitter.installs_of(await submitter.repository(JobSite("any", top)), commit, "")

    async def agree_setup(self, top: Path, commit: str) -> None:
        """Record a person's yes to the setup script of a commit.

        Raises:
            Refused: The commit is missing.
        """
        submitter = self._shared.submitter
        if setup := await submitter.setup_of(await submitter.repository(JobSite("any", top)), commit):
            await self._context.store.agree_setup(setup)


def _sentence(fault: BaseException) -> str:
    while isinstance(fault, BaseExceptionGroup):
        fault = fault.exceptions[0]
    if isinstance(fault, MeshError):
        return explained(fault)
    return f"a file of the task cannot be used: {getattr(fault, 'strerror', None) or fault}"
