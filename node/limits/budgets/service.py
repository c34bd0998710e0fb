"""Keeps the limits: counts before each call, holds tasks at their start, and keeps the hooks' files, notices and inbox
current.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError
from mesh.base.recent import put_newest
from mesh.base.throttle import throttle
from node.base.agents.extras import QUOTAS
from node.base.agents.formats import sessions_of
from node.base.agents.registry import names_with
from node.base.config.project_names import names_of
from node.base.wakeup import Wakeup
from node.hooks.event import HookEvent, HookReply
from node.hooks.gate.pauses import LIMITS
from node.limits.budgets.act_on_sessions import Acts
from node.limits.budgets.limit_lines import (
    NEAR_PCT,
    NO_COUNT,
    REPOSITORY_LINES_MAX,
    Line,
    Standing,
    Subject,
    limit_line,
    named_lines_untrusted,
)
from node.limits.budgets.meter import Meter
from node.limits.budgets.overspending import Overspending
from node.limits.budgets.polling import Polling
from node.limits.budgets.questions import Questions, described
from node.limits.budgets.sandboxes import Sandboxes, subject_of
from node.limits.budgets.stopped_turns import StoppedTurns
from node.limits.budgets.stored_state import Memory
from node.limits.pauses import store_brakes
from node.limits.spend.ledger import FleetLedger
from node.sessions.status.summary import HEALTH_MAX, SessionState
from node.sessions.watcher import Watcher
from node.tasks.state.task import Task

CALLERS_MAX = 200
"""Sessions whose last count is kept; an older one is counted again at its next call, and asks if the node is down."""
FIRST_COUNT_S = 1.5
"""Seconds that a call waits for the first lines of its session's transcript."""
TASK_PERIOD_S = 0.25
"""Seconds between two counts while a task runs under a limit; each of its calls waits for the next."""
PERIOD_S = 30.0
"""Seconds between two looks without any news, for the end of a period."""
STAMP_MS = 5_000
"""Step of the time in the hooks' file, so that not every look writes it."""
RETRY_S = 2.0
"""Seconds between two tries to give a sandbox the present rules."""
PAUSE_S = 0.05
"""Least time between two looks."""


@dataclass(frozen=True, slots=True)
class _Caller:
    """A session at its last call: the lines in force there, its transcript's size, and why it is not counted."""

    subject: Subject
    lines: tuple[Line, ...]
    size: int
    doubt: str


@dataclass(slots=True)
class Budgets:
    """The limits of this machine.

    Attributes:
        look_at_queue: Has the waiting tasks judged again.
        job_projects: Lists the projects of unfinished jobs, which a limit may hold while none of their tasks exists.
        trouble: Reason why a hook's file is not current, or empty.
    """

    gate_dir: str
    ledger: FleetLedger
    watcher: Watcher
    meter: Meter
    memory: Memory
    sandboxes: Sandboxes
    acts: Acts
    questions: Questions
    overspending: Overspending
    look_at_queue: Callable[[], None]
    stopped: StoppedTurns
    job_projects: Callable[[], set[str]] = set
    trouble: str = ""
    has_looked: trio.Event = field(default_factory=trio.Event)
    _own: list[Line] = field(default_factory=list)
    _compiled: list[dict[str, Any]] = field(default_factory=list)
    _callers: dict[tuple[str, str], _Caller] = field(default_factory=dict)
    _stored: dict[str, Any] | None = None
    _held: dict[str, Standing] = field(default_factory=dict)
    _polling: Polling = field(default_factory=Polling)
    _halted: dict[tuple[str, str], str] = field(default_factory=dict)
    _changed: Wakeup = field(default_factory=Wakeup)

    @property
    def is_used(self) -> bool:
        """True if any limit is known."""
        return bool(self._own or self._callers)

    def use(self, rules: Sequence[str]) -> None:
        """Keep the limits among the valid lines of the setting ``rules`` from now on."""
        found = [(number, line) for number, text in enumerate(rules, 1) if (line := limit_line(text))]
        gone = {line.text for line in self._own} - {line.text for _, line in found}
        self._own = [line for _, line in found]
        self._compiled = [
            {"id": f"rule {number}", "action": "limit", "text": line.text, **line.pairs} for number, line in found
        ]
        kept = (
            (key, one, tuple(line for line in one.lines if line.text not in gone)) for key, one in self._callers.items()
        )
        self._callers = {key: replace(one, lines=lines) for key, one, lines in kept if lines}
        self.wake()

    def wake(self) -> None:
        """Have the limits looked at."""
        self._changed.set()

    def copy_pauses(self) -> None:
        """Pass a change of the pauses on to the sandboxes at once; the next look repeats it, and names a failure."""
        with suppress(MeshError):
            self.sandboxes.copy_pauses()
        self.wake()

    async def count(self, event: HookEvent) -> HookReply:
        """Count what the transcripts have now, and answer the hook with its session's reached limits."""
        given, key = event.tool_input, (event.agent, event.session)
        lines, project, size = (
            named_lines_untrusted(given.get("lines"), self._own),
            given.get("project"),
            given.get("size"),
        )
        subject = Subject(*key, project[:66] if isinstance(project, str) else None)
        doubt = await self._catch_up_with(event)
        caller = _Caller(subject, lines, size if isinstance(size, int) else -1, doubt)
        put_newest(self._callers, key, caller, CALLERS_MAX)
        self.meter.begin()
        held = _holding(self.meter.standings(caller.lines, subject, doubt=doubt))
        denying = [limit for limit in held if limit.is_reached and limit.line.then != "ask"]
        if denying:
            self.stopped.add(key, denying, read_clock().wall_ms, is_certain=True)
        self.questions.ask_again(held)
        self.wake()
        return HookReply(
            "deny" if held else "allow",
            tool_input={"reached": [one.for_hook() for one in held], "lines": [line.text for line in lines]},
        )

    def observe(self, event: HookEvent) -> None:
        """Take a hook's event."""
        self.stopped.observe(event, self._halted)

    async def _catch_up_with(self, event: HookEvent) -> str:
        """Bring the ledger up to a session's transcript; returns the reason why the session is not counted, or an empty
        text.
        """
        known, until_s = self._callers.get((event.agent, event.session)), trio.current_time() + FIRST_COUNT_S
        while True:
            await self.ledger.catch_up()
            if event.agent not in names_with("sessions"):
                return ""  # It is never counted, so asking before each call would protect nothing.
            key = event.agent, event.session
            if self.watcher.has_transcript(*key) or (not event.transcript and self.ledger.is_counted_in_sandbox(*key)):
                return ""
            if known is not None or trio.current_time() >= until_s:
                return NO_COUNT
            await trio.sleep(PAUSE_S)

    def why_wait(self, task: Task) -> tuple[str, str]:
        """Return the reason why an agent's task must not start, and the line; both are empty if it may."""
        if not self._own or task.spec.agent is None:
            return "", ""
        self.meter.begin()
        held = _holding(self.meter.standings(self._own, subject_of(task)))
        if held and held[0].key not in self._held:
            self.wake()
        return next(
            (("a limit is reached" if one.is_reached else "a limit cannot be checked", one.line.text) for one in held),
            ("", ""),
        )

    def cause_of(self, task: Task) -> bytes:
        """Return the cause of the inbox item whose limit has paused a task together with other agents; else nothing."""
        if self._own:
            self.meter.begin()
        for one in self.meter.standings(self._own, subject_of(task)):
            if one.is_reached and one.line.then == "pause" and "session" not in one.scope:
                return self.questions.cause(one)
        return b""

    def reached_limit(self, project: str) -> str:
        """Return the line of a reached limit that all agents of a project share, or an empty text."""
        self.meter.begin()
        reached = self._reached_in(project)
        if reached and reached[0].key not in self._held:
            self.wake()
        return reached[0].line.text if reached else ""

    def holds(self, line: str) -> bool:
        """Tell whether a line held anything back at the last look."""
        return any(standing.line.text == line for standing in self._held.values())

    def _reached_in(self, project: str) -> list[Standing]:
        lines = [line for line in self._own if line.measure != "quota" and line.per in ("day", "week", "project")]
        standings = self.meter.standings(lines, Subject("", "", project, task=True))
        return [standing for standing in standings if standing.is_reached]

    def session_left_usd(self, agent: str, session: str) -> float | None:
        """Return the money that a session's own limits leave to it; None without such a line."""
        subject, lines, _ = self._subject(agent, session)
        if lines := [line for line in lines if line.measure == "usd" and line.per == "session"]:
            self.meter.begin()
        return min(
            (max(0, one.bound - (one.used or 0)) / 1e6 for one in self.meter.standings(lines, subject)), default=None
        )

    def veto(self, agent: str, session: str) -> str:
        """Return the reason why a session must not be replaced by a new one, which would have a new count."""
        if self.acts.pauses.of(agent, session):
            return "it is paused"
        self.meter.begin()
        subject, lines, doubt = self._subject(agent, session)
        return next((f"its limit {one.why}" for one in _holding(self.meter.standings(lines, subject, doubt=doubt))), "")

    def _subject(self, agent: str, session: str) -> tuple[Subject, Sequence[Line], str | None]:
        known = (one for one in self._subjects() if one[0][:2] == (agent, session))
        return next(known, (Subject(agent, session, None), self._own, None))

    def _subjects(self) -> list[tuple[Subject, Sequence[Line], str | None]]:
        """List the sessions that made a call, the latest first, and those that run, each with its lines and
        its doubt.
        """
        listed = {state.body.key: state for state in self.watcher.listed()}
        callers = [one for key, one in reversed(self._callers.items()) if key in listed or one.doubt]
        found: list[tuple[Subject, Sequence[Line], str | None]]
        found = [
            (one.subject, list({line.text: line for line in (*self._own, *one.lines)}.values()), one.doubt)
            for one in callers
        ]
        running = (
            state
            for key, state in listed.items()
            if state.alive and key not in self._callers and key[0] in names_with("hook")
        )
        return found + [
            (Subject(state.body.agent, state.body.session, state.body.project), self._own, None) for state in running
        ]

    def _general(self) -> list[Standing]:
        """Measure the own lines that have a count without any session."""
        found = []
        for line in self._own:
            if line.measure == "quota":
                found += [
                    self.meter.standing(line, Subject(agent, "", None))
                    for agent in QUOTAS
                    if line.pairs.get("agent", agent) == agent
                ]
            elif line.per in ("day", "week") or (line.per == "project" and "project" in line.pairs):
                found.append(self.meter.standing(line, Subject("", "", None)))
        return [one for one in found if one.used is not None]

    def listed(self, project: str | None) -> list[dict[str, object]]:
        """Return the ``limits`` of ``spend``: each line with its fullest count; for an agent only those of
        its project.
        """
        self.meter.begin()
        subjects = [
            *self._subjects(),
            *((subject_of(task), self._task_lines(task), None) for task in self.sandboxes.tasks()),
        ]
        found = [
            one
            for subject, lines, _ in subjects
            if project in (None, subject.project)
            for one in self.meter.standings(lines, subject)
        ]
        fullest = {
            line.text: Standing(line, {}, "", None if line.measure == "quota" else 0, line.amount) for line in self._own
        }
        fullest |= {
            one.line.text: one
            for one in sorted([*self._general(), *found], key=lambda one: (one.used or 0) / one.bound)
        }
        return [self._json(one) for one in fullest.values() if project is None or _is_of_project(one.line, project)]

    def _json(self, one: Standing) -> dict[str, object]:
        is_usd, bound = one.line.measure == "usd", one.line.amount if one.line.measure == "quota" else one.bound
        return {
            "rule": one.line.text,
            "used_usd": (one.used or 0) / 1e6 if is_usd else None,
            "limit_usd": bound / 1e6 if is_usd else None,
            "used_pct": None if one.used is None else 100 * one.used // bound,
            "eta_s": self.meter.eta_s(one) if one.key else None,
            "unheard": list(one.unheard),
            "scope": one.scope,
            "unchecked": one.doubt or None,
        }

    def warnings(self) -> tuple[str, ...]:
        """Name the files that are not current."""
        outdated = [f"{id_[:12]} keeps its earlier rules: {why}" for id_, why in self.sandboxes.outdated.items()]
        return (*filter(None, [self.trouble]), *outdated)

    def holding(self) -> list[str]:
        """Name the first limits that hold anything back."""
        held = list(self._held.values())[:3]
        return [f"the limit `{one.line.text}` of {described(one.scope)} {one.why}" for one in held]

    async def run(self) -> None:
        """Look at the limits whenever something has changed, until cancelled; without any limit it only waits."""
        while True:
            self._changed.clear()
            counted, wait_s = self.ledger.changed(), PERIOD_S
            try:
                wait_s = await self._look()
                await self.stopped.save()
                self.trouble = ""
            except MeshError as error:
                self.trouble = f"the limits of the agents' hooks are not current: {error.message}"
            except OSError as error:
                self.trouble = f"the limits of the agents' hooks are not current: {error.strerror}"
            await self._follow_halted()  # After the look, whose file tells the agent's window why.
            self.has_looked.set()
            await throttle(PAUSE_S)
            with trio.move_on_after(wait_s):
                async with trio.open_nursery() as nursery:
                    if self.is_used:
                        nursery.start_soon(_relay, counted, self._changed)
                    await self._changed.wait()
                    nursery.cancel_scope.cancel()

    async def _follow_halted(self) -> None:
        """Have the turns of the sessions over a limit ended, and watch what they and the paused ones still spend."""
        self.acts.turns.take_limited(self._halted)
        halted = self.acts.turns.halted()
        running = [state.body for state in self.watcher.listed() if state.alive] if halted else []
        await self.overspending.update(body for body in running if body.key in halted)

    def _task_lines(self, task: Task) -> list[Line]:
        return [*self._own, *filter(None, map(limit_line, self.sandboxes.tree_limits(task)[:REPOSITORY_LINES_MAX]))]

    async def _look(self) -> float:
        """Bring everything up to date; returns the seconds until the next look."""
        if self.sandboxes.outdated:
            self.sandboxes.copy_rules()
        at_ms, running = read_clock().wall_ms, self.sandboxes.tasks()
        tasks = [
            task for task in running if self._own or self.sandboxes.tree_limits(task) or self.sandboxes.has_count(task)
        ]
        if is_polled := any(map(self._task_lines, tasks)):
            await self.ledger.catch_up()
        self.meter.begin()
        found = [
            (subject, one)
            for subject, lines, doubt in self._subjects()
            for one in self.meter.standings(lines, subject, doubt=doubt)
        ]
        found = [
            (subject, one) for subject, one in found if not one.doubt or one.is_reached or subject[:2] in self._callers
        ]
        self._mark_halted(found)
        general = self._general()
        of_sessions = [*general, *(one for _, one in found)]
        of_tasks = {task.text_id: self._of_task(task) for task in tasks}
        found += [
            (subject_of(task), one)
            for task in tasks
            for one in of_tasks[task.text_id]
            if one.doubt != NO_COUNT or self.sandboxes.is_asking(task)
        ]
        found += [
            (subject_of(task), one)
            for task in (self.sandboxes.waiting() if self._own else ())
            for one in self.meter.standings(self._own, subject_of(task))
        ]
        for project in self.job_projects():
            found += [(Subject("", "", project), standing) for standing in self._reached_in(project)]
        found += [(Subject("", "", None), one) for one in general if one.is_near]
        held = [(subject, one) for subject, one in found if one.is_reached or one.doubt]
        before, self._held = self._held, {one.key: one for _, one in held}
        if before.keys() != self._held.keys():
            self.look_at_queue()
        for subject, one in found:
            await self._react(subject, one, running)
        self._end_polling(tasks, of_tasks)
        await self.memory.save()
        listed = [Subject(state.body.agent, state.body.session, state.body.project) for state in self.watcher.listed()]
        await self.questions.update(held, [*listed, *map(subject_of, running)], self._own)
        for task in tasks:
            self._write_task(task, of_tasks[task.text_id], at_ms)
        self.sandboxes.copy_pauses()
        self._write(of_sessions)
        self.sandboxes.copy_reached(
            lambda subject: [one.for_hook() for one in self.meter.standings(self._own, subject) if one.is_reached]
        )
        if is_polled:
            return TASK_PERIOD_S - PAUSE_S
        if self.sandboxes.outdated:
            return RETRY_S
        return PERIOD_S if self.is_used else math.inf

    def _end_polling(self, tasks: list[Task], standings: dict[str, list[Standing]]) -> None:
        waiting = {
            task.text_id: (subject_of(task), one.line)
            for task in tasks
            for one in standings[task.text_id]
            if one.is_reached
            and one.line.then == "pause"
            and sessions_of(subject_of(task).agent).polls_during_hooks
            and self.sandboxes.is_asking(task)
        }
        tokens = {id_: self.meter.own_use(subject).tokens for id_, (subject, _) in waiting.items()}
        for id_ in self._polling.overdue(tokens):
            self.acts.nursery.start_soon(self._end, *waiting[id_])

    def _mark_halted(self, found: list[tuple[Subject, Standing]]) -> None:
        reached = [(subject[:2], one.line.then) for subject, one in found if one.is_reached]
        halted = {key: "paused" for key, then in reached if then == "pause"}
        halted |= {key: "stopped" for key, then in reached if then in ("stop", "end")}
        for subject, limit in found:
            if limit.is_reached and limit.line.then != "ask":
                key = subject[:2]
                has_goal = self.acts.turns.has_paused_goal(key)
                is_cut = has_goal or (key not in self._halted and self._will_interrupt(key))
                if is_cut and self.stopped.of(key) is None:
                    self.stopped.add(key, [limit], read_clock().wall_ms, is_certain=has_goal)
                self.stopped.hold(key, limit)
        if halted != self._halted:
            self._halted = halted
            self.watcher.announce()

    def _will_interrupt(self, key: tuple[str, str]) -> bool:
        is_in_turn = any(session.key == key and session.in_turn for session in self.watcher.running())
        return is_in_turn and self.acts.turns.can_interrupt(*key)

    def with_halt(self, state: SessionState) -> SessionState:
        """Mark a session whose turn a limit has cut short, and a running one whose calls it denies."""
        key = state.body.key
        if state.body.turn_status in ("your_turn", "ended") and self.stopped.of(key):
            state = replace(state, body=replace(state.body, cut_short=state.body.cut_short or "limit"))
        word = self._halted.get(key)
        if word is None or not state.alive:
            return state
        return replace(state, body=replace(state.body, health=(word, "at_limit", *state.body.health)[:HEALTH_MAX]))

    def _of_task(self, task: Task) -> list[Standing]:
        subject = subject_of(task)
        # Such an agent writes its first count only after the call that would wait for it.
        is_early = sessions_of(subject.agent).counts_after_calls and self.ledger.is_in_first_reply(task.key)
        doubt = "" if is_early or self.meter.own_use(subject).tokens else NO_COUNT
        return self.meter.standings(self._task_lines(task), subject, doubt=doubt)

    def _write_task(self, task: Task, standings: list[Standing], at_ms: int) -> None:
        held = _holding(standings)
        fields = {
            "lines": self._compiled,  # For the hook of a task that 0.3.0 started before an update.
            "counted": [line.text for line in self._task_lines(task)],
            "reached": [one.for_hook() for one in held],
        }
        self.sandboxes.write_count(
            task, {**fields, "at_ms": at_ms, "awaits_count": any(one.doubt == NO_COUNT for one in held)}
        )

    def _write(self, standings: list[Standing]) -> None:
        reached = list({(one.key, one.line.text): one.for_hook() for one in _holding(standings)}.values())
        counted = {
            " ".join(key): {"size": one.size, "lines": [line.text for line in one.lines]}
            for key, one in self._callers.items()
            if not one.doubt
        }
        far = (one for one in standings if one.used is not None and not (one.is_near or one.doubt))
        spare = {(one.key, one.line.text): {"rule": one.line.text, "scope": one.scope} for one in far}
        fields = {
            "reached": reached,
            "counted": counted,
            "until_ms": self.ledger.bounds_ms("day")[1],
            "spare": list(spare.values()),
            "spare_ms": read_clock().wall_ms // STAMP_MS * STAMP_MS,
        }
        fields = fields if self.is_used else {}
        if fields != self._stored:
            store_brakes(self.gate_dir, LIMITS, fields, durable=False)
            self._stored = fields

    async def _react(self, subject: Subject, one: Standing, running: list[Task]) -> None:
        """Send the notice of a limit once for each bound, and end what it ends."""
        event = "limit.reached" if one.is_reached else "limit.near"
        if one.is_near and await self.memory.is_news(f"{one.key}{one.bound} {event}"):
            reason = (
                f"The limit of {described(one.scope)} is {'reached' if one.is_reached else f'over {NEAR_PCT} %'}: "
                f"{one.amounts}"
            )
            about = {
                "project": subject.project if "session" in one.scope else one.line.pairs.get("project"),
                **one.scope,
            }
            self.acts.journal.record(event, rule=one.line.text, reason=reason, then=one.line.then, **about)
            self.acts.announce(event, reason)
        if subject.task:
            ends = one.line.then in ("stop", "end") and any(task.text_id == subject.session for task in running)
        else:
            ends = one.line.then == "end" and any(
                state.alive and state.body.session == subject.session for state in self.watcher.listed()
            )
        if ends and one.is_reached and await self.memory.is_news(f"{one.key}{one.bound} end {subject.session}"):
            self.acts.nursery.start_soon(self._end, subject, one.line)

    async def _end(self, subject: Subject, line: Line) -> None:
        name = described({"agent": subject.agent, "session": subject.session})
        self.acts.announce("session.end", f"At its limit, {name} was {await self.acts.end(subject, line.text)}")


def _is_of_project(line: Line, project: str) -> bool:
    """Return whether a line binds a project, and counts no other."""
    return line.pairs["project"] in names_of(project) if "project" in line.pairs else line.per not in ("day", "week")


def _holding(standings: Sequence[Standing]) -> list[Standing]:
    return [one for one in standings if one.is_reached or one.doubt]


async def _relay(source: trio.Event, target: Wakeup) -> None:
    await source.wait()
    target.set()
