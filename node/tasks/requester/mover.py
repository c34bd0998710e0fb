"""Moves a task for ``any`` that has not started to another machine: if its worker lacks room or its program, or if it
waits while that one is idle.

A move is the task's next attempt. It is stored in one transaction with the end of the attempt before, and only if that
end proves that nothing has started. So whichever process dies, the task starts at most once.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

import trio

from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.base.ports import Member
from mesh.base.printable import truncate
from mesh.base.throttle import throttle
from node.base.messages.tasks import ATTEMPT_MAX, AskCapacity
from node.base.supervisor import contained
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.base.system.remove import removed_on_failure
from node.base.wakeup import Wakeup
from node.tasks.requester.capacity import ANSWER_S
from node.tasks.requester.files.agent_config import with_earlier_config
from node.tasks.requester.files.recipients import may_receive, origin_of
from node.tasks.requester.placement import Candidate, Placement, has_free_slot, question_of
from node.tasks.requester.retry import new_attempt
from node.tasks.requester.tracker import TaskTracker
from node.tasks.state.context import TaskContext
from node.tasks.state.env_values import ENV_LOST
from node.tasks.state.task import DECLINED, DETAIL_BYTES_MAX, REQUESTED, WITHDRAWN, Task

MOVES_MAX = 3
"""Moves of one task; after them it waits where it is, or stays refused."""
LACKING_MAX = 3
"""Workers that may lack a task's program; then it fails. Until then it moves, also after MOVES_MAX moves."""
NO_ROOM = ("disk_full", "queue_full", "ledger_full", "asks_full")
"""Reasons of refusals after which another machine is chosen."""
LOOK_S = 2.0
"""Interval at which the machines are asked while a task waits. The end of one of this machine's tasks asks at once."""
GATHER_S = 0.05
"""Pause in which several changes gather for one look."""
AVOIDED_S = 60.0
"""Time for which no waiting task moves to a machine that has refused one; it may look idle for that very reason."""
_FINAL_REFUSALS = ("denied", "unanswered", ENV_LOST)


class TaskMover:
    """Takes waiting tasks back for idle machines, and makes the next attempt of each task that moves."""

    def __init__(self, context: TaskContext, placement: Placement, tracker: TaskTracker) -> None:
        self._context = context
        self._placement = placement
        self._tracker = tracker
        self._changed = Wakeup()
        self._filling: set[NodeId] = set()
        self._missed: set[NodeId] = set()
        self._avoided_until_s: dict[NodeId, float] = {}

    def observe(self, task: Task) -> None:
        """Take a task's new state, with which it may wait or free a slot."""
        if task.key.side != REQUESTED:
            return
        self._placement.note_program(task)
        if task.final:
            self._placement.chosen.pop(task.key, None)
        if task.final or (task.any_machine is not None and task.state in ("queued", "asking", "accepted")):
            self._changed.set()

    async def run(self) -> None:
        """Move waiting tasks until cancelled. Each machine is asked by itself, so a silent one delays no other."""
        async with trio.open_nursery() as nursery:
            while True:
                movable = [task for task in self._context.store.live(REQUESTED) if _may_move_later(task)]
                waiting = [task for task in movable if self._waits(task)]
                # A move needs room here, and a task that was taken back cannot stay where it was.
                if waiting and self._context.free_bytes(self._context.folder) >= DISK_FREE_BYTES_MIN:
                    for member in self._placement.workers():
                        nursery.start_soon(self._fill, member, waiting)
                await self._changed.wait(LOOK_S if movable else math.inf)
                await throttle(GATHER_S)

    def _waits(self, task: Task) -> bool:
        """Check for a task that waits, and that can be taken back now."""
        context = self._context
        worker = context.directory.member(task.worker)
        if worker is None or not self._may_move(task) or task.key in self._placement.chosen:
            return False
        if context.env_values.get(task.key, task.spec.env) is None:
            return False
        if task.state == "queued":
            return not worker.linked or worker.is_other_revision
        # A person's pause may not have reached the idle machine yet.
        return task.state in ("asking", "accepted") and task.reason != "hold" and worker.linked

    def _may_move(self, task: Task) -> bool:
        if task.any_machine is None or task.cancel_asked or task.key.attempt >= ATTEMPT_MAX:
            return False
        if task.missing_program:
            return sum(bool(one.missing_program) for one in self._since_sent(task)) < LACKING_MAX
        return task.any_machine.moves < MOVES_MAX

    async def _fill(self, member: Member, waiting: Sequence[Task]) -> None:
        if member.node in self._filling:
            self._missed.add(member.node)
            return
        if trio.current_time() < self._avoided_until_s.get(member.node, 0):
            return
        self._filling.add(member.node)
        with contained("moving tasks"):
            await self._fill_slots(member, waiting)
        self._filling.remove(member.node)
        if member.node in self._missed:
            self._missed.remove(member.node)
            self._changed.set()

    async def _fill_slots(self, member: Member, waiting: Sequence[Task]) -> None:
        """Move the oldest tasks that fit to a machine, while it has a free slot."""
        placement = self._placement
        answers: dict[AskCapacity, Candidate] = {}
        passed_over = {member.node}
        receives: dict[bytes, bool] = {}
        for listed in waiting:
            if listed.worker in passed_over or not placement.may_take(member, listed):
                continue
            if placement.lacks_program(member.node, listed.spec.argv):
                continue
            if listed.origin not in receives:
                receives[listed.origin] = await may_receive(self._context, member.node, origin_of(listed))
            if not receives[listed.origin]:
                continue
            question = question_of(listed)
            if question not in answers:
                [answers[question]] = placement.with_own_load([await placement.ask(member, question)])
            capacity = answers[question].capacity
            if capacity is None or (capacity.slots and not has_free_slot(capacity)):
                return
            if not placement.would_start(answers[question], listed):
                continue
            task = self._context.store.get(listed.key)
            if task is None or not self._waits(task) or member.node in self._refusers(task):
                continue
            if not await self._withdraw(task, member.node):
                passed_over.add(task.worker)
            answers.clear()

    async def _withdraw(self, task: Task, target: NodeId) -> bool:
        """Ask for a task back; returns whether its worker answered. The move follows from the answer."""
        with self._placement.choosing(task.key), trio.move_on_after(ANSWER_S), suppress(MeshError):
            self._placement.chosen[task.key] = target
            await self._tracker.withdraw(task)
            return True
        return False

    def _refusers(self, task: Task) -> set[NodeId]:
        """Return the machines that have refused a task since a person last sent it."""
        return {one.worker for one in self._since_sent(task) if _is_refusal(one)}

    def _since_sent(self, task: Task) -> list[Task]:
        """List the attempts at a task since a person last sent it, up to this one."""
        attempts = [task]
        for earlier in reversed(self._context.store.attempts(task.key)):
            if earlier.has_moved and earlier.key.next_attempt == attempts[0].key:
                attempts.insert(0, earlier)
        return attempts

    async def with_successor(self, ended: Task) -> tuple[Task, ...]:
        """Return an attempt that has ended, and the next one if the task moves; the caller stores them together."""
        # A declined file is this machine's own refusal, and no reason to avoid the worker.
        if ended.reason == DECLINED or not (ended.never_started and self._may_move(ended)):
            return (ended,)
        assert ended.any_machine is not None
        if ended.state == "refused":
            self._avoided_until_s[ended.worker] = trio.current_time() + AVOIDED_S
        with contained(f"moving task {ended.text_id}") as failure:
            moves = ended.any_machine.moves + 1
            worker = await self._choose(ended)
            if worker is None:
                worker = self._way_back(ended)
                moves = MOVES_MAX
            if worker is None:
                return (ended,)
            moved = replace(ended, any_machine=replace(ended.any_machine, has_moved=True), tells_end=False)
            return moved, await self._next_attempt(ended, worker, moves)
        assert failure.error is not None
        detail = truncate(f"it could not move to another machine: {failure.error.message}", DETAIL_BYTES_MAX)
        return (replace(ended, state="refused", exit_code=None, detail=detail),)

    async def _choose(self, ended: Task) -> NodeId | None:
        """Return the machine for the next attempt, if the reason of this one's end calls for another."""
        chosen = self._placement.chosen
        if ended.key in chosen and ended.reason in (WITHDRAWN, "unreachable"):
            return NodeId(chosen[ended.key])
        is_out_of_reach = ended.reason == "expelled" or (ended.reason == "unreachable" and not ended.is_detached)
        has_no_room = ended.state == "refused" and ended.reason in NO_ROOM
        if not (has_no_room or ended.missing_program or is_out_of_reach or ended.reason == WITHDRAWN):
            return None
        worker = await self._placement.pick_again(ended, self._refusers(ended))
        if worker is not None:
            chosen[ended.key] = worker
        return worker

    def _way_back(self, ended: Task) -> NodeId | None:
        """Return the machine that gave a task back, if no other takes it. Without the move it would have run there."""
        if ended.reason == WITHDRAWN:
            return ended.worker
        if not _is_refusal(ended) or ended.reason in _FINAL_REFUSALS:
            return None
        before = self._context.store.get(replace(ended.key, attempt=ended.key.attempt - 1))
        if before is None or not before.has_moved or before.reason != WITHDRAWN:
            return None
        return before.worker

    async def _next_attempt(self, ended: Task, worker: NodeId, moves: int) -> Task:
        """Build the next attempt from the stored files and the present denials; raises Refused, OurFault or OSError."""
        assert ended.any_machine is not None
        context, key = self._context, ended.key.next_attempt
        async with removed_on_failure(context.folder_of(key)):
            fresh = await new_attempt(context, ended, worker, is_detached=ended.is_detached)
            fresh = await with_earlier_config(context, fresh, ended, is_retry=True)
        context.env_values.put(key, context.env_values.get(ended.key, ended.spec.env) or {})
        workspace = ended.spec.workspace
        if workspace and (agent := context.space.sessions.get((ended.worker, workspace.caller))):
            context.space.sessions[worker, workspace.caller] = agent
        return replace(fresh, created_ms=ended.created_ms, any_machine=replace(ended.any_machine, moves=moves))


def _is_refusal(task: Task) -> bool:
    return task.state == "refused" or bool(task.missing_program)


def _may_move_later(task: Task) -> bool:
    if task.any_machine is None or task.any_machine.moves >= MOVES_MAX:
        return False
    return task.state not in ("starting", "running")
