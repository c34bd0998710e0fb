"""Queue of a worker: decides which accepted task gets the next free slot, so that no requester can keep the others
waiting.
"""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import closing

import trio

from mesh.base.db import StorageFull
from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from node.base.messages.tasks import STATES, TaskReport
from node.base.system.open_at import inode_of
from node.base.wakeup import Wakeup
from node.inbox.inbox import Inbox
from node.tasks.agent.prompts import AgentPrompts
from node.tasks.state.cards import needs_card
from node.tasks.state.context import FULL_DISK_PAUSE_S, TaskContext
from node.tasks.state.events import (
    Action,
    AskExpired,
    CancelAsked,
    CannotStart,
    PersonDecided,
    PolicyDecided,
    SlotFree,
    WorkerEvent,
)
from node.tasks.state.start_conditions import UNREADABLE, Wait, unreadable
from node.tasks.state.state_machine import Transition, apply_worker_event
from node.tasks.state.task import WORKED, Key, Task, folder_name, report_of
from node.tasks.worker.approvals import Approvals, lapsed_right
from node.tasks.worker.runner import TaskRunner

POSITIONS_SENT_MAX = 8
"""Tasks at the front of the queue whose requesters are notified at once when their position changes."""
UNREADABLE_PAUSE_S = 5.0
"""Pause before a brake that could not be read is asked again."""


class TaskQueue:
    """Queue of the tasks that this machine accepted; at most ``tasks.slots`` run at once.

    Every change of a task's state goes through :meth:`advance`, which also carries out the actions that follow from it.

    Args:
        context: Shared dependencies of the task code.
        inbox: Asks people for approval.
        prompts: Open prompts of the agents that run here.

    Attributes:
        check_terminal: Returns reason and text of the refusal for a terminal that cannot open here, else None; set by
            their host.
        terminal_accepted: Set when a terminal was accepted. It takes no slot; their host starts it.
        settings_changed: Set when the settings were read again.
        offers_known_since_ms: An earlier offer may have run although it is not on record, as after a restored backup.
    """

    def __init__(self, context: TaskContext, inbox: Inbox, prompts: AgentPrompts) -> None:
        self._context = context
        self._inbox = inbox
        self.approvals = Approvals(context, inbox, self.advance)
        self.runner = TaskRunner(context, prompts, self.advance)
        self.check_terminal: Callable[[Task], Awaitable[tuple[str, str] | None]] = _no_terminals
        self.terminal_accepted = Wakeup()
        self.settings_changed = Wakeup()
        self.offers_known_since_ms = context.started_ms
        self._slots = trio.Lock()
        self._ahead: dict[Key, int] = {}
        self._waits: dict[Key, Wait] = {}
        self._unreadable = Wakeup()
        self._turns: dict[NodeId, int] = {}
        self._launch_send, self._launches = trio.open_memory_channel[Key](64)

    async def run(self) -> None:
        """Resume the tasks that an earlier run of the node started, then start new ones until cancelled.

        If cancelled: executors keep running, and the next run of the node finds them again.
        """
        with closing(self.runner.fork_server):
            async with trio.open_nursery() as nursery:
                for task in self._context.store.live(WORKED):
                    if task.state in ("starting", "running"):
                        nursery.start_soon(self.runner.resume, task.key)
                nursery.start_soon(self._context.read_cards)
                nursery.start_soon(self._end_older)
                nursery.start_soon(self._follow_brakes)
                nursery.start_soon(self._retry_unreadable)
                nursery.start_soon(self._keep_asking)
                nursery.start_soon(self._follow_rights)
                async for key in self._launches:
                    nursery.start_soon(self.runner.run, key)

    async def _follow_brakes(self) -> None:
        while True:
            changed = self._context.brakes.changed()
            await self._fill_slots()
            await changed.wait()

    async def _retry_unreadable(self) -> None:
        while True:
            await self._unreadable.wait()
            await trio.sleep(UNREADABLE_PAUSE_S)
            self._unreadable.clear()
            self._context.brakes.look_again()

    async def _keep_asking(self) -> None:
        """Publish open approval requests regularly, and refuse tasks whose request nobody answered in time."""
        await self._inbox.withdraw_stale()
        while True:
            for task in self._context.store.live(WORKED):
                if task.state == "asking" and self._context.now_ms() >= task.until_ms:
                    await self.advance(task.key, AskExpired())
                elif task.state == "asking":
                    await self.approvals.ask(task)
            await trio.sleep(self._context.times.refresh_s)

    async def _follow_rights(self) -> None:
        """Let the tasks go on that wait for approval, once their machine has the right to start them."""
        while True:
            for task in self._context.store.live(WORKED):
                if task.state == "asking" and self._context.now_ms() < task.until_ms and self.approvals.has_right(task):
                    await self.advance(task.key, PersonDecided(True, "", ""))
            await self.settings_changed.wait()
            await self._fill_slots()

    async def admit(self, task: Task, judged: PolicyDecided) -> Task:
        """Record a task that passed the policy, and start it at once if a slot is free.

        Args:
            task: A complete and valid task, not recorded yet.
            judged: Decision of the policy.

        Returns:
            The task as recorded on disk.

        If cancelled: the task is either recorded and will run, or was never recorded.
        """
        if needs_card(task):
            await self._context.read_cards()
        task = dataclasses.replace(task, inode=inode_of(self._context.folder_of(task.key)))
        async with self._slots:
            step = apply_worker_event(task, judged, self._context.now_ms())
            live = self._context.store.live(WORKED)
            accepted = Action.QUEUE in step.actions
            at_once = (
                accepted and not task.spec.terminal and self._has_slot(task, live) and not has_older(task.key, live)
            )
            with trio.CancelScope(shield=True):
                start = apply_worker_event(step.task, SlotFree(), self._context.now_ms())
                if at_once and await self._context.put_starting(start.task) is None:
                    step = start
                    self._record_turn(task, live)
                else:
                    await self._context.store.put(step.task)
                    self._note_wait(task.key, self._context.wait_of(step.task) if accepted else None)
                await self._perform(step)
            self._number_queue([*live, step.task])
        if task.key.attempt > 1:
            await self._end_older()
        self._context.signals.wake(task.key)
        return step.task

    async def _end_older(self) -> None:
        """Cancel attempts that were replaced by a newer attempt at the same task; the newer one waits until they have
        ended.
        """
        live = self._context.store.live(WORKED)
        for older in live:
            if not older.cancel_asked and any(has_older(task.key, [older]) for task in live):
                await self.advance(older.key, CancelAsked())

    def ahead(self, key: Key) -> int:
        """Return how many other tasks run or wait before a waiting task."""
        return self._ahead.get(key, 0)

    def wait_of(self, key: Key) -> Wait | None:
        """Return the reason for which a brake keeps an accepted task waiting, or None."""
        return self._waits.get(key)

    def waits(self) -> list[Wait]:
        """List the reason of each task that a brake keeps waiting."""
        return list(self._waits.values())

    def with_wait(self, task: Task) -> Task:
        """Return a task with the reason and detail of the brake, cluster or right that keeps it waiting; they are
        not stored.
        """
        if task.state in ("starting", "running") and (why := self.runner.in_clusters.get(task.key)):
            return dataclasses.replace(task, reason="cluster", detail=why)
        if task.state == "asking":
            return dataclasses.replace(task, detail=self.approvals.missing_right(task))
        wait = self._waits.get(task.key) if task.state == "accepted" else None
        return task if wait is None else dataclasses.replace(task, reason=wait.reason, detail=wait.detail)

    def report(self, task: Task) -> TaskReport:
        """Build the report for a task's requester, with its place in the queue or the reason for which it waits."""
        report = report_of(self.with_wait(task), self.ahead(task.key))
        if task.spec.terminal is not None:
            return dataclasses.replace(report, is_sandboxed=task.caps.sandbox)
        context = self._context.for_task(task.spec)
        limit_s = context.limit_s(task)
        return dataclasses.replace(
            report, limit_s=limit_s if limit_s < task.spec.wanted_s else 0, is_sandboxed=context.sandbox != "none"
        )

    def _note_wait(self, key: Key, wait: Wait | None) -> None:
        if wait is not None and wait.reason == UNREADABLE:
            self._unreadable.set()
        if self._waits.pop(key, None) != wait:
            self._context.signals.wake(key)
        if wait is not None:
            self._waits[key] = wait

    def _record_turn(self, task: Task, live: Sequence[Task]) -> None:
        """Record that a requester had a turn, and forget requesters without tasks here; a restart of the node clears
        the record.
        """
        here = {one.key.requester for one in live}
        self._turns = {requester: turn for requester, turn in self._turns.items() if requester in here}
        self._turns[task.key.requester] = max(self._turns.values(), default=0) + 1

    def _number_queue(self, live: Sequence[Task]) -> None:
        """Number the queue again, and notify followers of tasks near its front; followers of later tasks see the change
        in their next report.
        """
        order = self._unbraked_order(live)
        before, self._ahead = self._ahead, {task.key: place for place, task in enumerate(order, busy_slots(live))}
        for task in order[:POSITIONS_SENT_MAX]:
            if before.get(task.key) != self._ahead[task.key]:
                self._context.signals.wake(task.key)

    def _unbraked_order(self, live: Sequence[Task]) -> list[Task]:
        return [task for task in waiting_order(live, self._turns) if task.key not in self._waits]

    async def advance(self, key: Key, event: WorkerEvent) -> Transition:
        """Advance a task's state by an event, and carry out the actions that follow."""
        step = await self._context.advance_worked(key, event)
        await self._perform(step)
        if Action.SETTLE in step.actions and self._kept_nothing_waiting(step.task):
            # Asking the brakes about every other task would make each cancel in a long queue slow.
            self._note_wait(key, None)
            self._number_queue(self._context.store.live(WORKED))
        elif Action.SETTLE in step.actions or Action.QUEUE in step.actions:
            await self._fill_slots()
        return step

    def _kept_nothing_waiting(self, ended: Task) -> bool:
        """Check that a task has never had a slot or a turn for a GPU, and that no newer attempt has waited for it."""
        if needs_card(ended):
            return False
        had_slot = any(STATES[hop.state] == "starting" for hop in ended.hops)
        return not had_slot and not any(has_older(task.key, [ended]) for task in self._context.store.live(WORKED))

    async def _perform(self, step: Transition) -> None:
        for action in step.actions:
            await self._do(action, step.task)

    async def _do(self, action: Action, task: Task) -> None:
        if action is Action.LAUNCH:
            await self._launch_send.send(task.key)
        elif action is Action.QUEUE and task.spec.terminal is not None:
            self.terminal_accepted.set()
        elif action is Action.ASK_PERSON:
            await self.approvals.ask(task)
        elif action is Action.WITHDRAW_REQUEST:
            await self.approvals.withdraw(task)
        elif action is Action.END_PROCESSES:
            self.runner.end_processes(task.key)
        elif action is Action.SETTLE:
            self._context.env_values.forget(task.key)
            if task.started_ms is None:
                await self.runner.clean_up(task.key)

    async def _fill_slots(self) -> None:
        """Give free slots to the tasks that are next in the queue, and end those whose right is gone."""
        async with self._slots:
            live = self._context.store.live(WORKED)
            for task in live:
                if task.state == "accepted" and (why := lapsed_right(self._context, task)):
                    await self._perform(await self._context.advance_worked(task.key, CannotStart("policy", why)))
                    live = [other for other in live if other is not task]
            waits = {task.key: self._context.wait_of(task) for task in live if task.state == "accepted"}
            for key in {*waits, *self._waits}:
                self._note_wait(key, waits.get(key))
            for task in self._unbraked_order(live):
                if self._has_slot(task, live) and (step := await self._start(task.key)) is not None:
                    live = [step.task if one.key == task.key else one for one in live]
                    self._record_turn(task, live)
                    await self._perform(step)
            self._number_queue(live)

    async def _start(self, key: Key) -> Transition | None:
        """Move a task to ``starting``; returns None if it was cancelled meanwhile or has to wait after all."""
        context = self._context
        async with context.locks.hold(key):
            while (task := context.store.get(key)) is not None and task.state == "accepted":
                step = apply_worker_event(task, SlotFree(), context.now_ms())
                try:
                    wait = await context.put_starting(step.task)
                except StorageFull:
                    await trio.sleep(FULL_DISK_PAUSE_S)
                    continue
                except MeshError as fault:
                    wait = unreadable(fault)
                self._note_wait(key, wait)
                context.signals.wake(key)
                return step if wait is None else None
        return None

    def _has_slot(self, task: Task, live: Sequence[Task]) -> bool:
        return bool(task.spec.cluster) or has_slot(
            task.key.requester, live, self._context.settings.slots, self._context.is_mine
        )

    async def discard(self, key: Key, *, is_final: bool = True) -> None:
        """Delete the whole folder of a task that is not recorded, and unless it is to be made again, the link to it."""
        await self.runner.discard(key)
        if is_final:
            self._context.clusters.forget(folder_name(key))


async def _no_terminals(task: Task) -> tuple[str, str]:
    await trio.lowlevel.checkpoint()
    return "kind", "that machine has no terminals"


def waiting_order(live: Sequence[Task], served: Mapping[NodeId, int]) -> list[Task]:
    """Sort the tasks that wait for a slot into the order in which they get one.

    The requester with the fewest running tasks goes first; among equals, the one whose last turn is longest ago. Tasks
    of one requester go oldest first. An attempt waits until all older attempts at the same task have ended here, so
    that no two run at once.

    Args:
        live: Unfinished tasks of this worker, oldest first.
        served: Number of each requester's last turn, growing with each turn; requesters without a turn are missing.

    Returns:
        The waiting tasks, the next one first.
    """
    taken: Counter[NodeId] = Counter(task.key.requester for task in live if task.state in ("starting", "running"))
    lines: dict[NodeId, list[Task]] = {}
    for task in live:
        if task.state == "accepted" and not task.spec.terminal and not has_older(task.key, live):
            lines.setdefault(task.key.requester, []).append(task)
    order: list[Task] = []
    turns = dict(served)
    turn = max(turns.values(), default=0)
    while lines:
        first = min(
            lines,
            key=lambda requester: (
                taken[requester],
                turns.get(requester, -1),
                lines[requester][0].created_ms,
                requester,
            ),
        )
        order.append(lines[first].pop(0))
        taken[first] += 1
        turn += 1
        turns[first] = turn
        if not lines[first]:
            del lines[first]
    return order


def has_older(key: Key, live: Sequence[Task]) -> bool:
    """Check whether an older attempt at the same task is unfinished."""
    return any(
        task.key.attempt < key.attempt and (task.key.requester, task.key.task) == (key.requester, key.task)
        for task in live
    )


def has_slot(requester: NodeId, live: Sequence[Task], slots: int, mine: Callable[[NodeId], bool]) -> bool:
    """Check whether a task may start now. The last of several slots is reserved for the owner of this machine, so that
    other users cannot fill it.

    Args:
        requester: The machine that sent the task.
        live: Unfinished tasks of this worker.
        slots: Tasks that can run at once.
        mine: Checks whether a machine belongs to the owner of this one.
    """
    others = sum(task.state in ("starting", "running") and not mine(task.key.requester) for task in live)
    return busy_slots(live) < slots and (mine(requester) or others < max(1, slots - 1))


def busy_slots(live: Sequence[Task]) -> int:
    """Count the tasks that hold a slot; those of a cluster take none."""
    return sum(task.state in ("starting", "running") and not task.spec.cluster for task in live)
