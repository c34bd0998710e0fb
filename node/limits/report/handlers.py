"""Handler of ``fleet report``, and the signs of the user's presence."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain
from typing import Any

import trio

from hive.redaction.redact import redact
from mesh.base.clock import rfc3339
from mesh.base.codec import Struct
from mesh.base.names import base32
from mesh.base.ports import Incoming, Member
from mesh.records.kinds import LAST_LOOK
from node.base import replies
from node.base.agents.transcript import Kind, one_line
from node.base.features import Node
from node.base.messages.report import (
    ITEMS_MAX,
    NUMBER_MAX,
    REPORT_MESSAGES,
    TEXT_BYTES_MAX,
    Attendance,
    ReportEnd,
    ReportItem,
    ReportRequest,
)
from node.base.operations.call import Call
from node.base.peers.asking import Answers, ask_all
from node.base.peers.channels import Conversation
from node.base.peers.rights import is_trusted
from node.base.peers.serving import request_of
from node.hooks.event import HookEvent
from node.hooks.protocol import USER_PROMPT
from node.inbox.feature import INBOX
from node.limits.budgets.feature import BUDGETS
from node.limits.checkpoints.checkpoint import persons_words
from node.limits.report import absence
from node.limits.report.attendance_file import AttendanceFile
from node.limits.report.items import EVENTS, ItemSources, items_of
from node.limits.report.remote import ask_machine
from node.limits.report.view import done_and_stopped
from node.limits.spend.feature import SPEND
from node.sessions.feature import FLEET, WATCHER
from node.sessions.status.status_rules import is_mid_turn
from node.tasks.feature import TASKS
from node.tasks.state.task import REQUESTED, Task
from node.terminals.feature import COPIES, TERMINALS
from node.terminals.terminal import Terminal

ANSWER_S = 5.0
"""Time in which the other machines must answer each of the two requests of a report; the rest is named as unheard."""
ON_RETURN_S = 1.5
"""The same for the report that nobody asked for, which delays another command."""
LAG_MS = 60_000
"""Time by which the journal's row of a turn's end may be older than the wait of its copy."""
ROWS_MAX = 2_000
"""Rows of one event that are read for a report, the newest."""


@dataclass(frozen=True, slots=True)
class ReportHandler:
    """Makes the report of the fleet, and this machine's part of it."""

    node: Node
    attendance: AttendanceFile

    async def report(self, call: Call) -> object:
        """Report since ``since_ms``, or since the user left; with ``on_return`` only an absence that no report has told
        of, else null.
        """
        node, since_ms, on_return = (
            self.node,
            call.optional_integer("since_ms", low=0, high=NUMBER_MAX),
            call.flag("on_return"),
        )
        others, now_ms = [one for one in node.replica.members() if one.is_in_fleet], node.replica.now_ms()
        known = self.attendance.known
        if since_ms is None:
            if not on_return or absence.unreported_since_ms(known, now_ms) is not None:
                answers = await self._ask_all(others, ReportRequest(None), on_return=on_return)
                heard = (one for _, answer in answers.got for one in answer if isinstance(one, Attendance))
                known = self.attendance.known = absence.joined([self.attendance.known, *heard], now_ms)
            if on_return and absence.unreported_since_ms(known, now_ms) is None:
                self.attendance.note_sign()
                return None
            known = absence.reported(known, now_ms)
            since_ms = absence.start_ms(known, now_ms)
        found = await self._gather(call, others, ReportRequest(since_ms, known), on_return=on_return)
        self.attendance.note_sign()
        await self.attendance.flush()
        return {"from": rfc3339(since_ms), "to": rfc3339(now_ms), **found}

    async def _ask_all(self, others: list[Member], request: ReportRequest, *, on_return: bool) -> Answers[list[Struct]]:
        return await ask_all(
            others,
            partial(ask_machine, self.node.channels, request),
            wait_s=ON_RETURN_S if on_return else ANSWER_S,
            wait_for_links=not on_return,
        )

    async def _gather(
        self, call: Call, others: list[Member], request: ReportRequest, *, on_return: bool
    ) -> dict[str, Any]:
        node = self.node
        own, answers = await self.answer(request), await self._ask_all(others, request, on_return=on_return)
        heard = {member.node: answer for member, answer in ((node.replica.me, own), *answers.got)}
        reasons = {one.member.node: one.sentence("it") for one in answers.missing}
        items, checked, unheard, notes = [], [], [], []
        for machine in (node.replica.me, *others):
            if (answer := heard.get(machine.node)) is None:
                unheard.append(machine.name)
                notes.append(f"{machine.label} was not heard: {reasons[machine.node]}")
                continue
            checked.append(machine.name)
            items += [(machine, one) for one in answer if isinstance(one, ReportItem)]
            for end in (one for one in answer if isinstance(one, ReportEnd)):
                notes += (
                    [f"{machine.label} has {end.omitted} older items; see there: hivemesh self events"]
                    if end.omitted
                    else []
                )
                notes += [f"{machine.label}: {end.trouble}"] if end.trouble else []
        sessions = await node.handler(replies.FLEET)(Call("fleet", {"all": True, "own": True, "without_git": True}))
        unfinished = {session["session"] for session in sessions if session.get("cut_short")}
        copies = await node.get(COPIES).waiting()
        said = await self.said_in([copy for _, copy in copies])
        for sender, copy in copies:
            what = f"changes in the copy of {copy.name}"
            why = "they are unfinished" if copy.session in unfinished else ""
            item = ReportItem(copy.since_ms, what, why, copy.project, task=copy.id, can_apply=True)
            items.append((sender, replace(item, said=said.get(copy.session, ""))))
        used = node.get(SPEND).ledger.since(request.since_ms or 0)
        if used and (lacks := [*(f"{model} has no price" for model in used.unpriced), *filter(None, [used.trouble])]):
            notes.append(f"more may have been spent: {'; '.join(lacks)}")
        waits = await node.get(INBOX).handlers.inbox(call)
        # Codex ends its turn while a call waits for an answer.
        asking = {wait["session"] for wait in waits if wait["kind"] == "permission"}
        items = [(machine, item) for machine, item in items if item.why or item.session not in asking]
        return {
            "waits": waits,
            **done_and_stopped(items, sessions),
            "spent_usd": used.micro / 1_000_000 if used else None,
            "unpriced": sorted(used.unpriced) if used else [],
            "checked": checked,
            "unheard": unheard,
            "notes": [one_line(note, 2 * TEXT_BYTES_MAX) for note in notes],
            "node": base32(node.replica.me.node),
        }

    async def said_in(self, copies: Sequence[Terminal]) -> dict[str, str]:
        """Ask the machines of some copies for the end of each session's last message."""
        if not copies:
            return {}
        request = ReportRequest(max(0, min(copy.since_ms for copy in copies) - LAG_MS))
        holders = [member for member in self.node.replica.members() if any(copy.node == member.node for copy in copies)]
        answers = await self._ask_all(holders, request, on_return=True)
        heard = chain(await self.answer(request), *(answer for _, answer in answers.got))
        return {item.session: item.said for item in heard if isinstance(item, ReportItem) and item.session}

    async def serve(self, incoming: Incoming) -> None:
        """Answer another machine."""
        request = request_of(incoming, REPORT_MESSAGES, ReportRequest)
        answer = await self.answer(request)
        if not is_trusted(incoming.channel.peer, self.node.live.rights()):
            answer = [replace(item, said="") if isinstance(item, ReportItem) else item for item in answer]
        await Conversation(incoming.channel, REPORT_MESSAGES).send(*answer)

    async def answer(self, request: ReportRequest) -> list[Struct]:
        """Return this machine's attendance, or its items and their end."""
        if request.since_ms is None:
            return [self.attendance.known]
        if request.known is not None:
            self.attendance.known = absence.joined([self.attendance.known, request.known], self.node.replica.now_ms())
            await self.attendance.flush()
        journal, rows, troubles = self.node.journal, [], []
        await journal.flush()
        for event in EVENTS:
            rows += (found := journal.latest(event, since_ms=request.since_ms, limit=ROWS_MAX))
            troubles += [f"only the last {ROWS_MAX} events {event} were read"] if len(found) == ROWS_MAX else []
            await trio.lowlevel.checkpoint()
        listed = self.node.get(WATCHER).listed()
        sessions = {state.body.session: state.body for state in listed}
        said = {state.body.session: state.said for state in listed}
        tasks = self.node.get(TASKS)
        evidence = {id_: self.node.get(WATCHER).evidence(body.agent, id_) for id_, body in sessions.items()}
        planning = {id_ for id_, known in evidence.items() if known and known.seen.has_plan}
        holds = self.node.get(BUDGETS).holds
        seen = {id_: known.seen for id_, known in evidence.items() if known}
        in_turn = {id_ for id_ in seen if is_mid_turn(seen[id_]) or seen[id_].event == Kind.INTERRUPTED}
        sources = ItemSources(
            sessions, self._task, redact, tasks.machine_name, tasks.results.applied_in, planning, holds, in_turn, said
        )
        items = items_of(sorted(rows, key=lambda row: (not row.number, row.number, row.at_ms)), sources)
        return [
            *items[-ITEMS_MAX:],
            ReportEnd(
                max(0, len(items) - ITEMS_MAX), one_line("; ".join([*journal.warnings(), *troubles]), TEXT_BYTES_MAX)
            ),
        ]

    def _task(self, id_: str) -> Task | None:
        terminals = self.node.get(TERMINALS)
        found = terminals.context.store.find(id_) if id_ else []
        own = (
            task
            for task in found
            if task.key.side == REQUESTED
            or ((member := terminals.member(terminals.present_key(task.key.requester))) and member.mine)
        )
        return max(own, key=lambda task: (task.key.attempt, task.key.side == REQUESTED), default=None)

    def observe(self, event: HookEvent) -> None:
        """Take a prompt that a person typed for a sign of presence."""
        if is_persons_prompt(self.node, event):
            self.attendance.note_sign()

    async def run_looks(self) -> None:
        """Take each look at the fleet, on any machine, for a sign of presence, until cancelled."""
        with self.node.replica.changes({LAST_LOOK}) as changes:
            while True:
                if at_ms := self.node.get(FLEET).last_look.at_ms():
                    self.attendance.note_sign(at_ms)
                await changes.receive()


def is_persons_prompt(node: Node, event: HookEvent) -> bool:
    """Tell whether an event is a prompt that a person typed, and no program or agent."""
    if event.name != USER_PROMPT or event.interactive is False or event.subagent or not persons_words(event.text):
        return False
    return not any(
        one.by_agent and one.session in ("", event.session) for one in node.get(TERMINALS).local() if one.alive
    )
