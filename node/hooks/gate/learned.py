"""Writes the learner's proposals, and accepted lessons, as rule lines, and checks them with the gate."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

from hive.advice.cases import Target, Targets, targets_of, wider
from hive.advice.proposals import NOES_MIN, Proposal, proposals
from hive.shell.command_pattern import segments
from hive.shell.invocation import Invocation
from hive.shell.parts import OTHER, READER, pattern_text
from hive.shell.pattern import WIDE_END, lesson_pattern
from hive.shell.placeholders import RESERVED
from hive.unit import GLOBAL, PERMISSION, OwnDecision, Topic
from mesh.base.crypto import digest
from node.base.config.gate_rules import InvalidRule, format_rule, parse_rule_untrusted, pattern_commands
from node.base.projects.work_tree import TreeFinder, resolved
from node.hooks.gate.call import Call, input_for
from node.hooks.gate.danger import find_dangers
from node.hooks.gate.guessed import with_guessed
from node.hooks.gate.path_patterns import Places
from node.hooks.gate.patterns import YES, match_command

PROPOSALS_MAX = 1000
"""Proposals that become lines at once; those with fewer cases are left out."""
PATTERN_CHARS_MAX = 200
"""Characters of a learned line's pattern; a longer one is not proposed, since nobody would read it."""
REPOSITORIES_MAX = 4
"""Repositories of one name in which a learned line holds; it leaves out those that were used longer ago."""
_EXAMPLES = 16


@dataclass(frozen=True, slots=True)
class ProposedLine:
    """A rule that a person may accept.

    Attributes:
        key: Identifies action, project, tool and pattern, whatever the conditions and counts.
        why: One sentence with the evidence.
        lessons: Keys of the topics that it rests on.
        repositories: Git folders of the existing repositories in which its yeses were given.
    """

    key: str
    text: str
    action: str
    project: str
    tool: str
    pattern: str
    why: str
    lessons: frozenset[bytes]
    repositories: tuple[str, ...] = ()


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
    repository_of = functools.cache(_repository_of)
    for proposal in proposals(decisions, accuracy=accuracy, top_of=functools.cache(_top_of))[:PROPOSALS_MAX]:
        action, project, target, conditions, cases, *_ = proposal
        pairs = {"project": project, **dict(condition.pair for condition in conditions)}
        if action != "allow" and target.pair == "command":
            text = _caution_line(proposal, pairs, invocation)
        else:
            text = _line(action, target, pairs, cases[-1].decision.folder)
        if text is None or any(map(is_forgotten, lessons := _lessons(proposal))):
            continue
        key = _key(action, project, target)
        used = (
            repository_of(case.decision.folder, project) for case in reversed(cases) if case.yes and action == "allow"
        )
        repositories = tuple(sorted(list(dict.fromkeys(filter(None, used)))[:REPOSITORIES_MAX]))
        evidence = (_why(proposal, parse_rule_untrusted(text).pairs), lessons, repositories)
        lines.setdefault(key, ProposedLine(key, text, action, project, target.tool, target.pattern, *evidence))
    return list(lines.values())


def lesson_lines(topic: Topic) -> list[str]:
    """Write the ``allow`` line for an accepted lesson about one command, path or host; none if a line would cover other
    calls, or a danger.
    """
    kind, _, project = topic.scope.partition(":")
    if topic.category != PERMISSION or kind not in ("project", GLOBAL):
        return []
    scope = {"project": project} if project else {}
    pieces = segments(topic.pattern.replace(WIDE_END, " *"))
    pattern, found = "*".join(pieces), _targets_of_topic(topic)
    if len(found) != 1 or "*" in "".join(pieces):
        return []
    ((target, part),) = found.items()
    if len(pieces) == 1 and not (
        part and part.rank == OTHER and target.allowable and pattern_text(part.words) == pattern
    ):
        scope["exact"] = "yes"
    elif target.pattern != pattern or (part and not part.alone):
        return []
    return list(filter(None, [_line("allow", target._replace(pattern=pattern), scope, "")]))


def denial_line(topic: Topic) -> str:
    """Write the ``deny`` rule for a lesson, with the lesson's scope; empty if the language of rules cannot state it.

    The rule is a pattern, which also meets other spellings, unless that would miss the lesson's own call or read a
    literal star as a wildcard.
    """
    kind, _, name = topic.scope.partition(":")
    scope = {} if kind == GLOBAL else {kind: name}
    pattern = topic.pattern.replace(WIDE_END, " *")
    pieces = segments(pattern)
    subject = "*".join(pieces)
    tool = {} if topic.kind == "command" else {"tool": topic.tool}
    pair = "command" if topic.kind == "other" else topic.kind
    if topic.kind == "command":
        wide = pattern if len(pieces) > 1 else subject
    elif topic.kind == "path" and "/" not in subject:
        wide = f"./{subject}"
    else:
        wide = subject
    choices = [{pair: subject, "exact": "yes"}]
    if len(pieces) > 1 or ("*" not in subject and topic.kind != "other" and _meets_itself(topic, subject)):
        choices.insert(0, {pair: wide})
    for pairs in choices:
        with suppress(InvalidRule):
            return parse_rule_untrusted(format_rule("deny", tool | pairs | scope)).text
    return ""


def _meets_itself(topic: Topic, subject: str) -> bool:
    """Check that a command line, read as a pattern, matches that line for certain."""
    if topic.kind != "command":
        return True
    try:
        patterns = pattern_commands(subject)
    except ValueError:
        return False
    commands = Call("/project", "Bash", input_for("Bash", subject)).commands
    return all(any(match_command(pattern, command) == YES for command in commands) for pattern in patterns)


def line_keys(topic: Topic) -> set[str]:
    """Return the keys of the ``allow`` lines that a lesson's decisions count for."""
    found = list(_targets_of_topic(topic)) if topic.category == PERMISSION else []
    return {_key("allow", topic.project, one) for one in (*found, *map(wider, found)) if one and len(found) == 1}


def _targets_of_topic(topic: Topic) -> Targets:
    pieces = segments(topic.pattern.replace(WIDE_END, " *"))
    return targets_of(
        topic.tool, "*".join(pieces).removesuffix(" *") if topic.kind == "command" else "x".join(pieces), "", ""
    )


def _key(action: str, project: str, target: Target) -> str:
    return digest(
        ascii((action, project, target.tool, target.pattern)).encode(), size=16, person=b"hivemesh-line"
    ).hex()


def _caution_line(
    proposal: Proposal, pairs: dict[str, str], invocation: Callable[[tuple[str, ...]], Invocation]
) -> str | None:
    """Write a ``deny`` or ``ask`` line. Those match widely, so one that would cover approved or harmless commands names
    the exact line.
    """
    action, _, target, conditions, cases, approved, _ = proposal
    parts = [case.part for case in cases[-NOES_MIN:] if case.part]
    is_same = len({part.words for part in parts}) == 1
    text = _line(action, target._replace(pattern=pattern_text(parts[0].words)) if is_same else target, pairs, "")
    if text and all(part.alone and (is_same or part.rank > READER) for part in parts):
        pattern = pattern_commands(parse_rule_untrusted(text).pairs["command"])[0]
        others = (
            case.part.words for case in approved if case.part and all(condition.holds(case) for condition in conditions)
        )
        if not any(
            pattern[0] in words and match_command(pattern, invocation(words[words.index(pattern[0]) :])) == YES
            for words in others
        ):
            return text
    subject, *further = {case.decision.subject for case in cases[-NOES_MIN:]}
    return None if further else _line(action, target._replace(pattern=subject), {"exact": "yes", **pairs}, "")


def _line(action: str, target: Target, more: dict[str, str], folder: str) -> str | None:
    if len(target.pattern) > PATTERN_CHARS_MAX or any(mark in target.pattern for mark in RESERVED):
        return None
    pairs = (
        {target.pair: target.pattern}
        if target.pair == "command"
        else {"tool": target.tool, target.pair: target.pattern}
    )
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
    return bool(call.problem) or any(find_dangers(with_guessed(call), Places(call.home, [call.tree.top]), []))


def _expanded(folder: str) -> str:
    return os.path.expanduser(folder) if folder.isprintable() else ""


def _top_of(folder: str) -> str:
    """Find the top of a redacted folder's work tree, and spell it as the folder is spelled."""
    path = _expanded(folder).rstrip("/")
    return (
        folder.rstrip("/").removesuffix(path.removeprefix(TreeFinder().nearest(path).top))
        if path.startswith("/")
        else folder
    )


def _repository_of(folder: str, project: str) -> str:
    path = resolved(_expanded(folder))
    tree = TreeFinder().nearest(path)
    return tree.common_dir if path.startswith("/") and os.path.isdir(tree.top) and tree.project() == project else ""


def _lessons(proposal: Proposal) -> frozenset[bytes]:
    topic = proposal.cases[0].decision.topic
    agreeing = [case for case in reversed(proposal.cases) if case.yes == (proposal.action == "allow")]
    parts = list(dict.fromkeys(case.part for case in agreeing if case.part))[:_EXAMPLES]
    patterns = {lesson_pattern(part, denied=proposal.action != "allow") for part in parts}
    patterns |= {
        case.decision.topic.pattern for case in agreeing if not case.part or (case.part.rank == OTHER and case.certain)
    }
    wide = proposal.target.pattern.replace(" *", WIDE_END)
    kept = sorted(filter(None, patterns))[:_EXAMPLES] + [wide] * wide.endswith(WIDE_END)
    return frozenset(replace(topic, pattern=pattern).key for pattern in kept)


def _why(proposal: Proposal, pairs: Mapping[str, str]) -> str:
    """Describe the answers that the written line covers, which can be fewer than the learner's pattern has."""
    pattern, allows = pairs[proposal.target.pair], proposal.action == "allow"
    cases = [case for case in proposal.cases if all(condition.holds(case) for condition in proposal.conditions)]
    if "exact" in pairs:
        cases = [case for case in cases if case.decision.subject == pattern]
    elif pattern != proposal.target.pattern:
        cases = [case for case in cases if case.part and pattern_text(case.part.words) == pattern]
    agreeing, broke = sum(case.yes == allows for case in cases), sum(case.broke for case in cases)
    times = f"{agreeing} times" if agreeing == len(cases) else f"{agreeing} of {len(cases)} times"
    if not (excused := proposal.excused * allows):
        times += " in a row" if agreeing == len(cases) else f", the last {proposal._replace(cases=cases).run} in a row,"
    what = "such calls" if "*" in pattern and "exact" not in pairs else "this"
    where = proposal.project + "".join(" with " + "=".join(condition.pair) for condition in proposal.conditions)
    more = f" {broke} went wrong." * bool(broke) + f" You denied {excused} more beside another command." * bool(excused)
    return f"You {'allowed' if allows else 'denied'} {what} {times} in {where}.{more}"
