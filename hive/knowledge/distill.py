"""Derives wider lessons: for a language or all projects from several projects, and for a program from several of its
calls.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import reduce

from hive.knowledge.count_decisions import OwnUnit, added, joined
from hive.shell.pattern import WIDE_END, covering_patterns
from hive.unit import GLOBAL, PERSONAL, Topic, scope_of

AGREEING_MIN = 3
"""Projects, or different calls of a program, that must agree, with none against, before they make a wider lesson."""


def widened(permissions: Sequence[OwnUnit]) -> list[OwnUnit]:
    """List the wider units that are new or have grown; a second run finds none.

    Such a unit holds at least the sum of its sources, also of those that disagree later. Paths, personal lessons and
    wider lessons that the user stated are left alone.
    """
    known = {own.topic: own for own in permissions}
    found: dict[Topic, OwnUnit] = {}
    for group in (_by_program, _by_scope):
        for topic, members in group(
            [own for own in known.values() if own.topic.project and own.topic.kind != "path" and own.class_ != PERSONAL]
        ):
            if len(members) < AGREEING_MIN or (topic not in known and len({own.unit.stance for own in members}) > 1):
                continue
            wide = known.get(topic, OwnUnit(topic, language=members[0].language if topic.project else ""))
            if topic.project and not wide.repository:
                wide = replace(wide, repository=members[0].repository)
            total = reduce(added, (own.tally for own in members))
            grown = replace(wide, floor=joined(wide.floor, total), floor_ms=max(wide.floor_ms, total.last_observed_ms))
            if (
                wide.stance is None
                and grown.tally != wide.tally
                and (topic in known or grown.unit.stance == members[0].unit.stance)
            ):
                known[topic] = found[topic] = grown
    return list(found.values())


def _by_program(units: list[OwnUnit]) -> Iterator[tuple[Topic, list[OwnUnit]]]:
    groups: dict[Topic, list[OwnUnit]] = {}
    for own in units:
        covering = [] if "*" in own.topic.pattern else covering_patterns(own.topic.tool, own.topic.pattern)
        if len(covering) == 1 and covering[0] and covering[0][-1].endswith(WIDE_END):
            groups.setdefault(replace(own.topic, pattern=covering[0][-1]), []).append(own)
    yield from groups.items()


def _by_scope(units: list[OwnUnit]) -> Iterator[tuple[Topic, list[OwnUnit]]]:
    groups: dict[Topic, list[OwnUnit]] = {}
    for own in units:
        groups.setdefault(replace(own.topic, scope=GLOBAL), []).append(own)
    for everywhere, group in groups.items():
        yield from _scopes(everywhere, group)


def _scopes(everywhere: Topic, group: list[OwnUnit]) -> Iterator[tuple[Topic, list[OwnUnit]]]:
    languages = {own.language for own in group}
    for language in sorted(languages - {""}):
        yield replace(everywhere, scope=scope_of(language=language)), [own for own in group if own.language == language]
    if len(languages) > 1 or languages == {""}:
        yield everywhere, group
