"""The consent to a model's reading of a project's messages, and the inbox items that ask for it.

The setting ``hive.read_messages`` names the projects. This file adds what the questions said: which repository of that
name was meant, which kinds of data and which sessions without a recorded provider a yes covers, and where vanished
folders belonged.
"""

from __future__ import annotations

import statistics
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple, Protocol

import msgspec
import trio
from msgspec.structs import replace

from hive.distil.recurring import Message
from mesh.base.errors import Refused
from mesh.base.printable import counted
from node.base.messages.inbox import PROPOSAL
from node.base.storage.state_file import typed_file
from node.hooks.provider import provider_of
from node.inbox.items.choices import Asked, Choice, as_lines
from node.inbox.items.ticks import ALL, read_ticks
from node.inbox.sources.questions import NodeQuestions, Question
from node.learning.distil.history import History, PastSession, PastSessions, Project, mark_of
from node.learning.distil.logins import ReadingLogin
from node.learning.distil.offer_text import EXCERPTS, FURTHER_KINDS, amounts, what_is_sent
from node.learning.distil.vanished_folders import NO_PROJECT, Guess, assignments, choice_of, guesses

SESSIONS_MIN = 10
"""Sessions of a machine, or of one project in the fleet, from which the inbox offers to read them."""
FEW_SESSIONS = 3
"""Sessions in further projects, or in vanished folders, that are worth a question."""
OFFERS_MAX = 3
"""Offers about further sessions in the inbox at one time; the others come as these are answered."""
PROJECTS_MAX = 16
"""The latest projects that one offer names."""
YES, ALSO_EXCERPTS, NO = "yes", "also excerpts", "no"
STOP_ASKING = "stop asking"


class Switches(Protocol):
    """The settings."""

    def projects(self) -> Sequence[str]:
        """Return ``hive.read_messages``."""

    def reads_excerpts(self) -> bool:
        """Return ``hive.read_sessions``."""

    async def agree(self, project: str, *, to_excerpts: bool) -> None:
        """Add a project to the first, and perhaps turn the second on."""

    async def end(self, project: str) -> None:
        """Take a project out of the first."""


class Readable(NamedTuple):
    """The sessions of a project for one login, the newest first.

    Attributes:
        unrecorded: Those of them whose provider was not recorded.
        agreed_ms: Time of the latest yes.
        is_wide: The consent covers the further kinds of data too.
    """

    project: Project
    login: ReadingLogin
    sessions: list[PastSession]
    unrecorded: list[PastSession]
    agreed_ms: int
    is_wide: bool


class _Offer(NamedTuple):
    """What a yes for one project would cover; ``covered`` is as in :class:`_Answers`."""

    project: Project
    covered: dict[str, str]
    is_wide: bool
    amounts: str


class _Answers(msgspec.Struct, frozen=True):
    """The answers about one project; ``covered`` has the provider by the mark of an unrecorded session."""

    name: str
    agreed_ms: int = 0
    is_declined: bool = False
    covered: dict[str, str] = {}
    is_wide: bool = False
    stays_narrow: bool = False


class _State(msgspec.Struct, frozen=True):
    """All answers; ``folders`` has name and repository by the mark of a vanished folder, both empty for no project."""

    projects: dict[str, _Answers] = {}
    folders: dict[str, tuple[str, str]] = {}
    asks_about_folders: bool = True


@dataclass
class MessageConsent:
    """Asks for the consent, and tells what it covers.

    Args:
        logins: Returns the logins through which an agent can be asked here.
        on_answer: Called after each answer.

    Attributes:
        sessions_elsewhere: Counts a project's sessions on the owner's other machines. Blocks.
    """

    past: PastSessions
    gate_dir: str
    box: NodeQuestions
    switches: Switches
    logins: Callable[[], Awaitable[list[ReadingLogin]]]
    now_ms: Callable[[], int]
    on_answer: Callable[[], None]

    def __post_init__(self) -> None:
        self._file = typed_file(f"{self.gate_dir}/read-messages.json", _State(), _State)
        self._open: dict[str, Question] = {}
        self._lock = trio.Lock()
        self.sessions_elsewhere: Callable[[str], int] = lambda _: 0

    async def history(self) -> History:
        """Read this machine's projects."""
        return await trio.to_thread.run_sync(self.past.history, self._file.state.folders)

    def is_given(self, project: Project) -> bool:
        """Tell whether a model may read a project. A yes in the inbox is for one repository of that name."""
        agreed = self._agreed(project.name)
        return project.name in self.switches.projects() and (project.key in agreed or not agreed)

    def _agreed(self, name: str) -> list[str]:
        return [key for key, one in self._file.state.projects.items() if one.name == name and one.agreed_ms]

    async def readable(self, project: Project) -> list[Readable]:
        """List what a model may read of a project now."""
        if not self.is_given(project):
            return []
        return await trio.to_thread.run_sync(partial(self._by_login, project, await self.logins(), is_offer=False))

    def _answers(self, project: Project) -> _Answers:
        return self._file.state.projects.get(project.key) or _Answers(project.name)

    def _by_login(self, project: Project, logins: Sequence[ReadingLogin], *, is_offer: bool) -> list[Readable]:
        """Give each session to its login; for an offer, also one that no yes covers yet. Blocks."""
        answers = self._answers(project)
        found = {
            login.provider: Readable(project, login, [], [], answers.agreed_ms, answers.is_wide) for login in logins
        }
        for session in project.sessions:
            recorded = provider_of(self.gate_dir, session.agent, session.session)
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
        async with self._lock:
            questions = []
            if is_on:
                await self._follow_answers()
                # The folders come first, so that the offer covers their sessions.
                questions.append(self._vanished_question(history) or await self._first_offer(history))
                for project in filter(self.is_given, history.projects.values()):
                    if len(project.sessions) >= SESSIONS_MIN and len(list(filter(None, questions))) < OFFERS_MAX:
                        questions.append(await self._open_offer([project], SESSIONS_MIN))
            wanted = {question.key: question for question in questions if question is not None}
            for key in self._open.keys() - wanted.keys():
                self.box.withdraw(key)
            self._open = wanted
            for question in wanted.values():
                await self.box.ask_person(question)

    async def _follow_answers(self) -> None:
        """End a yes that 0.8.0 kept after a no. One that was switched off returns narrow if it is set by hand."""
        for key, answers in self._file.state.projects.items():
            if answers.is_declined and answers.agreed_ms:
                await self._decline(key, answers.name)
            elif answers.is_wide and answers.name not in self.switches.projects():
                await self._store(key, replace(answers, is_wide=False))

    async def _store(self, key: str, answers: _Answers) -> None:
        await self._file.change(lambda state: replace(state, projects=state.projects | {key: answers}))

    async def _decline(self, key: str, name: str) -> None:
        # This comes first: without a stored yes, the setting would cover every repository of that name.
        if set(self._agreed(name)) <= {key}:
            await self.switches.end(name)
        await self._store(key, _Answers(name, is_declined=True))

    def _has_said_no(self, project: Project) -> bool:
        answers = self._answers(project)
        return (answers.is_declined or answers.agreed_ms > 0) and not self.is_given(project)

    async def _first_offer(self, history: History) -> Question | None:
        """Ask about all projects without an answer, if they have enough sessions."""
        wanted = [project for project in history.projects.values() if not self._has_said_no(project)]
        projects = [project for project in wanted if not self.is_given(project)][:PROJECTS_MAX]

        def is_due() -> bool:
            if _sessions_in(wanted) >= SESSIONS_MIN and _sessions_in(projects) >= FEW_SESSIONS:
                return True
            return any(len(one.sessions) + self.sessions_elsewhere(one.name) >= SESSIONS_MIN for one in projects)

        if not await trio.to_thread.run_sync(is_due):
            return None
        return await self._open_offer(projects, 1)

    async def _open_offer(self, projects: Sequence[Project], sessions_min: int) -> Question | None:
        return self._open.get(_offer_key(projects)) or await self._question(projects, sessions_min)

    async def offer_now(self, project: Project) -> str | None:
        """Open a project's offer whatever was answered before, and return its id; None if it would add nothing."""
        async with self._lock:
            await self._follow_answers()
            offer = await self._question([project], 1) or self._wider_question(project)
            if offer is None:
                return None
            if offer.key in self._open:
                self._open[offer.key] = offer
            return await self.box.ask_person(offer)

    async def _offer(self, project: Project, sessions_min: int) -> _Offer | None:
        offered = await trio.to_thread.run_sync(partial(self._by_login, project, await self.logins(), is_offer=True))
        agreed = await self.readable(project)
        further = sum(len(one.sessions) for one in offered) - sum(len(one.sessions) for one in agreed)
        if further < sessions_min:
            return None
        is_wide = self._answers(project).is_wide or not self.is_given(project)
        parts: list[tuple[ReadingLogin, list[Message], str]] = []
        left_out = unrecorded = 0
        for readable in offered:
            reading = await trio.to_thread.run_sync(self.past.read, readable.sessions, is_wide, abandon_on_cancel=True)
            left_out += reading.left_out
            read = {message.session for message in reading.messages}
            unrecorded += sum(session.session in read for session in readable.unrecorded)
            if reading.messages:
                usual_model = statistics.mode(session.model for session in readable.sessions)
                parts.append((readable.login, reading.messages, usual_model))
        if not parts:
            return None
        covered = {session.mark: one.login.provider for one in offered for session in one.unrecorded}
        return _Offer(project, covered, is_wide, amounts(parts, unrecorded, left_out))

    async def _question(self, projects: Sequence[Project], sessions_min: int) -> Question | None:
        offers = [offer for project in projects if (offer := await self._offer(project, sessions_min))]
        if not offers:
            return None
        if len(offers) > 1:
            name, where, options = "", "these projects", [ALL, NO]
            choices = tuple(Choice(offer.project.name, offer.amounts) for offer in offers)
            asked = Asked(f"{what_is_sent('each ticked project', is_wide=True)} Tick the projects.", choices, True)
            text, spans = as_lines([asked], numbered=True)
        else:
            name = where = offers[0].project.name
            options, spans = [YES, NO], ()
            text = f"{what_is_sent(name, is_wide=offers[0].is_wide)}\n{offers[0].amounts}"
            if self.is_given(offers[0].project):
                text += "\nThis includes further sessions. A no also ends your earlier yes."
            if not self.switches.reads_excerpts():
                options.insert(1, ALSO_EXCERPTS)
                text += f"\n{EXCERPTS}"
        return Question(
            _offer_key(projects),
            PROPOSAL,
            f"Let a model find what you keep telling your agents in {where}?",
            text,
            partial(self._settle, offers, options),
            tuple(options),
            name,
            passes_words=True,
            spans=spans,
        )

    async def _settle(self, offers: Sequence[_Offer], options: Sequence[str], option: str, words: str) -> str:
        ticks: dict[int, str] = {}
        if option in (YES, ALSO_EXCERPTS) or (option, words) == ("", YES):
            ticks = read_ticks(ALL, len(offers))
        elif option != NO and ALL in options:
            ticks = read_ticks(option or words, len(offers))
        if any(ticks.values()) or not (ticks or option == NO):
            raise Refused(f"answer with {' or '.join(map(repr, options))}", reason="answers")
        had_agreed = self.is_given(offers[0].project)
        async with self._lock:
            for number, (project, covered, is_wide, _) in enumerate(offers, 1):
                if number not in ticks:
                    await self._decline(project.key, project.name)
                    continue
                answers = replace(self._answers(project), agreed_ms=self.now_ms(), covered=covered, is_wide=is_wide)
                # This comes first: the setting alone would cover every repository of that name.
                await self._store(project.key, replace(answers, name=project.name, is_declined=False))
                await self.switches.agree(project.name, to_excerpts=option == ALSO_EXCERPTS)
            self._open.pop(_offer_key([offer.project for offer in offers]), None)
        self.on_answer()
        if ticks:
            name = offers[min(ticks) - 1].project.name
            command = f"hivemesh config remove hive.read_messages {name}"
            return f"the proposals come to the inbox; to stop for a project: {command}"
        note = "this is not asked again; to turn it on later, type in the project: hivemesh lesson distill"
        if had_agreed:
            return f"no more messages of {offers[0].project.name} are read; {note}"
        return note

    def _wider_question(self, project: Project) -> Question | None:
        answers = self._answers(project)
        if not self.is_given(project) or answers.is_wide or answers.stays_narrow:
            return None
        return Question(
            f"read more of {project.key}",
            PROPOSAL,
            f"Let the model read more in {project.name}?",
            f"It would also get {FURTHER_KINDS}.\nAfter a no, it still reads your short messages.",
            partial(self._widen, project),
            (YES, NO),
            project.name,
            passes_words=True,
        )

    async def _widen(self, project: Project, option: str, words: str) -> str:
        if option not in (YES, NO):
            raise Refused(f"answer with {YES!r} or {NO!r}", reason="answers")
        await self._store(
            project.key, replace(self._answers(project), is_wide=option == YES, stays_narrow=option == NO)
        )
        if option == YES:
            return "the next reading includes them"
        stop = f"hivemesh config remove hive.read_messages {project.name}"
        return f"your earlier yes still applies to the short messages; to stop that too: {stop}"

    def _vanished_question(self, history: History) -> Question | None:
        """Ask for the projects of vanished folders, such as an app's work trees."""
        wanted = [project for project in history.projects.values() if not self._has_said_no(project)]
        pays = any(map(self.is_given, wanted)) or _sessions_in(wanted) + len(history.homeless) >= SESSIONS_MIN
        if len(history.homeless) < FEW_SESSIONS or not wanted or not pays or not self._file.state.asks_about_folders:
            return None
        names = Counter(project.name for project in history.projects.values())
        projects = {
            one.name: one.repository for one in history.projects.values() if one.repository and names[one.name] == 1
        }
        if not projects:
            return None
        offered = guesses(history.homeless, list(projects))
        asked = "What you typed there counts for the lessons of the ticked project, or else for none."
        text, spans = as_lines([Asked(asked, tuple(map(choice_of, offered)), True)], numbered=True)
        return Question(
            "project of vanished folders",
            PROPOSAL,
            "Which projects did these deleted folders belong to?",
            text,
            partial(self._assign, offered, projects),
            (ALL, NO_PROJECT, STOP_ASKING),
            passes_words=True,
            published=False,
            spans=spans,
        )

    async def _assign(self, offered: Sequence[Guess], projects: dict[str, str], option: str, words: str) -> str:
        if option == STOP_ASKING:
            await self._file.change(lambda state: replace(state, asks_about_folders=False))
            self.on_answer()
            return "sessions of vanished folders count only where their project was recorded"
        names = assignments(offered, option or words, list(projects))
        if not names or not set(names.values()) <= {"", *projects}:
            raise Refused(f"tick one project for a folder, or answer with {NO_PROJECT!r}", reason="answers")
        assigned = {mark_of(folder): (name, projects.get(name, "")) for folder, name in names.items()}
        await self._file.change(lambda state: replace(state, folders=state.folders | assigned))
        for key in self._open:  # The offers count these sessions too now.
            self.box.withdraw(key)
        self._open = {}
        self.on_answer()
        note = f"{sum(map(bool, names.values()))} of {counted(len(names), 'folder')} now belong to a project"
        if set(names.values()) & set(self.switches.projects()):
            return f"{note}; to have their sessions read, type there: hivemesh lesson distill"
        return note


def _sessions_in(projects: Sequence[Project]) -> int:
    return sum(len(project.sessions) for project in projects)


def _offer_key(projects: Sequence[Project]) -> str:
    return f"read messages of {' '.join(sorted(project.key for project in projects))}"
