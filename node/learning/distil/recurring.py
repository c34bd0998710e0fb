"""Has a model find what recurs in a project's messages, at most weekly, and suggests that as lessons.

It stores only hashes and times. :mod:`node.learning.distil.consent` decides which sessions a model may read.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec
import trio
from msgspec.structs import replace

from hive.advice.curriculum import says_the_same
from hive.advice.trigger import trigger_of, with_trigger
from hive.distil.recurring import INSTRUCTIONS_CHARS_MAX, Instruction, Message, instructions_in, prompt_for
from hive.knowledge.curator import Curator
from hive.knowledge.lessons import Lesson
from hive.observation.text import scrubbed
from hive.unit import LESSON, NOTE_TOOL, TYPED, Finding, text_pattern
from mesh.base.codec import Malformed
from mesh.base.crypto import digest
from mesh.base.errors import Refused, Unreachable
from node.base.agents.extras import LIBRARY
from node.base.agents.registry import title_of
from node.base.git.command import Git, GitFailed
from node.base.storage.state_file import typed_file
from node.hooks.provider import session_entry
from node.learning.distil.consent import Readable
from node.learning.distil.distiller import PAUSE_MS, RUNS_MAX, SessionDistiller
from node.learning.distil.effects import REPEATS_MIN, Effect, LessonEffects, ReadSession
from node.learning.distil.history import PastSessions, Project, mark_of
from node.learning.distil.known_lessons import is_bare, known_lessons, lessons_for_model
from node.learning.distil.proposals import WEEK_MS, LessonProposals
from node.sessions.transcripts.failures_and_corrections import topic_key
from node.sessions.transcripts.store import DAY_MS

QUOTE_CHARS_MAX = 200
"""Characters of a message that are stored as a lesson's evidence."""
_INSTRUCTION_FILES = [
    f":(top,glob){path}"
    for path in (f"**/{LIBRARY.instructions}", "**/AGENTS.md", f"{LIBRARY.project_folder}/rules/**/*.md")
]
_COMMAND = re.compile(r"[\w ./:=-]{1,80}")


class Progress(msgspec.Struct, frozen=True):
    """The runs for one project and login.

    Attributes:
        project: Its name.
        run_ms: Time of the last answer that could be read.
        read: By the mark of a session, its last activity at that time.
        messages: The number that the model got then.
        left_out: The number of older sessions for which there was no room.
        trouble: The reason why the latest run gave nothing, or empty.
        retry_ms: Time of the next try after that.
        unread: The numbers of messages that the model did not get, by reason.
        is_wide: The wider consent applied.
    """

    project: str
    run_ms: int = 0
    read: dict[str, int] = {}
    messages: int = 0
    left_out: int = 0
    trouble: str = ""
    retry_ms: int = 0
    unread: dict[str, int] = {}
    is_wide: bool = False


@dataclass
class RecurringLessons:
    """Suggests lessons from the messages that a model may read; the runs count towards the distiller's cap."""

    curator: Curator
    past: PastSessions
    gate_dir: str
    distiller: SessionDistiller
    proposals: LessonProposals
    effects: LessonEffects
    git: Git

    def __post_init__(self) -> None:
        self._file = typed_file(f"{self.gate_dir}/recurring.json", {}, dict[str, Progress], "runs")

    def progress(self, readable: Readable) -> Progress:
        """Return the state of the runs for a project and login."""
        return self._file.state.get(_key(readable)) or Progress(readable.project.name)

    async def distil(self, readable: Readable, *, is_asked_for: bool = False) -> None:
        """Ask the model if that is due. A person's request waits neither for the week nor after a failure."""
        progress = self.progress(readable)
        now_ms = self.curator.view.viewpoint().now_ms
        # A later yes to further sessions must not wait for the week's end.
        has_run = abs(now_ms - progress.run_ms) < WEEK_MS and readable.agreed_ms <= progress.run_ms
        is_paused = not is_asked_for and 0 < progress.retry_ms - now_ms <= DAY_MS
        activity = {session.mark: session.last_ms for session in readable.sessions}
        is_widened = readable.is_wide and not progress.is_wide
        if (
            (has_run and not is_asked_for)
            or is_paused
            or (activity.items() <= progress.read.items() and not is_widened)
        ):
            return
        reading = await trio.to_thread.run_sync(
            self.past.read, readable.sessions, readable.is_wide, abandon_on_cancel=True
        )
        new = {message for message in reading.messages if message.at_ms > progress.read.get(_mark(message), 0)}
        new.update(message for message in reading.messages if message.is_further and is_widened)
        done = replace(
            progress, read=activity, trouble="", retry_ms=0, unread=dict(reading.unread), is_wide=readable.is_wide
        )
        if not new:
            await self._save(readable, done)
            return
        try:
            instructions = await self._instructions(readable)
            if lines := instructions[INSTRUCTIONS_CHARS_MAX:].splitlines():
                done.unread["lines_of_instruction_files"] = len(lines)
            await self._ask(readable, reading.messages, new, instructions)
        except (Refused, Unreachable) as error:
            trouble, pause_ms = error.message_and_hint, PAUSE_MS
        except Malformed:
            trouble = f"the answer of {title_of(readable.login.agent)} could not be read; no message is used up"
            pause_ms = DAY_MS
        else:
            done = replace(done, run_ms=now_ms, messages=len(reading.messages), left_out=reading.left_out)
            await self._save(readable, done)
            return
        await self._save(readable, replace(progress, trouble=trouble, retry_ms=now_ms + pause_ms))

    async def _save(self, readable: Readable, progress: Progress) -> None:
        await self._file.change(lambda runs: runs | {_key(readable): progress}, if_changed=True)

    async def _instructions(self, readable: Readable) -> str:
        """Read a project's instruction files from git's index, which has no untracked file and follows no link."""
        if not readable.is_wide or not readable.project.repository:
            return ""
        words = ["grep", "--cached", "-hI", "--no-color", "--no-line-number", "-e", "", "--", *_INSTRUCTION_FILES]
        for session in readable.sessions:
            if await trio.Path(session.folder).is_dir():
                with suppress(GitFailed):  # It has none.
                    return (await self.git.run(words, cwd=Path(session.folder))).decode(errors="replace")
                break
        return ""

    async def _ask(self, readable: Readable, messages: Sequence[Message], new: set[Message], instructions: str) -> None:
        project, login = readable.project, readable.login
        if len(self.distiller.runs()) >= RUNS_MAX:
            raise Refused(f"the agents have run {RUNS_MAX} times for lessons today", reason="limit")
        known = await known_lessons(self.curator, self.gate_dir, project.name, project.repository)
        sessions = {(session.agent, session.session) for session in readable.sessions}
        shown = lessons_for_model(self.curator, known, login.provider, lambda *key: login.provider * (key in sessions))
        shown = self._without_superseded(shown)
        prompt = await trio.to_thread.run_sync(
            prompt_for, messages, [lesson.unit.text for lesson in shown], instructions
        )
        answer = await self.distiller.run(login.agent, project.name, prompt, login.provider)
        judged = [lesson for lesson in known if not is_bare(self.curator, lesson)]
        said: dict[bytes, list[Message]] = {lesson.key: [] for lesson in shown}
        for instruction in instructions_in(answer, messages, len(shown)):
            if instruction.repeats is not None:
                said[shown[instruction.repeats].key] += instruction.cited
                await self._note_advice(shown[instruction.repeats], instruction)
            # Old messages alone would bring back, in other words, what the person has rejected or removed.
            elif not new.isdisjoint(instruction.cited):
                replaced = None if instruction.replaces is None else shown[instruction.replaces]
                if key := await self._suggest(project, instruction, replaced, judged):
                    said.setdefault(key, []).extend(instruction.cited)
        await self._count(project, messages, said)

    def _without_superseded(self, lessons: list[Lesson]) -> list[Lesson]:
        """Leave out earlier wordings and copies of lessons in use, or the model could count the repeats for those."""
        in_use = [lesson for lesson in lessons if self.proposals.in_use(lesson.key)]

        def is_superseded(lesson: Lesson) -> bool:
            if self.effects.all().get(lesson.lesson, Effect()).is_replaced:
                return True
            return any(says_the_same(lesson.unit.text, other.unit.text) for other in in_use)

        return [lesson for lesson in lessons if lesson in in_use or not is_superseded(lesson)]

    async def _note_advice(self, lesson: Lesson, repeat: Instruction) -> None:
        """Keep what the model advises for a repeated lesson; it has no effect before the person has chosen it."""
        wording, command = scrubbed(repeat.text), _command_of(repeat)
        if text_pattern(wording) == lesson.pattern:
            wording = ""
        await self.effects.change(lesson.unit, lambda effect: replace(effect, wording=wording, command=command))

    async def _count(self, project: Project, messages: Sequence[Message], said: dict[bytes, list[Message]]) -> None:
        """Count the sessions for each lesson that the model looked for, and add to the evidence of suggested ones."""
        sessions = await trio.to_thread.run_sync(self._sessions_of, messages)
        for key, cited in said.items():
            if (lesson := self.curator.view.lesson(key)) is None:
                continue
            await self.effects.count(lesson.unit, sessions, set(map(_mark, cited)))
            if lesson.state == "suggested" and key == _key_of(project, lesson.unit.text):
                await self._add_evidence(project, lesson.unit.text, cited)

    def _sessions_of(self, messages: Sequence[Message]) -> dict[str, ReadSession]:
        sessions = {}
        for message in messages:
            if _mark(message) not in sessions:
                stored = session_entry(self.gate_dir, message.agent, message.session).read() or {}
                sessions[_mark(message)] = ReadSession(message.at_ms, stored.get("lessons", ()))
        return sessions

    async def _add_evidence(self, project: Project, text: str, cited: Sequence[Message]) -> None:
        now_ms = self.curator.view.viewpoint().now_ms
        one_a_session = {message.session: message for message in cited}
        await self.curator.count([_finding(project, text, message, now_ms) for message in one_a_session.values()])

    async def _suggest(
        self, project: Project, instruction: Instruction, replaced: Lesson | None, known: Sequence[Lesson]
    ) -> bytes | None:
        """Suggest a text, and return the key of its lesson, or of a known one that says the same."""
        text, latest = instruction.text, max(instruction.cited, key=lambda message: message.at_ms)
        if instruction.is_in_files and len(set(map(_mark, instruction.cited))) < REPEATS_MIN:
            return None
        if replaced is not None and (latest.at_ms <= replaced.last_observed or replaced.pattern == text_pattern(text)):
            return None
        others = (lesson for lesson in known if lesson is not replaced)
        same = next((lesson.key for lesson in others if text and says_the_same(text, lesson.unit.text)), None)
        if text and instruction.is_in_files and not any(trigger_of(text)):
            text = with_trigger(_command_of(instruction), "", text)
        key = _key_of(project, text) if text and same is None else None
        if replaced is not None:
            await self.proposals.take_back(replaced.unit, key, project.name, _quote(latest))
        if key is None:
            return same
        await self._add_evidence(project, text, instruction.cited)
        if instruction.is_in_files:
            await self.proposals.mark_in_files(key)
        elif instruction.is_general:
            await self.proposals.mark_general(key)
        return key


def _command_of(instruction: Instruction) -> str:
    """Return the model's command if it can be a trigger."""
    command = instruction.command.strip()
    return command if _COMMAND.fullmatch(command) and scrubbed(command) == command else ""


def _key(readable: Readable) -> str:
    return f"{readable.project.key} {readable.login.provider}"


def _mark(message: Message) -> str:
    return mark_of(f"{message.agent} {message.session}")


def _quote(message: Message) -> str:
    if len(message.text) <= QUOTE_CHARS_MAX:
        return message.text
    return message.text[: QUOTE_CHARS_MAX - 3] + "..."


def _key_of(project: Project, text: str) -> bytes:
    return topic_key(project.name, LESSON, NOTE_TOOL, text_pattern(text))


def _finding(project: Project, text: str, message: Message, now_ms: int) -> Finding:
    """Count a session for a lesson. It gets today's date, so that the lesson of an old history is not archived."""
    return Finding(
        digest(message.session.encode(), text_pattern(text).encode(), size=16, person=b"hivemesh-recurs"),
        LESSON,
        project.name,
        now_ms,
        text=text,
        agent=message.agent,
        session=message.session,
        example=TYPED + _quote(message),
        repository=project.repository,
    )
