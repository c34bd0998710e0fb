"""Keeps this machine's suggested lessons in the inbox, in one item for each project, and applies the answers."""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial
from typing import NamedTuple

import msgspec
import trio
from msgspec.structs import replace

from hive.advice.curriculum import says_the_same
from hive.advice.trigger import trigger_of, with_trigger
from hive.knowledge import store
from hive.knowledge.by_hand import Statement
from hive.knowledge.curator import Curator
from hive.observation.corrections import is_lasting
from hive.sharing.selection import reason_to_stay
from hive.unit import LESSON, NOT_TYPED, TYPED, Unit, short_id_of
from mesh.base.db import Connection
from mesh.base.errors import Refused
from node.base.messages.inbox import EDIT, PROPOSAL
from node.base.projects.identity import short_id
from node.base.storage.state_file import typed_file
from node.inbox.items.choices import Asked, Choice, as_lines
from node.inbox.items.ticks import ALL, read_ticks
from node.inbox.sources.questions import NodeQuestions, Question

WEEKLY_MAX = 5
"""Lessons from failures and corrections that enter the inbox in seven days; each yes makes room for one more, up to
twice as many.
"""
FOR_SINGLE_SESSIONS = 3
"""The first places of a week, which a lesson from a single session may take."""
IN_ONE_ITEM_MAX = 16
"""Proposals in one item; further ones come after its answer."""
QUOTES_MAX = 2
"""Messages that are shown beside a proposal."""
WEEK_MS = 7 * store.DAY_MS
EDIT_BYTES_MIN = 12
"""Bytes from which an answer is a new text; a shorter one, such as "yes", was not meant as that."""
ACCEPT, REJECT = "accept", "reject"

LeftOut = Callable[[str, str], Awaitable[str]]
"""Says, given a project and its repository, which accepted lessons have no room in a prompt; else returns nothing."""


class _TakenBack(msgspec.Struct, frozen=True):
    """An accepted lesson that a later message contradicts; ``successor`` is the id of its new text, or empty."""

    key: bytes
    successor: str
    project: str
    quote: str


class _State(msgspec.Struct, frozen=True):
    """The state of the proposals, by the ids of their lessons.

    Attributes:
        lessons: The time at which each took one of a week's places.
        retired: Those that are proposed no further.
        general: Those that do not depend on their project.
        in_files: Those that an instruction file has already.
    """

    lessons: dict[str, int] = {}
    retired: frozenset[str] = frozenset()
    taken_back: dict[str, _TakenBack] = {}
    general: frozenset[str] = frozenset()
    in_files: frozenset[str] = frozenset()


class _Candidate(NamedTuple):
    """A proposal.

    Attributes:
        example: Evidence that other machines may see.
        quotes: The person's own messages.
        ends: The accepted lesson that a yes ends; ``unit`` itself if nothing takes its place.
        instead_of: The number of the proposal that this one extends to all projects, or 0.
    """

    unit: Unit
    sessions: int
    example: str
    quotes: tuple[str, ...] = ()
    ends: Unit | None = None
    instead_of: int = 0

    @property
    def only_ends(self) -> bool:
        """It proposes to end a lesson, and nothing in its place."""
        return self.ends is self.unit


class LessonProposals:
    """Proposes each lesson once. One from the person's messages stays until it is answered, any other for a week.

    Args:
        curator: Has the lessons.
        box: Shows the proposals.
        path: File with the state.
        left_out: Is asked after a yes.

    Attributes:
        on_reworded: Gets the old and the new unit.
        read_projects: Returns the projects whose messages a model reads; bare corrections are not proposed there.
    """

    def __init__(self, curator: Curator, box: NodeQuestions, path: str, left_out: LeftOut) -> None:
        self._curator, self._box, self._left_out = curator, box, left_out
        self._file = typed_file(path, _State(), _State)
        self._open: dict[str, tuple[object, Question]] = {}
        self._lock = trio.Lock()
        self.on_reworded: Callable[[Unit, Unit], Awaitable[None]] = _nothing
        self.read_projects: Callable[[], Sequence[str]] = tuple

    async def mark_general(self, key: bytes) -> None:
        """Offer a proposal for all projects too."""
        await self._file.change(lambda state: replace(state, general=state.general | {short_id_of(key)}))

    async def mark_in_files(self, key: bytes) -> None:
        """Say beside a proposal that an instruction file has it already."""
        await self._file.change(lambda state: replace(state, in_files=state.in_files | {short_id_of(key)}))

    async def retire(self, keys: Collection[bytes]) -> None:
        """Propose some lessons no further; they stay suggested."""
        names = set(map(short_id_of, keys))

        def retired(state: _State) -> _State:
            taken_back = {name: change for name, change in state.taken_back.items() if name not in names}
            return replace(state, retired=state.retired | names, taken_back=taken_back)

        await self._file.change(retired, if_changed=True)

    async def take_back(self, unit: Unit, successor: bytes | None, project: str, quote: str) -> None:
        """Propose to end a lesson, or to put another in its place."""
        if not self._curator.accepted_by(unit):
            await self.retire([unit.topic.key])
            return
        change = {_id(unit): _TakenBack(unit.topic.key, short_id_of(successor or b""), project, quote)}
        await self._file.change(lambda state: replace(state, taken_back=state.taken_back | change))

    def key_of_item(self, project: str) -> str | None:
        """Return the key of the question with a project's proposals."""
        return next((key for key, (_, question) in self._open.items() if question.project == project), None)

    async def show(self, *, is_on: bool = True) -> None:
        """Bring the inbox up to date."""
        async with self._lock:
            wanted = await self._by_project(is_on)
            for key in self._open.keys() - wanted.keys():
                self._box.withdraw(key)
                del self._open[key]
            for key, (project, group) in wanted.items():
                # A new count alone must not change the item's id.
                content = {(one.unit.content_id, one.ends and one.ends.content_id) for one in group}
                if key not in self._open or self._open[key][0] != content:
                    question = self._question(key, project, group)
                    await self._box.ask_person(question)
                    self._open[key] = content, question

    async def _by_project(self, is_on: bool) -> dict[str, tuple[str, list[_Candidate]]]:
        candidates = {_id(one.unit): one for one in await self._chosen(is_on)}
        projects = {name: one.unit.topic.project for name, one in candidates.items()}

        def without_ended(state: _State) -> _State:
            return replace(
                state, taken_back={name: one for name, one in state.taken_back.items() if self.in_use(one.key)}
            )

        await self._file.change(without_ended, if_changed=True)
        for name, change in self._file.state.taken_back.items() if is_on else ():
            old = self.in_use(change.key)
            if change.successor in candidates:
                candidates[change.successor] = candidates[change.successor]._replace(ends=old)
            elif old is not None and not change.successor:
                candidates[name] = _Candidate(old, 1, "", (change.quote,), old)
                projects[name] = change.project
        groups: dict[str, tuple[str, list[_Candidate]]] = {}
        for name, one in candidates.items():
            key = f"lessons {projects[name]} {short_id(one.unit.repository)}"
            group = groups.setdefault(key, (projects[name], []))[1]
            if len(group) < IN_ONE_ITEM_MAX:
                group.append(one)
        return groups

    def in_use(self, key: bytes) -> Unit | None:
        """Return the unit of an accepted lesson that is not switched off."""
        lesson = self._curator.view.lesson(key)
        if lesson is None or lesson.state in ("muted", "contested") or not self._curator.accepted_by(lesson.unit):
            return None
        return lesson.unit

    async def _chosen(self, is_on: bool) -> list[_Candidate]:
        """List the lessons that belong in the inbox now, the best supported first."""
        own = {_id(unit): unit for unit in self._curator.own_units() if unit.category == LESSON and unit.text}
        retired = self._file.state.retired
        units = [unit for name, unit in own.items() if is_on and name not in retired and self._waits(unit)]
        waiting = await self._curator.database.write(partial(_candidates, units, self.read_projects())) if units else {}
        now_ms, times = self._curator.view.viewpoint().now_ms, self._file.state.lessons
        recent = [name for name, at_ms in times.items() if abs(now_ms - at_ms) < WEEK_MS]
        accepted = sum(bool(self._curator.accepted_by(own[name])) for name in recent if name in own)
        places, new = WEEKLY_MAX + min(accepted, WEEKLY_MAX), list[str]()
        for name, one in waiting.items():
            has_room = len(recent) + len(new) < (places if one.sessions > 1 else FOR_SINGLE_SESSIONS)
            if name not in times and not one.quotes and has_room:
                new.append(name)

        def updated(state: _State) -> _State:
            kept = {name: at_ms for name, at_ms in state.lessons.items() if name in own or name in recent}
            return replace(
                state,
                lessons=kept | dict.fromkeys(new, now_ms),
                retired=state.retired & set(own),
                general=state.general & set(own),
                in_files=state.in_files & set(own),
            )

        await self._file.change(updated, if_changed=True)
        return [one for name, one in waiting.items() if one.quotes or name in recent or name in new]

    def _waits(self, unit: Unit) -> bool:
        lesson = self._curator.view.lesson(unit.topic.key)
        return lesson is not None and lesson.state in ("suggested", "trial") and not self._curator.accepted_by(unit)

    def _question(self, key: str, project: str, group: Sequence[_Candidate]) -> Question:
        policy = self._curator.peers.sharing.policy()
        units = [unit for one in group for unit in (one.unit, one.ends) if unit is not None]
        published = not any(reason_to_stay(unit, policy) for unit in units)
        first, where = group[0], project or "every project"
        if len(group) == 1 and not first.quotes:
            seen = f"Seen in {first.sessions} sessions. " * (first.sessions > 1)
            evidence = first.example or "You wrote it in a session."
            return Question(
                key,
                PROPOSAL,
                f"Remember this for {where}?",
                f"{first.unit.text}\n{_files(first.unit)}\n{seen}{evidence}",
                partial(self._settle_one, first),
                (ACCEPT, EDIT, REJECT),
                project,
                passes_words=True,
                published=published,
            )
        general = [
            one._replace(instead_of=number, quotes=())
            for number, one in enumerate(group, 1)
            if _id(one.unit) in self._file.state.general and one.ends is None
        ]
        group = [*group, *general]
        choices = tuple(_choice(one, is_in_files=_id(one.unit) in self._file.state.in_files) for one in group)
        text, spans = as_lines([Asked("Tick those that apply.", choices, True)], numbered=True)
        return Question(
            key,
            PROPOSAL,
            f"Tell your agents in {where} these lessons?",
            text,
            partial(self._settle_ticks, group),
            (ALL, REJECT),
            project,
            passes_words=True,
            published=published,
            spans=spans,
            quotes=tuple(one.quotes for one in group),
        )

    async def _settle_one(self, one: _Candidate, option: str, words: str) -> str:
        if option == REJECT:
            await self._curator.set_rejected(one.unit.topic.key, rejected=True)
            return f"lesson {_id(one.unit)} is rejected, and is not proposed again"
        if option != ACCEPT and len(words.encode()) < EDIT_BYTES_MIN:
            raise Refused(f"answer with {ACCEPT}, {REJECT}, or the lesson's new text", reason="answers")
        unit = await self._accept(one, "" if option == ACCEPT else words)
        here = self._curator.view.me().name
        note = f"agents get lesson {_id(unit)} on {here}, and on the machines whose agents it may answer"
        return "; ".join(filter(None, (note, await self._left_out(unit.topic.project, unit.repository))))

    async def _settle_ticks(self, group: Sequence[_Candidate], option: str, words: str) -> str:
        if option == REJECT and words[:1].isdigit():  # The others stay in the inbox.
            group = [group[number - 1] for number in read_ticks(words, len(group))]
        ticks = {} if option == REJECT else read_ticks(option or words, len(group))
        if any(0 < len(text.encode()) < EDIT_BYTES_MIN for text in ticks.values()):
            raise Refused("a lesson's new text must be a whole sentence", reason="answers")
        # With both ticks, as after "all", a lesson stays in its project.
        ticks = {number: text for number, text in ticks.items() if group[number - 1].instead_of not in ticks}
        count = sum(not one.instead_of for one in group)
        async with self._lock:  # Else the first acceptance would open an item for the others.
            for number, one in enumerate(group, 1):
                if number in ticks:
                    await self._accept(one, ticks[number])
                elif option == REJECT and not one.only_ends and not one.instead_of:
                    await self._curator.set_rejected(one.unit.topic.key, rejected=True)
            await self.retire([unit.topic.key for one in group for unit in (one.unit, one.ends) if unit is not None])
        if option == REJECT:
            return "they are rejected, and are not proposed again"
        left_out = await self._left_out(group[0].unit.topic.project, group[0].unit.repository)
        others = "for the others, see: hivemesh lesson list --state suggested" if len(ticks) < count else ""
        accepted = f"accepted {len(ticks)} of {count}"
        if everywhere := sum(number > count for number in ticks):
            accepted += f", {everywhere} for all projects"
        return "; ".join(filter(None, (accepted, left_out, others)))

    async def reword(self, unit: Unit, text: str, *, is_edited: bool = True, everywhere: bool = False) -> Unit:
        """Accept a text in a lesson's place, with the same trigger unless it has its own."""
        if not any(trigger_of(text)):
            text = with_trigger(*trigger_of(unit.text), text)
        statement = Statement(text, files=unit.files, class_=unit.class_)
        if not is_edited and not unit.is_in_own_words:
            statement = dataclasses.replace(statement, subject=NOT_TYPED)
        if unit.scope.startswith("language:"):
            statement = dataclasses.replace(statement, language=unit.scope.partition(":")[2])
        elif not everywhere:
            statement = dataclasses.replace(statement, project=unit.topic.project, repository=unit.repository)
        new = (await self._curator.teach(statement)).unit
        if new.topic.key != unit.topic.key:
            await self.on_reworded(unit, new)
            await self._curator.set_rejected(unit.topic.key, rejected=True)
        return new

    async def _accept(self, one: _Candidate, words: str) -> Unit:
        """Accept a proposal as it was shown, or in the person's own words."""
        unit, shown_key = one.unit, one.unit.topic.key
        if one.instead_of:
            alike = [own for own in self._curator.own_units() if says_the_same(own.text, unit.text)]
            await self.retire([own.topic.key for own in alike if not self._curator.accepted_by(own)])
            return await self.reword(unit, words or unit.text, is_edited=bool(words), everywhere=True)
        if words:
            unit = await self.reword(unit, words)
        elif not one.only_ends:
            await self._curator.accept_all({shown_key: unit.content_id})
        if one.ends is not None and not (words and one.ends.topic.key in (shown_key, unit.topic.key)):
            await self._curator.set_rejected(one.ends.topic.key, rejected=True)
        return unit


async def _nothing(old: Unit, new: Unit) -> None:
    pass


def _candidates(units: list[Unit], read_projects: Sequence[str], connection: Connection) -> dict[str, _Candidate]:
    """Rank lessons by their sessions. A bare correction needs two, or words that make it a lasting rule."""
    found = []
    for unit in units:
        sessions, example = store.evidence_for(connection, unit.topic.key)
        subjects = (row["subject"] for row in store.examples(connection, unit.topic.key)) if example else ()
        quotes = dict.fromkeys(subject.removeprefix(TYPED) for subject in subjects if subject.startswith(TYPED))
        is_rule = unit.topic.project not in read_projects and sessions + is_lasting(unit.text) > 1
        if example or is_rule:
            public = "" if example.startswith(TYPED) else example
            found.append(_Candidate(unit, sessions, public, tuple(quotes)[:QUOTES_MAX]))
    found.sort(key=lambda one: (-one.sessions, -one.unit.last_observed_ms, one.unit.text))
    return {_id(one.unit): one for one in found}


def _choice(one: _Candidate, *, is_in_files: bool) -> Choice:
    if one.only_ends:
        return Choice(f"End this lesson: {one.unit.text}", "a later message takes it back")
    if one.instead_of:
        return Choice(f"{one.unit.text}\n(for all projects)", f"tick it instead of {one.instead_of}")
    about = [f"{'seen' if one.example else 'said'} in {one.sessions} session{'s' * (one.sessions != 1)}"]
    if is_in_files:
        about[0] += ", although an instruction file says it"
    if one.ends is not None:
        about.append(f"in place of: {one.ends.text}")
    return Choice(f"{one.unit.text}\n{_files(one.unit)}".strip(), "\n".join(filter(None, (*about, one.example))))


def _files(unit: Unit) -> str:
    return "".join(f"file: {path}\n" for path in unit.files)


def _id(unit: Unit) -> str:
    return short_id_of(unit.topic.key)
