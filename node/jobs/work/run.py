"""One action as a task: from the wait for a slot to its end, on another machine if the first does not start it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace

import trio
from msgspec import structs

from mesh.base.errors import Usage
from mesh.base.names import NodeId
from node.base.agents.catalog import JOB_AGENTS
from node.base.messages.access import Access
from node.base.messages.steps import StepSpec
from node.base.messages.tasks import AskCapacity, TaskSpec
from node.base.peers.on_demand import is_reachable
from node.jobs.plan.profile import Choice
from node.jobs.state.actions import RunAgent, RunCommand
from node.jobs.state.events import Ended
from node.jobs.work.choose_machine import COMMAND, INSTALLS, SANDBOX, NoSlot, Option, Slot, options_of
from node.jobs.work.content import content_of
from node.jobs.work.ended import ended_of, started_of
from node.jobs.work.placer import Demand, Placer
from node.jobs.work.ports import JobSite, OnStarted
from node.jobs.work.submit import StepSubmitter, key_of, put_mark, spec_for_slot
from node.tasks.agent.config import CONFIG
from node.tasks.requester.files.recipients import excluded_machines
from node.tasks.requester.placement import read_requirements
from node.tasks.service import Tasks
from node.tasks.state import clusters
from node.tasks.state.events import TaskLost
from node.tasks.state.lease import LEASE_SLACK_S
from node.tasks.state.task import REQUESTED, Key, Task, state_rank
from node.tasks.step import step_files
from node.tasks.step.directions import send_directions

PLACINGS_MAX = 12
"""Tasks of one action that never started; after so many it is refused."""
LOOK_S = 1.0
"""Interval at which the lease of an unreachable worker is looked at."""
CANCELLED = "cancelled"
"""Name of the mark of an action that was cancelled."""
_BRAKES = ("quota", "hold", "limit")
"""Reasons for which a task is taken back from its worker, since another machine or agent may be free."""
_PASSING = ("unreachable", "queue_full", "asks_full", "restarted", "other_spec", "cancelled", "unanswered")
"""Reasons for which a task did not start that do not speak against its machine."""


@dataclass(slots=True)
class Shared:
    """The parts that all actions use.

    Attributes:
        end_later: Has a task that was given up ended when its worker is back.
        directions: Returns the words that the agent of an action lacks.
        defaults: The model that each agent was last seen to use when none was named.
    """

    tasks: Tasks
    placer: Placer
    submitter: StepSubmitter
    stall_s: Callable[[], int]
    end_later: Callable[[Task], None]
    defaults: dict[str, str] = field(default_factory=dict)
    directions: Callable[[RunAgent], str] = lambda action: ""


class ActionRun:
    """An action that is being carried out.

    Attributes:
        why: Reason why its task does not run yet, or empty.
    """

    def __init__(
        self,
        shared: Shared,
        site: JobSite,
        action: RunAgent | RunCommand,
        started: OnStarted | None,
        changed: Callable[[], None],
    ) -> None:
        self._shared, self._context, self._site = shared, shared.tasks.context, site
        self._action, self._started, self._changed = action, started, changed
        self._cancelled = trio.Event()
        self._excluded: dict[NodeId, str] = {}
        self.why = ""
        self._task: Task | None = None
        self._directed = ""
        self._directing = trio.Lock()

    async def pass_directions(self) -> bool:
        """Send its agent the words that came after its prompt; tell whether its worker has them all."""
        async with self._directing:
            if self._task is None or not isinstance(self._action, RunAgent):
                return False
            text = self._shared.directions(self._action)
            if text and text != self._directed and await send_directions(self._context, self._task, text):
                self._directed = text
            return bool(text) and text == self._directed

    async def _keep_directing(self) -> None:
        while True:
            await self.pass_directions()
            await trio.sleep(LOOK_S)

    def cancel(self) -> None:
        """Tell it that its cancellation was recorded."""
        self._cancelled.set()

    def _tell(self, why: str) -> None:
        if why != self.why:
            self.why = why
            self._changed()

    def _key(self, part: object) -> Key:
        return key_of(self._context, self._action.id, str(part))

    async def run(self) -> Ended:
        """Find or submit its task and wait for the end.

        Raises:
            MeshError, OSError: It is invalid, or this machine cannot submit it.
        """
        context = self._context
        if context.store.get(self._key(CANCELLED)) is not None:
            self.cancel()
        why = ""
        for number in range(PLACINGS_MAX):
            task = context.store.get(self._key(number))
            found = await self._submit(number) if task is None else await self._resume(task, number)
            if isinstance(found, Ended):
                return found
            if not self._is_replaced(found, number):
                return await self._ended(found, number)
            why = found.detail
        return self._without_task(f"no machine started its task in {PLACINGS_MAX} tries: {why}")

    def _without_task(self, why: str) -> Ended:
        """Return the end of an action that no machine takes; a conversation that cannot go on is lost, so that a fresh
        one is tried.
        """
        action = self._action
        if self._cancelled.is_set():
            return Ended(id=action.id, outcome="cancelled", reason="cancelled", commit=action.commit)
        return Ended(
            id=action.id,
            outcome="lost" if isinstance(action, RunAgent) and action.continues else "refused",
            reason=why,
            commit=action.commit,
        )

    def _is_withdrawn(self, task: Task, number: int) -> bool:
        return task.state == "cancelled" and self._context.store.get(self._key(f"withdrawn {number}")) is not None

    def _is_replaced(self, task: Task, number: int) -> bool:
        """Return whether a task certainly ran nothing, so that another one may take its place."""
        if task.reason == clusters.ENDED:  # A person decides whether it is submitted again.
            return False
        is_unknown_here = task.reason == "restarted" and task.worker == self._context.me
        is_unstarted = task.state == "refused" or (task.state == "failed" and task.exit_code is None)
        if task.started_ms is not None or not (self._is_withdrawn(task, number) or is_unknown_here or is_unstarted):
            return False
        if task.reason not in _PASSING:
            self._excluded[task.worker] = task.detail or task.reason
        self._shared.placer.forget(task.worker)
        return True

    def _conversation(self) -> Task | None:
        text = self._action.continues if isinstance(self._action, RunAgent) else ""
        return next(
            (
                one
                for one in self._context.store.find(text)
                if one.key.side == REQUESTED and one.agent and one.agent.session
            ),
            None,
        )

    def _demand(self, spec: TaskSpec) -> Demand:
        action, before, step = self._action, self._conversation(), spec.step
        assert step is not None, "only the tasks of jobs are placed"
        options = options_of(action, self._shared.defaults) if isinstance(action, RunAgent) else COMMAND
        if before is not None and isinstance(action, RunAgent) and (agent := before.spec.agent) is not None:
            options = (Option(Choice(agent.agent, agent.model, action.choice.effort or agent.effort)),)
        if unknown := next((one.choice.agent for one in options if one.choice.agent not in ("", *JOB_AGENTS)), ""):
            raise Usage(f"there is no agent {unknown[:40]!r}; write {' or '.join(JOB_AGENTS)}")
        terms = StepSpec(step.job, read_only=step.read_only, is_unproved=step.is_unproved, is_begun=step.is_begun)
        gateway = self._context.clusters.gateway_of(action.placement.on, self._context.directory)
        cluster = before.spec.cluster if before else action.placement.on if gateway else ""
        access = Access(auto=self._site.is_auto and isinstance(action, RunAgent) and not step.read_only)
        question = AskCapacity(
            spec.kind,
            spec.repository,
            spec.timeout_s,
            spec.project,
            "",
            self._site.by_agent,
            terms,
            cluster,
            access=access,
        )
        requirements = read_requirements([one for one in action.placement.where if one != SANDBOX])
        leaves_quota = before is not None and isinstance(action, RunAgent) and action.fallback is not None
        has_installs = bool(spec.auto_setup and spec.auto_setup.installs)
        return Demand(
            question,
            options,
            structs.replace(action.placement, where=(*action.placement.where, *[INSTALLS] * has_installs)),
            requirements,
            before.worker if before else None,
            self._excluded,
            leaves_quota,
            tell=self._tell,
        )

    async def _submit(self, number: int) -> Task | Ended:
        shared, action, before = self._shared, self._action, self._conversation()
        if self._cancelled.is_set() or (isinstance(action, RunAgent) and action.continues and before is None):
            return self._without_task("the conversation that it continues was not kept")
        spec = await shared.submitter.draft(self._site, action, shared.stall_s())
        self._excluded.update(excluded_machines(self._context, await shared.submitter.repository(self._site)))
        demand = self._demand(spec)
        spec, slot = replace(spec, cluster=demand.question.cluster), await self._take_slot(demand)
        if isinstance(slot, NoSlot):
            return self._without_task("; ".join(filter(None, (slot.why, spec.step.note if spec.step else ""))))
        try:
            content = await content_of(self._context, self._site, action, slot.option.choice.agent)
            task = await shared.submitter.record(
                self._site,
                self._key(number),
                spec_for_slot(spec, action, content, slot, before, self._site.address),
                slot,
                content,
            )
            await shared.tasks.tracker.track(task.key)
            return await self._follow(task, number, demand)
        finally:
            shared.placer.release(demand, slot)

    async def _take_slot(self, demand: Demand) -> Slot | NoSlot:
        found: Slot | NoSlot = NoSlot("never", "")

        async def stop_when_cancelled() -> None:
            await self._cancelled.wait()
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(stop_when_cancelled)
            found = await self._shared.placer.take(demand)
            nursery.cancel_scope.cancel()
        return found

    async def _resume(self, task: Task, number: int) -> Task:
        demand = self._demand(task.spec)
        with self._shared.placer.occupy(demand, task.worker, asks=task.state == "asking"):
            return await self._follow(task, number, demand)

    async def _follow(self, task: Task, number: int, demand: Demand) -> Task:
        """Wait for the end of a task; meanwhile pass on a cancellation, keep its lease, and take it back if it waits
        for a brake, or for a person in vain.
        """
        context, key, was_asking, is_told = self._context, task.key, False, False
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._pass_cancel, key)
            nursery.start_soon(self._keep_directing)
            while True:
                news = context.signals.next(key)
                task = self._task = self._shared.tasks.with_wait(context.store.get(key) or task)
                if task.state == "asking" and not was_asking:
                    was_asking = True
                    nursery.start_soon(self._withdraw_for_other, key, number, demand)
                is_braked = task.state == "accepted" and task.reason in _BRAKES and number < PLACINGS_MAX // 2
                if is_braked and not task.cancel_asked:
                    await self._withdraw(key, number)
                self._tell(self._why_waiting(task))
                if (
                    not is_told
                    and not is_braked
                    and (task.started_ms is not None or task.state in ("accepted", "starting"))
                ):
                    is_told = True
                    if was_asking:
                        self._shared.placer.forget(task.worker)
                    if self._started is not None:
                        await self._started(started_of(context, self._action.id, task))
                if task.final:
                    break
                await self._keep_lease(task)
                with trio.move_on_after(LOOK_S):
                    await news.wait()
            nursery.cancel_scope.cancel()
        if task.reason == "denied":
            self._shared.placer.note_denied(demand, task.worker, task.detail)
        return task

    def _why_waiting(self, task: Task) -> str:
        worker = self._context.directory.member(task.worker)
        if task.final or worker is None:
            return ""
        name = worker.name
        if not is_reachable(worker) and task.worker != self._context.me and task.state != "queued":
            return f"{name} is unreachable; after its lease of {self._lease_s(task)} s the step runs elsewhere"
        if task.state == "asking":
            return f"waits for approval on {name}: hivemesh inbox"
        return (
            f"{task.spec.cluster or name}: {task.detail}"
            if state_rank(task.state) <= state_rank("starting") and task.detail
            else ""
        )

    def _lease_s(self, task: Task) -> int:
        return (task.spec.partition_s or self._context.settings.partition_wait_s) + LEASE_SLACK_S

    async def _keep_lease(self, task: Task) -> None:
        tracker = self._shared.tasks.tracker
        if (
            task.state != "queued"
            and task.worker != self._context.me
            and tracker.unreachable_s(task.key) >= self._lease_s(task)
        ):
            detail = (
                f"the machine was unreachable for {self._lease_s(task)} s; a result that it still makes is not used"
            )
            await self._context.advance_requested(task.key, TaskLost("lease", detail))
            tracker.wake(task.key)
            self._shared.end_later(task)

    async def _pass_cancel(self, key: Key) -> None:
        await self._cancelled.wait()
        await self._shared.tasks.tracker.cancel(key)

    async def _withdraw_for_other(self, key: Key, number: int, demand: Demand) -> None:
        """Cancel a task that still waits for approval when a machine that needs none has a slot to spare."""
        placer, spare = self._shared.placer, replace(demand, is_spare=True, tell=lambda why: None)
        slot = await placer.take(spare)
        if isinstance(slot, Slot):
            placer.release(spare, slot)
            if (
                (task := self._context.store.get(key)) is not None
                and task.state == "asking"
                and slot.node != task.worker
            ):
                placer.note_unanswered(demand, task.worker)
                await self._withdraw(key, number)

    async def _withdraw(self, key: Key, number: int) -> None:
        await put_mark(self._context, self._key(f"withdrawn {number}"))
        await self._shared.tasks.tracker.cancel(key)

    async def _ended(self, task: Task, number: int) -> Ended:
        context, agent = self._context, task.spec.agent
        report = step_files.read_report_untrusted(
            b"" if task.state == "lost" else step_files.load(context, task, step_files.REPORT)
        )
        if agent is not None and not agent.model and report.model:
            self._shared.defaults[agent.agent] = report.model
        if task.reason == "quota":
            self._shared.placer.forget(task.worker)
        step_files.remove(context, task)
        step_files.remove(context, task, CONFIG)
        ended = await ended_of(context, self._action.id, task, report, self._action.commit, self._site.top)
        is_moved = self._is_withdrawn(task, number) and not self._cancelled.is_set()
        return (
            structs.replace(ended, outcome="lost", reason="it started just as it was being moved to another machine")
            if is_moved
            else ended
        )
