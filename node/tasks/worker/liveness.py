"""Ends tasks whose requester was expelled, or was unreachable for longer than this machine or the requester allows."""

from __future__ import annotations

import trio

from mesh.base.names import NodeId
from mesh.link.ticks import next_tick
from node.base.peers.on_demand import is_reachable
from node.tasks.state.context import MEMBERSHIP_KINDS, TaskContext
from node.tasks.state.events import CancelAsked, RequesterUnreachable
from node.tasks.state.lease import LastSeen, partition_s
from node.tasks.state.task import WORKED, Task
from node.tasks.worker.queue import TaskQueue


async def end_expelled(context: TaskContext, queue: TaskQueue) -> None:
    """Cancel the tasks and open requests of expelled machines, and the waiting requests of a former fleet, at the start
    and whenever membership changes, until cancelled.

    Args:
        context: Shared dependencies of the task code.
        queue: Queue of this worker.
    """
    changes = context.records.changes(MEMBERSHIP_KINDS)
    async with trio.open_nursery() as nursery:
        while True:
            terminals = [
                task for task in context.store.terminals(WORKED) if not task.final and task.key.requester != task.worker
            ]
            for task in (*context.store.live(WORKED), *terminals):
                if not task.cancel_asked and _is_void(context, task):
                    nursery.start_soon(queue.advance, task.key, CancelAsked())
            await changes.receive()


def _is_void(context: TaskContext, task: Task) -> bool:
    if context.is_expelled(task.key.requester):
        return True
    # After a change of fleets the requester is unknown. What was accepted may finish, and is kept as unclaimed work.
    is_from_elsewhere = task.key.requester != task.worker
    return is_from_elsewhere and task.state == "asking" and context.directory.member(task.key.requester) is None


async def end_unreachable(context: TaskContext, queue: TaskQueue) -> None:
    """End tasks whose requester has been unreachable for too long, checking every few seconds until cancelled.

    The times are kept in memory, so after a restart of this node each requester counts as just seen.

    Args:
        context: Shared dependencies of the task code.
        queue: Queue of this worker.
    """
    last_seen: LastSeen[NodeId] = LastSeen()
    async with trio.open_nursery() as nursery:
        while True:
            live = context.store.live(WORKED)
            last_seen.keep_only({task.key.requester for task in live})
            now_s = context.clock().steady_s
            for requester in {task.key.requester for task in live}:
                if _is_reachable(context, requester):
                    last_seen.seen(requester, now_s)
            for task in live:
                wait_s = partition_s(task.spec, context.settings)
                if wait_s and not task.cancel_asked and last_seen.unreachable_s(task.key.requester, now_s) >= wait_s:
                    nursery.start_soon(queue.advance, task.key, RequesterUnreachable(wait_s))
            await trio.sleep_until(next_tick(context.times.liveness_s))


def _is_reachable(context: TaskContext, node: NodeId) -> bool:
    member = context.directory.member(node)
    return member is not None and is_reachable(member)
