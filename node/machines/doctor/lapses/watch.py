"""Keeps the record of the agents' lapses and obeyed denials, and one inbox item for each agent that has a lapse."""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import suppress
from functools import partial

import trio
from msgspec.structs import replace

from mesh.base.clock import shown_time
from mesh.base.crypto import digest
from mesh.base.errors import OurFault
from node.base.config.settings import Settings
from node.base.home.paths import Home
from node.base.messages.inbox import PROBLEM, SessionRequest
from node.base.wakeup import Wakeup
from node.hooks.event import HookEvent
from node.inbox.items.call_text import CallText
from node.inbox.items.item import hint_lines, make_item
from node.inbox.items.open_items import OpenItem, OpenItems
from node.machines.doctor.lapses.denials import Denials, outcome_of
from node.machines.doctor.lapses.record import (
    AgentRecord,
    Kind,
    Lapse,
    Records,
    describe,
    dismissed,
    likely_causes,
    open_records,
    with_lapse,
    worst,
)
from node.machines.doctor.lapses.version import find_version
from node.sessions.status.summary import NO_PROJECT
from node.sessions.watcher import Watcher

LOOK_S = 1.0
"""Pause between two looks while a fresh denial has no result, or while an item finds no room."""
FRESH_MS = 30_000
"""Age up to which a denial is fresh; after it, only a change of the sessions brings a look."""
_ACTIONS = {"unguarded": "ran unguarded", "disobeyed": "ran a denied call"}
_TEXTS = {
    "unguarded": "A tool call ran without HiveMesh's hook at {}: no rule or limit was checked, and undo has no copy.",
    "disobeyed": "The agent ran a tool call that HiveMesh had denied, at {}. A mod or this version may ignore rules.",
}
_LATER = "`hivemesh status` counts further such sessions of this agent."


class LapseWatch:
    """Follows the denials and the unguarded sessions of this machine."""

    def __init__(self, home: Home, watcher: Watcher, items: OpenItems, settings: Callable[[], Settings]) -> None:
        self._watcher = watcher
        self._items = items
        self._settings = settings
        self._file = open_records(home)
        self._records: Records = dict(self._file.state)
        self._denials = Denials()
        self._shown: Records = {}
        self._open: dict[str, tuple[tuple[Kind, str], OpenItem]] = {}
        self._obeyed: dict[str, HookEvent] = {}
        self._version_of: dict[str, str] = {}  # By agent, the session whose version is in its record.
        self._due = Wakeup()
        self._obeyed_due = Wakeup()

    def warnings(self) -> list[str]:
        """Return a warning for each agent that has a lapse."""
        warnings = []
        for agent, record in self._shown.items():
            way = f"hivemesh deny {self._open[agent][1].short_id}" if agent in self._open else "hivemesh inbox"
            warnings.append(f"{describe(agent, record.lapses)}; to dismiss this: {way}")
        return warnings

    def observe(self, event: HookEvent) -> None:
        """Take a hook event."""
        if denial := self._denials.observe(event):
            self._add_disobeyed(denial)
        if denial or self._denials.pending:
            self._due.set()

    async def run(self) -> None:
        """Look at each change of the sessions, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run_looking)
            nursery.start_soon(self._run_noting_obeyed)
            await self._due.follow(self._watcher.changes())

    async def _run_looking(self) -> None:
        while True:
            self._judge_denials()
            suspects = self._add_unguarded()
            for agent, record in self._records.items():
                lapses = tuple(lapse for lapse in record.lapses if not self._was_restarted(agent, lapse))
                self._records[agent] = replace(record, lapses=lapses)
            # On a full disk the item is shown all the same, and the next look stores it.
            with suppress(OurFault):
                await self._file.change(lambda _: dict(self._records), if_changed=True)
            self._show(suspects)
            now_ms = self._items.now_ms()
            is_awaited = any(now_ms - denial.at_ms < FRESH_MS for denial in self._denials.pending.values())
            is_unsettled = is_awaited or suspects or self._shown.keys() != self._open.keys()
            await self._due.wait(LOOK_S if is_unsettled else math.inf)

    async def _run_noting_obeyed(self) -> None:
        """Apart from the looks, because an agent may take seconds to tell its version."""
        while True:
            while self._obeyed:
                agent, denial = self._obeyed.popitem()
                version = self._record(agent).obeyed_version
                if self._version_of.get(agent) != denial.session or not version:
                    version = await find_version(agent, denial.transcript, self._settings().programs[agent])
                    self._version_of[agent] = denial.session
                self._records[agent] = replace(self._record(agent), obeyed_ms=denial.at_ms, obeyed_version=version)
                self._due.set()
            await self._obeyed_due.wait()

    def _record(self, agent: str) -> AgentRecord:
        return self._records.get(agent, AgentRecord())

    def _add(self, agent: str, lapse: Lapse) -> None:
        self._records[agent] = with_lapse(self._record(agent), lapse, self._items.now_ms())

    def _was_restarted(self, agent: str, lapse: Lapse) -> bool:
        evidence = self._watcher.evidence(agent, lapse.session)
        return lapse.needs_restart and evidence is not None and evidence.started_ms > lapse.at_ms

    def _add_disobeyed(self, denial: HookEvent) -> None:
        projects = (state.body.project for state in self._watcher.listed() if state.body.session == denial.session)
        project = next(projects, NO_PROJECT)
        self._add(denial.agent, Lapse("disobeyed", denial.session, denial.at_ms, project, denial.cwd))

    def _judge_denials(self) -> None:
        for key, denial in list(self._denials.pending.items()):
            outcome = outcome_of(denial, self._watcher.finished_calls(denial.agent, denial.session))
            if outcome == "ran":
                self._add_disobeyed(denial)
            elif outcome == "obeyed":
                self._obeyed[denial.agent] = denial
                self._obeyed_due.set()
            if outcome != "unknown":
                del self._denials.pending[key]

    def _add_unguarded(self) -> list[tuple[str, Lapse]]:
        """Record the sessions in which a call has ended without its hook.

        Returns:
            Those in which such a call still runs. Its hook may only be slow, so they are shown but not stored.
        """
        suspects = []
        for state in self._watcher.listed():
            body = state.body
            if "unguarded" not in body.health or not (missed := self._watcher.missed_call(body.agent, body.session)):
                continue
            if missed.is_restored:  # The record has it, or it was dismissed.
                continue
            was_open = body.no_hooks == "setup"
            lapse = Lapse("unguarded", body.session, missed.at_ms, body.project, body.cwd or "", was_open)
            if missed.call_id or body.status == "ended":
                self._add(body.agent, lapse)
            else:
                suspects.append((body.agent, lapse))
        return suspects

    def _show(self, suspects: list[tuple[str, Lapse]]) -> None:
        """Bring the items in step. One stays as it is when lapses are added, so that it notifies only once."""
        records = dict(self._records)
        for agent, lapse in suspects:
            records[agent] = with_lapse(records.get(agent, AgentRecord()), lapse, self._items.now_ms())
        self._shown = {agent: record for agent, record in records.items() if record.lapses}
        wanted = {agent: worst(record.lapses) for agent, record in self._shown.items()}
        for agent, (subject, item) in list(self._open.items()):
            is_current = agent in wanted and subject == (wanted[agent].kind, wanted[agent].session)
            if not is_current and not item.settling:
                self._items.expire(item, "withdrawn")
            if item.closed.is_set():
                del self._open[agent]
        for agent in wanted.keys() - self._open.keys():
            lapse = wanted[agent]
            item = self._make_item(agent, lapse)
            if self._items.add(item):
                self._open[agent] = (lapse.kind, lapse.session), item

    def _make_item(self, agent: str, lapse: Lapse) -> OpenItem:
        sentences = [_TEXTS[lapse.kind].format(shown_time(lapse.at_ms))]
        action = _ACTIONS[lapse.kind]
        if lapse.needs_restart:
            action = "needs a restart"
            sentences.insert(0, "Restart this session: it was open during the setup, so it has no hooks.")
        elif lapse.kind == "unguarded":
            sentences.append(f"Likely causes: {likely_causes(agent)}.")
        text = CallText(action, "text", " ".join(sentences) + f"\n{_LATER}")
        project = "" if lapse.project == NO_PROJECT else lapse.project
        request = SessionRequest(PROBLEM, agent, project, lapse.folder, hint_lines=hint_lines(text.text, [_LATER]))
        # The id follows from the lapse, so that it outlives a restart.
        subject = f"{agent} {lapse.kind} {lapse.session} {self._record(agent).dismissed_ms}"
        nonce = digest(subject.encode(), size=48, person=b"hivemesh-lapse")
        item = make_item(PROBLEM, lapse.session, text, request, nonce=nonce, now_ms=lapse.at_ms)
        return OpenItem(item, (agent, lapse.session), dismiss=partial(self._dismiss, agent))

    async def _dismiss(self, agent: str) -> None:
        """Store the dismissal of an agent's item; after ``OurFault`` the item stays."""
        running = [
            state.body.session
            for state in self._watcher.listed()
            if state.body.agent == agent
            and "unguarded" in state.body.health
            and not state.body.guarded_again
            and state.body.status != "ended"
        ]
        before = self._record(agent)
        self._records[agent] = dismissed(before, running, self._items.now_ms())
        try:
            await self._file.change(lambda _: dict(self._records))
        except OurFault:
            self._records[agent] = before
            raise
        finally:
            self._due.set()
        self._shown.pop(agent, None)
