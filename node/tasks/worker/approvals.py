"""The inbox's source for tasks that wait for approval here, the rights to answer them, and the lapse of those."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace

from mesh.base.errors import Refused
from mesh.base.ports import Member
from node.base.config.policy_rules import NO_CAPS
from node.base.config.run_settings import RunSettings
from node.base.messages.tasks import AnswerBody, Answered, WaitingBody
from node.base.peers.rights import must_ask_command, must_ask_text
from node.inbox.check_answer import ALLOW, may_answer
from node.inbox.history import ANSWERED_MS, ago
from node.inbox.inbox import Inbox
from node.tasks.policy import Allow, Deny, decide, deciding_line
from node.tasks.state.approval_request import ask_digest, check_answer, journal_fields, policy_line, waiting_body
from node.tasks.state.context import TaskContext
from node.tasks.state.events import PersonDecided, WorkerEvent
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.state.who_may_approve import task_refusal
from node.tasks.step.approval import with_approval

Advance = Callable[[Key, WorkerEvent], Awaitable[object]]
"""Records an event of a task, and carries out the actions that follow."""


def lapsed_right(context: TaskContext, task: Task) -> str:
    """Say why an accepted task must not start any more; empty if it may."""
    place, directory, key = context.in_cluster(task.spec.cluster), context.directory, task.key
    verdict = decide(
        place.settings,
        directory.me,
        directory.member(key.requester),
        task.spec,
        sandbox=place.sandbox != "none",
        by_agent=task.agent_depth > 0,
    )
    if isinstance(verdict, Deny):
        return verdict.detail
    approver = next((record.machine for record in task.answers if record.request == task.request), "")
    if approver:
        for machine in (directory.me, *directory.members()):
            if machine.name != approver or may_answer(
                directory.me, machine, key.requester, context.settings.answer_from
            ):
                continue
            if task_refusal(context, task, machine, gives=True, always=False) is None:
                return ""
    else:
        verdict = with_approval(place, key.requester, task.spec, verdict)
    if isinstance(verdict, Allow) and verdict.caps in (NO_CAPS, task.caps):
        return ""
    return f"{approver or 'its machine'} has lost a right on {directory.me.name} while the task waited; send it again"


async def carry_out(context: TaskContext, advance: Advance, key: Key, answer: AnswerBody, machine: str) -> str:
    """Apply a person's answer.

    An answer for the future too is first written as a line of this machine's policy, before the line that caused the
    question, so that it changes nothing that another line decides.

    Args:
        context: Shared dependencies of the task code.
        advance: Advances the task.
        key: The task, which waits for approval on this machine.
        answer: The checked answer.
        machine: Name of the machine on which the person answered.

    Returns:
        The policy line that was written, or an empty string.

    Raises:
        Usage, OurFault: The line could not be written; then the answer is not applied.
    """
    line = ""
    allowed = answer.decision == ALLOW
    task = context.store.get(key)
    requester = context.directory.member(key.requester)
    if answer.always and task is not None and requester is not None:
        policy = context.settings.policy
        deciding = deciding_line(context.settings, requester, task.spec)
        place = policy.index(deciding) if deciding else len(policy)
        if place == len(policy) or policy[place].decision == "ask":
            network = task.caps.network_of(context.settings.network)
            line = policy_line(
                task,
                requester,
                allowed,
                sandboxed=context.in_cluster(task.spec.cluster).sandbox_of(task.caps) != "none",
                network=network,
            )
            await context.add_line(line, place)
    await advance(key, PersonDecided(allowed, answer.reason, machine))
    return line


class Approvals:
    """Publishes the approval requests of tasks, and checks and applies the answers.

    Args:
        context: Shared dependencies of the task code.
        inbox: Gets this object as a source.
        advance: Advances a task.
    """

    def __init__(self, context: TaskContext, inbox: Inbox, advance: Advance) -> None:
        self._context = context
        self._advance = advance
        self._publisher = inbox.add_source(self)

    async def ask(self, task: Task) -> None:
        """Publish a task's approval request, or publish it again before the record expires."""
        await self._publisher.publish(self.body(task), journal_fields(task))

    async def withdraw(self, task: Task) -> None:
        """Withdraw a task's approval request on all machines."""
        await self._publisher.withdraw(task.request, timed_out=task.reason == "unanswered")

    def has_right(self, task: Task) -> bool:
        """Tell whether ``runs`` or ``terminals.allow`` now lets a waiting task start, with the limits that it has."""
        return self._allows(self._context.in_cluster(task.spec.cluster).settings, task)

    def missing_right(self, task: Task) -> str:
        """Name the right for which a task waits, with the command that gives it; empty if only an answer helps."""
        settings = self._context.in_cluster(task.spec.cluster).settings
        requester = self._context.directory.member(task.key.requester)
        trusting = replace(settings, must_ask=frozenset())
        is_lacking = requester is not None and any(node == requester.node for _, node in settings.must_ask)
        if requester is not None and is_lacking:
            line = None if task.spec.terminal else deciding_line(settings, requester, task.spec)
            if self._allows(trusting, task) or (line is not None and line.decision == "allow"):
                return must_ask_text(requester)
        if not self._allows(replace(trusting, runs="mine", terminals="mine"), task):
            return ""
        right, words = ("terminals", "open terminals") if task.spec.terminal else ("runs", "run tasks")
        if (option := task.spec.access.shell_option) and settings.terminals != "mine":
            right = "terminals" if settings.runs == "mine" else "runs mine --terminals"
            words = f"open terminals and use {option}"
        command = must_ask_command(requester, "no") if requester and is_lacking else "hivemesh machine trust"
        return f"to let all your machines {words} without asking, there: {command} --{right} mine"

    def _allows(self, settings: RunSettings, task: Task) -> bool:
        context = self._context.in_cluster(task.spec.cluster)
        me, requester = context.directory.me, context.directory.member(task.key.requester)
        # `allow --always` writes a policy line just before its answer, which must not find the task started.
        if requester is None or (not task.spec.terminal and deciding_line(settings, requester, task.spec) is not None):
            return False
        sandbox, by_agent = context.sandbox != "none", task.agent_depth > 0
        return decide(settings, me, requester, task.spec, sandbox=sandbox, by_agent=by_agent) == Allow(task.caps)

    def waiting(self) -> list[WaitingBody]:
        """List the open requests with their whole texts."""
        return [self.body(task, full=True) for task in self._context.store.live(WORKED) if task.state == "asking"]

    def body(self, task: Task, *, full: bool = False) -> WaitingBody:
        """Build a task's inbox item; without ``full`` it is cut to fit into a record."""
        context = self._context
        sandbox = (
            "none"
            if task.spec.terminal and not task.caps.sandbox
            else context.for_task(task.spec).sandbox_of(task.caps)
        )
        return waiting_body(
            task,
            ask_digest(task, sandbox=sandbox, output_bytes_max=context.settings.output_bytes_max),
            requester=context.directory.member(task.key.requester),
            worker=task.spec.cluster or context.directory.me.name,
            sandbox=sandbox,
            since_ms=task.hops[-1].at_ms,
            full=full,
        )

    async def answer(self, answer: AnswerBody, answerer: Member) -> Answered | None:
        """Check and apply an answer; see :class:`node.inbox.inbox.Source`."""
        task = self._context.store.by_request(answer.request)
        refusal = None if task is None else self._refusal(task, answer, answerer)
        if task is None or refusal is not None:
            if refusal := (answerer.mine and self._answered_before(answer.request)) or refusal:
                raise refusal
            return None
        async with self._publisher.answering(answer, answerer, task.key.task):
            return Answered(True, "", await carry_out(self._context, self._advance, task.key, answer, answerer.name))

    def _refusal(self, task: Task, answer: AnswerBody, answerer: Member) -> Refused | None:
        context, me = self._context, self._context.directory.me
        if task.state != "asking":
            return Refused(f"the approval request is no longer open: its task is {task.state}", reason="answered")
        refusal = check_answer(answer, self.body(task), remote=answerer.node != me.node, now_ms=context.now_ms())
        if refusal := refusal or may_answer(me, answerer, task.key.requester, context.settings.answer_from):
            return refusal
        if answer.always and not answerer.mine:
            return Refused(
                "only the worker's own owner can change its policy; answer without --always", reason="other_person"
            )
        if answer.always and (what := "a terminal" if task.spec.terminal else task.spec.access.shell_option):
            command = f"hivemesh config set terminals.allow {'mine' if answer.decision == ALLOW else 'off'}"
            return Refused(f"--always does not apply to {what}; on {me.name}, type: {command}", reason="always")
        if answer.always and ("runs", task.key.requester) in context.settings.must_ask:
            return Refused(
                "that machine is not trusted, so it asks each time; see: hivemesh machine trust", reason="always"
            )
        return task_refusal(context, task, answerer, gives=answer.decision == ALLOW, always=answer.always)

    def _answered_before(self, request: bytes) -> Refused | None:
        """Return the refusal that names the first answer to a task's or its agent's request in the last day, if any."""
        now_ms = self._context.now_ms()
        records = (record for task in self._context.store.recent(now_ms - ANSWERED_MS) for record in task.answers)
        record = next((record for record in records if record.request == request), None)
        if record is None:
            return None
        where = f"on {record.machine}" if record.machine else "because nobody answered in time"
        verdict = "allowed" if record.allowed else "denied"
        return Refused(f"already {verdict} {where}, {ago(now_ms - record.at_ms)}", reason="answered")
