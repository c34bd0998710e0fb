"""Mail for delegated agents: brings it to their hooks, lets them wait for answers, and reads from their transcripts
that it was shown.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.names import base32
from node.base.features import Node
from node.base.operations.call import Call
from node.base.supervisor import Supervisor
from node.base.wakeup import Wakeup
from node.coordination.mail.delivery.quote import quote_mail
from node.coordination.mail.feature import MAIL
from node.coordination.mail.message import ENDS, Draft, Message
from node.coordination.mail.service import DraftRank, Mail
from node.coordination.mail.transaction import UNREAD_MAX
from node.coordination.roles.address import Holder
from node.coordination.roles.feature import ROLES
from node.coordination.roles.proven_caller import PERSON, SUPERVISOR, Party
from node.coordination.tools.feature import AGENT_TOOLS, WORK, TaskSocket
from node.coordination.tools.questions import WAIT_S
from node.hooks.protocol import STOP
from node.hooks.task_socket import ANSWER_S, FETCH_MAIL, MAIL_MARK
from node.limits.pauses import store_brakes
from node.sessions.delivery.transcript_search import find_ids_in
from node.tasks.agent.conversations import NAMES_MAX, open_conversations
from node.tasks.feature import TASKS
from node.tasks.state.context import TaskContext

CALLER = "caller"
"""Address of the session that submitted a task; without one, the person."""
LOOK_S = 0.3
"""Pause between two searches of a transcript for mail that was handed to its agent."""
OPEN_MAX = 100
"""Unanswered questions of a task; a further one is refused."""

_log = logging.getLogger(__name__)


def is_answer(message: Message, question: str) -> bool:
    """Return whether a message ends the wait for a question. Models often answer without ``reply_to``, so any other
    message does too.
    """
    return message.reply_to == question or (not message.reply_to and message.sender.kind != "node")


async def _check_draft(sender: Party, draft: Draft, args: Mapping[str, Any]) -> Draft:
    """Refuse a task's mail to the node, which would have it open a folder that the sender names."""
    if sender.kind == "task" and draft.to is not None and draft.to.role == SUPERVISOR:
        raise Refused(
            "a delegated task sends nothing to supervisor", reason="agent_limit", hint="use the tool submit_task"
        )
    return draft


class TaskMail:
    """Serves the sockets' operations that send or read mail."""

    def __init__(self, node: Node, mail: Mail) -> None:
        self._node, self._mail = node, mail
        self._context, self._sockets = node.get(TASKS).context, node.get(AGENT_TOOLS).sockets
        self._changed = Wakeup()
        self._closed: list[tuple[TaskSocket, set[str]]] = []
        mail.before_send.add(_check_draft, DraftRank.SENDER)
        mail.on_change.append(lambda _: self.wake())

    def wake(self) -> None:
        """Have all sockets looked at."""
        self._changed.set()

    def callers(self) -> list[Holder]:
        """List the sessions that submitted the running tasks, as readers of mail."""
        tasks = [
            (socket.task, self._node.replica.member(socket.task.key.requester)) for socket in self._sockets.values()
        ]
        return [
            Holder(base32(there.node), there.name, "", task.spec.agent.caller, task.spec.project)
            for task, there in tasks
            if there and task.spec.agent and task.spec.agent.caller
        ]

    async def run(self) -> None:
        """Keep the marks of the hooks current, until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                changed = self._changed.next()
                while self._closed:
                    nursery.start_soon(self._settle, *self._closed.pop())
                for socket in list(self._sockets.values()):
                    await self._mark_shown(socket, await self._search(socket))
                    self._mark(socket)
                with trio.move_on_after(
                    LOOK_S if any(socket.handed for socket in self._sockets.values()) else float("inf")
                ):
                    await changed.wait()

    async def close(self, socket: TaskSocket) -> None:
        """Read the transcript a last time, before the task's home is deleted."""
        with trio.CancelScope(shield=True):
            self._closed.append((socket, await self._search(socket)))
        self.wake()

    async def _settle(self, socket: TaskSocket, shown: set[str]) -> None:
        """Tell the senders of the mail that an ended task never saw, and take its questions out of the inbox."""
        await self._mark_shown(socket, shown)
        await self._node.get(TASKS).wait_final(socket.task.key)
        with suppress(MeshError):
            for message in self._mail.unread(self._party(socket), limit=UNREAD_MAX):
                await self._mail.refuse(message.id, "the task has ended")
            for question in socket.questions:
                await self._mail.withdraw(question, "the task that asked has ended")

    async def serve(self, socket: TaskSocket, call: Call) -> object:
        """Run an operation of a task."""
        try:
            if call.operation == FETCH_MAIL:
                return await self._fetch(socket, at_stop=call.args.get("event") == STOP)
            if call.operation == "mail.read":
                return await self._read(socket, call)
            return await self._send(socket, call)
        finally:
            self._mark(socket)  # Before the reply, since the turn may end right after it.
            self.wake()

    async def _send(self, socket: TaskSocket, call: Call) -> object:
        agent = socket.task.spec.agent
        if isinstance(to := call.args.get("to"), str) and to.strip().lower() == CALLER:
            call.args = {**call.args, "to": agent.caller if agent and agent.caller else PERSON}
        asks = call.operation == "work.ask_human" or call.args.get("kind") == "question"
        if asks and len(socket.questions) >= OPEN_MAX:
            raise Refused(
                f"{OPEN_MAX} questions of this task have no answer yet",
                reason="limit",
                hint="wait for them with read_inbox",
            )
        reply: Any = await self._node.handlers[call.operation](call)
        if asks and reply["state"] not in (*ENDS, "answered"):
            socket.questions.add(reply.get("message") or reply["id"])
        return reply

    async def _read(self, socket: TaskSocket, call: Call) -> object:
        await self._wait(socket, WAIT_S, partial(self._mail.to_hand, self._party(socket), 1))
        reply: Any = await self._node.handlers[call.operation](call)
        if not call.flag("peek"):
            self._note_handed(
                socket, [message for row in reply["messages"] if (message := self._mail.get(row["message"]))]
            )
        return reply | (
            {"note": "no answer yet; call read_inbox again to wait longer"}
            if not reply["messages"] and self._expects(socket)
            else {}
        )

    async def _fetch(self, socket: TaskSocket, *, at_stop: bool) -> str:
        new = partial(self._new, socket, at_stop=at_stop)
        await self._wait(socket, ANSWER_S if at_stop else 0, new)
        if not (messages := new()):
            return ""
        text, given = quote_mail(
            messages, speaks=self._mail.directory.speaks, by_user=self._mail.directory.is_users_answer
        )
        self._note_handed(socket, given)
        await self._mail.offered(self._party(socket), [message.id for message in given])
        return text

    async def _wait(self, socket: TaskSocket, wait_s: float, new: Callable[[], list[Message]]) -> None:
        """Wait for new mail, as long as the task expects some."""
        with trio.move_on_after(wait_s):
            while not new() and self._expects(socket):
                await self._changed.wait(10 * LOOK_S)  # Its submissions can end without mail.

    def _party(self, socket: TaskSocket) -> Party:
        task, me = socket.task, self._node.replica.me
        return Party(
            "task",
            base32(me.node),
            me.name,
            task.spec.agent.agent if task.spec.agent else "",
            task.text_id,
            task.text_id,
            project=task.spec.project,
        )

    def _new(self, socket: TaskSocket, *, at_stop: bool) -> list[Message]:
        unread = self._mail.unread(self._party(socket), limit=len(socket.handed) + 20)
        return [one for one in unread if one.id not in socket.handed and (at_stop or one.when in ("now", "person"))]

    def _expects(self, socket: TaskSocket) -> bool:
        socket.questions -= {
            id_
            for id_ in socket.questions
            if (asked := self._mail.get(id_)) is None or (asked.state == "done" and not asked.result)
        }
        work = self._node.find(WORK)
        return bool(socket.questions) or (work is not None and work.expects(socket.task.text_id))

    def _note_handed(self, socket: TaskSocket, messages: Collection[Message]) -> None:
        socket.handed |= {message.id for message in messages}
        socket.questions -= {
            question for question in socket.questions if any(is_answer(message, question) for message in messages)
        }

    def _mark(self, socket: TaskSocket) -> None:
        """Write the file that makes the hook ask for mail. It names the open questions, which so outlast a restart."""
        with suppress(MeshError):
            wanted = (
                {"questions": sorted(socket.questions)}
                if self._expects(socket) or self._new(socket, at_stop=True)
                else {}
            )
            if wanted != socket.mark and socket.task.text_id in self._sockets:
                store_brakes(f"{socket.folder}/gate", MAIL_MARK, wanted, durable=False)
                socket.mark = wanted

    async def _search(self, socket: TaskSocket) -> set[str]:
        """Return the handed messages that the task's transcript has."""
        return (
            await trio.to_thread.run_sync(_search, self._context, socket, frozenset(socket.handed))
            if socket.handed
            else set()
        )

    async def _mark_shown(self, socket: TaskSocket, ids: set[str]) -> None:
        try:
            if ids:
                await self._mail.mark_shown(self._party(socket), sorted(ids))
                socket.handed -= ids
        except MeshError as error:
            _log.warning("mail for task %s is not marked as shown: %s", socket.task.text_id, error.message)


def _search(context: TaskContext, socket: TaskSocket, ids: Collection[str]) -> set[str]:
    found: set[str] = set()
    with suppress(OSError):
        for handle in open_conversations(context, socket.task):
            try:
                inode = os.fstat(handle).st_ino
                in_file, offset = find_ids_in(handle, socket.read_to.get(inode, 0), ids)
            finally:
                os.close(handle)
            found |= in_file
            if inode in socket.read_to or len(socket.read_to) < NAMES_MAX:
                socket.read_to[inode] = offset
    return found


def open_task_mail(node: Node, nursery: Supervisor) -> TaskMail:
    """Start the service."""
    service = TaskMail(node, node.get(MAIL))
    node.get(ROLES).expected.append(service.callers)
    nursery.keep_running("the mail of tasks", service.run)
    return service
