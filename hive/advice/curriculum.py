"""The curriculum: the few accepted lessons that an agent is told, chosen by files, scope, use and age."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, NamedTuple

from hive.advice.curriculum_text import (
    LINE_CHARS_MAX,
    accepted_claim,
    exported_note,
    instruction_line,
    line_head,
    source_name,
)
from hive.advice.lesson_block import block, fit, is_similar
from hive.knowledge.lessons import Contribution, Lesson, decay, mass
from hive.unit import APPROVE, ARTIFACT, DENY, GLOBAL, LESSON, NOTE_TOOL, Unit, scope_of
from mesh.base.names import NodeId, OwnerId

if TYPE_CHECKING:
    from hive.advice.lesson_block import Quote

_SCOPE_FACTORS = {"project": 4, "language": 2, GLOBAL: 1}
_FILLERS = frozenset(
    {"a", "an", "the", "please", "always", "you", "should", "must", "remember", "to", "is", "are", "that", "do"}
)
_NEGATION = re.compile(r"\b(?:never|no|\w+n['\u2019]t)\b")


@dataclass(frozen=True, slots=True)
class Work:
    """The work that an agent is about to do.

    Attributes:
        files: Files and folders from the top of the project, or bare names of files; none means the whole project.
        repository: Identity of the repository; empty outside one. None for a project that a person has only named.
        other_names: The project's names in its other clones.
    """

    project: str = ""
    languages: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    repository: str | None = None
    other_names: tuple[str, ...] = ()

    @property
    def scopes(self) -> set[str]:
        """The scopes that apply."""
        projects = map(scope_of, (self.project, *self.other_names))
        return {*projects, *(scope_of(language=name) for name in self.languages), GLOBAL}


@dataclass(frozen=True, slots=True)
class Sources:
    """This machine's knowledge about the origin of lessons.

    Attributes:
        is_accepted: Tells if a person accepted a unit's content on a machine that may speak to the agent.
        may_tell: Tells if the agent may learn of a unit at all.
        works: Tells by a lesson's id that the person has stopped repeating it, so that it must not age.
    """

    owner_name: Callable[[OwnerId], str]
    node_name: Callable[[NodeId], str]
    is_accepted: Callable[[Contribution], bool]
    may_tell: Callable[[Contribution], bool] = lambda _: True
    works: Callable[[str], bool] = lambda _: False


class Curriculum(NamedTuple):
    """The text for a prompt, the short ids of its lessons, and those of the lessons for which it has no room."""

    text: str = ""
    lessons: Sequence[str] = ()
    left_out: Sequence[str] = ()


class _Candidate(NamedTuple):
    lesson: Lesson
    part: Contribution
    uses: int


def build_curriculum(
    lessons: Iterable[Lesson], work: Work, sources: Sources, count_max: int, now_ms: int
) -> Curriculum:
    """Choose at most ``count_max`` lessons and quote them; the result does not depend on their order."""
    scopes = work.scopes
    quotes = ranked_quotes((lesson for lesson in lessons if lesson.scope in scopes), sources, now_ms, work.files)
    chosen, told, left_out = fit(quotes, count_max)
    return Curriculum(block(chosen), told, left_out)


def ranked_quotes(lessons: Iterable[Lesson], sources: Sources, now_ms: int, files: Sequence[str] = ()) -> list[Quote]:
    """Quote the lessons that may be told, the best first."""

    def rank(one: _Candidate) -> tuple[bool, float, bytes]:
        strength = _SCOPE_FACTORS[one.lesson.scope.partition(":")[0]] * (0.5 + mass(one.uses))
        if not sources.works(one.lesson.lesson):
            strength *= decay(now_ms - one.lesson.last_observed)
        return not (files and _files_of(one.part.unit)), -strength, one.lesson.key

    candidates = filter(None, (_candidate(lesson, sources) for lesson in lessons))
    return [
        _quote(lesson, part, sources, now_ms)
        for lesson, part, _ in sorted(candidates, key=rank)
        if touches(_files_of(part.unit), files) and sources.may_tell(part)
    ]


def _quote(lesson: Lesson, part: Contribution, sources: Sources, now_ms: int) -> Quote:
    is_instruction = part.owner == lesson.viewpoint.owner and part.unit.is_in_own_words
    if is_instruction:
        line = instruction_line(part.unit)
    else:
        person = source_name(sources.owner_name(part.owner), part.owner)
        machine = source_name(sources.node_name(part.author), part.author)
        head = line_head(lesson, person, machine, min(part.unit.last_observed_ms, now_ms))
        claim = accepted_claim(part.unit, LINE_CHARS_MAX - len(head))
        line = claim and head + claim
    return {
        "lesson": lesson.lesson,
        "scope": lesson.scope,
        "repositories": lesson.repositories(part.unit.content_id),
        "is_instruction": is_instruction,
        "line": line,
        "exported": f"(lesson {lesson.lesson}) {exported_note(part.unit)}",
        "gist": sorted(_gist(part.unit)),
    }


def tellable(lessons: Iterable[Lesson], sources: Sources) -> list[Contribution]:
    """List the accepted units of the lessons that a curriculum could have now."""
    return [one.part for lesson in lessons if (one := _candidate(lesson, sources)) and sources.may_tell(one.part)]


def _candidate(lesson: Lesson, sources: Sources) -> _Candidate | None:
    """Find the unit that may speak for a lesson. Where the user has evidence, nobody else's is counted."""
    if lesson.state in ("contested", "muted"):
        return None
    trusted = [part for vote in lesson.votes if vote.weight > 0 for part in vote.parts]
    counted = [part for part in trusted if part.owner == lesson.owner or not lesson.mine]
    uses = sum(_uses(part.unit) for part in counted)
    if lesson.accepted:
        return _Candidate(lesson, Contribution(lesson.author, lesson.owner, b"", lesson.unit, lesson.key), uses)
    accepted = (part for part in trusted if part.unit.stance == lesson.stance and sources.is_accepted(part))
    return next((_Candidate(lesson, part, uses) for part in accepted), None)


def _uses(unit: Unit) -> int:
    if unit.stance in (APPROVE, DENY):
        return unit.negative - unit.broke
    return unit.positive - unit.negative if unit.category == LESSON else unit.positive


def _files_of(unit: Unit) -> tuple[str, ...]:
    return (unit.pattern,) if (unit.category, unit.tool) == (ARTIFACT, NOTE_TOOL) else unit.files


def touches(paths: Sequence[str], files: Sequence[str]) -> bool:
    """Tell if a lesson's paths, which may contain ``*``, overlap the files of some work; no paths mean all."""
    return not paths or not files or any(_overlaps(path, file) for path in paths for file in files)


def _overlaps(path: str, file: str) -> bool:
    if "*" not in path:
        return f"{file}/".startswith(f"{path}/") or path.startswith(f"{file}/") or path.endswith(f"/{file}")
    pattern, name = path.replace("[", "[[]").replace("**/", "*"), file.rpartition("/")[2]
    is_folder_of_it = path.startswith(f"{file}/") or ("." not in name and f"{file}/".startswith(path.partition("*")[0]))
    return is_folder_of_it or fnmatchcase(file, pattern) or fnmatchcase(file, f"{pattern}/*")


def _gist(unit: Unit) -> frozenset[str]:
    """Reduce a lesson to the words by which its duplicates are found."""
    if unit.category != LESSON:
        return frozenset({f"{unit.category} {unit.tool} {unit.pattern.rstrip(' *.-')}"})
    return _gist_of_text(unit.text)


def says_the_same(text: str, other: str) -> bool:
    """Tell whether a prompt would take two texts for one lesson."""
    return is_similar(_gist_of_text(text), _gist_of_text(other))


def _gist_of_text(text: str) -> frozenset[str]:
    text = _NEGATION.sub("not", unicodedata.normalize("NFKC", text).casefold())
    return frozenset(word.removesuffix("s") for word in re.findall(r"\w+", text) if word not in _FILLERS)
