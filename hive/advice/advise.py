"""The hive's advice on one tool call; a pure function of the view, which answers nothing by itself.

``deny`` needs the user's own evidence, from any of their machines, or an acceptance. ``ask`` needs two trusted people,
and no approval by the user. ``allow`` needs an approval or acceptance on this machine for every command of the line.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, NamedTuple

from hive.knowledge.lessons import QUORUM, Lesson, Vote, backers, fold
from hive.knowledge.view import View
from hive.shell.command_pattern import segments
from hive.shell.invocation import Invocation
from hive.shell.pattern import (
    SUBJECT_CHARS_MAX,
    covering_patterns,
    is_plain,
    kind_of,
    matches,
    pattern_of,
    split_commands,
    tool_name,
)
from hive.shell.shell import read_line_untrusted
from hive.unit import APPROVE, DENY, GLOBAL, PERMISSION, Topic
from mesh.base.names import OwnerId

ADVISED_COMMANDS_MAX = 32
"""Commands of one line that are looked up; a line with more gets no ``allow``."""
FOREIGN_PATTERNS_MAX = 64
"""Other people's hand-written patterns that are tried for one call, in equal shares; further ones give no caution."""
REASONS_MAX = 8
"""Reasons of one advice; the deciding ones come first, and further ones are left out."""


class Reason(NamedTuple):
    """One person's part in an advice; ``text`` is a fixed template with counts, so an agent may read it."""

    lesson: str
    owner: str
    text: str


@dataclass(frozen=True, slots=True)
class Advice:
    """Advice on a call.

    Attributes:
        advice: ``allow``, ``deny``, ``ask`` or ``none``.
        score: The lowest score of the deciding lessons; with ``none``, of all that match.
        cautioners: The other people behind an ``ask``.
        accepted: The user accepted every deciding lesson.
    """

    advice: str = "none"
    score: float = 0.0
    because: tuple[Reason, ...] = ()
    cautioners: frozenset[OwnerId] = frozenset()
    accepted: bool = False

    def shown(self) -> dict[str, Any]:
        """Return the fields for ``--json``."""
        return {"advice": self.advice, "score": self.score, "because": [reason._asdict() for reason in self.because]}


def advise(
    view: View,
    tool: str,
    subject: str,
    project: str = "",
    languages: Iterable[str] = (),
    *,
    folder: str = "",
    dangerous: bool = True,
    commands: Sequence[Invocation] | None = None,
) -> Advice:
    """Advise on a tool call.

    Args:
        view: The lessons.
        tool: The agent's name of the tool.
        subject: The command line, path or URL; any text.
        project: The project's name, or empty.
        languages: The project's languages.
        folder: The session's absolute working folder.
        dangerous: False only if the gate's rules and danger table have nothing against the call; else it gets no
            ``allow``.
        commands: The commands of the line, if the gate has parsed it already.
    """
    tool = tool_name(tool)
    if not len(view):
        return Advice()
    if kind_of(tool) != "command":
        commands = ()
    elif commands is None:
        reading = read_line_untrusted(subject[:SUBJECT_CHARS_MAX], folder or "/", {"HOME": "~"})
        commands, dangerous = reading.invocations, dangerous or bool(reading.problem)
    scopes = [GLOBAL, *([f"project:{project}"] if project else []), *(f"language:{name}" for name in languages)]
    adviser = _Adviser(view, tool, scopes, folder)
    whole = adviser.matching(subject)
    parts = [adviser.matching(text) for text in split_commands(subject, folder)] if commands else []
    groups = [whole, *parts, *map(adviser.matching_command, commands[:ADVISED_COMMANDS_MAX])]
    found = [lesson for lessons in groups for lesson in lessons]
    if denials := [lesson for lessons in groups for lesson in adviser.denials(lessons, whole)]:
        return adviser.advice("deny", denials, found)
    each = [adviser.approvals(lessons) for lessons in parts]
    approvals = adviser.approvals(whole) or ([lesson for lessons in each for lesson in lessons] if all(each) else [])
    if approvals and not dangerous and len(commands) <= ADVISED_COMMANDS_MAX and not any(map(adviser.is_doubt, found)):
        return adviser.advice("allow", approvals, found)
    cautions = [] if approvals else [lesson for lessons in groups for lesson in adviser.cautions(lessons, whole)]
    return adviser.advice("ask" if cautions else "none", cautions, found)


def _is_denial(lesson: Lesson) -> bool:
    return lesson.stance == DENY and lesson.state in ("mine", "accepted")


class _Adviser:
    """Looks up and weighs the lessons for one call."""

    def __init__(self, view: View, tool: str, scopes: list[str], folder: str) -> None:
        self._view = view
        self._point = view.viewpoint()
        self._node = view.me().node
        self._tool = tool
        self._scopes = scopes
        self._folder = folder
        self._matched: dict[str, list[Lesson]] = {}
        self._foreign_left = FOREIGN_PATTERNS_MAX

    def matching_command(self, command: Invocation) -> list[Lesson]:
        """Find the lessons on a command; denials also if its program has a folder, or a word is known only when it
        runs.
        """
        if not command.words or sum(map(len, command.words)) > SUBJECT_CHARS_MAX:
            return []
        words = [word if is_plain(word) else "any-word" for word in command.words]
        loose = [command.program, *words[1:]]
        spellings = (
            shlex.join(words),
            shlex.join(loose),
            " ".join(f'"{word}"' if " " in word else word for word in loose),
        )
        denials = [
            lesson for text in dict.fromkeys(spellings) for lesson in self.matching(text) if lesson.stance == DENY
        ]
        return self.matching(shlex.join(command.words)) + denials

    def matching(self, text: str) -> list[Lesson]:
        if text not in self._matched:
            self._matched[text] = self._narrowest(self._look_up(text))
        return self._matched[text]

    def _look_up(self, text: str) -> list[Lesson]:
        narrow = pattern_of(self._tool, text, folder=self._folder)
        if narrow is None:
            return []
        wide = pattern_of(self._tool, text, folder=self._folder, denied=True) or narrow
        covering = covering_patterns(self._tool, text, folder=self._folder)
        learned = {narrow, *(covering[0] if len(covering) == 1 else ())}
        patterns = {
            Topic(scope, PERMISSION, self._tool, pattern).key: pattern
            for scope in self._scopes
            for pattern in {*learned, wide}
        }
        found = []
        for key, pattern in sorted((patterns | self._written(text, narrow)).items()):
            fits = pattern in learned or (
                self._may_fit(pattern, text, narrow) and matches(pattern, self._tool, text, folder=self._folder)
            )
            lesson = self._view.lesson(key, self._point) if fits or pattern == wide else None
            if lesson and lesson.state != "muted" and (fits or lesson.stance == DENY or lesson.state == "contested"):
                found.append(lesson)
        return found

    def _may_fit(self, pattern: str, text: str, narrow: str) -> bool:
        """Rule out a pattern without parsing it: the call must have each literal piece that is not an option."""
        pieces = (word for segment in segments(pattern) for word in segment.replace("/", " ").split())
        return all(piece[0] == "-" or piece in text or piece in narrow for piece in pieces)

    def _written(self, text: str, narrow: str) -> dict[bytes, str]:
        """Collect the patterns with a wildcard that may match: all own and accepted ones, and a share of trusted
        people's.
        """
        found: dict[bytes, str] = {}
        foreign: dict[OwnerId, dict[bytes, str]] = {}
        for owner, patterns in self._view.wildcards.candidates(self._scopes, self._tool, (text, narrow)):
            if owner == self._point.owner:
                found |= patterns
                continue
            found |= {
                key: pattern for key in patterns.keys() & self._point.accepted.keys() if (pattern := patterns.get(key))
            }
            if self._foreign_left > 0 and self._point.weight(owner):
                foreign.setdefault(owner, {}).update(patterns)
        share, before = max(1, self._foreign_left // max(1, len(foreign))), len(found)
        for owner in islice(sorted(foreign), self._foreign_left):
            found |= {key: foreign[owner][key] for key in sorted(foreign[owner])[:share]}
        self._foreign_left -= len(found) - before
        return found

    def _own(self, lesson: Lesson) -> Vote | None:
        return next((vote for vote in lesson.votes if vote.owner == self._point.owner), None)

    def _local(self, lesson: Lesson) -> Lesson | None:
        """Fold this machine's unit alone: the user's other machines can add caution, but cannot bring about an
        ``allow``.
        """
        own = self._own(lesson)
        return fold([part for part in own.parts if part.author == self._node], self._point) if own else None

    def _narrowest(self, lessons: list[Lesson]) -> list[Lesson]:
        """Drop a lesson that is not accepted if this machine has one on the same pattern in a narrower scope."""
        width = {
            lesson.key: ("project", "language", GLOBAL).index(lesson.scope.partition(":")[0]) for lesson in lessons
        }
        here = [local for local in map(self._local, lessons) if local and local.state != "stale"]
        return [
            one
            for one in lessons
            if one.accepted or not any(h.pattern == one.pattern and width[h.key] < width[one.key] for h in here)
        ]

    def _approved_here_ms(self, lesson: Lesson) -> int:
        """Return the time of the last decision on this machine if it approves, as the user's machines together do; else
        0.
        """
        local = self._local(lesson)
        return (
            local.last_observed if local and all(one.usable and one.stance == APPROVE for one in (lesson, local)) else 0
        )

    def is_doubt(self, lesson: Lesson) -> bool:
        both = (lesson, None if lesson.accepted else self._local(lesson))
        return any(one and (_is_denial(one) or (one.mine and one.state == "contested")) for one in both)

    def approvals(self, lessons: list[Lesson]) -> list[Lesson]:
        accepted = [lesson for lesson in lessons if lesson.accepted and lesson.stance == APPROVE]
        return accepted or [lesson for lesson in lessons if self._approved_here_ms(lesson)]

    def denials(self, lessons: list[Lesson], whole: list[Lesson]) -> list[Lesson]:
        """Select the user's denials, but no merely observed one after which exactly this call was approved here."""
        since_ms = max(
            (self._approved_here_ms(lesson) for lesson in lessons + whole if "*" not in lesson.pattern), default=0
        )
        return [
            lesson
            for lesson in filter(_is_denial, lessons)
            if lesson.accepted or lesson.unit.is_stated or lesson.unit.last_observed_ms >= since_ms
        ]

    def cautioners(self, lessons: list[Lesson]) -> frozenset[OwnerId]:
        return frozenset(vote.owner for lesson in lessons for vote in backers(lesson.votes, DENY)) - {self._point.owner}

    def cautions(self, lessons: list[Lesson], whole: list[Lesson]) -> list[Lesson]:
        """Select other people's denials of one command, if they make a quorum and the user has never approved it."""
        if any(lesson.accepted or ((own := self._own(lesson)) and own.yes) for lesson in lessons + whole):
            return []
        found = [
            lesson
            for lesson in lessons
            if lesson.stance == DENY and lesson.state != "contested" and self.cautioners([lesson])
        ]
        return found if len(self.cautioners(found)) >= QUORUM else []

    def advice(self, word: str, deciding: list[Lesson], found: list[Lesson]) -> Advice:
        votes = [
            (lesson, vote)
            for lesson in {lesson.key: lesson for lesson in deciding + found}.values()
            for vote in sorted(
                lesson.votes, key=lambda vote: (vote.owner != lesson.owner, vote.stance != lesson.stance, -vote.weight)
            )
            if vote.weight or (lesson.accepted and vote.owner == lesson.owner)
        ]
        return Advice(
            word,
            min((lesson.score for lesson in deciding or [lesson for lesson, _ in votes]), default=0.0),
            tuple(self._reason(lesson, vote) for lesson, vote in votes[:REASONS_MAX]),
            self.cautioners(deciding) if word == "ask" else frozenset(),
            bool(deciding) and all(lesson.accepted for lesson in deciding),
        )

    def _reason(self, lesson: Lesson, vote: Vote) -> Reason:
        name, is_own = self._point.name_of(vote.owner), vote.owner == self._point.owner
        units = [part.unit for part in vote.parts]
        counts = {
            "approved this": sum(unit.positive for unit in units),
            "denied this": sum(unit.negative - unit.broke for unit in units),
            "saw it go wrong": sum(unit.broke for unit in units),
        }
        acts = " and ".join(
            f"{act} {'once' if count == 1 else f'{count} times'}" for act, count in counts.items() if count
        )
        where = " on another machine" if is_own and all(part.author != self._node for part in vote.parts) else ""
        note = {"contested": " (contested, not used)", "stale": " (stale)", "accepted": " (accepted)"}.get(
            lesson.state, ""
        )
        return Reason(
            lesson.lesson, name, f"{'you' if is_own else name} {acts or f'would {vote.stance} this'}{where}{note}"
        )
