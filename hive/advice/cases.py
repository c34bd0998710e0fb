"""Turns one project's decisions into cases: the answers that count for each pattern that a rule can state."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from typing import NamedTuple

from hive.knowledge.count_decisions import CUT_MARK
from hive.observation.command_kinds import CHECKS, classify_untrusted
from hive.shell.command_pattern import denial_pattern
from hive.shell.parts import GLUE, HOME, OTHER, WORKER, Part, absolute, parts_of, pattern_text
from hive.shell.pattern import kind_of
from hive.shell.plain_arguments import below, is_plain_elsewhere, is_plain_path
from hive.unit import APPROVE, BROKE, OwnDecision

_FILE_TOOLS = ("Read", "Edit", "Write", "NotebookEdit")
_ORIGIN = re.compile(r"(https?://[a-z0-9.-]{1,253}(?::[0-9]{1,5})?)(?:[/?#]|\Z)")


class Target(NamedTuple):
    """The calls that one line is about.

    Attributes:
        pair: ``command``, ``path`` or ``url``.
        pattern: That pair's value.
        allowable: A learned line may allow them.
    """

    tool: str
    pair: str
    pattern: str
    allowable: bool


class Case(NamedTuple):
    """An answer as it counts for one target.

    Attributes:
        part: The command of the line, if it was a command line.
        broke: It was approved, and then failed or was undone.
        certain: No other command of its line shares the blame.
    """

    decision: OwnDecision
    part: Part | None
    yes: bool
    broke: bool
    certain: bool


Targets = dict[Target, Part | None]


def cases_of(
    decisions: Sequence[OwnDecision], top_of: Callable[[str], str]
) -> tuple[dict[Target, list[Case]], Counter[Target]]:
    """Group decisions by target, in their order; a yes counts for each command of its line, a no for those that are to
    blame.

    Returns:
        The cases, and for each target the number of noes to its lines that were blamed on another command.
    """
    calls = [(decision.topic.tool, decision.subject, decision.folder) for decision in decisions]
    targets = {call: targets_of(*call, top_of(call[2])) for call in set(calls)}
    seen = Counter(target for call in calls for target in targets[call])
    refused = Counter(
        target
        for call, decision in zip(calls, decisions, strict=True)
        if decision.verdict != APPROVE
        for target in targets[call]
    )
    cases: dict[Target, list[Case]] = defaultdict(list)
    for call, decision in zip(calls, decisions, strict=True):
        found = targets[call]
        if decision.verdict == APPROVE:
            for target, part in found.items():
                cases[target].append(Case(decision, part, True, decision.outcome in BROKE and _can_break(part), True))
            continue
        rates = {target: refused[target] / seen[target] for target in _suspects(found)}
        blamed = [target for target, rate in rates.items() if 2 * rate >= max(rates.values())]
        for target in blamed:
            cases[target].append(Case(decision, found[target], False, False, len(blamed) == 1))
    return cases, Counter({target: count - len(cases.get(target, ())) for target, count in seen.items()})


def _can_break(part: Part | None) -> bool:
    """Check that a failure speaks against a call. A search that finds nothing, or a test or linter that finds a fault,
    did its job.
    """
    if part is None or part.rank < WORKER:
        return part is None
    return not any(one.kind in CHECKS for one in classify_untrusted(pattern_text(part.words)).commands)


def _suspects(targets: Targets) -> list[Target]:
    """List the parts that can have caused a no: those that only read are clear while another one acts."""
    ranks = {target: min(part.rank if part else OTHER, WORKER) for target, part in targets.items()}
    highest = max(ranks.values(), default=GLUE)
    return [target for target, rank in ranks.items() if rank == highest]


def targets_of(tool: str, subject: str, folder: str, top: str) -> Targets:
    """Derive the targets of a redacted call that was made in a folder of a work tree."""
    if subject.endswith(CUT_MARK):
        return {}
    if kind_of(tool) == "command":
        return {
            Target(tool, "command", pattern_text(part.pattern), part.allowable): part
            for part in parts_of(subject, folder, top)
        }
    if tool in _FILE_TOOLS:
        return {_file_target(tool, subject, folder, top): None}
    origin = _ORIGIN.match(subject.lower()) if kind_of(tool) == "url" else None
    return {Target(tool, "url", f"{origin[1]}/*", _is_public(origin[1])): None} if origin else {}


def _is_public(origin: str) -> bool:
    """Check for a name in the public DNS: a local service may act on any request."""
    return re.fullmatch(r"https://.+\.(?!(?:localhost|local|internal|lan|arpa)\Z)[a-z]+", origin) is not None


def _file_target(tool: str, path: str, folder: str, top: str) -> Target:
    inside = below(absolute(path), absolute(folder), absolute(top))
    parent, _, name = (inside or path).rpartition("/")
    allowable = (
        is_plain_path(inside, written=tool != "Read")
        if inside
        else tool == "Read" and is_plain_elsewhere(absolute(path), HOME)
    )
    if parent and "." in name[1:] and (allowable or (inside and not is_plain_path(parent, written=True))):
        return Target(tool, "path", f"{parent}/*.{name.rpartition('.')[2]}", allowable)
    return Target(tool, "path", f"./{inside}" if inside and not parent else inside or path, allowable)


def wider(target: Target) -> Target | None:
    """Return the target that includes one and its like: the same kind of file anywhere in a top folder, or ``rm -rf``
    of anything.
    """
    if target.pair == "command":
        pattern = (
            None
            if "*" in target.pattern or not target.pattern.startswith(("rm ", "git "))
            else denial_pattern(target.pattern)
        )
        return target._replace(pattern=pattern, allowable=False) if pattern else None
    if target.pair == "path" and target.allowable and "/*." in target.pattern and target.pattern[0] not in "/~":
        return target._replace(pattern=f"{target.pattern.partition('/')[0]}/**/{target.pattern.rpartition('/')[2]}")
    return None
