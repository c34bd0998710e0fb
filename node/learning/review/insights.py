"""Insights: recurring trouble in the user's decisions and sessions, each with a command that mends it."""

from __future__ import annotations

import math
import shlex
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from hive.advice.trigger import is_failure, searchable, trigger_of
from hive.knowledge.lessons import Lesson
from node.base.storage.checksummed import digest
from node.hooks.gate.learned import ProposedLine
from node.learning.review.decisions import ANSWERS, LEARNED, Decision

WEEK_MS = 7 * 86_400_000
FAILURES_MIN = 3
FAILING_SESSIONS_MIN = 2
FULL_PCT = 80
FULL_SESSIONS_MIN = 2
CORRECTED_PCT = 5
COST_FACTOR = 1.5
COST_USD_MIN = 1.0
"""Cost of a week below which its rise is no insight."""
CONTEXT_LINE = "when context_pct=70 then=notify"
NO_VERIFY_LINE = 'deny command="git --no-verify"'
WEEKLY = ("context_blowout", "accuracy_gap", "cost_trend")
"""Kinds that describe a week, and so are new again a week after they were shown."""


class Insight(NamedTuple):
    """One insight.

    Attributes:
        key: Identifies it among those of its kind, whatever its counts.
        words: Arguments of the ``hivemesh`` command that mends it.
        quote: Output that it is about, which no agent may read.
    """

    kind: str
    key: str
    project: str | None
    text: str
    words: tuple[str, ...]
    quote: str = ""

    @property
    def id(self) -> str:
        """Hash of kind and key."""
        return digest(f"{self.kind} {self.key}")[:16]

    def json(self, *, for_agent: bool) -> dict[str, object]:
        """Return it as ``rule suggest --json`` has it."""
        command = shlex.join(["hivemesh", *self.words])
        text = self.text if for_agent or not self.quote else f"{self.quote.rstrip('.')}. {self.text}"
        return {"insight": self.id, "kind": self.kind, "project": self.project, "text": text, "command": command}


class SessionUse(NamedTuple):
    """A session's last activity, whole cost, and last share of its context; an unknown figure is 0."""

    session: str
    last_ms: int
    cost_usd: float
    context_pct: int


def repeated_answers(lines: Iterable[ProposedLine]) -> Iterator[Insight]:
    """Suggest a rule for each answer that the user keeps giving."""
    for line in lines:
        kind, text = (
            "missing_rule" if line.action == "allow" else "friction",
            f"{line.tool}({line.pattern}): {line.why}",
        )
        yield Insight(kind, line.key, line.project, f"{text} To make it a rule:", ("rule", "add", line.text))


def error_loops(failures: Iterable[tuple[Lesson | None, int, int]], cures: Iterable[Lesson]) -> Iterator[Insight]:
    """Name the failures without a cure; they come with their numbers of sightings and of sessions."""
    cured = [(one.scope, error) for one in cures if one.mine and (error := trigger_of(one.unit.text)[1])]
    for lesson, count, sessions in failures:
        if lesson and lesson.mine and not lesson.accepted and lesson.state != "muted":
            topic, output = lesson.unit.topic, searchable(lesson.unit.text)
            if any(scope == lesson.scope and is_failure("", error, "", output) for scope, error in cured):
                continue
            text = (
                f"This failure came at least {count} times in {sessions} sessions of {topic.project}. "
                "No cure is known; if you have one, teach it with `hivemesh lesson add`. To see the calls:"
            )
            yield Insight(
                "error_loop",
                lesson.lesson,
                topic.project,
                text,
                ("lesson", "show", lesson.lesson),
                lesson.unit.text or topic.pattern,
            )


def accuracy_gaps(
    decisions: Iterable[Decision], rules: Collection[str], is_auto: Callable[[str], bool]
) -> Iterator[Insight]:
    """Find the projects, and the user's rules, whose automatic answers of a week were corrected too often."""
    answers, corrected = Counter[tuple[str, str]](), Counter[tuple[str, str]]()
    for one in decisions:
        if one["verdict"] in ANSWERS:
            is_learned = one["prompt"] and one["source"] in LEARNED
            for key in (
                [(one["project"] or "", "")]
                if is_learned
                else {("", x["text"]) for x in one["because"] if x["text"] in rules}
            ):
                answers[key] += 1
                corrected[key] += one["person"] not in (None, one["verdict"])
    for (project, rule), count in answers.items():
        if 100 * corrected[project, rule] <= CORRECTED_PCT * count:
            continue
        start = f"In the last 7 days you corrected {corrected[project, rule]} of {count} automatic answers"
        if rule:
            yield Insight(
                "accuracy_gap", rule, None, f"{start} of one rule. To remove it:", ("config", "remove", "rules", rule)
            )
        elif is_auto(project):
            words = ("rule", "mode", "advise", f"--project={project}") if project else ("rule", "mode", "advise")
            yield Insight(
                "accuracy_gap",
                project,
                project or None,
                f"{start} in {project or 'no project'}. To be asked again:",
                words,
            )


def context_blowouts(
    sessions: Iterable[SessionUse], were_full: Iterable[str], rules: Iterable[str], now_ms: int
) -> Iterator[Insight]:
    """Count the week's sessions whose context is nearly full, or was so before it was compacted."""
    full = {
        *were_full,
        *(one.session for one in sessions if one.context_pct > FULL_PCT and one.last_ms >= now_ms - WEEK_MS),
    }
    if len(full) >= FULL_SESSIONS_MIN and CONTEXT_LINE not in rules:
        text = (
            f"{len(full)} sessions used over {FULL_PCT}% of their context in the last 7 days. "
            "To be told in time to compact:"
        )
        yield Insight("context_blowout", "", None, text, ("rule", "add", CONTEXT_LINE))


def skipped_hooks(danger: str, rules: Iterable[str]) -> Iterator[Insight]:
    """Name the rule that denies ``--no-verify``, which the setting ``danger = deny`` lets pass."""
    if danger == "deny" and not any("no-verify" in rule for rule in rules):
        text = "`danger = deny` lets agents skip git's hooks with --no-verify. To deny that:"
        yield Insight("skipped_hooks", "", None, text, ("rule", "add", NO_VERIFY_LINE))


def cost_trend(sessions: Sequence[SessionUse], rules: Iterable[str], now_ms: int) -> Iterator[Insight]:
    """Compare the cost of the sessions of two weeks; each counts in the week of its last activity."""
    now = sum(one.cost_usd for one in sessions if one.last_ms >= now_ms - WEEK_MS)
    earlier = [one.cost_usd for one in sessions if one.cost_usd and WEEK_MS < now_ms - one.last_ms <= 2 * WEEK_MS]
    if earlier and now >= max(COST_USD_MIN, COST_FACTOR * (before := sum(earlier))):
        line = f"when cost_usd={math.ceil(before / len(earlier))} then=notify"
        text = (
            f"Sessions of the last 7 days cost ${now:.2f}, those of the week before ${before:.2f}. "
            "To be told of one above that week's mean:"
        )
        if line not in rules:
            yield Insight("cost_trend", "", None, text, ("rule", "add", line))
