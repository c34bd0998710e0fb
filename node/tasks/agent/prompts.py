"""The inbox's source for the prompts of delegated agents that run on this machine.

A prompt is read from a file in its task's home, and answered by a file beside it.
"""

from __future__ import annotations

import itertools
import logging
import os
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Protocol

import trio

from mesh.base.codec import Malformed
from mesh.base.errors import Refused
from mesh.base.names import NodeId
from mesh.base.ports import Member
from mesh.base.printable import truncate
from node.base.agents.catalog import ANSWERED, ASKED, QUESTIONS
from node.base.journal.journal import Journal
from node.base.messages.inbox import ItemAdvice, Picks
from node.base.messages.tasks import RECORD_BYTES_MAX, AnswerBody, Answered, AnswerRecord, WaitingBody
from node.base.system.files import opened_inner
from node.base.system.open_at import create_file, read_file
from node.hooks.decisions import record_decision
from node.hooks.event import parse_report_untrusted
from node.hooks.protocol import DECIDED
from node.inbox.check_answer import ALLOW, may_answer
from node.inbox.inbox import Inbox
from node.inbox.items.choices import check_picks
from node.tasks.agent.given_login import without_login
from node.tasks.agent.prompt_format import (
    QUESTION_BYTES_MAX,
    AgentQuestion,
    encode_answer,
    question_body,
    read_question_untrusted,
)
from node.tasks.policy import Allow, decide
from node.tasks.state.approval_request import check_answer, journal_fields
from node.tasks.state.context import TaskContext
from node.tasks.state.events import PromptAnswered
from node.tasks.state.output_reader import log_end
from node.tasks.state.task import Key, Task
from node.tasks.state.who_may_approve import task_refusal

LOOK_S = 0.4
"""Pause between two checks for new prompts."""
OPEN_MAX = 5
"""Number of prompts of one task that are shown at the same time; further ones wait."""
ASKED_MAX = 500
"""Number of prompts that one task may make; further ones are denied at once."""
DECISIONS_MAX = 2_000
"""Decisions of the gate that one task may add to the journal; further ones are dropped."""
DECISION_BYTES_MAX = 32 << 10
"""Bytes of a decision's file; a larger one is dropped."""
NAMES_MAX = 64
"""Number of file names that are read from a task's prompt directory, since the task can create any number of files
there.
"""

NOBODY = NodeId(bytes(16))
"""Id that no machine has."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class OpenPrompt:
    """An agent's prompt that waits for an answer.

    Attributes:
        name: Name of its file without the ending.
        cause: Hash of the count whose limit had paused its task when it began, or empty.
    """

    question: AgentQuestion
    task: Task
    name: str
    since_ms: int
    advice: ItemAdvice | None = None
    cause: bytes = b""


class TaskGate(Protocol):
    """The gate's part in the prompts of tasks."""

    async def advise_task(self, prompt: OpenPrompt) -> ItemAdvice | None:
        """Record a new prompt, and return the advice on it."""
        ...

    def task_answered(self, prompt: OpenPrompt, allowed: bool) -> None:
        """Record a person's answer."""
        ...


class AgentPrompts:
    """Holds the open prompts of agents on this machine.

    Args:
        context: Shared dependencies of the task code.
        journal: Gets the decisions of the gate, which a task's hook leaves beside its prompts.
        inbox: Gets this object as a source.
    """

    def __init__(self, context: TaskContext, journal: Journal, inbox: Inbox) -> None:
        self._publisher = inbox.add_source(self)
        self._journal = journal
        self._decisions: Counter[Key] = Counter()
        self._context = context
        self._open: dict[bytes, OpenPrompt] = {}
        self._repeated: dict[tuple[Key, str, str], tuple[bool, str]] = {}
        self._unrecorded: deque[tuple[Key, AnswerRecord]] = deque()
        self.gate: TaskGate | None = None

    def waiting(self, *, full: bool = True) -> list[WaitingBody]:
        """List the open prompts as inbox items; without ``full`` they are cut to fit into a record."""
        return [self.body(one, full=full) for one in self._open.values()]

    def is_waiting(self, key: Key) -> bool:
        """Return whether a task's agent waits for an answer."""
        return any(one.task.key == key for one in self._open.values())

    def body(self, one: OpenPrompt, *, full: bool = False) -> WaitingBody:
        """Build the inbox item of a prompt."""
        requester = self._context.directory.member(one.task.key.requester)
        body = question_body(
            one.question, one.task, requester.name if requester else "a machine", one.since_ms, full=full
        )
        return replace(body, advice=one.advice, cause=one.cause)

    def _excluded_machine(self, one: OpenPrompt) -> NodeId:
        """Return the machine that may not answer: the agent's requester, since it must not approve its own task.

        No machine is excluded if the requester may run anything here without approval, or if the prompt is a
        question that only needs text.
        """
        task, context = one.task, self._context
        requester = context.directory.member(task.key.requester)
        trusted = requester is not None and requester.mine
        if trusted and task.request:  # It had to ask for this task, and may have got the right since.
            place, me = context.in_cluster(task.spec.cluster), context.directory.me
            sandbox, by_agent = place.sandbox != "none", task.agent_depth > 0
            trusted = decide(place.settings, me, requester, task.spec, sandbox=sandbox, by_agent=by_agent) == Allow(
                task.caps
            )
        return NOBODY if trusted or one.question.tool_input is not None else one.task.key.requester

    async def answer(self, answer: AnswerBody, answerer: Member) -> Answered | None:
        """Check an answer by the same rules as for a task, and pass it on; see :class:`node.inbox.inbox.Source`."""
        if (one := self._open.get(answer.request)) is None:
            return None
        context, remote = self._context, answerer.node != self._context.me
        refusal = check_answer(answer, self.body(one, full=not remote), remote=remote, now_ms=context.now_ms())
        if refusal := refusal or may_answer(
            context.directory.me, answerer, self._excluded_machine(one), context.settings.answer_from
        ):
            raise refusal
        if answerer.node != one.task.key.requester:
            refusal = task_refusal(context, one.task, answerer, gives=True, always=False)
            if refusal and (answer.decision == ALLOW or answerer.is_ephemeral):
                raise refusal
            if refusal:  # A denial gives nothing, but its reason would direct the agent.
                answer = replace(answer, reason="", picks=())
        if answer.always and one.question.tool_input is not None:
            raise Refused("--always does not apply to a question; answer it without --always", reason="always")
        if answer.picks:
            check_picks(one.question.asked, answer.picks)
        async with self._publisher.answering(answer, answerer, one.task.key.task):
            allowed = answer.decision == ALLOW
            self._reply(
                answer.request, allowed, answer.reason, machine=answerer.name, always=answer.always, picks=answer.picks
            )
        return Answered(True, "", "")

    def _reply(
        self,
        request: bytes,
        allowed: bool,
        words: str = "",
        *,
        machine: str = "",
        always: bool = False,
        picks: Picks = (),
    ) -> None:
        """Write the reply to a prompt if it is still open.

        Args:
            request: Id of the prompt.
            allowed: The decision.
            words: Reason for a denial, or the answer to a question.
            machine: Name of the machine on which a person answered; empty if nobody did.
            always: Answer the same prompt in the same way until the task ends or the node restarts.
            picks: The answer to each question, in place of ``words``.
        """
        one = self._open.pop(request, None)
        if one is None:
            return
        with self._context.opened(one.task) as at:
            offset = log_end(at)
        text, asked = truncate(words, RECORD_BYTES_MAX), truncate(one.question.command, RECORD_BYTES_MAX)
        record = AnswerRecord(request, allowed, truncate(machine, 64), text, asked, self._context.now_ms(), offset)
        self._unrecorded.append((one.task.key, record))
        if machine and self.gate is not None:
            self.gate.task_answered(one, allowed)
        if always:
            self._repeated[one.task.key, one.question.tool, one.question.command] = allowed, words
        self._write(one.task, one.name, encode_answer(one.question, allowed, words, picks))

    async def _record_answers(self) -> None:
        """Store the latest answers with their tasks."""
        while self._unrecorded:
            key, record = self._unrecorded.popleft()
            await self._context.advance_worked(key, PromptAnswered(record))

    def _write(self, task: Task, name: str, answer: bytes) -> None:
        """Write an answer atomically. If the task replaced the directory, no answer is written."""
        with suppress(OSError), self._folder(task) as at:
            with create_file(at, f"{name}.new") as file:
                file.write(answer)
            os.rename(f"{name}.new", f"{name}{ANSWERED}", src_dir_fd=at, dst_dir_fd=at)

    @contextmanager
    def _folder(self, task: Task) -> Iterator[int]:
        """Open the prompt directory of a task for a block.

        Raises:
            OSError: The directory is missing or was replaced.
        """
        with self._context.opened(task) as at, opened_inner(at, "home") as home, opened_inner(home, QUESTIONS) as inner:
            yield inner

    async def listen(self, task: Task) -> None:
        """Publish the prompts of a running task's agent until cancelled.

        If cancelled: all prompts of the agent are withdrawn.
        """
        if task.spec.agent is None:
            return
        handled: set[str] = set()
        republish_s: dict[bytes, float] = {}
        try:
            while True:
                with suppress(OSError):
                    self._record_decisions(task)
                    await self._scan(task, handled)
                await self._record_answers()
                mine = {request for request, one in self._open.items() if one.task.key == task.key}
                for request in [request for request in republish_s if request not in mine]:
                    await self._withdraw(task, request)
                    del republish_s[request]  # Only now: if the task ends meanwhile, it is withdrawn below.
                now_s = self._context.clock().steady_s
                for request in mine:
                    if now_s >= republish_s.get(request, now_s):
                        # Recorded before publishing, so that a partly published prompt is withdrawn as well.
                        republish_s[request] = now_s + self._context.times.refresh_s
                        await self._publisher.publish(self.body(self._open[request]), journal_fields(task))
                await trio.sleep(LOOK_S)
        finally:
            with suppress(OSError):
                self._record_decisions(task)
            del self._decisions[task.key]
            with trio.CancelScope(shield=True):
                for request in {
                    *republish_s,
                    *(request for request, one in self._open.items() if one.task.key == task.key),
                }:
                    self._open.pop(request, None)
                    await self._withdraw(task, request)
                await self._record_answers()
                self._repeated = {
                    repeated: answer for repeated, answer in self._repeated.items() if repeated[0] != task.key
                }

    async def _withdraw(self, task: Task, request: bytes) -> None:
        # A prompt whose time was over got a denial, which is stored with the task like a person's answer.
        stored = self._context.store.get(task.key) or task
        await self._publisher.withdraw(request, timed_out=any(one.request == request for one in stored.answers))

    def _record_decisions(self, task: Task) -> None:
        with self._folder(task) as at, os.scandir(at) as entries:
            for name in sorted(
                entry.name for entry in itertools.islice(entries, NAMES_MAX) if entry.name.endswith(DECIDED)
            ):
                with suppress(OSError, Malformed):
                    data = read_file(at, name, DECISION_BYTES_MAX)
                    os.unlink(name, dir_fd=at)
                    self._decisions[task.key] += 1
                    if self._decisions[task.key] <= DECISIONS_MAX:
                        event = parse_report_untrusted(data, self._context.now_ms()).event
                        record_decision(self._journal, event, task=task.text_id, project=task.spec.project)

    async def _scan(self, task: Task, handled: set[str]) -> None:
        """Read new prompts, drop those that the agent no longer waits for, and deny those that waited too long."""
        context = self._context
        with self._folder(task) as at, os.scandir(at) as entries:
            there = {entry.name for entry in itertools.islice(entries, NAMES_MAX)}
            names = {
                name.removesuffix(ASKED)
                for name in there
                if name.endswith(ASKED) and name.removesuffix(ASKED) + ANSWERED not in there
            }
            mine = {one.name: request for request, one in self._open.items() if one.task.key == task.key}
            for name, request in mine.items():
                if name not in names:
                    del self._open[request]
                elif context.now_ms() >= self._open[request].since_ms + int(context.times.permission_s * 1000):
                    self._reply(
                        request, False, f"nobody answered within {int(context.times.permission_s // 60)} minutes"
                    )
            for name in sorted(names - handled)[: max(0, OPEN_MAX - len(mine))]:
                handled.add(name)
                if len(handled) > ASKED_MAX:
                    self._write(
                        task,
                        name,
                        encode_answer(None, False, f"the agent asked more than {ASKED_MAX} times, which is the limit"),
                    )
                else:
                    await self._add(task, name, read_file(at, name + ASKED, QUESTION_BYTES_MAX + 1))

    async def _add(self, task: Task, name: str, data: bytes) -> None:
        with self._context.opened(task) as at:
            data = without_login(at, data)
        try:
            question = read_question_untrusted(data, name, task)
        except Malformed as fault:
            self._write(task, name, encode_answer(None, False, fault.message))
            return
        if (repeated := self._repeated.get((task.key, question.tool, question.command))) is not None:
            self._write(task, name, encode_answer(question, *repeated))
            return
        _log.info("the agent of task %s waits for a person's answer (%s)", task.text_id, question.kind)
        one = OpenPrompt(question, task, name, self._context.now_ms(), cause=self._context.brakes.cause_of(task))
        if self.gate is not None and question.tool_input is None:
            self._record_decisions(task)  # The gate's decision to ask comes before its prompt.
            one = replace(one, advice=await self.gate.advise_task(one))
        self._open[question.request] = one
