"""Has a model find what recurs in a project's messages, at most weekly, and suggests that as lessons.

It stores only hashes and times. :mod:`node.learning.distil.consent` decides which sessions a model may read.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import msgspec
import trio

from hive.advice.curriculum import says_the_same
from hive.distil.recurring import Instruction, Message, instructions_in, prompt_for
from hive.knowledge.curator import Curator
from hive.knowledge.lessons import Lesson
from hive.observation.corrections import correction_untrusted
from hive.unit import LESSON, NOTE_TOOL, TYPED, Finding, text_pattern
from mesh.base.codec import Malformed
from mesh.base.crypto import digest
from mesh.base.errors import Refused, Unreachable
from node.base.agents.registry import title_of
from node.base.storage.state_file import StateFile
from node.learning.distil.consent import Readable
from node.learning.distil.distiller import PAUSE_MS, RUNS_MAX, SessionDistiller
from node.learning.distil.history import PastSessions, Project, mark_of
from node.learning.distil.known_lessons import is_bare, known_lessons, lessons_for_model
from node.learning.distil.proposals import WEEK_MS, LessonProposals
from node.sessions.transcripts.failures_and_corrections import topic_key
from node.sessions.transcripts.store import DAY_MS

QUOTE_CHARS_MAX = 200
"""Characters of a message that are stored as a lesson's evidence."""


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
    """

    project: str
    run_ms: int = 0
    read: dict[str, int] = {}
    messages: int = 0
    left_out: int = 0
    trouble: str = ""
    retry_ms: int = 0


class RecurringLessons:
    """Suggests lessons from the messages that a model may read; the runs count towards the distiller's cap."""

    def __init__(
        self,
        curator: Curator,
        past: PastSessions,
        gate_dir: str,
        distiller: SessionDistiller,
        proposals: LessonProposals,
    ) -> None:
        self._curator = curator
        self._past = past
        self._gate_dir = gate_dir
        self._distiller = distiller
        self._proposals = proposals
        self._file = StateFile[dict[str, Progress]](
            f"{gate_dir}/recurring.json",
            {},
            lambda fields: msgspec.convert(fields["runs"], dict[str, Progress]),
            lambda runs: {"runs": msgspec.to_builtins(runs)},
        )

    def progress(self, readable: Readable) -> Progress:
        """Return the state of the runs for a project and login."""
        return self._file.state.get(_key(readable)) or Progress(readable.project.name)

    async def distil(self, readable: Readable, *, is_asked_for: bool = False) -> None:
        """Ask the model if that is due. A person's request ends the pause after a failure, but not the week."""
        progress = self.progress(readable)
        now_ms = self._curator.view.viewpoint().now_ms
        # A later yes to further sessions must not wait for the week's end.
        has_run = abs(now_ms - progress.run_ms) < WEEK_MS and readable.agreed_ms <= progress.run_ms
        is_paused = not is_asked_for and 0 < progress.retry_ms - now_ms <= DAY_MS
        activity = {session.mark: session.last_ms for session in readable.sessions}
        if has_run or is_paused or activity.items() <= progress.read.items():
            return
        reading = await trio.to_thread.run_sync(self._past.read, readable.sessions, abandon_on_cancel=True)
        new = {message for message in reading.messages if message.at_ms > progress.read.get(_mark(message), 0)}
        if not new:
            await self._save(readable, msgspec.structs.replace(progress, read=activity, trouble=""))
            return
        try:
            await self._ask(readable, reading.messages, new)
        except (Refused, Unreachable) as error:
            trouble, pause_ms = "; ".join(filter(None, (error.message, error.hint))), PAUSE_MS
        except Malformed:
            trouble = f"the answer of {title_of(readable.login.agent)} could not be read; no message is used up"
            pause_ms = DAY_MS
        else:
            done = Progress(readable.project.name, now_ms, activity, len(reading.messages), reading.left_out)
            await self._save(readable, done)
            return
        await self._save(readable, msgspec.structs.replace(progress, trouble=trouble, retry_ms=now_ms + pause_ms))

    async def _save(self, readable: Readable, progress: Progress) -> None:
        await self._file.change(lambda runs: runs | {_key(readable): progress}, if_changed=True)

    async def _ask(self, readable: Readable, messages: Sequence[Message], new: set[Message]) -> None:
        project, login = readable.project, readable.login
        if len(self._distiller.runs()) >= RUNS_MAX:
            raise Refused(f"the agents have run {RUNS_MAX} times for lessons today", reason="limit")
        known = await known_lessons(self._curator, self._gate_dir, project.name, project.repository)
        sessions = {(session.agent, session.session) for session in readable.sessions}
        shown = lessons_for_model(self._curator, known, login.provider, lambda *key: login.provider * (key in sessions))
        prompt = await trio.to_thread.run_sync(prompt_for, messages, [lesson.unit.text for lesson in shown])
        answer = await self._distiller.run(login.agent, project.name, prompt, login.provider)
        judged = [lesson for lesson in known if not is_bare(self._curator, lesson)]
        for instruction in instructions_in(answer, messages, len(shown)):
            # Old messages alone would bring back, in other words, what the person has rejected or removed.
            if not new.isdisjoint(instruction.cited):
                replaced = None if instruction.replaces is None else shown[instruction.replaces]
                await self._suggest(project, instruction, replaced, judged)

    async def _suggest(
        self, project: Project, instruction: Instruction, replaced: Lesson | None, known: Sequence[Lesson]
    ) -> None:
        text, latest = instruction.text, max(instruction.cited, key=lambda message: message.at_ms)
        if replaced is not None and (latest.at_ms <= replaced.last_observed or replaced.pattern == text_pattern(text)):
            return
        others = (lesson for lesson in known if lesson is not replaced)
        if text and any(says_the_same(text, lesson.unit.text) for lesson in others):
            text = ""
        key = _key_of(project, text) if text else None
        if replaced is not None:
            await self._proposals.take_back(replaced.unit, key, project.name, latest.text[:QUOTE_CHARS_MAX])
        if key is None:
            return
        now_ms = self._curator.view.viewpoint().now_ms
        one_a_session = {message.session: message for message in instruction.cited}
        await self._curator.count([_finding(project, text, message, now_ms) for message in one_a_session.values()])
        corrections = filter(
            None, map(partial(correction_untrusted, refused=True), (m.text for m in instruction.cited))
        )
        await self._proposals.retire({_key_of(project, correction) for correction in corrections} - {key})


def _key(readable: Readable) -> str:
    return f"{readable.project.key} {readable.login.provider}"


def _mark(message: Message) -> str:
    return mark_of(f"{message.agent} {message.session}")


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
        example=TYPED + message.text[:QUOTE_CHARS_MAX],
        repository=project.repository,
    )
