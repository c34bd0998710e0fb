"""The door of a delegated agent: a socket in its gate's folder that serves only the tools, and only as that task.

All code in the task's sandbox can write to it. So the caller is the task whatever a request says, and no operation has more rights than a tool.
"""

from __future__ import annotations

import logging
import os
import socket
from contextlib import ExitStack, aclosing
from dataclasses import dataclass, replace

import trio

from mesh.base.errors import MeshError, Refused
from node.agents.catalog import GATE
from node.api.coordination.work.parts import Door, WorkParts
from node.control.call import Call
from node.control.caller import CallingAgent, ProcessKey, read_chain
from node.control.protocol import TASK_SOCKET
from node.control.server import CONNECTIONS_MAX, run_control
from node.gate.storage import read_object
from node.hooks.task_door import FETCH_MAIL, MAIL_MARK
from node.mcp.tools import OPERATIONS, TOOLS
from node.roles.party import Party
from node.system.open_at import open_inner
from node.system.processes import LINUX
from node.system.unix_listener import listen_in
from node.tasks.agent.task_gate import TOOLS_FILE, has_tools
from node.tasks.state.task import Task

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Server:
    parts: WorkParts
    door: Door

    async def run(self) -> None:
        """Serve until cancelled."""
        verbs = dict.fromkeys((FETCH_MAIL, *OPERATIONS), self._serve)
        self.door.mark = read_object(f"{self.door.folder}/gate/{MAIL_MARK}") or {}
        self.door.questions = set(self.door.mark.get("questions", ()))
        self.parts.doors[self.door.task.text_id] = self.door
        try:
            with socket.socket(socket.AF_UNIX) as plain:
                self._listen(plain)
                listener = trio.socket.from_stdlib_socket(plain)
                if os.access(self.parts.operate.node.home.mail_db, os.F_OK):
                    self.parts.nursery.start_soon(_load_mail, self.parts)
                await run_control(trio.SocketListener(listener), verbs, self._admit)
        except* (OSError, MeshError) as group:
            _log.warning("the tools of task %s are not served: %s", self.door.task.text_id, group.exceptions[0])
        finally:
            del self.parts.doors[self.door.task.text_id]
            if (task_mail := self.parts.task_mail.loaded) is not None:
                await task_mail.close(self.door)

    def _listen(self, listener: socket.socket) -> None:
        run, name = TASK_SOCKET.split("/")
        context = self.parts.operate.node.runs.context
        with context.opened(self.door.task) as at, ExitStack() as stack:
            for folder in ("home", GATE, run):
                stack.callback(os.close, at := open_inner(at, folder))
            listen_in(listener, at, name, context.folder, CONNECTIONS_MAX)

    def _admit(self, call: Call) -> CallingAgent:
        """Return the task as the caller. Without a sandbox other programs can reach the socket too, so the caller must descend from the task."""
        id_, chain = self.door.task.text_id, read_chain(call.caller.pid)
        if (LINUX or chain) and not any(process.task == id_ for process in chain):
            raise Refused("this socket serves only the agent of its task", reason="caller_unknown")
        return CallingAgent(chain[0].key if chain else ProcessKey(0, 0), task=id_, project=self.door.task.spec.project or None)

    async def _serve(self, call: Call) -> object:
        async with aclosing(self.parts.operate.node.runs.watch(self.door.task.key)) as states:
            async for task in states:
                if task.state != "starting":  # Only then is its agent listed, and can be answered.
                    break
        tool = next((tool for tool in TOOLS.values() if tool.operation == call.verb), None)
        if tool is not None:
            call.args = tool.operation_arguments(call.args)
        if call.verb == TOOLS["claim_paths"].operation:
            raise Refused("a task works in a copy of the tree, which no other agent changes, so it claims nothing", reason="agent_caller")
        if call.verb in (FETCH_MAIL, *(TOOLS[name].operation for name in ("publish", "read_inbox", "ask_human", "submit_task"))):
            return await (await self.parts.task_mail.load()).serve(self.door, call)
        return await self.parts.operate.verbs[call.verb](call)


async def party_with_tools(parts: WorkParts, call: Call) -> Party:
    """Return the caller of a tool; a task without a door gains none by reaching the control socket, as it can without a sandbox."""
    party = await parts.party_of(call)
    if party.kind == "task" and party.task not in parts.doors:
        raise Refused("this task has no tools", reason="agent_caller")
    return replace(party, session=party.session or party.task)


async def connect(parts: WorkParts, mail: object) -> None:
    """Load the mail of tasks along with the mail, if a task runs."""
    if parts.doors:
        parts.nursery.start_soon(_load_mail, parts)


async def _load_mail(parts: WorkParts) -> None:
    try:
        (await parts.task_mail.load()).wake()
    except MeshError as error:
        _log.warning("tasks get no mail: %s", error.message)


async def serve_door(parts: WorkParts, task: Task) -> None:
    """Serve the tools of a running task until cancelled, if it was started with them."""
    context = parts.operate.node.runs.context
    door = Door(task, f"{context.folder_of(task.key)}/home/{GATE}")
    if has_tools(context, task) and os.access(f"{door.folder}/{TOOLS_FILE}", os.F_OK):
        await _Server(parts, door).run()
