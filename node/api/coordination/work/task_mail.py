"""Mail for delegated agents: brings it to their hooks, lets them wait for answers, and reads from their transcripts that it was shown."""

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
from node.api.coordination.work.parts import Door, WorkParts
from node.api.coordination.work.questions import WAIT_S
from node.control.call import Call
from node.hooks.protocol import STOP
from node.hooks.task_door import ANSWER_S, FETCH_MAIL, MAIL_MARK
from node.limits.budgets.pauses import store_brakes
from node.mail.delivery.quote import quote_mail
from node.mail.ledger import UNREAD_MAX
from node.mail.message import ENDS, Draft, Message
from node.mail.service import Mail
from node.roles.address import Holder
from node.roles.party import PERSON, SUPERVISOR, Party
from node.tasks.agent.conversations import NAMES_MAX, open_conversations
from node.tasks.state.context import TaskContext

CALLER = "caller"
"""Address of the session that submitted a task; without one, the person."""
LOOK_S = 0.3
"""Pause between two searches of a transcript for mail that was handed to its agent."""
READ_BYTES_MAX = 4 << 20
"""Bytes of a transcript that one search reads; the next one goes on there."""
OPEN_MAX = 100
"""Unanswered questions of a task; a further one is refused."""
_ID_CHARS = 26

_log = logging.getLogger(__name__)


def is_answer(message: Message, question: str) -> bool:
    """Return whether a message ends the wait for a question. Models often answer without ``reply_to``, so any other letter does too."""
    return message.reply_to == question or (not message.reply_to and message.sender.kind != "node")


async def _check_draft(sender: Party, draft: Draft, args: Mapping[str, Any]) -> Draft:
    """Refuse a task's mail to the node, which would have it open a folder that the sender names."""
    if sender.kind == "task" and draft.to is not None and draft.to.role == SUPERVISOR:
        raise Refused("a delegated task sends nothing to supervisor", reason="agent_limit", hint="use the tool submit_task")
    return draft


class TaskMail:
    """Serves the doors' operations that send or read mail."""

    def __init__(self, parts: WorkParts, mail: Mail) -> None:
        self._parts, self._mail = parts, mail
        self._changed = trio.Event()
        self._closed: list[tuple[Door, set[str]]] = []
        mail.before_send.insert(0, _check_draft)
        mail.on_change.append(lambda _: self.wake())

    def wake(self) -> None:
        """Have all doors looked at."""
        self._changed.set()
        self._changed = trio.Event()

    def callers(self) -> list[Holder]:
        """List the sessions that submitted the running tasks, as readers of mail."""
        tasks = [(door.task, self._parts.operate.node.replica.member(door.task.key.requester)) for door in self._parts.doors.values()]
        return [Holder(base32(there.node), there.name, "", task.spec.agent.caller, task.spec.project) for task, there in tasks if there and task.spec.agent and task.spec.agent.caller]

    async def run(self) -> None:
        """Keep the marks of the hooks current, until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                changed = self._changed
                while self._closed:
                    nursery.start_soon(self._settle, *self._closed.pop())
                for door in list(self._parts.doors.values()):
                    await self._mark_shown(door, await self._search(door))
                    self._mark(door)
                with trio.move_on_after(LOOK_S if any(door.handed for door in self._parts.doors.values()) else float("inf")):
                    await changed.wait()

    async def close(self, door: Door) -> None:
        """Read the transcript a last time, before the task's home is deleted."""
        with trio.CancelScope(shield=True):
            self._closed.append((door, await self._search(door)))
        self.wake()

    async def _settle(self, door: Door, shown: set[str]) -> None:
        """Tell the senders of the mail that an ended task never saw, and take its questions out of the inbox."""
        await self._mark_shown(door, shown)
        await self._parts.operate.node.runs.wait_final(door.task.key)
        with suppress(MeshError):
            for message in self._mail.unread(self._party(door), limit=UNREAD_MAX):
                await self._mail.refuse(message.id, "the task has ended")
            for question in door.questions:
                await self._mail.withdraw(question, "the task that asked has ended")

    async def serve(self, door: Door, call: Call) -> object:
        """Run an operation of a task."""
        try:
            if call.verb == FETCH_MAIL:
                return await self._fetch(door, at_stop=call.args.get("event") == STOP)
            if call.verb == "mail.read":
                return await self._read(door, call)
            return await self._send(door, call)
        finally:
            self._mark(door)  # Before the reply, since the turn may end right after it.
            self.wake()

    async def _send(self, door: Door, call: Call) -> object:
        agent = door.task.spec.agent
        if isinstance(to := call.args.get("to"), str) and to.strip().lower() == CALLER:
            call.args = {**call.args, "to": agent.caller if agent and agent.caller else PERSON}
        asks = call.verb == "work.ask_human" or call.args.get("kind") == "question"
        if asks and len(door.questions) >= OPEN_MAX:
            raise Refused(f"{OPEN_MAX} questions of this task have no answer yet", reason="limit", hint="wait for them with read_inbox")
        reply: Any = await self._parts.operate.verbs[call.verb](call)
        if asks and reply["state"] not in (*ENDS, "answered"):
            door.questions.add(reply.get("message") or reply["id"])
        return reply

    async def _read(self, door: Door, call: Call) -> object:
        await self._wait(door, WAIT_S, partial(self._mail.to_hand, self._party(door), 1))
        reply: Any = await self._parts.operate.verbs[call.verb](call)
        if not call.flag("peek"):
            self._note_handed(door, [message for row in reply["messages"] if (message := self._mail.get(row["message"]))])
        return reply | ({"note": "no answer yet; call read_inbox again to wait longer"} if not reply["messages"] and self._expects(door) else {})

    async def _fetch(self, door: Door, *, at_stop: bool) -> str:
        new = partial(self._new, door, at_stop=at_stop)
        await self._wait(door, ANSWER_S if at_stop else 0, new)
        if not (messages := new()):
            return ""
        text, given = quote_mail(messages, speaks=self._mail.directory.speaks)
        self._note_handed(door, given)
        await self._mail.offered(self._party(door), [message.id for message in given])
        return text

    async def _wait(self, door: Door, wait_s: float, new: Callable[[], list[Message]]) -> None:
        """Wait for new mail, as long as the task expects some."""
        with trio.move_on_after(wait_s):
            while not new() and self._expects(door):
                with trio.move_on_after(10 * LOOK_S):  # Its submissions can end without mail.
                    await self._changed.wait()

    def _party(self, door: Door) -> Party:
        task, me = door.task, self._parts.operate.node.replica.me
        return Party("task", base32(me.node), me.name, task.spec.agent.agent if task.spec.agent else "", task.text_id, task.text_id, project=task.spec.project)

    def _new(self, door: Door, *, at_stop: bool) -> list[Message]:
        unread = self._mail.unread(self._party(door), limit=len(door.handed) + 20)
        return [one for one in unread if one.id not in door.handed and (at_stop or one.when in ("now", "person"))]

    def _expects(self, door: Door) -> bool:
        door.questions -= {id_ for id_ in door.questions if (asked := self._mail.get(id_)) is None or (asked.state == "done" and not asked.result)}
        work = self._parts.work.loaded
        return bool(door.questions) or (work is not None and work.expects(door.task.text_id))

    def _note_handed(self, door: Door, messages: Collection[Message]) -> None:
        door.handed |= {message.id for message in messages}
        door.questions -= {question for question in door.questions if any(is_answer(message, question) for message in messages)}

    def _mark(self, door: Door) -> None:
        """Write the file that makes the hook ask for mail. It names the open questions, which so outlast a restart."""
        with suppress(MeshError):
            wanted = {"questions": sorted(door.questions)} if self._expects(door) or self._new(door, at_stop=True) else {}
            if wanted != door.mark and door.task.text_id in self._parts.doors:
                store_brakes(f"{door.folder}/gate", MAIL_MARK, wanted, durable=False)
                door.mark = wanted

    async def _search(self, door: Door) -> set[str]:
        """Return the handed messages that the task's transcript has."""
        return await trio.to_thread.run_sync(_search, self._parts.operate.node.runs.context, door, frozenset(door.handed)) if door.handed else set()

    async def _mark_shown(self, door: Door, ids: set[str]) -> None:
        try:
            if ids:
                await self._mail.mark_shown(self._party(door), sorted(ids))
                door.handed -= ids
        except MeshError as error:
            _log.warning("mail for task %s is not marked as shown: %s", door.task.text_id, error.message)


def _search(context: TaskContext, door: Door, ids: Collection[str]) -> set[str]:
    found: set[str] = set()
    with suppress(OSError):
        for handle in open_conversations(context, door.task):
            try:
                offset = door.read_to.get(inode := os.fstat(handle).st_ino, 0)
                data = os.pread(handle, READ_BYTES_MAX, offset)
            finally:
                os.close(handle)
            found |= {id_ for id_ in ids if id_.encode() in data}
            if inode in door.read_to or len(door.read_to) < NAMES_MAX:
                door.read_to[inode] = offset + max(0, len(data) - _ID_CHARS)
    return found


async def assemble(parts: WorkParts) -> TaskMail:
    """Start the service."""
    service = TaskMail(parts, await parts.mail.load())
    (await parts.roles.load()).expected.append(service.callers)
    parts.nursery.keep_running("the mail of tasks", service.run)
    return service
