"""Weighs a call that the rules left to a person: the hive's advice, and the accepted lines and lessons that
cover it.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from hive.advice.advise import Advice, advise
from hive.knowledge.lessons import Lesson
from hive.knowledge.view import View
from hive.unit import APPROVE, DENY, GLOBAL, short_id_of
from mesh.base.printable import escaped, truncate
from node.base.config.project_names import names_of
from node.base.messages.inbox import FIELD_BYTES_MAX, REASONS_MAX, SCORE_ZERO, AdviceReason, ItemAdvice
from node.base.projects.clones import restricted_names
from node.base.projects.identity import identify
from node.base.projects.languages import languages_of
from node.base.projects.work_tree import resolved
from node.hooks.gate.call import Call
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import read_compiled
from node.hooks.gate.learned import lesson_lines
from node.learning.gate.accepted_lines import Line
from node.learning.gate.prompt import Prompt
from node.learning.prompts.same_repository import RepositoryLessons

_UNCONDITIONAL = frozenset(
    {"id", "action", "text", "words", "command", "tool", "path", "url", "plain", "exact", "project", "has_repositories"}
)


@dataclass(frozen=True, slots=True)
class Evidence:
    """The learned part's finding about a call.

    Attributes:
        verdict: The word of the accepted lines and lessons: ``allow`` or ``none``.
        lines: The accepted lines behind it.
        lessons: The accepted lessons behind it.
    """

    prompt: Prompt
    advice: Advice
    verdict: str = "none"
    lines: tuple[Line, ...] = ()
    lessons: tuple[Lesson, ...] = ()

    @property
    def word(self) -> str:
        """The advice for the person."""
        return (
            self.advice.advice
            if self.verdict == "none" or (self.verdict == "allow" and self.advice.cautioners)
            else self.verdict
        )

    def shown(self) -> ItemAdvice | None:
        """Build the advice of an inbox item; None if there is nothing to say."""
        reasons = [("", "", _accepted(line)) for line in self.lines] + list(self.advice.because)
        return item_advice(self.word, self.advice.score, reasons) if reasons else None

    def explained(self) -> dict[str, Any]:
        """Return ``source``, ``confidence`` and ``because`` of a decision; they name lines and lessons only by id."""
        causes = [(line.id, _accepted(line)) for line in self.lines] + [
            (one.lesson, one.text) for one in self.advice.because
        ]
        confidence = 1.0 if self.word == self.verdict else round(1 - 0.5 ** (1 + abs(self.advice.score)), 2)
        said = self.word != "none"
        because = [{"id": name, "text": text} for name, text in causes]
        return {"source": "evidence" if said else None, "confidence": confidence if said else None, "because": because}


def _accepted(line: Line) -> str:
    return f"you accepted the allow line {line.id}"


def item_advice(word: str, score: float, reasons: Sequence[tuple[str, str, str]]) -> ItemAdvice:
    """Build the advice of an inbox item from lesson, owner and text of each reason."""
    because = [
        AdviceReason(lesson, truncate(owner, 64), truncate(escaped(text), FIELD_BYTES_MAX))
        for lesson, owner, text in reasons
    ]
    return ItemAdvice(word, SCORE_ZERO + round(1000 * score), tuple(because[:REASONS_MAX]))


def weigh(view: View, gate_dir: str, prompt: Prompt, accepted: Callable[[str], list[Line]], *, free: bool) -> Evidence:
    """Weigh a call; blocks while it reads folders.

    Args:
        view: The lessons.
        gate_dir: The gate's folder.
        prompt: The call; the result has its project and subject, and the common name of its tool.
        accepted: Returns the accepted ``allow`` lines for a project.
        free: The call is complete, and neither a rule nor the danger table spoke; else it gets only caution.
    """
    call = Call(prompt.cwd, prompt.tool, dict(prompt.tool_input), os.path.dirname(gate_dir))
    project, languages = call.tree.project() or "", languages_of(call.tree.top)
    advice = advise(
        view, call.tool, call.subject, project, languages, folder=prompt.cwd, dangerous=not free, commands=call.commands
    )
    other_names = [name for name in restricted_names(gate_dir, call.tree) if name not in names_of(project)]
    for name in other_names:
        as_clone = advise(view, call.tool, call.subject, name, folder=prompt.cwd, commands=call.commands)
        if as_clone.advice == "deny" and advice.advice in ("none", "ask"):
            advice = as_clone
    found = Evidence(replace(prompt, project=project, tool=call.tool, subject=call.subject), advice)
    if not free:
        return found
    named = {reason.lesson for reason in advice.because}
    keys = [key for key in list(view.accepted) if short_id_of(key) in named] if named else []
    lessons = [lesson for lesson in map(view.lesson, keys) if lesson and lesson.accepted]
    if any(lesson.unit.repository for lesson in lessons):
        own = RepositoryLessons(gate_dir, project, identify(call.tree))
        lessons = [lesson for lesson in lessons if not lesson.unit.repository or own.has(lesson)]
    of_lessons = {Line(text): lesson for lesson in lessons if lesson.stance == APPROVE for text in _lines_of(lesson)}
    repositories = {
        call.finder.nearest(resolved(folder)).common_dir
        for folder in (call.cwd, *(one.folder for one in call.commands))
    }
    lines = [line for line in accepted(project) if not line.repositories or repositories <= set(line.repositories)]
    verdict, used = _match(gate_dir, prompt, [*lines, *of_lessons])
    if verdict == "allow" and advice.advice == "deny" and _is_overruled(view, named, used):
        return found
    by_lessons = tuple(of_lessons[line] for line in used if line in of_lessons)
    return replace(
        found, verdict=verdict, lines=tuple(line for line in used if line not in of_lessons), lessons=by_lessons
    )


def _lines_of(lesson: Lesson) -> list[str]:
    """Write an approval as lines; the advice has checked its language, which a line cannot name."""
    topic = lesson.unit.topic
    return lesson_lines(topic if topic.project else replace(topic, scope=GLOBAL))


def _match(gate_dir: str, prompt: Prompt, lines: list[Line]) -> tuple[str, list[Line]]:
    """Decide again with further lines, and without exceptions from the danger table; returns the verdict and those that
    gave it.
    """
    compiled = read_compiled(gate_dir) if lines else None
    if compiled is None:
        return "none", []
    compiled["waivers"] = []
    compiled["rules"] = [
        *(rule for rule in compiled["rules"] if rule.get("danger") != "yes"),
        *(line.rule for line in lines),
    ]
    decided = check_call(
        gate_dir,
        compiled,
        agent=prompt.agent,
        session=prompt.session,
        cwd=prompt.cwd,
        tool=prompt.tool,
        tool_input=dict(prompt.tool_input),
        remember=False,
    )
    named = {cause["id"] for cause in decided["because"]}
    used = [line for line in lines if line.id in named]
    return decided["verdict"] if used else "none", used


def _is_overruled(view: View, named: set[str], used: list[Line]) -> bool:
    """Return whether the user's denials hold lines back. A proposed line has weighed the earlier ones, and a condition
    expects more.
    """
    lessons = (lesson for name in named for lesson in view.starting_with(name))
    denials = [lesson for lesson in lessons if (lesson.mine or lesson.accepted) and lesson.stance == DENY]
    stated = any(lesson.unit.by_hand or lesson.accepted for lesson in denials)
    last_ms = max((lesson.unit.last_observed_ms for lesson in denials), default=0)
    return stated or any(
        not line.key or (last_ms > line.accepted_ms and line.rule.keys() <= _UNCONDITIONAL) for line in used
    )
