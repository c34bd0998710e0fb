"""The runner of one job, and its only writer: commits each event with the actions that follow from it, and then carries
these out.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Protocol

import msgspec
import trio

from mesh.base.db import StorageFull
from mesh.base.errors import MeshError, Refused, Usage
from node.base import replies
from node.base.supervisor import contained
from node.base.wakeup import Wakeup
from node.jobs import engine
from node.jobs.branch.base import Base, updated_base
from node.jobs.plan.profile import Profile
from node.jobs.service.store import Change, Delta, JobStore, Origin, Stored, copy_job, decode_job, delta_of
from node.jobs.state.actions import Action, Ask, Cancel
from node.jobs.state.events import Conditions, Ended, Event, Failed, Order, Started, Tick
from node.jobs.state.job import Job

LOOK_S = 5.0
"""Longest time between two looks at a job's conditions and its clock."""
RETRY_S = 2.0
"""Pause after a write that the disk refused."""
TICK_S = 0.05
"""Least pause between two ticks."""
STEPS_PER_DELTA = 8
"""For so many steps a job may store one delta before its whole row again, so the cost of an event does not grow."""

_log = logging.getLogger(__name__)


class Surroundings(Protocol):
    """All that a runner needs outside its store."""

    def now(self) -> float:
        """Return the seconds since the epoch."""

    def conditions(self, run: JobRun) -> Conditions:
        """Return the present conditions of a job, without a profile."""

    def summary(self, job: Job, origin: Origin) -> replies.Job:
        """Return a job's row in lists."""

    def committed(self, run: JobRun, before: Job | None, event: Event | None) -> None:
        """Take note of a change that is on disk."""

    def stopped(self, run: JobRun) -> None:
        """Take note of a fault or a full disk."""

    async def perform(self, run: JobRun, action: Action, begin: Callable[[], None]) -> Event | None:
        """Carry out an action and return its result, or None if that is committed already; ``begin`` tells that it can
        be cancelled.
        """

    async def accompany(self, run: JobRun) -> None:
        """Supply a job with its profile and its number of machines, until cancelled."""

    async def finish(self, run: JobRun) -> None:
        """Do what follows from the end of a job; it is repeated after a crash."""


class JobRun:
    """One job while it is unfinished or in use.

    Args:
        stored: The job; it need not be on disk yet.
        store: Its tables.
        around: Carries out its actions.
        is_new: Its first commit creates it.

    Attributes:
        job: The committed state, which nobody else may change.
        outbox: The committed actions without a result, oldest first.
        stop: Reason why nothing of it is carried out, or empty.
        trouble: Reason why its last commit failed, or empty.
        items: Ids of its inbox items, by their actions.
        users: Commands that keep it loaded.
    """

    def __init__(self, stored: Stored, store: JobStore, around: Surroundings, *, is_new: bool = False) -> None:
        self.job = decode_job(stored.body)
        self.id = self.job.id
        self.origin = stored.origin
        self.outbox = {action.id: action for action in stored.outbox}
        self.is_closed = stored.is_closed
        self.machines = self.job.machines
        self.stop = self.trouble = ""
        self.items: dict[str, str] = {}
        self.users = 0
        self._body, self._store, self._around, self._is_new = stored.body, store, around, is_new
        self._deltas = stored.deltas
        self._lock = trio.Lock()
        self._woken = Wakeup()
        self._scopes: dict[str, trio.CancelScope] = {}
        self._begun: dict[str, trio.Event] = {}

    def wake(self) -> None:
        """Have its outbox and conditions looked at."""
        self._woken.set()

    async def apply(self, event: Event | None, *, profile: Profile | None = None, base: Base | None = None) -> None:
        """Pass the present conditions and an event to the engine, and commit what follows; with its first profile a
        job can get another base.

        Raises:
            Refused, Usage: The engine refuses an order, or the event's action has ended otherwise.
            StorageFull, Damaged, OurFault: Nothing has changed.
        """

        def decide(job: Job, now: float) -> list[Action]:
            if not isinstance(event, Order | Tick | Conditions | None) and event.id not in self.outbox:
                raise Refused("too late: the job has gone on without this", reason="too_late")
            found = self._around.conditions(self)
            is_news = self._is_new or profile is not None or (found.held, found.machines) != (job.held, job.machines)
            found = msgspec.structs.replace(found, profile=profile, base=base.commit if base else "")
            actions = engine.handle(job, found, now) if is_news else []
            return actions if event is None else [*actions, *engine.handle(job, event, now)]

        await self._commit(decide, event, base)

    async def fail(self, reason: str) -> None:
        """End a job that cannot run."""
        await self._commit(lambda job, now: engine.fail(job, reason, now), None)

    async def charge(self, ended: Ended) -> None:
        """Add the cost of a task that was none of its actions."""
        await self._commit(lambda job, _: engine.charge(job, ended), None)

    async def recount(self, task: str, cost_usd: float) -> None:
        """Replace the charge for a lost task by its cost."""
        await self._commit(lambda job, now: engine.recount(job, task, cost_usd, now), None)

    async def set_origin(self, origin: Origin) -> None:
        """Commit other facts."""
        async with self._lock:
            await self._write(self.job, origin, self._body, is_closed=self.is_closed)
            self.origin = origin
        self.wake()

    async def _commit(
        self, decide: Callable[[Job, float], list[Action]], event: Event | None, base: Base | None = None
    ) -> None:
        async with self._lock:
            draft = copy_job(self.job)
            added = decide(draft, self._around.now())
            body, outbox = msgspec.json.encode(draft), self.outbox | {action.id: action for action in added}
            removed = [id_ for id_, action in outbox.items() if isinstance(action, Ask) and id_ not in draft.pending]
            if not isinstance(event, Order | Tick | Conditions | Started | None) and event.id not in removed:
                removed.append(event.id)
            if body == self._body and not (added or removed or self._is_new):
                return
            origin = self.origin
            if base is None or draft.base != base.commit:
                base = updated_base(origin.base, draft)
            if base is not origin.base:
                origin = msgspec.structs.replace(origin, base=base)
            await self._write(
                draft,
                origin,
                body,
                added=added,
                removed=removed,
                task=event.task if isinstance(event, Started) else "",
                delta=self._delta_to(draft) if origin is self.origin else None,
            )
            self.origin = origin
            before, self.job, self._body = None if self._is_new else self.job, draft, body
            self.outbox = {id_: action for id_, action in outbox.items() if id_ not in removed}
            self.is_closed, self._is_new, self.trouble = False, False, ""
            self.wake()
            self._around.committed(self, before, event)

    def _delta_to(self, job: Job) -> Delta | None:
        """Choose a delta only while the job simply runs, because others read its state from its row."""
        is_running = not self._is_new and self.job.state == job.state == "running"
        return delta_of(self.job, job) if is_running and self._deltas < len(job.steps) // STEPS_PER_DELTA else None

    async def fold_deltas(self) -> None:
        """Bring the job's row up to date, for the metrics and for older versions; a failure loses nothing."""
        if self._deltas:
            with suppress(MeshError), trio.CancelScope(shield=True):
                async with self._lock:
                    if not (self.stop or self.is_closed):  # A job that was given up must stay so.
                        await self._write(self.job, self.origin, self._body)

    async def _write(
        self,
        job: Job,
        origin: Origin,
        body: bytes,
        *,
        added: Sequence[Action] = (),
        removed: Sequence[str] = (),
        task: str = "",
        is_closed: bool = False,
        delta: Delta | None = None,
    ) -> None:
        ended_ms = int(self._around.now() * 1000) if is_closed else None
        change = Change(
            job.id,
            int(job.created * 1000),
            origin,
            body,
            {} if delta else self._around.summary(job, origin),
            added,
            removed,
            task,
            ended_ms,
            delta,
        )
        with trio.CancelScope(shield=True):  # Else the disk could be ahead of the memory.
            await self._store.put(change)
        self._deltas = self._deltas + 1 if delta else 0

    async def insist(self, write: Callable[[], Awaitable[None]]) -> None:
        """Repeat a commit until the disk takes it."""
        while True:
            try:
                return await write()
            except (Refused, Usage) as error:
                if getattr(error, "reason", "") != "too_late":
                    raise
                return None
            except MeshError as error:
                if not self.trouble:
                    _log.error("job %s cannot be stored: %s", self.id, error.message)
                self.trouble = f"it cannot be stored, and waits: {error.message}"
                self._around.stopped(self)
                await trio.sleep(RETRY_S)

    async def run(self) -> None:
        """Carry out the job until it is finished and unused; after a fault, wait until ``stop`` is cleared.

        If cancelled: its tasks go on, and the outbox finds them again.
        """
        while not self.is_closed or self.users:
            if self.stop or self.is_closed:
                await self._woken.wait()
                continue
            with contained(f"job {self.id[:12]}") as failure:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._around.accompany, self)
                    await self._work(nursery)
                    nursery.cancel_scope.cancel()
            self._scopes, self._begun = {}, {}
            if failure.error is not None:
                self.stop = (
                    f"it is stopped by an error in the node: {failure.error.message[:200]}; "
                    f"{failure.error.hint or 'see its log'}"
                )
                self._around.stopped(self)

    async def _work(self, nursery: trio.Nursery) -> None:
        look_s = -math.inf
        if self.job.state == "held":  # An older version may have held it for a cause that this one does not know.
            await self.insist(partial(self.apply, Tick()))
        while not self.stop and not self.is_closed:
            self._woken.clear()
            self._follow_outbox(nursery)
            if engine.is_idle(self.job) and not self.outbox:
                await self.insist(self._close)
                continue
            due = engine.wake_at(self.job)
            if due is not None and due <= self._around.now() and trio.current_time() >= look_s + TICK_S:
                look_s = trio.current_time()
                await self.insist(partial(self.apply, Tick()))
                continue
            found = self._around.conditions(self)
            if (found.held, found.machines) != (self.job.held, self.job.machines):
                await self.insist(partial(self.apply, None))
            wait_s = LOOK_S if due is None else min(LOOK_S, max(TICK_S, due - self._around.now()))
            if not await self._woken.wait(wait_s):
                await self.fold_deltas()

    async def _close(self) -> None:
        async with self._lock:
            if engine.is_idle(self.job) and not self.outbox:
                await self._around.finish(self)
                await self._write(self.job, self.origin, self._body, is_closed=True)
                self.is_closed, self.trouble = True, ""
                self._around.committed(self, self.job, None)

    def _follow_outbox(self, nursery: trio.Nursery) -> None:
        for id_ in self._scopes.keys() - self.outbox.keys():
            self._scopes.pop(id_).cancel()
            self._begun.pop(id_).set()
        for id_, action in self.outbox.items():
            if id_ not in self._scopes:
                self._scopes[id_], self._begun[id_] = trio.CancelScope(), trio.Event()
                nursery.start_soon(self._carry_out, action, self._scopes[id_], self._begun[id_])

    async def _carry_out(self, action: Action, scope: trio.CancelScope, begun: trio.Event) -> None:
        with scope:
            if isinstance(action, Cancel) and action.action in self._begun:
                await self._begun[action.action].wait()
            if (event := await self._perform(action, begun)) is not None:
                await self.insist(partial(self.apply, event))

    async def _perform(self, action: Action, begun: trio.Event) -> Event | None:
        while True:
            try:
                return await self._around.perform(self, action, begun.set)
            except StorageFull:
                await trio.sleep(RETRY_S)
            except MeshError as error:
                return Failed(id=action.id, reason=error.message)
