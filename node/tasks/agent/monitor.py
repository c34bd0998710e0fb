"""Agent monitor: reads an agent's event stream, enforces its budget and builds the report about its work.

An agent may exit with code 0 although it failed or only asked a question, so its own report counts more than the
exit code.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Awaitable, Callable, Iterable
from contextlib import closing

import trio

from hive.redaction.redact import redact
from mesh.base.printable import truncate
from node.base.agents.event_stream import EventParser
from node.base.agents.last_words import end_of, is_question
from node.base.agents.pricing import PRICES, ModelTotal, PriceTable, estimate_micro
from node.base.agents.service_errors import Cause, cause_of
from node.base.agents.task_events import (
    AgentFinished,
    AgentText,
    AgentWarning,
    Event,
    ModelReply,
    SessionStarted,
    ToolUsed,
)
from node.base.messages.agents import COST_MICRO_MAX, MESSAGE_BYTES_MAX, OUTAGE_BYTES_MAX, TOKENS_MAX, AgentReport
from node.base.messages.report import SAID_BYTES_MAX
from node.tasks.agent.conversations import earlier_usage, save_conversation, save_session_files
from node.tasks.executor.credential_proxy import COST_LIMIT_REACHED
from node.tasks.executor.output_log import STDOUT
from node.tasks.state.agent_spec import limit_budget
from node.tasks.state.context import TaskContext
from node.tasks.state.events import Exited
from node.tasks.state.output_reader import Frame, LogReader
from node.tasks.state.task import Task

REPLIES_MAX = 100_000
"""Number of model replies whose cost is counted individually; further ones only count in the agent's own total."""
MICRO_A_CENT = 10_000
"""Millionths of a dollar in a cent."""
_BUDGET_USED = "budget", "the agent's budget is used up"
_REASONS = (
    ("error_max_budget_usd", *_BUDGET_USED),
    ("error_max_turns", "turns", "the agent reached its limit of turns"),
)
_OUTSIDE = re.compile(
    r"(?i)((google_)?web_?(fetch|search)|search)\b|(bash:|shell:|run_shell_command:|\$) .*\b(curl|wget|gh|git clone)\s"
)
"""Use of a tool that reads text from outside the repository."""
EMPTY_REPORT = AgentReport()


def _added(whole: int, before: int, most: int) -> int:
    """Return the part of a total that was added by this task, since an agent reports totals of the whole
    conversation.
    """
    return min(most, max(0, whole - before))


class AgentAccount:
    """Sums up an agent's cost and result from its events.

    Args:
        prices: Prices of models.
        before: Total of the conversation before this task.
        high: Count a model without a price at the highest known prices. By default the lowest count, so that no agent
            is ended within its budget.
    """

    def __init__(self, prices: PriceTable, before: AgentReport = EMPTY_REPORT, *, high: bool = False) -> None:
        self._high = high
        self._prices = prices
        self._before = before
        self._replies: dict[str, int] = {}
        self._newest = ""
        self._last_text = ""
        self._finished: AgentFinished | None = None
        self._denials = 0
        self._warning = ""
        self._reply_cause: Cause | None = None
        self.session = ""
        """Id that the agent gave the conversation."""
        self.steps = 0
        """Number of tools that the agent has used."""
        self.outside = ""
        """The first use of a tool that read text from outside the repository."""
        self.spent_micro = 0
        """Cost so far, in millionths of a dollar."""
        self.estimated = False
        """True if a model without a known price was counted."""

    def take(self, events: Iterable[Event]) -> None:
        """Add events."""
        for event in events:
            self._warning = event.text if isinstance(event, AgentWarning) else ""
            if isinstance(event, AgentText):
                self._last_text = event.text
            elif isinstance(event, AgentFinished):
                self._finished = event
                self._denials = max(self._denials, event.denials)
                self._count_stated()
            elif isinstance(event, SessionStarted):
                self.session = event.session
            elif isinstance(event, ModelReply):
                self._reply_cause = event.cause
                self._count(event)
            elif isinstance(event, ToolUsed):
                self.steps += 1
                self.outside = self.outside or (event.text if _OUTSIDE.match(event.text) else "")

    def _count(self, reply: ModelReply) -> None:
        """Add the cost of a model reply. The same reply may be reported again with more tokens."""
        if reply.message not in self._replies and len(self._replies) >= REPLIES_MAX:
            return
        micro = estimate_micro(
            ModelTotal(reply.model, reply.tokens[0], reply.tokens[4], *reply.tokens[1:4]), self._prices, high=self._high
        )
        self.estimated |= micro > 0 and self._prices.of(reply.model) is None
        before = self._replies.get(reply.message, 0)
        self._replies[reply.message] = max(before, micro)
        self._newest = reply.message
        self.spent_micro += max(0, micro - before)

    def _count_stated(self) -> None:
        """Raise an estimate to the agent's own figure. The difference counts for the newest reply, since the agent may
        end here.
        """
        more = (self.report.cost_micro or 0) - self.spent_micro
        if self.estimated and more > 0:
            self._replies[self._newest] += more
            self.spent_micro += more

    def is_overspent(self, budget_cents: int) -> bool:
        """Return whether the agent continued after its budget was used up. An agent that keeps to it ends after the
        reply that used it up.
        """
        return 0 < budget_cents * MICRO_A_CENT < self.spent_micro - self._replies.get(self._newest, 0)

    @property
    def last_words(self) -> str:
        """The agent's final message, uncut."""
        return (self._finished.text if self._finished else "") or self._last_text

    @property
    def report(self) -> AgentReport:
        """Report that is stored with the task."""
        finished, before = self._finished, self._before
        cost = (
            None
            if finished is None or finished.cost_micro is None
            else _added(finished.cost_micro, before.cost_micro or 0, COST_MICRO_MAX)
        )
        return AgentReport(
            message=_shortened(self.last_words),
            cost_micro=cost,
            input_tokens=_added(finished.input_tokens, before.input_tokens, TOKENS_MAX) if finished else 0,
            output_tokens=_added(finished.output_tokens, before.output_tokens, TOKENS_MAX) if finished else 0,
            denials=min(1 << 20, self._denials),
            outage=truncate(self._outage(), OUTAGE_BYTES_MAX),
            is_refusal=self._cause() == "refusal",
        )

    def _outage(self) -> str:
        error = self._finished.error if self._finished else self._warning
        return redact(error) if self._cause() == "outage" else ""

    def _cause(self) -> Cause | None:
        finished = self._finished
        if finished is None:
            return cause_of(self._warning)
        if not finished.error:
            return None
        if self._reply_cause not in (None, "other"):
            return self._reply_cause
        return finished.cause or self._reply_cause or cause_of(finished.error)

    def final_state(self, code: int, machine: str = "its machine") -> tuple[str, str, str]:
        """Derive the final state of the task from the agent's own report.

        Args:
            code: Exit code of the agent.
            machine: Name of the machine that has its login.

        Returns:
            ``done`` or ``failed``, a fixed reason code or an empty string, and a sentence or an empty string.
        """
        finished = self._finished
        if finished is None:
            return "failed", "agent", "the agent ended without a report; see the output. "
        if finished.error or code:
            word, text = next(((word, text) for kind, word, text in _REASONS if kind == finished.kind), ("agent", ""))
            if COST_LIMIT_REACHED in finished.error:
                word, text = _BUDGET_USED
            if word == "agent" and self._cause() == "login":
                word = "login_over"
                text = (
                    f"the agent's login on {machine} has expired or is not valid ({finished.error}); "
                    "`hivemesh say` lets it continue with a new one"
                )
            if word == "budget":
                text += (
                    f" after ${(self.report.cost_micro or self.spent_micro) / 1_000_000:.2f}; "
                    "`hivemesh say` lets it continue with the same budget again"
                )
            return (
                "failed",
                word,
                f"the agent reports: {finished.error.removesuffix('.')}. "
                if finished.error and not text
                else f"{text or 'the agent failed; see the output'}. ",
            )
        denied = (
            f"the agent was denied {'one action' if self._denials == 1 else f'{self._denials} actions'}. "
            if self._denials
            else ""
        )
        if is_question(self.last_words):
            return "done", "question", f"{denied}the agent ended with a question. "
        return "done", "", denied


def _shortened(message: str) -> str:
    """Leave out the middle of a message that is too long to be stored."""
    whole = truncate(message, MESSAGE_BYTES_MAX + 4)
    if len(whole.encode()) <= MESSAGE_BYTES_MAX:
        return whole
    return f"{truncate(message, MESSAGE_BYTES_MAX - SAID_BYTES_MAX - 2)}\n\n{end_of(message)}"


class AgentMonitor:
    """Reads an agent's output log and adds its events to an :class:`AgentAccount`.

    Args:
        at: Open directory of the task.
        agent: Name of the agent.
        before: Total of the conversation before this task.
        high: As for :class:`AgentAccount`.
    """

    def __init__(self, at: int, agent: str, before: AgentReport = EMPTY_REPORT, *, high: bool = False) -> None:
        self.account = AgentAccount(PRICES, before, high=high)
        self._reader = LogReader(at)
        self._parser = EventParser(agent)

    def read(self) -> bool:
        """Read up to about 256 KiB more; returns whether there was anything to read."""
        pieces = self._reader.read()
        for piece in pieces:
            if isinstance(piece, Frame) and piece.stream == STDOUT:
                self.account.take(self._parser.take_untrusted(piece.data))
        return bool(pieces)

    def read_all(self) -> AgentAccount:
        """Read a complete log to its end; blocks."""
        while self.read():
            continue
        return self.account

    def progress_json(self) -> dict[str, object]:
        """Read on and return the number of steps, and the dollars spent so far at least (None if nothing was spent yet,
        or a price is missing).
        """
        self.read()
        return {
            "steps": self.account.steps,
            "cost_usd": None if self.account.estimated else self.account.spent_micro / 1_000_000 or None,
        }

    def close(self) -> None:
        """Close the log."""
        self._reader.close()


async def with_agent_report(context: TaskContext, task: Task, exited: Exited) -> Exited:
    """Add the agent's report and final state to the end of a task; the end of a command is returned unchanged."""
    if task.spec.agent is None or exited.outcome == "unstarted":
        return exited
    with (
        context.opened(task) as at,
        closing(AgentMonitor(at, task.spec.agent.agent, earlier_usage(context, task))) as monitor,
    ):
        account = await trio.to_thread.run_sync(monitor.read_all)
    final_state = account.final_state(exited.code, context.directory.me.name) if exited.outcome == "exited" else None
    # The task's home is deleted next, so the conversation is copied out first.
    kept = bool(account.session) and await save_conversation(context, task, account.session)
    note = await save_session_files(context, task) if kept else ""
    report = dataclasses.replace(account.report, session=account.session if kept else "")
    if context.brakes.with_counted:
        report = await context.brakes.with_counted(task, report)
    if task.spec.step is not None and exited.outcome == "cancelled" and report.cost_micro is None:
        report = dataclasses.replace(report, cost_micro=(await report_so_far(context, task)).cost_micro)
    return dataclasses.replace(exited, agent=report, final_state=final_state, note=note + exited.note)


async def report_so_far(context: TaskContext, task: Task) -> AgentReport:
    """Count the cost of an agent that has ended without stating it; unknown if its folder is gone."""
    assert task.spec.agent is not None
    with context.opened(task) as at:
        if at < 0:
            return EMPTY_REPORT
        with closing(AgentMonitor(at, task.spec.agent.agent, earlier_usage(context, task), high=True)) as monitor:
            account = await trio.to_thread.run_sync(monitor.read_all)
    micro = min(COST_MICRO_MAX, max(account.spent_micro, account.report.cost_micro or 0))
    report = AgentReport(cost_micro=micro)
    return await context.brakes.with_counted(task, report) if context.brakes.with_counted else report


def reserved_cents(context: TaskContext, task: Task) -> int:
    """Return the part of an agent's budget that the agents use which it started: their cost, or their budget until that
    is known.
    """
    return submitted_cents(context, task.key.task)


def submitted_cents(context: TaskContext, caller: bytes, since_ms: int = 0) -> int:
    """Return that sum for the tasks that any caller has submitted since a time."""
    return sum(
        _cost_cents(one)
        for one in context.store.submitted_by(caller)
        if one.created_ms >= since_ms and (one.started_ms is not None or not one.final)
    )


def _cost_cents(task: Task) -> int:
    if task.final and task.agent is not None and task.agent.cost_micro is not None:
        return -(-task.agent.cost_micro // MICRO_A_CENT)
    return task.spec.agent.budget_cents if task.spec.agent else 0


async def enforce_budget(context: TaskContext, task: Task, end: Callable[[], Awaitable[object]]) -> None:
    """Follow an agent's spending, and end the agent if it continues without any budget left.

    Args:
        context: Shared dependencies of the task code.
        task: Running task.
        end: Ends the task.
    """
    budget_cents = limit_budget(task.spec.agent, task.caps).budget_cents if task.spec.agent else 0
    if task.spec.agent is None or not budget_cents:
        return
    with (
        context.opened(task) as at,
        closing(AgentMonitor(at, task.spec.agent.agent, earlier_usage(context, task))) as monitor,
    ):
        while not monitor.account.is_overspent(max(1, budget_cents - reserved_cents(context, task))):
            news = context.signals.next_output(task.key)
            if not monitor.read():
                await news.wait()
            await trio.lowlevel.checkpoint()
    await end()
