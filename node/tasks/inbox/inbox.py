"""Inbox: approval requests of tasks and agents, shown on every machine of the owner and answered from almost any of them.

An open request is a ``waiting`` record, encrypted for the owner's machines and published again while it is open. An
answer from another machine arrives signed on a channel; :mod:`node.tasks.inbox.answer_rules` decides whether it is
valid. Questions of delegated agents on this machine are held by :class:`node.tasks.inbox.agent_prompts.AgentPrompts`, and the
items of ordinary sessions by :class:`node.inbox.session_inbox.SessionInbox`.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Protocol

import trio

from mesh.base.clock import rfc3339
from mesh.base.codec import decode_untrusted, encode
from mesh.base.crypto import Context, verify
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from mesh.base.printable import escaped_exactly
from node.journal.journal import Journal
from node.messages.tasks import (
    ANSWER_LIFE_MS_MAX,
    PURPOSE_ANSWER,
    TASK_MESSAGES,
    Answer,
    AnswerBody,
    Answered,
    WaitingBody,
)
from node.tasks.inbox.agent_prompts import AgentPrompts, OpenPrompt
from node.tasks.inbox.answer_rules import (
    ALLOW,
    DENY,
    AnswerRejected,
    ask_digest,
    check_answer,
    may_answer,
    waiting_body,
)
from node.tasks.inbox.history import ANSWERED_MS, ago, answer_fields, item_fields, late_answer
from node.tasks.inbox.waiting_records import REQUEST_BYTES, WAITING_KIND, WaitingRecords
from node.tasks.state.channels import closing, receive_message
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED, Key, Task

ANSWER_BYTES_MAX = 4_608
"""Size of a signed answer; a larger one is malformed and ignored."""
ANSWER_LIFE_MS = ANSWER_LIFE_MS_MAX // 2
"""Time for which an answer that is given on this machine stays valid."""
INBOX_MAX = 500
"""Number of items that the inbox lists, oldest first; later ones appear when earlier ones are answered."""
CONFIRM_S = 8.0
"""Time in which another machine must confirm an answer; after that its fate is reported as unknown."""


@dataclass(frozen=True, slots=True)
class InboxItem:
    """A request that waits for a person, on some machine.

    Attributes:
        node: Machine on which the request waits.
        body: The request; complete if it waits on this machine, else possibly shortened.
    """

    node: NodeId
    body: WaitingBody

    @property
    def text_id(self) -> str:
        """Id as users see it: 26 characters."""
        return base32(self.body.request)

    def json(self, name: str) -> dict[str, object]:
        """Convert the item to the JSON object that scripts rely on (docs/CLI.md).

        Args:
            name: Display name of the machine.

        Returns:
            JSON values.
        """
        body = self.body
        return {
            "id": self.text_id,
            "node": base32(self.node),
            "name": name,
            "kind": body.kind,
            "session": body.session,
            "task": base32(body.task) if body.task else None,
            "what": body.what,
            "command": body.command,
            "digest": body.digest.hex(),
            "advice": body.advice.json() if body.advice else None,
            "since": rfc3339(body.since_ms),
            "complete": body.complete,
            "requester": base32(body.requester) if body.requester else None,
        }


@dataclass(frozen=True, slots=True)
class PersonAnswer:
    """A person's answer to a request.

    Attributes:
        digest: 32-byte digest of what the person was shown.
        always: Apply the answer to later requests of the same kind too.
        reason: Reason for a denial, sent to the requester; or the answer to a question; or empty.
        mode: The mode in which a session goes on after its plan, or empty.
    """

    allowed: bool
    digest: bytes
    always: bool = False
    reason: str = ""
    mode: str = ""


@dataclass(frozen=True, slots=True)
class Decision:
    """A valid answer that is to be applied on this machine.

    Attributes:
        question: Id of an agent's request; empty if the task itself waits for approval.
        machine: Name of the machine on which the person answered.
    """

    key: Key
    allowed: bool
    always: bool = False
    reason: str = ""
    question: bytes = b""
    machine: str = ""


class SessionItems(Protocol):
    """The inbox items of this machine's ordinary sessions."""

    def waiting(self) -> list[WaitingBody]:
        """List the open items."""
        ...

    async def answer(self, answer: AnswerBody, answerer: Member) -> Answered | None:
        """Check and apply an answer; returns None if its item is not open, or closed before the answer took effect.

        Raises:
            Refused: The answer is not valid.
        """
        ...


CarryOut = Callable[[Decision], Awaitable[str]]
"""Applies a decision about a task; returns the policy line that it wrote, or an empty string."""


class Inbox:
    """Lists the open requests of all machines, publishes those of tasks here, and takes the answers.

    Args:
        context: Shared dependencies of the task code.
        journal: Gets a row when a request opens and when it ends.

    Attributes:
        sessions: Items of ordinary sessions, set by the part that holds them.
    """

    def __init__(self, context: TaskContext, journal: Journal) -> None:
        self._context = context
        self._journal = journal
        self._unanswered: dict[bytes, dict[str, object]] = {}
        self._answering = trio.Lock()
        self.prompts = AgentPrompts(context, journal)
        self.records = WaitingRecords(context)
        self.sessions: SessionItems | None = None

    async def ask(self, task: Task) -> None:
        """Publish a task's approval request, or publish it again before the record expires."""
        await self._publish(self._waiting(task))

    async def listen(self, task: Task) -> None:
        """Publish the requests of a task's agent until cancelled; see :meth:`node.tasks.inbox.agent_prompts.AgentPrompts.listen`."""
        await self.prompts.listen(task, self._publish, self.withdraw)

    async def _publish(self, body: WaitingBody) -> None:
        if not self.records.is_open(body.request):
            fields = self._unanswered[body.request] = self._fields(body)
            # A task's request outlives a restart of the node.
            if not self._journal.latest("inbox.asked", since_ms=body.since_ms, id=base32(body.request)):
                self._journal.record("inbox.asked", **fields)
        await self.records.publish(body)

    def _fields(self, body: WaitingBody) -> dict[str, object]:
        """Return the journal's fields for the request of a task."""
        for task in self._context.store.find(base32(body.task or b"")):
            return item_fields(body) | {"project": task.spec.project or None, "agent": task.spec.agent.agent if task.spec.agent else None}
        return item_fields(body)

    async def withdraw(self, request: bytes) -> None:
        """Withdraw the request of a task on all machines."""
        if (fields := self._unanswered.pop(request, None)) is not None:
            tasks = self._context.store.find(str(fields["task"]))
            late = any(task.reason == "unanswered" or any(record.request == request for record in task.answers) for task in tasks)
            self._journal.record("inbox.expired", **fields, reason="timed_out" if late else "withdrawn")
        await self.records.withdraw(request)

    async def withdraw_stale(self) -> None:
        """Withdraw requests that an earlier run of the node published and that no longer wait."""
        for entry in self.records.own():
            body, request = self.records.read(entry), entry.key[:REQUEST_BYTES]
            task = self._context.store.by_request(request)
            if self.records.is_open(request) or self.prompts.get(request) is not None or (task is not None and task.state == "asking"):
                continue
            await self.records.withdraw(request)
            if body is not None and body.of_session is not None and not await late_answer(self._journal, request, self._context.now_ms):
                self._journal.record("inbox.expired", **item_fields(body), reason="node_stopped")

    def _waiting(self, task: Task, *, full: bool = False) -> WaitingBody:
        context = self._context
        sandbox = "none" if task.spec.terminal and not task.caps.sandbox else context.in_cluster(task.spec.cluster).sandbox_of(task.caps)
        digest = ask_digest(task, sandbox=sandbox, output_bytes_max=context.settings.output_bytes_max)
        requester = context.directory.member(task.key.requester)
        return waiting_body(task, digest, requester=requester, worker=task.spec.cluster or context.directory.me.name, sandbox=sandbox, since_ms=task.hops[-1].at_ms, full=full)

    def inbox(self) -> list[InboxItem]:
        """List the requests that wait for a person on any machine of this owner, oldest first, at most 500."""
        context = self._context
        mine = [
            InboxItem(context.me, self._waiting(task, full=True))
            for task in context.store.live(WORKED)
            if task.state == "asking"
        ]
        mine += [InboxItem(context.me, body) for body in self.prompts.waiting(full=True)]
        mine += [InboxItem(context.me, body) for body in (self.sessions.waiting() if self.sessions else ())]
        others = [
            InboxItem(entry.author, body)
            for entry in context.records.entries(WAITING_KIND)
            if entry.author != context.me and (body := self.records.read(entry)) is not None
        ]
        return sorted([*mine, *others], key=lambda item: item.body.since_ms)[:INBOX_MAX]

    async def answer(self, item: InboxItem, answer: PersonAnswer, carry_out: CarryOut) -> Answered:
        """Answer a request.

        Args:
            item: Item from :meth:`inbox`.
            answer: The person's answer.
            carry_out: Applies the answer if a task on this machine asked.

        Returns:
            The confirmation of the request's machine.

        Raises:
            Refused: The answer is not valid; ``reason`` has the code.
            Unreachable: The machine with the request cannot be reached.
        """
        context = self._context
        decision = ALLOW if answer.allowed else DENY
        body = AnswerBody(item.node, item.body.request, answer.digest, decision, context.now_ms() + ANSWER_LIFE_MS, answer.always, answer.reason, answer.mode)
        if item.node == context.me:
            return await self.take(body, context.directory.me, carry_out)
        signed = encode(body)
        reply = await self._send(item.node, Answer(signed, context.signing_key.sign(Context.ANSWER, context.mesh, signed)))
        if not isinstance(reply, Answered):
            raise PeerFault("the other machine did not confirm the answer")
        if not reply.taken:
            raise Refused(escaped_exactly(reply.detail), reason=escaped_exactly(reply.reason))
        return Answered(True, "", escaped_exactly(reply.detail), escaped_exactly(reply.note))

    async def _send(self, node: NodeId, answer: Answer) -> object:
        channel = None
        with trio.move_on_after(CONFIRM_S):
            channel = await self._context.channels.open_channel(node, PURPOSE_ANSWER, TASK_MESSAGES.encode(answer))
            async with closing(channel):
                return await receive_message(channel)
        if channel is None:
            raise Unreachable("there is no link to that machine now", hint="see hivemesh peers")
        raise Unreachable("no reply came in time; the answer may still arrive there", hint="see hivemesh inbox")

    def check_answer_untrusted(self, answer: Answer, peer: NodeId) -> tuple[AnswerBody, Member] | AnswerRejected:
        """Check the signature of an answer that another machine sent.

        Args:
            answer: Answer as received.
            peer: Machine at the other end of the channel.

        Returns:
            The answer and its author, or the reason why it is rejected.

        Raises:
            Malformed: The signed bytes are not an answer.
        """
        context = self._context
        member = context.directory.member(peer)
        if member is None or not verify(member.public_key, Context.ANSWER, context.mesh, answer.body, answer.signature):
            return AnswerRejected("signature", "the answer is not signed by the machine that sent it")
        return decode_untrusted(AnswerBody, answer.body, bytes_max=ANSWER_BYTES_MAX), member

    async def take(self, body: AnswerBody, answerer: Member, carry_out: CarryOut) -> Answered:
        """Check and apply an answer to a request on this machine; of two answers only the first is taken.

        Raises:
            Refused: The answer is not valid, or too late.
            Usage, Damaged, OurFault: The answer or its rule could not be written.
        """
        context = self._context
        if self.sessions is not None and body.worker == context.me and (taken := await self.sessions.answer(body, answerer)):
            return taken
        async with self._answering:
            checked = self._check_answer(body, answerer, remote=answerer.node != context.me)
            if isinstance(checked, Decision):
                return Answered(True, "", await self._apply(checked, body, answerer, carry_out))
        if checked.reason == "unknown" and answerer.mine:
            checked = await late_answer(self._journal, body.request, context.now_ms) or checked
        raise Refused(checked.detail, reason=checked.reason)

    async def _apply(self, decision: Decision, body: AnswerBody, answerer: Member, carry_out: CarryOut) -> str:
        # Taken out first, because the withdrawal that follows from the answer would else be recorded as an expiry.
        fields = self._unanswered.pop(body.request, {"id": base32(body.request), "task": base32(decision.key.task)})
        try:
            line = await carry_out(decision)
        except MeshError:
            self._unanswered[body.request] = fields
            raise
        self._journal.record("inbox.answered", **fields, **answer_fields(body, answerer))
        await self._journal.flush()
        return line

    def _check_answer(self, body: AnswerBody, answerer: Member, *, remote: bool) -> Decision | AnswerRejected:
        context = self._context
        if (prompt := self.prompts.get(body.request)) is not None:
            return self._check_prompt_answer(prompt, body, answerer, remote=remote)
        task = context.store.by_request(body.request)
        waiting = self._waiting(task) if task is not None and task.state == "asking" else None
        rejected = check_answer(task, body, context.me, waiting, remote=remote, now_ms=context.now_ms())
        if rejected is None and task is not None:
            rejected = may_answer(context.directory.me, answerer, task.key.requester, context.settings.answer_from)
        if rejected is None and body.always and not answerer.mine:
            rejected = AnswerRejected("other_person", "only the worker's own owner can change its policy; answer without --always")
        if rejected is None and body.always and task is not None and task.spec.terminal is not None:
            command = f"hivemesh config set terminals.allow {'mine' if body.decision == ALLOW else 'off'}"
            rejected = AnswerRejected("always", f"--always does not apply to a terminal; on {context.directory.me.name}, type: {command}")
        if rejected is not None:
            return (answerer.mine and self._answered_before(body.request)) or rejected
        assert task is not None, "check_answer rejects unknown requests"
        return Decision(task.key, body.decision == ALLOW, body.always, body.reason, machine=answerer.name)

    def _answered_before(self, request: bytes) -> AnswerRejected | None:
        """Return the rejection that names the first answer to a request; None if there was none in the last day."""
        now_ms = self._context.now_ms()
        records = (record for task in self._context.store.recent(now_ms - ANSWERED_MS) for record in task.answers)
        record = next((record for record in records if record.request == request), None)
        if record is None:
            return None
        where = f"on {record.machine}" if record.machine else "because nobody answered in time"
        return AnswerRejected("answered", f"already {'allowed' if record.allowed else 'denied'} {where}, {ago(now_ms - record.at_ms)}")

    def _check_prompt_answer(self, prompt: OpenPrompt, body: AnswerBody, answerer: Member, *, remote: bool) -> Decision | AnswerRejected:
        """Check the answer to an agent's request, by the same rules as for a task."""
        context = self._context
        waiting = self.prompts.body(prompt, full=not remote)
        asking = dataclasses.replace(prompt.task, state="asking")
        rejected = check_answer(asking, body, context.me, waiting, remote=remote, now_ms=context.now_ms())
        rejected = rejected or may_answer(context.directory.me, answerer, self.prompts.excluded_machine(prompt), context.settings.answer_from)
        if rejected is None and body.always and prompt.question.tool_input is not None:
            rejected = AnswerRejected("always", "--always does not apply to a question; answer it without --always")
        return rejected or Decision(prompt.task.key, body.decision == ALLOW, body.always, body.reason, body.request, answerer.name)
