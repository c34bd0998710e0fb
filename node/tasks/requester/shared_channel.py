"""The one channel to each worker on which tasks wait: for their start, or for output that is worth a channel."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field

import trio

from mesh.base.errors import PeerFault, Unreachable
from mesh.base.names import NodeId, TaskId
from mesh.base.ports import Channel
from node.base.messages.tasks import TASK_MESSAGES, Follow, FollowStates, OutputReady, TaskReport
from node.base.peers.asking import open_channel
from node.base.peers.channels import receive_message
from node.base.peers.purposes import PURPOSE_STATES
from node.base.supervisor import contained
from node.tasks.state.context import TaskContext
from node.tasks.state.state_machine import Transition
from node.tasks.state.task import REQUESTED, Key, Task


@dataclass(slots=True)
class _Shared:
    """The channel to one worker, and the tasks that use it.

    Attributes:
        tried: Set once the channel is open, or has failed to open.
        ready: For each task, the event that ends its wait.
        scope: Cancelled when the channel has ended, or is to end.
    """

    worker: NodeId
    channel: Channel | None = None
    tried: trio.Event = field(default_factory=trio.Event)
    ready: dict[Key, trio.Event] = field(default_factory=dict)
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)


class SharedChannels:
    """Keeps a channel to each worker for as long as a task waits on it.

    Args:
        context: Shared dependencies of the task code.
        apply_report: Stores a worker's report.
    """

    def __init__(self, context: TaskContext, apply_report: Callable[[Key, TaskReport], Awaitable[Transition]]) -> None:
        self._context = context
        self._apply_report = apply_report
        self._shared: dict[NodeId, _Shared] = {}
        # Each entry has a task that waits for it, so the limit of tasks bounds them.
        self._new_send, self._new = trio.open_memory_channel[_Shared](math.inf)

    async def run(self) -> None:
        """Read the channels until cancelled."""
        async with trio.open_nursery() as nursery:
            async for shared in self._new:
                nursery.start_soon(self._read, shared)

    @asynccontextmanager
    async def follow(self, task: Task, follow: Follow) -> AsyncIterator[trio.Event]:
        """Take a task's reports during a block. Yields an event that is set when it has new output, or has ended.

        Raises:
            Unreachable: The channel has ended; that also sets the event.
        """
        shared = self._shared.get(task.worker)
        if shared is None:
            shared = self._shared[task.worker] = _Shared(task.worker)
            self._new_send.send_nowait(shared)
        ready = shared.ready[task.key] = trio.Event()
        try:
            await shared.tried.wait()
            if shared.channel is not None:
                await shared.channel.send(TASK_MESSAGES.encode(follow))
                yield ready
            if shared.scope.cancel_called:
                raise Unreachable("there is no connection to that machine")
        finally:
            del shared.ready[task.key]
            if not shared.ready:
                self._end(shared)

    def _end(self, shared: _Shared) -> None:
        if self._shared.get(shared.worker) is shared:
            del self._shared[shared.worker]
        shared.scope.cancel()
        for event in (shared.tried, *shared.ready.values()):
            event.set()

    async def _read(self, shared: _Shared) -> None:
        request = TASK_MESSAGES.encode(FollowStates())
        with shared.scope, contained("the reports of a worker"), suppress(Unreachable):
            async with open_channel(self._context.channels, shared.worker, PURPOSE_STATES, request) as channel:
                shared.channel = channel
                shared.tried.set()
                while (message := await receive_message(channel)) is not None:
                    await self._take(shared, message)
        self._end(shared)

    async def _take(self, shared: _Shared, message: object) -> None:
        if not isinstance(message, TaskReport | OutputReady):
            raise PeerFault(f"the other machine sent an unexpected message: {type(message).__name__}")
        key = Key(REQUESTED, self._context.me, TaskId(message.task), message.attempt)
        ready = shared.ready.get(key)
        if ready is None:
            return
        if isinstance(message, OutputReady) or (await self._apply_report(key, message)).task.final:
            ready.set()
