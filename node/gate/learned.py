"""Writes the learner's proposals, and accepted lessons, as rule lines, and checks them with the gate."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace

from hive.advice.cases import Target, targets_of
from hive.advice.proposals import NOES_MIN, Proposal, proposals
from hive.commands.command_pattern import segments
from hive.commands.invocation import Invocation
from hive.commands.parts import OTHER, READER, pattern_text
from hive.commands.pattern import WIDE_END, lesson_pattern
from hive.commands.placeholders import RESERVED
from hive.unit import APPROVE, GLOBAL, PERMISSION, OwnDecision, Topic
from mesh.base.crypto import digest
from node.gate.call import Call, input_for
from node.gate.danger import find_dangers
from node.gate.patterns import YES, match_command
from node.gate.places import Places
from node.gate.rules.grammar import InvalidRule, format_rule, parse_rule_untrusted, pattern_commands
from node.gate.work_tree import TreeFinder

PROPOSALS_MAX = 1000
"""Proposals that become lines at once; those with fewer cases are left out."""
PATTERN_CHARS_MAX = 200
"""Characters of a learned line's pattern; a longer one is not proposed, since nobody would read it."""
_EXAMPLES = 16


@dataclass(frozen=True, slots=True)
class ProposedLine:
    """A rule that a person may accept.

    Attributes:
        key: Identifies action, project, tool and pattern, whatever the conditions and counts.
        why: One sentence with the evidence.
        lessons: Keys of the topics that it rests on.
    """

    key: str
    text: str
    action: str
    project: str
    tool: str
    pattern: str
    yeses: int
    noes: int
    why: str
    lessons: frozenset[bytes]


def proposed_lines(
    decisions: Iterable[OwnDecision],
    is_forgotten: Callable[[bytes], bool] = lambda _: False,
    accuracy: Mapping[str, tuple[int, int]] | None = None,
) -> list[ProposedLine]:
    """Propose lines, those with the most cases first; blocks while it learns and reads folders.

    Args:
        decisions: The user's own, of any projects.
        is_forgotten: Tells by its key whether a lesson was forgotten; no line rests on such a one.
        accuracy: By tool, how often the gate's advice was right and wrong.
    """
    lines: dict[str, ProposedLine] = {}
    invocation = functools.cache(lambda words: Invocation(list(words), "/"))
    for proposal in proposals(decisions, accuracy=accuracy, top_of=functools.cache(_top_of))[:PROPOSALS_MAX]:
        action, project, target, conditions, cases, _ = proposal
        pairs = {"project": project, **dict(condition.pair for condition in conditions)}
        if action != "allow" and target.pair == "command":
            text = _caution_line(proposal, pairs, invocation)
        else:
            text = _line(action, target, pairs, cases[-1].decision.folder)
        if text is None or any(map(is_forgotten, lessons := _lessons(proposal))):
            continue
        key = digest(ascii((action, project, target.tool, target.pattern)).encode(), size=16, person=b"hivemesh-line").hex()
        yeses = sum(case.yes for case in cases)
        line = ProposedLine(key, text, action, project, target.tool, target.pattern, yeses, len(cases) - yeses, _why(proposal), lessons)
        lines.setdefault(key, line)
    return list(lines.values())


def lesson_lines(topic: Topic, stance: str) -> list[str]:
    """Write the line for an accepted lesson about one command, path or host; none if a line would cover other calls, or a danger."""
    kind, _, project = topic.scope.partition(":")
    if topic.category != PERMISSION or kind not in ("project", GLOBAL):
        return []
    scope = {"project": project} if project else {}
    pieces = segments(topic.pattern.replace(WIDE_END, " *"))
    pattern = "*".join(pieces)
    example = pattern.removesuffix(" *") if topic.kind == "command" else "x".join(pieces)
    found = targets_of(topic.tool, example, "", "")
    if len(found) != 1 or "*" in "".join(pieces):
        return []
    ((target, part),) = found.items()
    action = "allow" if stance == APPROVE else "deny"
    if len(pieces) == 1 and not (part and part.rank == OTHER and target.allowable and pattern_text(part.words) == pattern and action == "allow"):
        scope["exact"] = "yes"
    elif (action == "allow" and target.pattern != pattern) or (part and not part.alone):
        return []
    return list(filter(None, [_line(action, target._replace(pattern=pattern), scope, "")]))


def _caution_line(proposal: Proposal, pairs: dict[str, str], invocation: Callable[[tuple[str, ...]], Invocation]) -> str | None:
    """Write a ``deny`` or ``ask`` line. Those match widely, so one that would cover approved or harmless commands names the exact line."""
    action, _, target, conditions, cases, approved = proposal
    parts = [case.part for case in cases[-NOES_MIN:] if case.part]
    is_same = len({part.words for part in parts}) == 1
    text = _line(action, target._replace(pattern=pattern_text(parts[0].words)) if is_same else target, pairs, "")
    if text and all(part.alone and (is_same or part.rank > READER) for part in parts):
        pattern = pattern_commands(parse_rule_untrusted(text).pairs["command"])[0]
        others = (case.part.words for case in approved if case.part and all(condition.holds(case) for condition in conditions))
        if not any(pattern[0] in words and match_command(pattern, invocation(words[words.index(pattern[0]) :])) == YES for words in others):
            return text
    subject, *further = {case.decision.subject for case in cases[-NOES_MIN:]}
    return None if further else _line(action, target._replace(pattern=subject), {"exact": "yes", **pairs}, "")


def _line(action: str, target: Target, more: dict[str, str], folder: str) -> str | None:
    if len(target.pattern) > PATTERN_CHARS_MAX or any(mark in target.pattern for mark in RESERVED):
        return None
    pairs = {target.pair: target.pattern} if target.pair == "command" else {"tool": target.tool, target.pair: target.pattern}
    if action == "allow":
        if not target.allowable or _is_dangerous(target, folder):
            return None
        pairs |= {} if target.pair == "url" or "exact" in more else {"plain": "yes"}
    text = format_rule(action, pairs | more)
    try:
        return text if parse_rule_untrusted(text).pairs == pairs | more else None
    except InvalidRule:
        return None


def _is_dangerous(target: Target, folder: str) -> bool:
    subject = target.pattern.removesuffix(" *").replace("*", "x")
    call = Call(_expanded(folder) or "/project", target.tool, input_for(target.tool, subject))
    return bool(call.problem) or any(find_dangers(call, Places(call.home, [call.tree.top]), []))


def _expanded(folder: str) -> str:
    return os.path.expanduser(folder) if folder.isprintable() else ""


def _top_of(folder: str) -> str:
    """Find the top of a redacted folder's work tree, and spell it as the folder is spelled."""
    path = _expanded(folder).rstrip("/")
    return folder.rstrip("/").removesuffix(path.removeprefix(TreeFinder().nearest(path).top)) if path.startswith("/") else folder


def _lessons(proposal: Proposal) -> frozenset[bytes]:
    topic = proposal.cases[0].decision.topic
    agreeing = [case for case in reversed(proposal.cases) if case.yes == (proposal.action == "allow")]
    parts = list(dict.fromkeys(case.part for case in agreeing if case.part))[:_EXAMPLES]
    patterns = {lesson_pattern(part, denied=proposal.action != "allow") for part in parts}
    patterns |= {case.decision.topic.pattern for case in agreeing if not case.part or (case.part.rank == OTHER and case.certain)}
    return frozenset(replace(topic, pattern=pattern).key for pattern in sorted(filter(None, patterns))[:_EXAMPLES])


def _why(proposal: Proposal) -> str:
    verb = "allowed" if proposal.action == "allow" else "denied"
    where = "".join(" with " + "=".join(condition.pair) for condition in proposal.conditions)
    broke = sum(case.broke for case in proposal.cases)
    contrary = sum(case.yes != (proposal.action == "allow") for case in proposal.cases)
    count = len(proposal.cases)
    times = f"{count - contrary} of {count} times, the last {proposal.run} in a row," if contrary else f"{count} times in a row"
    return f"You {verb} this {times} in {proposal.project}{where}" + (f"; {broke} of the calls broke something." if broke else ".")
