"""The consent to a model's reading of a project's messages, and the inbox items that ask for it.

The setting ``hive.read_messages`` names the projects. This file adds what the questions said: which repository of that
name was meant, which sessions without a recorded provider a yes covers, and where vanished folders belonged.
"""

from __future__ import annotations

import os
import statistics
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import NamedTuple, Protocol

import msgspec
import trio
from msgspec.structs import replace

from hive.distil.recurring import Message
from mesh.base.errors import Refused
from node.base.messages.inbox import OPTIONS_MAX, PROPOSAL
from node.base.storage.state_file import StateFile
from node.hooks.provider import provider_of
from node.inbox.sources.questions import NodeQuestions, Question
from node.learning.distil.history import History, PastSession, PastSessions, Project, mark_of
from node.learning.distil.logins import ReadingLogin
from node.learning.distil.offer_text import offer_text, vanished_text

SESSIONS_MIN = 10
"""Sessions of a project from which the inbox offers to read them."""
OFFERS_MAX = 3
"""Offers in the inbox at one time; the others come as these are answered."""
VANISHED_MIN = 3
"""Sessions in vanished folders of one parent from which the inbox asks for their project."""
VANISHED_MAX = 50
"""Folders that one item asks about."""
YES, ALSO_EXCERPTS, NO = "yes", "also excerpts", "no"
NO_PROJECT, STOP_ASKING = "no project", "stop asking"
"""The first and last option about vanished folders, so that neither ``allow`` nor ``deny`` guesses a project."""


class Switches(Protocol):
    """The settings."""

    def projects(self) -> Sequence[str]:
        """Return ``hive.read_messages``."""

    def reads_excerpts(self) -> bool:
        """Return ``hive.read_sessions``."""

    async def agree(self, project: str, *, to_excerpts: bool) -> None:
        """Add a project to the first, and perhaps turn the second on."""


class Readable(NamedTuple):
    """The sessions of a project for one login, the newest first.

    Attributes:
        unrecorded: Those of them whose provider was not recorded.
        agreed_ms: Time of the latest yes.
    """

    project: Project
    login: ReadingLogin
    sessions: list[PastSession]
    unrecorded: list[PastSession]
    agreed_ms: int


class _Answers(msgspec.Struct, frozen=True):
    """The answers about one project; ``covered`` has the provider by the mark of an unrecorded session."""

    name: str
    agreed_ms: int = 0
    is_declined: bool = False
    covered: dict[str, str] = {}


class _State(msgspec.Struct, frozen=True):
    """All answers; ``folders`` has name and repository by the mark of a vanished folder, both empty for no project."""

    projects: dict[str, _Answers] = {}
    folders: dict[str, tuple[str, str]] = {}
    asks_about_folders: bool = True


class MessageConsent:
    """Asks for the consent, and tells what it covers.

    Args:
        logins: Returns the logins through which an agent can be asked here.
        on_answer: Called after each answer.
    """

    def __init__(
        self,
        past: PastSessions,
        gate_dir: str,
        box: NodeQuestions,
        switches: Switches,
        logins: Callable[[], Awaitable[list[ReadingLogin]]],
        now_ms: Callable[[], int],
        on_answer: Callable[[], None],
    ) -> None:
        self._past = past
        self._gate_dir = gate_dir
        self._box = box
        self._switches = switches
        self._logins = logins
        self._now_ms = now_ms
        self._on_answer = on_answer
        self._file = StateFile(
            f"{gate_dir}/read-messages.json", _State(), partial(msgspec.convert, type=_State), msgspec.to_builtins
        )
        self._open: dict[str, Question] = {}
        self._lock = trio.Lock()

    async def history(self) -> History:
        """Read this machine's projects."""
        return await trio.to_thread.run_sync(self._past.history, self._file.state.folders)

    def is_given(self, project: Project) -> bool:
        """Tell whether a model may read a project. A yes in the inbox is for one repository of that name."""
        answers = self._file.state.projects
        agreed = [key for key in answers if answers[key].name == project.name and answers[key].agreed_ms]
        return project.name in self._switches.projects() and (project.key in agreed or not agreed)

    async def readable(self, project: Project) -> list[Readable]:
        """List what a model may read of a project now."""
        if not self.is_given(project):
            return []
        return await trio.to_thread.run_sync(partial(self._by_login, project, await self._logins(), is_offer=False))

    def _answers(self, project: Project) -> _Answers:
        return self._file.state.projects.get(project.key) or _Answers(project.name)

    def _by_login(self, project: Project, logins: Sequence[ReadingLogin], *, is_offer: bool) -> list[Readable]:
        """Give each session to its login; for an offer, also one that no yes covers yet. Blocks."""
        answers = self._answers(project)
        found = {login.provider: Readable(project, login, [], [], answers.agreed_ms) for login in logins}
        for session in project.sessions:
            recorded = provider_of(self._gate_dir, session.agent, session.session)
            provider = recorded or answers.covered.get(session.mark, "")
            if is_offer and not provider:
                provider = next((login.provider for login in logins if login.may_have_run(session)), "")
            if provider in found:
                found[provider].sessions.append(session)
                if not recorded:
                    found[provider].unrecorded.append(session)
        return [readable for readable in found.values() if readable.sessions]

    async def show(self, history: History, *, is_on: bool) -> None:
        """Bring the inbox up to date. An open offer keeps its text, so that its id lasts while the person works."""
        if not is_on:
            history = History({}, [])
        async with self._lock:
            wanted: dict[str, Question] = {}
            for project in history.projects.values():
                is_due = len(project.sessions) >= SESSIONS_MIN and not self._has_said_no(project)
                if is_due and len(wanted) < OFFERS_MAX:
                    offer = self._open.get(_offer_key(project)) or await self._offer(project, SESSIONS_MIN)
                    if offer is not None:
                        wanted[offer.key] = offer
            question = self._vanished_question(history)
            if question is not None:
                wanted[question.key] = question
            for key in self._open.keys() - wanted.keys():
                self._box.withdraw(key)
            self._open = wanted
            for question in wanted.values():
                await self._box.ask_person(question)

    def _has_said_no(self, project: Project) -> bool:
        answers = self._answers(project)
        is_switched_off = answers.agreed_ms > 0 and not self.is_given(project)
        return answers.is_declined or is_switched_off

    async def offer_now(self, project: Project) -> str | None:
        """Open a project's offer whatever was answered before, and return its id; None if it would add nothing."""
        async with self._lock:
            offer = await self._offer(project, 1)
            if offer is None:
                return None
            if offer.key in self._open:
                self._open[offer.key] = offer
            return await self._box.ask_person(offer)

    async def _offer(self, project: Project, sessions_min: int) -> Question | None:
        offered = await trio.to_thread.run_sync(partial(self._by_login, project, await self._logins(), is_offer=True))
        agreed = await self.readable(project)
        further = sum(len(one.sessions) for one in offered) - sum(len(one.sessions) for one in agreed)
        if further < sessions_min:
            return None
        parts: list[tuple[ReadingLogin, list[Message], str]] = []
        left_out = unrecorded = 0
        for readable in offered:
            reading = await trio.to_thread.run_sync(self._past.read, readable.sessions, abandon_on_cancel=True)
            left_out += reading.left_out
            read = {message.session for message in reading.messages}
            unrecorded += sum(session.session in read for session in readable.unrecorded)
            if reading.messages:
                usual_model = statistics.mode(session.model for session in readable.sessions)
                parts.append((readable.login, reading.messages, usual_model))
        if not parts:
            return None
        covered = {session.mark: one.login.provider for one in offered for session in one.unrecorded}
        options = (YES, NO) if self._switches.reads_excerpts() else (YES, ALSO_EXCERPTS, NO)
        return Question(
            _offer_key(project),
            PROPOSAL,
            f"Find what you keep telling your agents in {project.name}?",
            offer_text(project.name, parts, unrecorded, left_out, has_excerpts=ALSO_EXCERPTS in options),
            partial(self._settle, project, covered, options),
            options,
            project.name,
            passes_words=True,
        )

    async def _settle(
        self, project: Project, covered: dict[str, str], options: tuple[str, ...], option: str, words: str
    ) -> str:
        if option not in options:
            raise Refused(f"answer with {' or '.join(map(repr, options))}", reason="answers")
        answers = replace(self._answers(project), name=project.name, is_declined=option == NO)
        if option != NO:
            answers = replace(answers, agreed_ms=self._now_ms(), covered=covered)
        # This comes first: the setting alone would cover every repository of that name.
        await self._file.change(lambda state: replace(state, projects=state.projects | {project.key: answers}))
        if option != NO:
            await self._switches.agree(project.name, to_excerpts=option == ALSO_EXCERPTS)
        self._open.pop(_offer_key(project), None)
        self._on_answer()
        if option == NO:
            return f"this is not asked again; to turn it on later, type in {project.name}: hivemesh lesson distill"
        return f"the proposals come to the inbox; to stop: hivemesh config remove hive.read_messages {project.name}"

    def _vanished_question(self, history: History) -> Question | None:
        """Ask for the project of the vanished folders of one parent, as an app's work trees have."""
        parents = Counter(os.path.dirname(session.folder) for session in history.homeless)
        names = Counter(project.name for project in history.projects.values())
        projects = [one for one in history.projects.values() if one.repository and names[one.name] == 1]
        if not parents or not projects or not self._file.state.asks_about_folders:
            return None
        ((parent, count),) = parents.most_common(1)
        projects.sort(key=lambda project: (project.name not in parent.lower().split("/"), project.name))
        pays = any(self.is_given(one) or count + len(one.sessions) >= SESSIONS_MIN for one in projects)
        if count < VANISHED_MIN or not pays:
            return None
        folders = sorted({one.folder for one in history.homeless if os.path.dirname(one.folder) == parent})
        folders = folders[:VANISHED_MAX]
        return Question(
            "project of vanished folders",
            PROPOSAL,
            "Which project did these folders belong to?",
            vanished_text(parent, folders),
            partial(self._assign, folders, {project.name: project.repository for project in projects}),
            (NO_PROJECT, *(project.name for project in projects[: OPTIONS_MAX - 2]), STOP_ASKING),
            passes_words=True,
            published=False,
        )

    async def _assign(self, folders: Sequence[str], projects: dict[str, str], option: str, words: str) -> str:
        if option == STOP_ASKING:
            await self._file.change(lambda state: replace(state, asks_about_folders=False))
            self._on_answer()
            return "sessions of vanished folders count only where their project was recorded"
        name = "" if option == NO_PROJECT else option or words
        if name and name not in projects:
            raise Refused(f"answer with {NO_PROJECT!r}, or one of: {', '.join(projects)}", reason="answers")
        assigned = dict.fromkeys(map(mark_of, folders), (name, projects.get(name, "")))
        await self._file.change(lambda state: replace(state, folders=state.folders | assigned))
        if name:  # Its offer counts these sessions too now.
            key = _offer_key(Project(name, projects[name]))
            self._open.pop(key, None)
            self._box.withdraw(key)
        self._on_answer()
        return f"their sessions count for {name or 'no project'}"


def _offer_key(project: Project) -> str:
    return f"read messages of {project.key}"
