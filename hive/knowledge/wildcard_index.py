"""Index of the permission patterns with a wildcard, by their literal start: the program, folder or host.

Patterns without a wildcard need no index, because the key of their topic follows from the call.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from hive.knowledge.lessons import Contribution
from hive.shell.pattern import kind_of
from hive.unit import PERMISSION, Unit
from mesh.base.names import OwnerId

Place = tuple[str, str, str]
"""Scope, tool and literal start."""


class WildcardIndex:
    """Keys of lessons by place and owner; owners are kept apart so that nobody's patterns crowd out another's."""

    def __init__(self) -> None:
        self._keys: dict[Place, dict[OwnerId, dict[bytes, str]]] = {}

    def add(self, part: Contribution) -> None:
        """Index a unit, if it has a wildcard."""
        if place := _place(part.unit):
            self._keys.setdefault(place, {}).setdefault(part.owner, {})[part.key] = part.unit.pattern

    def discard(self, part: Contribution) -> None:
        """Remove the last unit that an owner has of a topic."""
        if place := _place(part.unit):
            owners = self._keys[place]
            del owners[part.owner][part.key]
            if not owners[part.owner]:
                del owners[part.owner]
            if not owners:
                del self._keys[place]

    def candidates(
        self, scopes: Iterable[str], tool: str, texts: Iterable[str]
    ) -> Iterator[tuple[OwnerId, dict[bytes, str]]]:
        """Find the patterns, by key, that start as one of the spellings of a call does. Another thread must copy them
        first.
        """
        starts = {start for text in texts for start in _starts(tool, text.replace("\\", ""))}
        for scope in scopes:
            for start in starts:
                yield from self._keys.get((scope, tool, start), {}).copy().items()


def _place(unit: Unit) -> Place | None:
    if "*" not in unit.pattern or unit.category != PERMISSION:
        return None
    literal = unit.pattern.partition("*")[0].replace("\\", "")
    return (
        unit.scope,
        unit.tool,
        literal.partition(" ")[0] if kind_of(unit.tool) == "command" else "/".join(literal.split("/")[:-1][:3]),
    )


def _starts(tool: str, text: str) -> list[str]:
    if kind_of(tool) == "command":
        return text.split(maxsplit=1)[:1]
    return ["/".join(text.split("/", 3)[:depth]) for depth in range(4)]
