"""Transfer of what sessions teach from ``sessions.db`` to the hive.

A decision is stored under the id of its tool call, whether the transcript, a hook or the inbox shows it, so it counts
once. The node's own answer is stored under that id as already transferred, so it never counts. A row leaves its queue
only after the hive has committed it.
"""

from __future__ import annotations

import logging
import time
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import cache, partial

import trio

from hive.knowledge.curator import Curator
from hive.observation.tracker import Tracker, TrackerState
from hive.redaction.redact import redact
from hive.unit import APPROVE, DENY, FAILURE, Context, Finding, Observation, Outcome, Verdict
from mesh.base.clock import Now
from mesh.base.db import Connection
from mesh.base.errors import MeshError
from node.base.agents.formats import sessions_of
from node.base.projects.languages import languages_of
from node.base.wakeup import Wakeup
from node.hooks.event import HookEvent
from node.hooks.protocol import PRE_TOOL_USE
from node.hooks.undo.undone_calls import UNDONE, read_undone
from node.hooks.unsaved import drop_notes
from node.learning.observe.dialogs import Dialogs, asks_about_claim, teaches, waited_for_count
from node.learning.observe.repositories import first_folders, repository_at
from node.sessions.transcripts import failures_and_corrections, store
from node.sessions.transcripts.failures_and_corrections import Origin, Stored
from node.sessions.transcripts.store import PromptDecision
from node.sessions.transcripts.stored_text import redacted_name, redacted_subject
from node.sessions.transcripts.workspace import read_place
from node.sessions.watcher import Watcher

DECISIONS_AT_ONCE = 200
OBSERVATIONS_AT_ONCE = 2_000
QUEUED_MAX = 2_000
"""Answers that wait for the disk; beyond it the oldest are dropped."""
RETRY_S = 10.0
"""Seconds until what could not be stored is tried again."""

_log = logging.getLogger(__name__)


class Observer:
    """Teaches the hive what this machine's sessions show, and tells listeners of answers and outcomes.

    Attributes:
        observed: Is set when new observations have been counted.
        gate_dir: Has the notes of the calls that a person has undone.
        task_repository: Returns the identity of a task's repository.
        note_clones: Gets pairs of identity and project name, in a thread.
        on_answer: Get each decision of a person, after the hive has stored it.
        on_outcome: Get agent, session, call id and outcome of recent calls; a bad outcome can follow ``ok``.
    """

    def __init__(self, curator: Curator, watcher: Watcher, clock: Callable[[], Now]) -> None:
        self._curator, self._watcher, self._database, self._clock = curator, watcher, watcher.database, clock
        self._dialogs = Dialogs(watcher.listed)
        self._queued: deque[tuple[PromptDecision, str]] = deque(maxlen=QUEUED_MAX)
        self.on_answer: list[Callable[[PromptDecision], None]] = []
        self.on_outcome: list[Callable[[str, str, str, Outcome], None]] = []
        self._transferring = trio.Lock()
        self._due, self.observed = Wakeup(), Wakeup()
        self._learned = 0
        self.gate_dir = ""
        self.task_repository: Callable[[str], str] = lambda _: ""
        self.note_clones: Callable[[list[tuple[str, str]]], object] = lambda _: None
        watcher.on_read.append(self._due.set)
        curator.on_forget.append(self._erase)

    def progress(self) -> dict[str, int] | None:
        """Return how many transcripts are read, while a long scan is under way."""
        read, total = self._watcher.progress or (0, 0)
        return {"read": read, "total": total} if total else None

    def observe(self, event: HookEvent) -> None:
        """Take a hook's event."""
        self._dialogs.observe(event)
        is_allowed = event.name == PRE_TOOL_USE and (event.decision or {}).get("verdict") == "allow"
        if is_allowed and event.call_id and sessions_of(event.agent).infers_answers:
            self.answered_automatically(event)  # If Codex asks, the hook answers without the node.
        elif event.name == PRE_TOOL_USE and event.call_id and asks_about_claim(event):
            self.answered_automatically(event)
        elif waited_for_count(event):
            for call_id in self._ids_of(event):
                self.answered_automatically(replace(event, call_id=call_id))

    def _ids_of(self, event: HookEvent) -> list[str]:
        """List the calls that an event may be about; after a restart, only the transcript has the id of a prompt."""
        evidence = self._watcher.evidence(event.agent, event.session)
        if event.call_id or evidence is None:
            return [event.call_id]
        transcripts = [evidence.seen, *(subagent.seen for subagent in evidence.subagents)]
        return [call.call_id for seen in transcripts for call in seen.open_calls if call.tool == event.tool] or [""]

    def answered(self, event: HookEvent, allowed: bool, words: str = "") -> None:
        """Take an answer that a person gave in the inbox."""
        if teaches(event):
            decision = self._dialogs.decision(event, APPROVE if allowed else DENY)
            self._queued.append((replace(decision, at_ms=self._clock().wall_ms), "" if allowed else words))
            self._due.set()

    def answered_automatically(self, event: HookEvent) -> None:
        """Take a call that the node answered, which Codex's transcript shows like a person's answer."""
        self._queued.append((self._dialogs.decision(event, ""), ""))
        self._due.set()

    async def add(self, rows: Sequence[Stored]) -> None:
        """Store sightings that come from no transcript."""
        await self._database.write(failures_and_corrections.put_observations, rows=rows)
        self._due.set()

    def has(self, source: bytes) -> bool:
        """Return whether a sighting is stored."""
        return self._database.read(failures_and_corrections.has_observation, source=source)

    async def learn(self, report: Callable[[dict[str, int] | None], Awaitable[None]] | None = None) -> int:
        """Read all that is new in the transcripts and store it in the hive; returns the number of new decisions.

        Args:
            report: Gets the progress between two passes.
        """
        before = self._learned
        while (await self._watcher.scan_once()).more:
            if report:
                await report(self.progress())
        while await self._transfer():
            continue
        return self._learned - before

    async def run(self) -> None:
        """Transfer whenever something was read or answered, until cancelled."""
        while True:
            try:
                if not await self._transfer():
                    await self._due.wait()
            except MeshError as error:
                _log.error("what sessions taught could not be stored: %s", error.message)
                await trio.sleep(RETRY_S)

    async def _erase(self, keys: frozenset[bytes]) -> None:
        await self._database.write(
            failures_and_corrections.erase_topics, topics={key: self._curator.unerased_topics.get(key) for key in keys}
        )
        await self._watcher.erase_deleted()

    async def _transfer(self) -> bool:
        """Transfer all decisions and some of the rest; returns whether there may be more."""
        async with self._transferring:
            outcomes = self._database.read(failures_and_corrections.outcomes_waiting, limit=DECISIONS_AT_ONCE)
            self._queued.extend((answer, "") for one in outcomes.values() if (answer := self._dialogs.answer(one)))
            await self._transfer_decisions()
            for one in outcomes.values():
                await self._pass_on(one.agent, one.session, one.call_id, one.outcome)
            await self._transfer_undone()
            if outcomes:
                await self._database.write(failures_and_corrections.take_outcomes, last=max(outcomes))
            # A scan reads the newest transcripts first, and sightings must be counted in the order of time.
            if settling := self._watcher.progress is None and self._database.read(failures_and_corrections.has_new):
                await self._transfer_observations()
            return settling or bool(outcomes)

    async def _pass_on(self, agent: str, session: str, call_id: str, outcome: Outcome) -> None:
        if outcome:
            source = store.source_id(agent, call_id)
            if self._database.read(store.has_decision, source=source):
                await self._curator.amend(source, outcome)
            for listener in self.on_outcome:
                listener(agent, session, call_id, outcome)

    async def _transfer_undone(self) -> None:
        if self.gate_dir and self._watcher.progress is None:  # Else the call's answer may still be unread.
            undone = read_undone(self.gate_dir)
            for call in filter(None, undone.values()):
                await self._pass_on(*call, "undone")
            drop_notes(self.gate_dir, UNDONE, undone)

    async def _transfer_decisions(self) -> None:
        while True:
            while self._queued:  # First, since an answer of the node cancels what the transcript says.
                first = self._queued[0]
                await self._database.write(partial(_put_answer, *await trio.to_thread.run_sync(_prepared, *first)))
                if self._queued[0] is first:
                    self._queued.popleft()
            if not (waiting := self._database.read(store.decisions_waiting, limit=DECISIONS_AT_ONCE)):
                return
            observations = await trio.to_thread.run_sync(_observations, waiting, self._clock().wall_ms)
            await trio.to_thread.run_sync(self.note_clones, [(one.repository, one.project) for one in observations])
            self._learned += await self._curator.observe(observations)
            await self._watcher.take_decisions(waiting)
            for decision in waiting:
                for listener in self.on_answer:
                    listener(decision)

    async def _transfer_observations(self) -> None:
        # For the writer's thread.
        settled = await self._database.write(failures_and_corrections.settle, limit=OBSERVATIONS_AT_ONCE)
        if settled.findings:
            await self._curator.count(await self._with_repositories(settled.findings))
        clean = []
        for key, _, run in settled.clean:
            if known := self._curator.view.lesson(key):
                head = (
                    store.source_id(run.session, key.hex()),
                    FAILURE,
                    run.project,
                    run.at_ms,
                    known.unit.tool,
                    known.unit.pattern,
                )
                clean.append(
                    Finding(
                        *head, positive=False, agent=run.agent, session=run.session, repository=known.unit.repository
                    )
                )
        if clean:
            await self._curator.count(clean)
        await self._database.write(failures_and_corrections.confirm, settled=settled)
        self.observed.set()

    async def _with_repositories(self, findings: list[Finding]) -> list[Finding]:
        folders = self._database.read(first_folders, sessions={(one.agent, one.session) for one in findings})
        of_tasks = {one.session: self.task_repository(one.session) for one in findings if one.agent == "task"}

        def find() -> list[Finding]:
            at = cache(repository_at)
            found = [
                replace(one, repository=of_tasks.get(one.session) or at(folders[one.agent, one.session], one.project))
                for one in findings
            ]
            self.note_clones([(one.repository, one.project) for one in found])
            return found

        return await trio.to_thread.run_sync(find)


def _prepared(decision: PromptDecision, words: str) -> tuple[PromptDecision, list[Stored]]:
    """Redact an answer, add its project and branch, and find a correction in its words. Blocks."""
    place, tracker = read_place(decision.cwd), Tracker(TrackerState(last_call=decision.call_id, refused=True))
    project, branch = place.project or "", redacted_name(place.branch or "", redact)
    if project:
        tracker.said(words, decision.at_ms)
    verdict = decision.verdict if project else ""
    subject = redacted_subject(decision.subject, redact) if verdict else ""
    seen = Origin(decision.agent, decision.session, project).stored(tracker.sightings)
    return replace(
        decision,
        project=project,
        branch=branch,
        tool=redacted_name(decision.tool, redact),
        subject=subject,
        verdict=verdict,
    ), seen


def _put_answer(decision: PromptDecision, seen: list[Stored], connection: Connection) -> None:
    store.put_decision(connection, decision)
    failures_and_corrections.put_observations(connection, seen)
    if not decision.verdict:
        store.take_decisions(connection, [decision.source_id], decision.at_ms)
    if not decision.call_id and sessions_of(decision.agent).infers_answers:
        store.put_decision(connection, replace(decision, source_id=store.unidentified(decision)))
        store.take_decisions(connection, [store.unidentified(decision)], decision.at_ms)


def _observations(decisions: list[PromptDecision], now_ms: int) -> list[Observation]:
    """Convert decisions to the hive's type. Blocks."""
    languages = {cwd: next(iter(languages_of(cwd)), "") for cwd in {one.cwd for one in decisions}}
    found, repository_of = [], cache(repository_at)
    for one in decisions:
        cents = None if one.cost_micro is None else one.cost_micro // 10_000
        context = Context(one.branch, cents, one.errors, time.localtime(min(one.at_ms, now_ms) // 1000).tm_hour)
        head = (one.source_id, one.agent, one.session, one.project, one.tool, one.subject)
        verdict: Verdict = APPROVE if one.verdict == APPROVE else DENY
        found.append(
            Observation(
                *head,
                verdict,
                one.at_ms,
                one.cwd,
                context,
                languages[one.cwd],
                outcome=one.outcome,
                repository=repository_of(one.cwd, one.project),
            )
        )
    return found
