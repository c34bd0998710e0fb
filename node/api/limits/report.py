"""Handler of ``report``, and the signs of the user's presence."""

from __future__ import annotations

import os
from dataclasses import dataclass
from typing import Any

import trio

from hive.redaction.redact import redact
from mesh.base.clock import rfc3339
from mesh.base.codec import Struct
from mesh.base.names import base32
from mesh.base.ports import Member
from mesh.records.kinds import LAST_LOOK
from node.agents.transcript import one_line
from node.api.limits.parts import LimitParts
from node.checkpoints.checkpoint import persons_words
from node.checkpoints.report import absence
from node.checkpoints.report.attendance_file import AttendanceFile
from node.checkpoints.report.exchange import ask_all, run_answers
from node.checkpoints.report.items import EVENTS, ItemSources, items_of
from node.checkpoints.report.view import done_and_stopped
from node.control.call import Call
from node.hooks.event import HookEvent
from node.hooks.protocol import USER_PROMPT
from node.messages.report import (
    ITEMS_MAX,
    NUMBER_MAX,
    PURPOSE_REPORT,
    TEXT_BYTES_MAX,
    Attendance,
    ReportEnd,
    ReportItem,
    ReportRequest,
)
from node.supervisor import Supervisor
from node.tasks.state.task import REQUESTED, Task

ANSWER_S = 5.0
"""Time in which the other machines must answer each of the two requests of a report; the rest is named as unheard."""
ON_RETURN_S = 1.5
"""The same for the report that nobody asked for, which delays another command."""
ROWS_MAX = 2_000
"""Rows of one event that are read for a report, the newest."""
_AT_WORK = frozenset({
    "run", "run_with_input", "run_with_tty", "delegate", "say", "retry", "cancel", "apply", "answer", "session.say", "terminal.new", "terminal.type", "open", "move",
    "job.start", "job.order", "job.accept", "job.discard", "job.cancel", "profile.use", "profile.edit",
})  # fmt: skip
"""Operations that show that a person is present; those that only read may come from a status bar."""


@dataclass(frozen=True, slots=True)
class ReportHandler:
    """Makes the report of the fleet, and this machine's part of it."""

    parts: LimitParts
    attendance: AttendanceFile

    async def report(self, call: Call) -> object:
        """Report since ``since_ms``, or since the user left; with ``on_return`` only an absence that no report has told of, else null."""
        node, since_ms, on_return = self.parts.node, call.optional_integer("since_ms", low=0, high=NUMBER_MAX), call.flag("on_return")
        others, now_ms = [one for one in node.replica.members() if one.mine and one.is_in], node.replica.now_ms()
        time_s = ON_RETURN_S if on_return else ANSWER_S
        known = self.attendance.known
        if since_ms is None:
            if not on_return or absence.unreported_since_ms(known, now_ms) is not None:
                answers = await ask_all(node.channels, others, ReportRequest(None), time_s)
                heard = (one for answer in answers.values() for one in answer if isinstance(one, Attendance))
                known = self.attendance.known = absence.joined([self.attendance.known, *heard], now_ms)
            if on_return and absence.unreported_since_ms(known, now_ms) is None:
                self.attendance.note_sign()
                return None
            known = absence.reported(known, now_ms)
            since_ms = absence.start_ms(known, now_ms)
        found = await self._gather(call, others, ReportRequest(since_ms, known), time_s)
        self.attendance.note_sign()
        await self.attendance.flush()
        return {"from": rfc3339(since_ms), "to": rfc3339(now_ms), **found}

    async def _gather(self, call: Call, others: list[Member], request: ReportRequest, time_s: float) -> dict[str, Any]:
        node = self.parts.node
        answers = {node.replica.me.node: await self.answer(request), **await ask_all(node.channels, others, request, time_s)}
        items, checked, unheard, notes = [], [], [], []
        for machine in (node.replica.me, *others):
            answer = answers[machine.node]
            if isinstance(answer, str):
                unheard.append(machine.name)
                notes.append(f"{machine.name} was not heard: {answer}")
                continue
            checked.append(machine.name)
            items += [(machine, one) for one in answer if isinstance(one, ReportItem)]
            for end in (one for one in answer if isinstance(one, ReportEnd)):
                notes += [f"{machine.name} has {end.omitted} older items; see there: hivemesh events"] if end.omitted else []
                notes += [f"{machine.name}: {end.trouble}"] if end.trouble else []
        used = self.parts.ledger.since(request.since_ms or 0) if self.parts.ledger else None
        if used and (lacks := [*(f"{model} has no price" for model in used.unpriced), *filter(None, [used.trouble])]):
            notes.append(f"more may have been spent: {'; '.join(lacks)}")
        return {
            "waits": await node.inbox.inbox(call), **done_and_stopped(items), "spent_usd": used.micro / 1_000_000 if used else None,
            "checked": checked, "unheard": unheard, "notes": [one_line(note, 2 * TEXT_BYTES_MAX) for note in notes], "node": base32(node.replica.me.node),
        }  # fmt: skip

    async def answer(self, request: ReportRequest) -> list[Struct]:
        """Return this machine's attendance, or its items and their end."""
        if request.since_ms is None:
            return [self.attendance.known]
        if request.known is not None:
            self.attendance.known = absence.joined([self.attendance.known, request.known], self.parts.node.replica.now_ms())
            await self.attendance.flush()
        journal, rows, troubles = self.parts.node.journal, [], []
        await journal.flush()
        for event in EVENTS:
            rows += (found := journal.latest(event, since_ms=request.since_ms, limit=ROWS_MAX))
            troubles += [f"only the last {ROWS_MAX} events {event} were read"] if len(found) == ROWS_MAX else []
            await trio.lowlevel.checkpoint()
        sources = ItemSources({state.body.session: state.body for state in self.parts.node.watcher.listed()}, self._task, redact)
        items = items_of(sorted(rows, key=lambda row: (not row.number, row.number, row.at_ms)), sources)
        return [*items[-ITEMS_MAX:], ReportEnd(max(0, len(items) - ITEMS_MAX), one_line("; ".join([*journal.warnings(), *troubles]), TEXT_BYTES_MAX))]

    def _task(self, id_: str) -> Task | None:
        terminals = self.parts.terminals.terminals
        found = terminals.context.store.find(id_) if id_ else []
        own = (task for task in found if task.key.side == REQUESTED or ((member := terminals.member(terminals.present_key(task.key.requester))) and member.mine))
        return max(own, key=lambda task: (task.key.attempt, task.key.side == REQUESTED), default=None)

    def observe(self, event: HookEvent) -> None:
        """Take a prompt that a person typed for a sign of presence."""
        if is_persons_prompt(self.parts, event):
            self.attendance.note_sign()

    async def run_looks(self) -> None:
        """Take each look at the fleet, on any machine, for a sign of presence, until cancelled."""
        with self.parts.node.replica.changes({LAST_LOOK}) as changes:
            while True:
                if at_ms := self.parts.fleet.last_look.at_ms():
                    self.attendance.note_sign(at_ms)
                await changes.receive()


def is_persons_prompt(parts: LimitParts, event: HookEvent) -> bool:
    """Tell whether an event is a prompt that a person typed, and no program or agent."""
    if event.name != USER_PROMPT or event.interactive is False or event.subagent or not persons_words(event.text):
        return False
    return not any(one.by_agent and one.session in ("", event.session) for one in parts.terminals.terminals.local() if one.alive)


def start_report(parts: LimitParts, nursery: Supervisor) -> None:
    """Start to note the user's presence and to answer other machines, and add the handler."""
    node = parts.node
    attendance = parts.attendance = AttendanceFile(os.path.join(node.home.data_dir, "attendance.json"), node.replica.now_ms)
    handler = ReportHandler(parts, attendance)
    node.hooks.observe(handler.observe)
    node.inbox.sessions.on_answer(lambda *_: attendance.note_sign())
    node.callers.on_person = lambda verb: attendance.note_sign() if verb in _AT_WORK else None
    parts.terminals.guard.on_key = attendance.note_key
    nursery.keep_running("the report", attendance.run)
    nursery.keep_running("the report", handler.run_looks)
    nursery.keep_running("the report", run_answers, node.channels.incoming(range(PURPOSE_REPORT, PURPOSE_REPORT + 1)), handler.answer)
    parts.verbs["report"] = handler.report
