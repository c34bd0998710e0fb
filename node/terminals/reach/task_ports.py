"""Ports of running tasks, for ``open TASK --port``: the wait on the requester, and the checks on the worker."""

from __future__ import annotations

from collections.abc import Callable

import trio

from mesh.base.errors import Refused
from mesh.base.names import NodeId
from node.base.peers.rights import SPEAK, may
from node.base.system.port_owner import port_holder
from node.base.system.processes import descendants
from node.tasks.launcher.executor_handle import read_executor_process, read_main_process
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED, Task
from node.terminals.rights import Access

TASK_PREFIX = "task:"
"""Stands before a task's id where a request has the id of a terminal."""


def ended(text_id: str) -> Refused:
    """Return the error for a task that has no ports any more."""
    return Refused("that task has ended", reason="ended", hint=f"hivemesh show {text_id[:12]}")


async def wait_for_task(context: TaskContext, task: Task, is_reached: Callable[[Task], bool] = lambda _: False) -> None:
    """Wait until a task is in some state; raises Refused when it has ended."""
    while True:
        changed, now = context.signals.next(task.key), context.store.get(task.key)
        if now is None or now.final:
            raise ended(task.text_id)
        if is_reached(now):
            return
        await changed.wait()


def running_task(context: TaskContext, id_: str, peer: NodeId) -> Task:
    """Return a task that runs here, for the machine that requested it or for this one; else raise Refused."""
    text_id = id_.removeprefix(TASK_PREFIX)
    for task in context.store.live(WORKED):
        is_plain = task.spec.terminal is None and not task.spec.cluster
        if (
            task.text_id == text_id
            and is_plain
            and task.state == "running"
            and peer in (task.key.requester, context.me)
        ):
            return task
    raise ended(text_id)


def sandbox_process(context: TaskContext, task: Task) -> tuple[int, int] | None:
    """Return id and start time of a task's ``bwrap``; None without one."""
    if not context.for_task(task.spec).has_mounts:
        return None
    return read_main_process(context.folder_of(task.key), task.inode)


async def check_shared_port(context: TaskContext, task: Task, port: int, peer: NodeId, access: Access) -> None:
    """Refuse a port of the machine's own loopback that is not the task's, unless the peer may have a shell here.

    A yes to one command must not open every local service.
    """
    directory, settings = context.directory, access.rights
    if task.spec.access.as_me or peer == context.me:
        return
    if may(SPEAK, directory.me, directory.member(peer), settings, shell_of=context.me):
        return

    def is_own() -> bool:
        executor, holder = read_executor_process(context.folder_of(task.key), task.inode)[0], port_holder(port)
        return holder is not None and executor > 0 and holder.pid in descendants(executor)

    if not await trio.to_thread.run_sync(is_own):
        raise Refused(f"no process of that task listens on port {port}", reason="no_server")
