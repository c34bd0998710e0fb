"""Gives up the workspace of an agent whose session has ended, since no later session can use it.

The requester sees the end, and tells the worker. If it cannot, as after its restart, the workspace expires in a day.
"""

from __future__ import annotations

import math

import trio

from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Incoming
from node.base.features import Node
from node.base.messages.space import SPACE_MESSAGES, DropSent, SessionEnded
from node.base.operations.caller import CallingAgent
from node.base.peers.asking import ask, why_missing
from node.base.peers.channels import expected
from node.base.peers.on_demand import is_reachable
from node.base.peers.purposes import PURPOSE_SESSION_ENDED
from node.base.storage.disk_budget import DAY_MS
from node.base.supervisor import Supervisor
from node.base.system.processes import start_time
from node.hooks.event import HookEvent
from node.hooks.feature import HOOKS
from node.hooks.protocol import SESSION_END
from node.tasks.feature import TASKS
from node.tasks.space.declined import drop_here
from node.tasks.state.space_signals import caller_name
from node.tasks.state.task import REQUESTED, WORKED

LOOK_S = 10.0
"""Time between two looks at the agents that have a workspace; without any, nothing looks."""
ANSWER_S = 60.0


class EndedSessions:
    """Both ends of the message."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._node = node
        self._tasks = node.get(TASKS)
        self._signals = self._tasks.context.space
        self._ended_ms: dict[tuple[NodeId, bytes], int] = {}
        node.get(HOOKS).observe(self._observe)
        nursery.keep_running("the workspaces of agents", self._run)

    def _observe(self, event: HookEvent) -> None:
        """Notice the end of a session whose process goes on, as after ``/clear``."""
        if event.name != SESSION_END or not event.session:
            return
        for workspace, agent in list(self._signals.sessions.items()):
            # A server runs many sessions in one process.
            is_its_process = not agent.server and not agent.task and event.process == agent.process
            if is_its_process or event.session in (agent.session, agent.address):
                self._end(workspace)
                self._signals.new_session.set()

    def _end(self, workspace: tuple[NodeId, bytes]) -> None:
        del self._signals.sessions[workspace]
        self._ended_ms[workspace] = self._tasks.context.now_ms()

    def _has_ended(self, agent: CallingAgent) -> bool:
        if agent.task:
            store = self._tasks.context.store
            return all(task.text_id != agent.task for task in (*store.live(WORKED), *store.terminals(WORKED)))
        pid, start_ticks = agent.process
        return start_time(pid) != start_ticks

    async def _run(self) -> None:
        context = self._tasks.context
        while True:
            for workspace, agent in list(self._signals.sessions.items()):
                if self._has_ended(agent):
                    self._end(workspace)
            for workspace, at_ms in list(self._ended_ms.items()):
                is_void = workspace in self._signals.sessions or context.now_ms() - at_ms > DAY_MS
                if is_void or await self._tell(*workspace):
                    del self._ended_ms[workspace]
            await self._signals.new_session.wait(LOOK_S if self._signals.sessions or self._ended_ms else math.inf)

    async def _tell(self, worker: NodeId, caller: bytes) -> bool:
        """Tell a worker, once the session's last task there has ended; False if it must be told later."""
        live = self._tasks.context.store.live(REQUESTED)
        if any(task.worker == worker and task.spec.workspace and task.spec.workspace.caller == caller for task in live):
            return False
        member = self._node.replica.member(worker)
        if member is None or not is_reachable(member):
            return member is None
        with trio.move_on_after(ANSWER_S):
            try:
                message = SessionEnded(caller)
                await ask(self._node.channels, worker, PURPOSE_SESSION_ENDED, SPACE_MESSAGES, message, SessionEnded)
            except MeshError as error:
                return why_missing(error) == "refused"
            return True
        return False

    async def serve(self, incoming: Incoming) -> None:
        """Give up the workspaces of one of the sender's sessions, or the ignored files that it has declined."""
        message = SPACE_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        await self._tasks.queue.runner.workspaces.wait_put_back()
        if isinstance(message, DropSent):
            reply = await drop_here(self._tasks.context, incoming.channel.peer, message)
            await incoming.channel.send(SPACE_MESSAGES.encode(reply))
            return
        ended = expected(SessionEnded, message)
        self._signals.ended_callers.add(caller_name(incoming.channel.peer, ended.caller))
        self._signals.note_change(is_urgent=True)
        await incoming.channel.send(SPACE_MESSAGES.encode(ended))
