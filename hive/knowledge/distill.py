"""Derives lessons for a language, or for all projects, from equal lessons of several projects."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import reduce

from hive.knowledge.count_decisions import OwnUnit, added, joined
from hive.unit import GLOBAL, PERSONAL, Topic, scope_of

PROJECTS_MIN = 3
"""Projects that must agree on a pattern, with none against, before it becomes a lesson of a wider scope."""


def widened(permissions: Sequence[OwnUnit]) -> list[OwnUnit]:
    """List the language and global units that are new or have grown; a second run finds none.

    Such a unit holds the sum of its projects, also of those that disagree later. Paths, personal lessons and lessons
    that the user stated for the wider scope are left alone.
    """
    known = {own.topic: own for own in permissions}
    groups: dict[Topic, list[OwnUnit]] = {}
    for own in permissions:
        if own.topic.project and own.topic.kind != "path" and own.class_ != PERSONAL:
            groups.setdefault(replace(own.topic, scope=GLOBAL), []).append(own)
    found = []
    for everywhere, group in groups.items():
        for topic, members in _scopes(everywhere, group):
            if len(members) < PROJECTS_MIN or (topic not in known and len({own.unit.stance for own in members}) > 1):
                continue
            wide = known.get(topic, OwnUnit(topic))
            total = reduce(added, (own.tally for own in members))
            grown = replace(wide, floor=joined(wide.floor, total), floor_ms=max(wide.floor_ms, total.last_observed_ms))
            if wide.stance is None and grown.tally != wide.tally and (topic in known or grown.unit.stance == members[0].unit.stance):
                found.append(grown)
    return found


def _scopes(everywhere: Topic, group: list[OwnUnit]) -> Iterator[tuple[Topic, list[OwnUnit]]]:
    languages = {own.language for own in group}
    for language in sorted(languages - {""}):
        yield replace(everywhere, scope=scope_of(language=language)), [own for own in group if own.language == language]
    if len(languages) > 1 or languages == {""}:
        yield everywhere, group
