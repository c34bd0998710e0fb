"""Handlers of ``open``, ``open --port`` and ``terminal put``."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from typing import NoReturn

import trio

from mesh.base.errors import MeshError, Refused, Unreachable, Usage
from mesh.base.ids import find_by_id
from mesh.base.names import NodeId, base32, name_key
from mesh.base.ports import Member
from node.base import replies
from node.base.agents.transcript import encodable
from node.base.features import Node
from node.base.messages.reach import (
    FILE_BYTES_MAX,
    FILE_NAME_BYTES_MAX,
    PATH_BYTES_MAX,
    PIECE_BYTES_MAX,
    Accepted,
    FileStored,
    FindSession,
    Piece,
    PutFile,
    SessionPlace,
)
from node.base.operations.best_row import best_row
from node.base.operations.call import Call
from node.base.operations.server import HandlerOf
from node.base.peers.machine_names import title
from node.sessions.feature import FLEET, WATCHER
from node.sessions.show import detail
from node.sessions.transcripts import store
from node.tasks.feature import TASKS
from node.tasks.state.task import Task
from node.terminals.feature import PANES, TERMINALS
from node.terminals.panes import SESSION_PREFIX, outside_terminal
from node.terminals.reach import loopback
from node.terminals.reach.commands import resume_words
from node.terminals.reach.forward import Forwarder
from node.terminals.reach.remote import FILE_S, Requests, open_plain_nursery, receive, send
from node.terminals.reach.server import ReachServer
from node.terminals.reach.task_ports import TASK_PREFIX, wait_for_task
from node.terminals.terminal import PREFIX_CHARS_MIN, NoSuchTerminal, Terminal

FINAL_REFUSALS = ("ended", "not_named", "policy", "role")
"""Refusals of a connection that end ``open --port``; after the others the next connection may succeed."""


def _address(found: Terminal | Task) -> tuple[NodeId, str]:
    if isinstance(found, Task):
        return found.worker, TASK_PREFIX + found.text_id
    return found.node, found.id


async def find_place(node: Node, agent: str, session: str) -> SessionPlace:
    """Find the pane and the folder of a session of this machine."""
    position = store.main_position(node.get(WATCHER).database.reader, agent, session)
    folder = encodable(position.state.folder or position.state.cwd or "").encode() if position else b""
    pane = await node.get(PANES).user_pane(outside_terminal(node.replica.me.node, agent, session, ""))
    return SessionPlace(pane is not None, folder if len(folder) <= PATH_BYTES_MAX else b"")


@dataclass(frozen=True, slots=True)
class ReachHandlers:
    """Handlers of ``open``, ``open --port`` and ``terminal put``."""

    node: Node
    server: ReachServer
    requests: Requests
    forwarder: Forwarder
    _attached: dict[int, str] = field(default_factory=dict)

    async def with_window(self, attach: HandlerOf[replies.Fields], call: Call) -> replies.Fields:
        """Run ``attach``, and remember meanwhile which terminal the caller's window shows, so that ``open`` can focus
        it.
        """
        self._attached[call.caller.pid] = self.node.get(PANES).locate(call.text("terminal")).id
        try:
            return await attach(call)
        finally:
            self._attached.pop(call.caller.pid, None)

    async def open(self, call: Call) -> object:
        """Find the way to a terminal or session.

        Returns:
            Besides its names: ``pids``, the processes of this machine whose windows show it; ``enter``, its id for
            ``attach`` or None; ``words``, the command that leads there or nothing; and ``why`` it cannot be entered.
        """
        found = self._find(call)
        if not isinstance(found, Terminal):
            return await self._way_to_session(found)
        way = self._names(found) | {"pids": [], "enter": None, "why": ""}
        if not found.alive:
            return way | {
                "words": ["hivemesh", "terminal", "restart", found.id[:12]],
                "why": f"the program in {found.name} has ended; this starts it again",
            }
        return way | {
            "pids": self._viewers(found.id),
            "enter": found.id,
            "words": ["hivemesh", "terminal", "attach", found.id[:12]],
        }

    def _viewers(self, id_: str) -> list[int]:
        return [pid for pid, shown in reversed(self._attached.items()) if shown == id_]

    async def _way_to_session(self, row: replies.Session) -> dict[str, object]:
        machine, agent, session, ended = self._machine(row), row["agent"], str(row["session"]), row["status"] == "ended"
        way: dict[str, object] = {
            "node": row["node"],
            "name": row["name"],
            "terminal": None,
            "session": session,
            "pids": [],
            "enter": None,
        }
        if task := row["task"]:
            return way | {
                "words": ["hivemesh", "logs", task[:12], "-f"],
                "why": "a delegated agent has no terminal; this shows its output",
            }
        place, has_terminals = SessionPlace(False, os.fsencode(row["cwd"] or "")), True
        try:
            async with self.requests.open(machine.node, FindSession(agent, session)) as channel:
                stated = await receive(channel, SessionPlace)
            place = SessionPlace(stated.in_pane, stated.folder or place.folder)
        except Refused:
            has_terminals = False
        except Unreachable:
            if not ended:
                raise
        here = machine.node == self.node.replica.me.node
        process = self.node.get(WATCHER).process_of(agent, session) if here else None
        way["pids"] = [
            *([process.terminal_pid] if process and process.terminal_pid else []),
            *self._viewers(SESSION_PREFIX + session),
        ]
        if place.in_pane:
            return way | {
                "enter": f"{base32(machine.node)}:{session}",
                "words": ["hivemesh", "terminal", "attach", session],
                "why": "",
            }
        named = None if here else self._typed(machine) if has_terminals else machine.name
        words = resume_words(agent, session, os.fsdecode(place.folder), named, has_terminals=has_terminals)
        why = (
            "that session has ended"
            if ended
            else f"that session runs on {machine.label} in a window that cannot be reached from here"
        )
        return way | {
            "words": words,
            "why": why
            + ("" if not words else "; this continues it" if ended else "; leave it there, then this continues it"),
        }

    async def port(self, call: Call) -> object:
        """Forward a local port until the caller disconnects; returns at once if the server is on this machine's
        loopback anyway.
        """
        found, port = self._with_ports(call), call.integer("port", low=1, high=65535)
        local_port, context = call.optional_integer("local_port", low=0, high=65535), self.node.get(TASKS).context
        node, id_ = _address(found)
        if isinstance(found, Task):
            is_direct = not context.for_task(found.spec).has_mounts
            facts = await self.wait_until_running(call, found) | {"port": port}
        else:
            is_direct = not found.sandboxed
            facts = self._names(found) | {"port": port}
        await self.forwarder.check(node, id_, port)
        if node == context.me and is_direct and local_port in (None, port):
            return facts | {"local_port": port}
        listeners = loopback.listen(port if local_port is None else local_port, or_any=local_port is None)
        with ExitStack() as stack:
            for listener in listeners:
                stack.enter_context(listener.socket)
            await call.event({"kind": "port", **facts, "local_port": listeners[0].socket.getsockname()[1]})
            await self.forward(listeners, found, port, call.event)

    async def forward(
        self,
        listeners: Sequence[trio.SocketListener],
        found: Terminal | Task,
        port: int,
        tell: Callable[[Mapping[str, object]], Awaitable[None]],
        *,
        patience_s: float = 0,
    ) -> NoReturn:
        """Forward connections and tell of those that fail; raises when no further one can succeed."""
        node, id_ = _address(found)
        post, outcomes = trio.open_memory_channel[MeshError | None](16)

        def report(outcome: MeshError | None) -> None:
            with suppress(trio.WouldBlock):
                post.send_nowait(outcome)

        async with open_plain_nursery() as nursery:
            nursery.start_soon(self.forwarder.run, listeners, node, id_, port, report, patience_s)
            if isinstance(found, Task):
                nursery.start_soon(wait_for_task, self.node.get(TASKS).context, found)
            told = ""
            while True:
                error = await outcomes.receive()
                if isinstance(error, NoSuchTerminal) or (isinstance(error, Refused) and error.reason in FINAL_REFUSALS):
                    raise error
                if error and error.message != told:
                    await tell({"kind": "note", "text": error.message})
                told = error.message if error else ""

    def _with_ports(self, call: Call) -> Terminal | Task:
        tasks = self.node.get(TASKS)
        try:
            found = self._find(call)
        except NoSuchTerminal:
            text = encodable(call.text("terminal", bytes_max=512))
            prefix = text.strip().rpartition(":")[2]
            if not tasks.context.store.find(prefix):
                message = f"there is no task, terminal or session {text[:80]!r}"
                raise NoSuchTerminal(message, hint="see hivemesh task list, or hivemesh fleet --all") from None
            return tasks.task(prefix)
        if not isinstance(found, Terminal) and found["task"]:
            return tasks.task(found["task"])
        return self._running(call)

    async def wait_until_running(self, call: Call, task: Task) -> dict[str, object]:
        """Wait for the start of a task whose ports can be reached, and return its names."""
        context, name = self.node.get(TASKS).context, self.node.get(TERMINALS).machine_name(task.worker)
        worker = context.directory.member(task.worker)
        if task.spec.cluster:
            raise Usage("the ports of a task in a cluster cannot be reached")
        if worker is not None and not worker.mine:
            raise Refused(f"{name} is another person's machine, whose ports stay closed", reason="role")
        if task.state != "running" and not task.final:
            await call.note("waiting for the task to start")
        await wait_for_task(context, task, lambda now: now.state == "running")
        return {"node": base32(task.worker), "name": name, "terminal": None, "session": None}

    async def put(self, call: Call) -> object:
        """Send the caller's data as a file, and return its path there once it is on disk."""
        terminal, size_bytes = self._running(call), call.integer("bytes", low=0, high=FILE_BYTES_MAX)
        name = encodable(call.text("file_name", bytes_max=PATH_BYTES_MAX)).encode()[-FILE_NAME_BYTES_MAX:]
        async with self.requests.open(terminal.node, PutFile(terminal.id, name, size_bytes), bulk=True) as channel:
            channel.keep()
            await receive(channel, Accepted, FILE_S)
            with suppress(Unreachable):  # The reason follows, if the other machine gave one.
                while data := await call.data():
                    for at in range(0, len(data), PIECE_BYTES_MAX):
                        await send(channel, Piece(data[at : at + PIECE_BYTES_MAX]))
                await send(channel, Piece(b""))
            try:
                stored = await receive(channel, FileStored, FILE_S)
            except Unreachable as lost:
                message = f"{self._names(terminal)['name']} has not confirmed the file: {lost.message}"
                raise Unreachable(message, hint="see hivemesh machine list, then repeat the command") from None
        return self._names(terminal) | {"path": os.fsdecode(stored.path), "bytes": size_bytes}

    def _names(self, terminal: Terminal) -> dict[str, object]:
        id_ = None if terminal.id.startswith(SESSION_PREFIX) else terminal.id
        return {
            "node": base32(terminal.node),
            "name": self.node.get(TERMINALS).machine_name(terminal.node),
            "terminal": id_,
            "session": terminal.session or None,
        }

    def _machine(self, row: replies.Session) -> Member:
        replica = self.node.replica
        return next(member for member in (replica.me, *replica.members()) if base32(member.node) == row["node"])

    def _typed(self, machine: Member) -> str:
        """Return the text by which a command finds a machine."""
        replica = self.node.replica
        namesakes = [
            one
            for one in (replica.me, *replica.members())
            if one.is_in and name_key(one.name) == name_key(machine.name)
        ]
        return (
            base32(machine.node)
            if machine.name.startswith("-")
            else title(machine)
            if len(namesakes) > 1
            else machine.name
        )

    def _running(self, call: Call) -> Terminal:
        found = self._find(call)
        if isinstance(found, Terminal):
            return found
        if found["task"]:
            raise Usage(
                "a delegated agent takes no files",
                hint="open a terminal instead: hivemesh terminal new MACHINE --agent AGENT",
            )
        if found["status"] == "ended":
            raise Refused("that session has ended", reason="ended", hint=f"hivemesh open {found['session']}")
        machine = self._machine(found)
        return outside_terminal(machine.node, found["agent"], str(found["session"]), found["project"] or "")

    def _find(self, call: Call) -> Terminal | replies.Session:
        """Find a terminal of ours, or else the row of a session, also of one that is too old to be listed."""
        text = encodable(call.text("terminal", bytes_max=512))
        with suppress(NoSuchTerminal):
            if not (terminal := self.node.get(PANES).locate(text)).id.startswith(SESSION_PREFIX):
                return terminal
        machine, _, prefix = text.strip().rpartition(":")
        me, reader = self.node.replica.me, self.node.get(WATCHER).database.reader
        node = base32(self.node.get(TERMINALS).find_machine(machine).node) if machine else None
        rows = [
            row
            for row in self.node.get(FLEET).rows()
            if node in (None, row["node"]) and str(row["session"]).startswith(prefix)
        ]
        with suppress(detail.NoSuchSession):
            stored = detail.pick(
                reader, prefix if len(prefix) >= PREFIX_CHARS_MIN else "", [str(row["session"]) for row in rows]
            )
            same = find_by_id("sessions", prefix, rows, lambda row: str(row["session"]), exact_wins=True)
            if row := best_row(same, me.node):
                return row
            if stored and node in (None, base32(me.node)):
                old: replies.Session = {"agent": stored.agent, "session": stored.session, "status": "ended"}
                return {"node": base32(me.node), "name": me.name, **old, "task": None, "cwd": None}
        raise NoSuchTerminal(f"there is no terminal or session {text[:80]!r}", hint="see hivemesh fleet --all")
