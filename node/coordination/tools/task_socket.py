"""The socket in the gate's folder of a delegated agent, which serves only the tools, and only as that task.

All code in the task's sandbox can write to it. So the caller is the task whatever a request says, and no operation has
more rights than a tool.
"""

from __future__ import annotations

import json
import logging
import os
import socket
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, aclosing
from dataclasses import dataclass, replace

import trio

from mesh.base.errors import MeshError, Refused
from node.base.agents.catalog import GATE
from node.base.features import Node
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey, read_chain
from node.base.operations.protocol import TASK_SOCKET
from node.base.operations.server import CONNECTIONS_MAX, run_control
from node.base.projects.of_task import identity_of_task
from node.base.storage.checksummed import read_object
from node.base.supervisor import Supervisor
from node.base.system.open_at import open_inner
from node.base.system.processes import LINUX
from node.base.system.unix_listener import listen_in
from node.coordination.roles.feature import party_of
from node.coordination.roles.proven_caller import Party
from node.coordination.tools.feature import AGENT_TOOLS, TASK_MAIL, TaskSocket, load_task_mail
from node.hooks.mcp.tools import OPERATIONS, TOOLS
from node.hooks.task_socket import FETCH_MAIL, MAIL_MARK
from node.sessions.feature import CALLERS
from node.tasks.agent.given_login import without_login
from node.tasks.agent.task_gate import TOOLS_FILE, has_tools
from node.tasks.feature import TASKS
from node.tasks.state.task import Task

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Server:
    node: Node
    nursery: Supervisor
    served: TaskSocket

    async def run(self) -> None:
        """Serve until cancelled."""
        handlers = dict.fromkeys((FETCH_MAIL, *OPERATIONS), self._serve)
        self.served.mark = read_object(f"{self.served.folder}/gate/{MAIL_MARK}") or {}
        self.served.questions = set(self.served.mark.get("questions", ()))
        self.node.get(AGENT_TOOLS).sockets[self.served.task.text_id] = self.served
        try:
            with socket.socket(socket.AF_UNIX) as plain:
                self._listen(plain)
                listener = trio.socket.from_stdlib_socket(plain)
                if os.access(self.node.home.mail_db, os.F_OK):
                    self.nursery.start_soon(load_task_mail, self.node)
                await run_control(trio.SocketListener(listener), handlers, self._admit)
        except* (OSError, MeshError) as group:
            _log.warning("the tools of task %s are not served: %s", self.served.task.text_id, group.exceptions[0])
        finally:
            del self.node.get(AGENT_TOOLS).sockets[self.served.task.text_id]
            if (task_mail := self.node.find(TASK_MAIL)) is not None:
                await task_mail.close(self.served)

    def _listen(self, listener: socket.socket) -> None:
        run, name = TASK_SOCKET.split("/")
        context = self.node.get(TASKS).context
        with context.opened(self.served.task) as at, ExitStack() as stack:
            for folder in ("home", GATE, run):
                stack.callback(os.close, at := open_inner(at, folder))
            listen_in(listener, at, name, context.folder, CONNECTIONS_MAX)

    def _admit(self, call: Call) -> CallingAgent:
        """Return the task as the caller. Without a sandbox other programs can reach the socket too, so the caller must
        descend from the task.
        """
        id_, chain = self.served.task.text_id, read_chain(call.caller.pid)
        if (LINUX or chain) and not any(process.task == id_ for process in chain):
            raise Refused("this socket serves only the agent of its task", reason="caller_unknown")
        agent, spec = CallingAgent(chain[0].key if chain else ProcessKey(0, 0), task=id_), self.served.task.spec
        return self.node.get(CALLERS).in_project(agent, spec.project or None, identity_of_task(spec))

    async def _serve(self, call: Call) -> object:
        async with aclosing(self.node.get(TASKS).watch(self.served.task.key)) as states:
            async for task in states:
                if task.state != "starting":  # Only then is its agent listed, and can be answered.
                    break
        with self.node.get(TASKS).context.opened(self.served.task) as at:
            call.args = json.loads(without_login(at, json.dumps(call.args).encode()))
        tool = next((tool for tool in TOOLS.values() if tool.operation == call.operation), None)
        if tool is not None:
            call.args = tool.operation_arguments(call.args)
        if call.operation == TOOLS["claim_paths"].operation:
            raise Refused(
                "a task works in a copy of the tree, which no other agent changes, so it claims nothing",
                reason="agent_caller",
            )
        if call.operation in (
            FETCH_MAIL,
            *(TOOLS[name].operation for name in ("publish", "read_inbox", "ask_human", "submit_task")),
        ):
            return await (await self.node.load(TASK_MAIL)).serve(self.served, call)
        return await self.node.handlers[call.operation](call)


async def party_with_tools(node: Node, call: Call) -> Party:
    """Return the caller of a tool; a task without a socket gains none by reaching the control socket, as it can without
    a sandbox.
    """
    party = await party_of(node, call)
    if party.kind == "task" and party.task not in node.get(AGENT_TOOLS).sockets:
        raise Refused("this task has no tools", reason="agent_caller")
    return replace(party, session=party.session or party.task)


def open_sockets(node: Node, nursery: Supervisor) -> Callable[[Task], Awaitable[None]]:
    """Return the function that serves the tools of a running task until cancelled, if it was started with them."""
    context = node.get(TASKS).context

    async def serve(task: Task) -> None:
        served = TaskSocket(task, f"{context.folder_of(task.key)}/home/{GATE}")
        if has_tools(context, task) and os.access(f"{served.folder}/{TOOLS_FILE}", os.F_OK):
            await _Server(node, nursery, served).run()

    return serve
