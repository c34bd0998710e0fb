"""The distiller of sessions: turns repeated failures and corrections into suggested lessons.

It stores only hashes and times. What it suggests reaches no agent before a person has accepted that text.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

import msgspec
import trio
from msgspec.structs import replace

from hive.advice.trigger import trigger_of
from hive.distil.excerpts import AGENT, PERSON, STEPS_AFTER, STEPS_BEFORE, Excerpt, Step
from hive.distil.prompt import lessons_in, prompt_for
from hive.distil.retries import cure_of
from hive.knowledge.curator import Curator
from hive.knowledge.lessons import Lesson
from hive.observation.corrections import typed_part
from hive.shell.pattern import tool_name
from hive.unit import FAILURE, LESSON, Finding, text_pattern
from mesh.base.codec import Malformed
from mesh.base.crypto import digest
from mesh.base.db import Connection
from mesh.base.errors import Refused, Unreachable
from mesh.base.readonly_db import read_once
from node.base.agents.calls import diff_of
from node.base.agents.formats import sessions_of
from node.base.agents.registry import title_of
from node.base.agents.transcript import BadLine, Kind, Row, ToolCall
from node.base.projects.identity import short_id
from node.base.storage.state_file import typed_file
from node.hooks.provider import provider_of
from node.learning.distil.known_lessons import known_lessons, lessons_for_model
from node.learning.observe.repositories import first_folders, repository_at
from node.sessions.transcripts import store
from node.sessions.transcripts.failures_and_corrections import Stored, known_failures, possible_corrections, topic_key
from node.sessions.transcripts.reader import each_row
from node.sessions.transcripts.store import DAY_MS
from node.sessions.transcripts.stored_text import persons_words
from node.sessions.transcripts.transcript_state import PENDING_MAX

RUNS_MAX = 10
"""Runs of an agent in 24 hours that distil sessions; further cases wait."""
RUNS_FOR_MESSAGES = 3
"""Runs in 24 hours after which messages wait for a run about a failure, since few messages give a lesson."""
FAILURES_AT_ONCE, MESSAGES_AT_ONCE, SESSIONS_READ = 5, 10, 3
CASES_MAX = 1000
"""Failures, and as many messages, that are considered: the most frequent and the latest."""
AGE_MS_MAX = 30 * DAY_MS
"""Age at which an observation is no longer distilled; Claude Code deletes its transcript then."""
PAUSE_MS = 3_600_000
"""Pause after an agent gave no answer."""

Ask = Callable[[str, str, str, str], Awaitable[str]]
"""Gives an agent, for a project, a prompt, through a provider; returns the answer."""

_log = logging.getLogger(__name__)


class _State(msgspec.Struct, frozen=True):
    """The distiller's progress, by the names of cases.

    Attributes:
        read: Time of the latest observation that was read without a model.
        asked: The same with a model, and the number of further sessions after which it is asked again.
        runs: Times at which an agent was started.
    """

    read: dict[str, int] = {}
    asked: dict[str, tuple[int, int]] = {}
    runs: list[int] = []


class _Case(NamedTuple):
    """One failure in one repository with its observation in each session, the latest first; or one message.

    Attributes:
        provider: That of the latest session which a model may read; empty if there is none.
        sent: The observations of the sessions that used it.
    """

    name: str
    seen: list[Stored]
    repository: str
    provider: str
    sent: list[Stored]
    excerpts: Sequence[Excerpt] = ()

    @property
    def batch(self) -> tuple[str, str, str]:
        """The facts that all cases of one prompt have in common."""
        return self.provider, self.seen[0].project, short_id(self.repository)


@dataclass
class SessionDistiller:
    """Suggests lessons.

    Args:
        curator: Stores them.
        sessions_db: Has the observations.
        gate_dir: Has the progress, the sessions' providers, and the repositories of projects.
        ask: Runs the agent whose sessions are read, so that no further provider learns of them.
        may_ask: Returns the person's consent to that.
        providers: Returns the hashes of the logins and providers through which it can be asked.
        retire: Gets the keys of the corrections that a model has put into other words.

    Attributes:
        troubles: By provider, the time and the cause of its last run, if that failed.
        without_model: Number of sessions with cases whose provider is unknown, or cannot be asked here.
    """

    curator: Curator
    sessions_db: Path
    gate_dir: str
    ask: Ask
    may_ask: Callable[[], bool]
    providers: Callable[[], Awaitable[set[str]]]
    retire: Callable[[Collection[bytes]], Awaitable[None]]

    def __post_init__(self) -> None:
        self._file = typed_file(f"{self.gate_dir}/distilled.json", _State(), _State)
        self._lock = trio.Lock()
        self.troubles: dict[str, tuple[int, str]] = {}
        self.without_model = 0

    def runs(self) -> list[int]:
        """List the times of the agents' runs in the last 24 hours."""
        return [at_ms for at_ms in self._file.state.runs if abs(self._now_ms() - at_ms) < DAY_MS]

    def _now_ms(self) -> int:
        return self.curator.view.viewpoint().now_ms

    async def distil(self, age_ms_min: int = 0) -> None:
        """Work through the cases with new observations of some age."""
        async with self._lock:
            usable = await self.providers() if self.may_ask() else set()
            cases = await trio.to_thread.run_sync(self._find_cases, self._now_ms() - age_ms_min, usable)
            state, oldest_ms = self._file.state, self._now_ms() - AGE_MS_MAX
            read = {name: at_ms for name, at_ms in state.read.items() if at_ms >= oldest_ms}
            asked = {name: one for name, one in state.asked.items() if one[0] >= oldest_ms}
            for case in cases:
                if case.seen[0].category == FAILURE and case.seen[0].at_ms > read.get(case.name, 0):
                    await self._distil_alone(*await self._with_excerpts([case]))
                    read[case.name] = case.seen[0].at_ms
            await self._file.save(replace(state, read=read, asked=asked), if_changed=True)
            while self.may_ask() and (batch := self._next_batch(cases)):
                await self._distil_with_model(batch)

    def _find_cases(self, until_ms: int, usable: set[str]) -> list[_Case]:
        """List the failures, the most frequent first, and then the messages. Blocks."""
        since_ms, topics = self._now_ms() - AGE_MS_MAX, dict[bytes, dict[str, list[Stored]]]()
        failed = read_once(self.sessions_db, partial(known_failures, since_ms=since_ms))
        said = read_once(self.sessions_db, partial(possible_corrections, since_ms=since_ms)) if self.may_ask() else []
        sessions = {(one.agent, one.session) for one in (*failed, *said)}
        folders, at = read_once(self.sessions_db, partial(first_folders, sessions=sessions)), cache(repository_at)
        providers = {key: used for key in sessions if usable and (used := provider_of(self.gate_dir, *key)) in usable}
        self.without_model = len(sessions) - len(providers)

        def repository_of(one: Stored) -> str:
            return at(folders[one.agent, one.session], one.project)

        def case_of(name: str, seen: list[Stored]) -> _Case:
            provider = next(filter(None, (providers.get((one.agent, one.session)) for one in seen)), "")
            sent = [one for one in seen if providers.get((one.agent, one.session)) == provider]
            return _Case(name, seen, repository_of(seen[0]), provider, sent)

        for one in failed:
            if one.topic and one.at_ms <= until_ms and not self.curator.is_forgotten(one.topic):
                topics.setdefault(one.topic, {}).setdefault(short_id(repository_of(one)), []).append(one)
        failures = [
            case_of(key[:8].hex() + (repository if len(groups) > 1 else ""), seen)
            for key, groups in topics.items()
            for repository, seen in groups.items()
            if len(seen) > 1
        ]
        failures.sort(key=lambda case: (-len(case.seen), case.name))
        messages = [
            case_of(one.source[:8].hex(), [one]) for one in said if not self.curator.is_forgotten(one.topic or b"")
        ]
        return failures[:CASES_MAX] + messages[:CASES_MAX]

    async def _with_excerpts(self, cases: Sequence[_Case], *, for_model: bool = False) -> list[_Case]:
        wanted = [(case.sent if for_model else case.seen)[:SESSIONS_READ] for case in cases]
        read = partial(read_excerpts, observations=[one for seen in wanted for one in seen])
        found = await trio.to_thread.run_sync(read_once, self.sessions_db, read, abandon_on_cancel=True)
        return [
            case._replace(excerpts=[found[one.source] for one in seen if one.source in found])
            for case, seen in zip(cases, wanted, strict=True)
        ]

    async def _known(self, case: _Case) -> list[Lesson]:
        return await known_lessons(self.curator, self.gate_dir, case.seen[0].project, case.repository)

    async def _texts_to_merge_with(self, case: _Case) -> list[str]:
        recorded = partial(provider_of, self.gate_dir)
        return [
            one.unit.text for one in lessons_for_model(self.curator, await self._known(case), case.provider, recorded)
        ]

    async def _cure_for(self, case: _Case) -> Lesson | None:
        for lesson in await self._known(case):
            call, error = trigger_of(lesson.unit.text)
            if any(one.shows(call, error) for one in case.excerpts) and all(
                one.shows("", error) for one in case.excerpts
            ):
                return lesson
        return None

    async def _distil_alone(self, case: _Case) -> None:
        if known := await self._cure_for(case):
            await self._suggest(known.unit.text, case, "")
        elif not case.provider and (cure := await trio.to_thread.run_sync(cure_of, case.excerpts)):
            await self._suggest(cure[0], case, f"Its words are from commands and their output.\n{cure[1]}")

    def _next_batch(self, cases: Sequence[_Case]) -> list[_Case]:
        """Choose cases of one provider and repository for a run; none if it must wait."""
        paused = {one for one, (at_ms, _) in self.troubles.items() if abs(self._now_ms() - at_ms) < PAUSE_MS}

        def is_due(case: _Case) -> bool:
            asked_ms, needed = self._file.state.asked.get(case.name, (0, 1))
            return case.provider not in paused and sum(one.at_ms > asked_ms for one in case.sent) >= needed

        if not (due := list(filter(is_due, cases))):
            return []
        due = [case for case in due if case.batch == due[0].batch]
        failures = [case for case in due if case.seen[0].category == FAILURE]
        has_room = len(self.runs()) < (RUNS_MAX if failures else RUNS_FOR_MESSAGES)
        return failures[:FAILURES_AT_ONCE] + due[len(failures) :][:MESSAGES_AT_ONCE] if has_room else []

    async def _distil_with_model(self, batch: Sequence[_Case]) -> None:
        agent, project, provider = batch[0].sent[0].agent, batch[0].sent[0].project, batch[0].provider
        cases = [
            one
            for one in await self._with_excerpts(batch, for_model=True)
            if one.excerpts and not await self._cure_for(one)
        ]
        if cases:
            excerpts = [case.excerpts for case in cases]
            prompt = await trio.to_thread.run_sync(prompt_for, excerpts, await self._texts_to_merge_with(batch[0]))
            try:
                lessons = lessons_in(await self.run(agent, project, prompt, provider), excerpts)
            except (Refused, Unreachable) as error:
                self.troubles[provider] = self._now_ms(), error.message_and_hint
                return
            except Malformed:
                _log.info("the answer of %s about sessions was no report", agent)
                lessons = []
            for text, case in ((text, cases[at]) for text, indexes in lessons for at in indexes):
                origin = f"{title_of(agent)} wrote it from excerpts that include the output of tools."
                shown = next((one for one in case.excerpts if one.shows(*trigger_of(text))), case.excerpts[0])
                await self._suggest(text, case, f"{origin}\n{shown.evidence()}")
                source = case.seen[0]
                if source.category == LESSON and source.topic and source.pattern != text_pattern(text):
                    await self.retire([source.topic])
        asked = {case.name: (case.seen[0].at_ms, max(1, len(case.seen) - 1)) for case in batch}
        await self._file.change(lambda state: replace(state, asked=state.asked | asked))

    async def run(self, agent: str, project: str, prompt: str, provider: str) -> str:
        """Ask an agent; the run is counted first, so that no crash lifts the cap."""
        before = self.runs()
        await self._file.change(lambda state: replace(state, runs=[*before, self._now_ms()]))
        try:
            answer = await self.ask(agent, project, prompt, provider)
        except Refused:
            await self._file.change(lambda state: replace(state, runs=before))
            raise
        self.troubles.pop(provider, None)
        return answer

    async def _suggest(self, text: str, case: _Case, example: str) -> None:
        """Count a lesson once for each session of a case, unless it was rejected."""
        project, pattern = case.seen[0].project, text_pattern(text)
        if known := next((one for one in await self._known(case) if one.pattern == pattern), None):
            if known.state in ("muted", "contested"):
                return
            project = known.unit.topic.project
        sources = (
            digest(one.session.encode(), pattern.encode(), size=16, person=b"hivemesh-distil") for one in case.seen
        )
        class_ = known.unit.class_ if known else ""
        await self.curator.count(
            [
                Finding(
                    source,
                    LESSON,
                    project,
                    one.at_ms,
                    text=text,
                    class_=class_,
                    agent=one.agent,
                    session=one.session,
                    example=example if at == 0 else "",
                    repository=case.repository,
                )
                for at, (source, one) in enumerate(zip(sources, case.seen, strict=True))
            ]
        )


def read_excerpts(connection: Connection, observations: Iterable[Stored]) -> dict[bytes, Excerpt]:
    """Return the excerpts by the ``source`` of their observations; one whose transcript is gone has none. Blocks."""
    sessions: dict[store.Key, list[Stored]] = {}
    for one in observations:
        sessions.setdefault((one.agent, one.session), []).append(one)
    found: dict[bytes, Excerpt] = {}
    for (agent, session), wanted in sessions.items():
        files = [store.main_position(connection, agent, session), *store.helper_positions(connection, agent, session)]
        for file in filter(None, files if sessions_of(agent).roots else ()):
            period_ms = range(file.state.first_ms or 0, file.last_ms + 1)
            if inside := [one for one in wanted if one.source not in found and one.at_ms in period_ms]:
                with suppress(OSError, BadLine):
                    found |= _excerpts(steps_of(each_row(agent, file.path)), inside)
    return found


def _excerpts(steps: Iterable[Step], wanted: Sequence[Stored]) -> dict[bytes, Excerpt]:
    found: dict[bytes, Excerpt] = {}
    before: deque[Step] = deque(maxlen=STEPS_BEFORE)
    for step in steps:
        growing = [one for one in found.values() if one.cause and len(one.around) < STEPS_AFTER]
        if not growing and len(found) == len(wanted):
            break
        for excerpt in growing:
            excerpt.add_later(step)
        for one in (one for one in wanted if one.at_ms == step.at_ms and one.source not in found):
            if one.category != FAILURE and step.tool == PERSON:
                found[one.source] = Excerpt(step, list(before))
            elif one.category == FAILURE and (causes := step.causes()):
                by_key = {topic_key(one.project, FAILURE, one.tool, cause.pattern): cause for cause in causes}
                # An older version has stored other keys.
                found[one.source] = Excerpt(step, [], by_key.get(one.topic or b"", causes[0]))
        before.append(step)
    return found


def steps_of(rows: Iterable[Row]) -> Iterator[Step]:
    """Convert the events of a transcript to messages and finished calls."""
    calls: dict[str, ToolCall] = {}
    for row in rows:
        at_ms = row.at_ms or 0
        if words := typed_part(persons_words(row)):
            yield Step(at_ms, PERSON, words)
        elif row.text and row.kind is Kind.REPLY:
            yield Step(at_ms, AGENT, row.text)
        calls.update((call.call_id, call) for call in row.calls)
        while len(calls) > PENDING_MAX:
            del calls[next(iter(calls))]
        for result in row.results:
            call = calls.pop(result.call_id, None)
            if row.kind is Kind.RAN and row.text:  # Codex gives the calls of a script other ids.
                call = ToolCall(result.call_id, "Bash", row.text)
            elif row.edited and call is None:
                call = ToolCall(result.call_id, "Edit", " ".join(row.edited), edits=row.edited)
            if call is not None and (result.complete or result.blocked or result.verdict == "deny"):
                edits = bool(call.edits) and not result.failed
                output = (diff_of(call.tool, call.input) or "") if edits else result.output
                yield Step(at_ms, tool_name(call.tool), call.subject, output, result.failed, edits)
            if result.feedback:
                yield Step(at_ms, PERSON, result.feedback)
