"""The view: all units that this machine can read, indexed by topic and by the calls that they can match.

Scores decay with the clock and follow the trust, so a lesson is folded when it is read, and a change costs one
dictionary entry. One thread changes the view. Others may read meanwhile: they iterate only over copies, each made in
one step.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from operator import attrgetter
from typing import Any

from hive.knowledge.explain import is_inflated
from hive.knowledge.lessons import Contribution, Lesson, Viewpoint, fold
from hive.knowledge.trust import UNNAMED, Trust
from hive.knowledge.wildcard_index import WildcardIndex
from mesh.base.errors import AMBIGUOUS, NOT_FOUND, Usage
from mesh.base.names import NodeId, OwnerId, base32
from mesh.base.ports import Member

_BASE32 = "abcdefghijklmnopqrstuvwxyz234567"


class View:
    """The lessons of all machines, as this machine weighs them.

    Args:
        me: Returns this machine.
        now_ms: Reads this machine's clock.
        name_of: Returns an owner's name for display.

    Attributes:
        trust, accepted, muted, forgotten: As in :class:`Viewpoint`; set by those who store them.
    """

    def __init__(self, me: Callable[[], Member], now_ms: Callable[[], int], name_of: Callable[[OwnerId], str]) -> None:
        self.me = me
        self._now_ms = now_ms
        self._name_of = name_of
        self._topics: dict[bytes, dict[NodeId, Contribution]] = {}
        self.wildcards = WildcardIndex()
        self.trust: Mapping[OwnerId, Trust] = {}
        self.accepted: Mapping[bytes, Collection[bytes]] = {}
        self.muted: frozenset[bytes] = frozenset()
        self.forgotten: Collection[bytes] = frozenset()

    def __len__(self) -> int:
        """Count the topics."""
        return len(self._topics)

    def put(self, contribution: Contribution) -> None:
        """Set one machine's unit of a topic; the store of records has chosen the newest."""
        group = self._topics.setdefault(contribution.key, {})
        old = group.get(contribution.author)
        group[contribution.author] = contribution
        if old is not None and old.owner != contribution.owner:
            self._unindex(old, group)
        self.wildcards.add(contribution)

    def remove(self, author: NodeId, key: bytes) -> None:
        """Remove one machine's unit of a topic, if it is there."""
        group = self._topics.get(key, {})
        if (old := group.pop(author, None)) is not None:
            self._unindex(old, group)
            if not group:
                del self._topics[key]

    def _unindex(self, old: Contribution, group: dict[NodeId, Contribution]) -> None:
        if all(other.owner != old.owner for other in group.values()):
            self.wildcards.discard(old)

    def viewpoint(self) -> Viewpoint:
        """Fix the clock, the names and the trust for one reading."""
        return Viewpoint(
            self.me().owner, self._now_ms(), self._name_of, self.trust, self.accepted, self.muted, self.forgotten
        )

    def lesson(self, key: bytes, viewpoint: Viewpoint | None = None) -> Lesson | None:
        """Fold one topic; None if it has no unit to show."""
        group = self._topics.get(key)
        return fold(group.copy().values(), viewpoint or self.viewpoint()) if group else None

    def lessons(self, category: str | None = None, scopes: Collection[str] | None = None) -> list[Lesson]:
        """Fold all topics, or those of a category or some scopes; the highest absolute score first, then by key."""
        viewpoint, found = self.viewpoint(), []
        for group in self._topics.copy().values():
            parts = list(group.copy().values())
            is_wanted = (
                parts
                and category in (None, parts[0].unit.category)
                and (scopes is None or parts[0].unit.scope in scopes)
            )
            if is_wanted and (lesson := fold(parts, viewpoint)):
                found.append(lesson)
        found.sort(key=attrgetter("key"))
        return sorted(found, key=lambda lesson: -abs(lesson.score))

    def contributions(self, key: bytes) -> list[Contribution]:
        """List the units that a lesson is folded from, by machine."""
        lesson = self.lesson(key)
        return lesson.parts if lesson else []

    def starting_with(self, prefix: str) -> list[Lesson]:
        """Find the lessons whose id starts like this, at most five; case and dashes do not matter."""
        wanted = prefix.replace("-", "").strip().lower()
        if not 0 < len(wanted) <= 26 or wanted.strip(_BASE32):
            return []
        bits = "".join(f"{_BASE32.index(letter):05b}" for letter in wanted)[:128]
        low, high = (int(bits.ljust(128, bit), 2).to_bytes(16) for bit in "01")
        found: list[Lesson] = []
        for key in sorted(key for key in self._topics.copy() if low <= key <= high):
            if len(found) < 5 and base32(key).startswith(wanted) and (lesson := self.lesson(key)):
                found.append(lesson)
        return found

    def resolve(self, prefix: str) -> Lesson:
        """Find a lesson by the start of its id.

        Raises:
            Usage: No lesson, or more than one, has such an id.
        """
        found = self.starting_with(prefix)
        if not found:
            raise Usage(
                f"no lesson has an id that starts with {prefix[:40]!r}",
                reason=NOT_FOUND,
                hint="list them with: hivemesh lesson list",
            )
        if len(found) > 1:
            some = ", ".join(base32(lesson.key)[:12] for lesson in found)
            raise Usage(
                f"several lessons have an id that starts with {prefix[:40]!r}: {some}",
                reason=AMBIGUOUS,
                hint="give more characters of the id",
            )
        return found[0]

    def report(self) -> dict[str, Any]:
        """Describe everybody who has units here or was given a trust, as the JSON field ``people``."""
        viewpoint = self.viewpoint()
        parts = [part for group in self._topics.copy().values() for part in group.copy().values()]
        units = Counter(part.owner for part in parts)
        machines = Counter({part.author: part.owner for part in parts}.values())
        inflated = Counter(part.owner for part in parts if is_inflated(part.unit))
        people = [
            {
                "owner": viewpoint.name_of(owner),
                "trust": viewpoint.standing(owner),
                "weight": viewpoint.weight(owner),
                "machines": machines[owner],
                "units": units[owner],
                "inflated": inflated[owner],
                "overrides": viewpoint.trust.get(owner, UNNAMED).overrides,
            }
            for owner in sorted(
                {*units, *viewpoint.trust},
                key=lambda owner: (owner != viewpoint.owner, viewpoint.name_of(owner), owner),
            )
        ]
        return {"people": people}
