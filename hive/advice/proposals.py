"""Learns from a person's own decisions which rules to propose: each project for itself, and nothing that answers by
itself.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import takewhile
from typing import NamedTuple

from hive.advice.cases import Case, Target, cases_of, wider
from hive.advice.conditions import SIDE_CASES_MIN, Condition, best_condition
from hive.unit import DENY, OwnDecision

YESES_MIN = 10
"""Yeses in a row to one pattern in one project that propose an ``allow`` line."""
YESES_MAX = 50
"""Highest threshold that corrections can raise a tool to."""
NOES_MIN = 3
"""Noes in a row that propose a ``deny`` or ``ask`` line."""
DECISIONS_MAX = 50_000
"""Decisions that proposals are learned from; older ones are left out."""
PROJECT_DECISIONS_MAX = 5000
"""Decisions of one project that count; older ones are left out."""
CASES_MAX = 1000
"""Cases of one pattern that count, and decisions of a project among which corrections count; older ones are left out.
"""
_RECOVERY = 3
_RAISE = 5
"""Further yeses that a correction demands."""


class Proposal(NamedTuple):
    """A rule to propose.

    Attributes:
        action: ``allow``, ``ask`` or ``deny``.
        conditions: Further pairs of the line.
        cases: The answers that it covers, oldest first.
        approved: The last answers to the tool's patterns, where they are yes; a line of caution should not cover them.
        excused: Noes to lines with its command that were blamed on another one.
    """

    action: str
    project: str
    target: Target
    conditions: tuple[Condition, ...]
    cases: Sequence[Case]
    approved: Sequence[Case] = ()
    excused: int = 0

    @property
    def run(self) -> int:
        """The number of the latest answers in a row that agree with it."""
        return len(_run(self.cases, yes=self.action == "allow"))


def proposals(
    decisions: Iterable[OwnDecision],
    *,
    accuracy: Mapping[str, tuple[int, int]] | None = None,
    top_of: Callable[[str], str] = str,
) -> list[Proposal]:
    """Learn proposals, those with the most cases first.

    Args:
        decisions: In any order, repeated or not; those without a project are ignored.
        accuracy: By tool, how often the gate's advice was right and wrong.
        top_of: Gives the top of the work tree that holds a decision's folder.
    """
    distinct = {decision.source_id: decision for decision in decisions if decision.topic.scope.startswith("project:")}
    projects: dict[str, list[OwnDecision]] = defaultdict(list)
    for decision in sorted(distinct.values(), key=_order)[-DECISIONS_MAX:]:
        projects[decision.topic.scope.removeprefix("project:")].append(decision)
    found: list[Proposal] = []
    for project, own in projects.items():
        corrections = Counter(
            decision.topic.tool for decision in own[-CASES_MAX:] if decision.correction and decision.verdict == DENY
        )
        tools: dict[str, dict[Target, list[Case]]] = defaultdict(dict)
        grouped, excused = cases_of(own[-PROJECT_DECISIONS_MAX:], top_of)
        for target, cases in grouped.items():
            tools[target.tool][target] = cases
        for tool, targets in tools.items():
            needed = threshold(corrections[tool], *(accuracy or {}).get(tool, (0, 0)))
            found += (one._replace(excused=excused[one.target]) for one in _for_tool(project, targets, needed))
    return sorted(found, key=lambda one: (-len(one.cases), one.project, one.target, one.action))


def threshold(corrections: int, right: int = 0, wrong: int = 0) -> int:
    """Compute the yeses in a row that a tool needs: more for each recent correction, and for wrong advice beyond one in
    twenty.
    """
    return min(YESES_MAX, YESES_MIN + max(_RAISE * corrections, wrong - (right + wrong) // 20))


def _for_tool(project: str, targets: dict[Target, list[Case]], needed: int) -> Iterator[Proposal]:
    """Propose lines for one tool; a wider line replaces those of its members where their answers agree with it."""
    shared = _shared_condition(targets)
    approved = [cases[-1] for cases in targets.values() if cases[-1].yes][-CASES_MAX:]
    families: dict[Target | None, list[Target]] = defaultdict(list)
    for target in targets:
        families[wider(target)].append(target)
    for family, members in families.items():
        wide = []
        if family is not None and len(members) > 1:
            pooled = _pooled(targets[member] for member in members)
            wide = [
                one
                for one in _for_target(project, family, pooled, needed, shared)
                if _agree(one, [targets[member] for member in members])
            ]
        narrow = (
            one
            for member in members
            for one in _for_target(project, member, targets[member][-CASES_MAX:], needed, shared)
        )
        for one in (*wide, *(one for one in narrow if all(one.action != other.action for other in wide))):
            yield one._replace(approved=approved)


def _pooled(groups: Iterable[list[Case]]) -> list[Case]:
    distinct = {case.decision.source_id: case for cases in groups for case in cases[-CASES_MAX:]}
    return sorted(distinct.values(), key=lambda case: _order(case.decision))[-CASES_MAX:]


def _order(decision: OwnDecision) -> tuple[int, bool, bytes]:
    return decision.at_ms, decision.verdict == DENY, decision.source_id


def _agree(proposal: Proposal, members: list[list[Case]]) -> bool:
    """Check that no member's last answer under a proposal's conditions was the opposite."""
    for cases in members:
        for condition in proposal.conditions:
            cases = condition.kept(cases)
        if cases and cases[-1].yes != (proposal.action == "allow"):
            return False
    return True


def _shared_condition(targets: dict[Target, list[Case]]) -> Condition | None:
    """Find a condition that parts the answers across a tool's patterns, where each alone may have too few noes to show
    it.
    """
    groups = [cases for cases in targets.values() if any(case.yes for case in cases)]
    found = best_condition(_pooled(groups))
    spread = sum(any(not case.yes and found.holds(case) is False for case in cases) for cases in groups) if found else 0
    return found if spread >= NOES_MIN else None


def _for_target(
    project: str, target: Target, cases: Sequence[Case], needed: int, shared: Condition | None
) -> Iterator[Proposal]:
    if len(cases) < NOES_MIN:
        return
    conditions: list[Condition] = []
    kept = cases
    while (
        len(conditions) < 2
        and (condition := best_condition(kept))
        and all(condition.field != one.field for one in conditions)
    ):
        conditions.append(condition)
        kept = condition.kept(kept)
    if target.allowable:
        if conditions and _is_approved(kept, needed - YESES_MIN + SIDE_CASES_MIN):
            yield Proposal("allow", project, target, tuple(conditions), kept)
        elif (
            shared
            and _is_approved(shared.kept(cases), needed)
            and not _is_approved(shared.negated().kept(cases), SIDE_CASES_MIN)
        ):
            yield Proposal("allow", project, target, (shared,), shared.kept(cases))
        elif _is_approved(cases, needed):
            yield Proposal("allow", project, target, (), cases)
    refused = [case for case in cases if conditions[0].holds(case) is False] if conditions else cases
    if sum(case.certain for case in _run(refused, yes=False)) >= NOES_MIN:
        action = "ask" if any(case.yes for case in cases) else "deny"
        yield Proposal(action, project, target, tuple(condition.negated() for condition in conditions[:1]), refused)


def _run(cases: Sequence[Case], *, yes: bool) -> list[Case]:
    return list(takewhile(lambda case: case.yes == yes, reversed(cases)))


def _is_approved(cases: Sequence[Case], needed: int) -> bool:
    """Check for enough yeses in a row; one that broke something takes another one back.

    A no starts the count again. Only a single one after a full run, if it is no correction, is made up for by
    ``_RECOVERY`` yeses.
    """
    score = credit = 0
    for case in cases:
        if case.yes:
            score = max(0, score - 1) if case.broke else min(score + 1, 2 * needed)
        else:
            score, credit = 0, needed - _RECOVERY if score >= needed and not case.decision.correction else 0
    return score + credit >= needed
