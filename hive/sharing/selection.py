"""Selection of the units that leave this machine, and of their readers. Publishing, ``lesson share list`` and
``lesson export`` all use it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, fields, replace
from functools import lru_cache
from typing import NamedTuple

from hive.redaction.redact import redact
from hive.sharing.pages import PAGE_UNITS_MAX, PAGES_MAX, WRAPS_MAX, fits
from hive.unit import CLASSES, FAILURE, LESSON, PERSONAL, Unit, has_common_mark
from mesh.base.codec import encode
from mesh.base.names import OwnerId

EVERYBODY = OwnerId(bytes(16))
Audience = frozenset[OwnerId]
"""The other people who read a page; empty for a page of the user's own machines."""
Target = tuple[str, bytes]
"""A scope and the key of one of its lessons; with an empty key, all its lessons."""


@dataclass(frozen=True, slots=True)
class Offer:
    """A unit of this machine, and whether a person typed its content as a lesson or accepted it."""

    unit: Unit
    text_approved: bool


class Coverage(NamedTuple):
    """The repository of a shared project, and whether the lessons that state none count as its own."""

    repository: str
    has_unstated: bool

    def has(self, unit: Unit) -> bool:
        """Return whether a unit of the project's name is of this repository."""
        return has_common_mark(self.repository, unit.repository) if unit.repository else self.has_unstated


@dataclass(frozen=True, slots=True)
class Policy:
    """The user's choices on what leaves this machine.

    Attributes:
        shared: The people with whom each target is shared.
        hidden: The people from whom each target is hidden, or EVERYBODY; it overrides ``shared``.
        excluded_tools: Normalised names in lower case.
        coverage: For a project's scope and a person, the repositories that are shared.
    """

    shared: Mapping[Target, Audience] = field(default_factory=dict)
    hidden: Mapping[Target, Audience] = field(default_factory=dict)
    classes: frozenset[str] = frozenset(CLASSES)
    excluded_tools: frozenset[str] = frozenset()
    coverage: Mapping[tuple[str, OwnerId], tuple[Coverage, ...]] = field(default_factory=dict)

    def hidden_from(self, scope: str, key: bytes) -> Audience:
        """Return the people from whom a lesson is hidden."""
        return _named(self.hidden, scope, key)

    def audience(self, scope: str, key: bytes) -> Audience:
        """Return the other people who may get a lesson."""
        hidden = self.hidden_from(scope, key)
        return frozenset() if EVERYBODY in hidden else _named(self.shared, scope, key) - hidden

    def readers(self, unit: Unit, key: bytes) -> Audience:
        """Return those of its audience for whom a unit is of a shared repository, or is shared by itself."""

        def is_covered(person: OwnerId) -> bool:
            shared = self.coverage.get((unit.scope, person))
            is_named = person in self.shared.get((unit.scope, key), ())
            return shared is None or is_named or any(one.has(unit) for one in shared)

        return frozenset(filter(is_covered, self.audience(unit.scope, key)))


def _named(people: Mapping[Target, Audience], scope: str, key: bytes) -> Audience:
    return people.get((scope, b""), frozenset()) | people.get((scope, key), frozenset())


@dataclass(frozen=True, slots=True)
class Route:
    """The readers of one unit.

    Attributes:
        to_own: The user's other machines get ``unit``.
        people: The other people who get ``shared``.
        withheld: The reason why no other person gets it, or why it stays on this machine; else empty.
    """

    key: bytes
    unit: Unit
    to_own: bool
    withheld: str = ""
    people: Audience = frozenset()
    shared: Unit | None = None


@dataclass(frozen=True, slots=True)
class Page:
    """Encoded units for one audience, by topic key."""

    audience: Audience
    units: dict[bytes, bytes]

    def add(self, key: bytes, data: bytes) -> bool:
        """Add a unit; returns False if there is no room for it."""
        if len(self.units) == PAGE_UNITS_MAX or not fits([*self.units.values(), data]):
            return False
        self.units[key] = data
        return True


@dataclass(frozen=True, slots=True)
class Selection:
    """The routes of all units, and pages that hold those which leave."""

    routes: list[Route] = field(default_factory=list)
    own: list[Page] = field(default_factory=list)
    shared: list[Page] = field(default_factory=list)


def _strings(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, tuple):
        for part in value:
            yield from _strings(part)


def has_secret(unit: Unit) -> bool:
    """Return whether any text of a unit contains a secret, whatever fields a unit has."""
    return any(map(_is_secret, _strings(tuple(getattr(unit, one.name) for one in fields(unit)))))


@lru_cache(maxsize=128)  # Scopes, tools and the fixed words repeat.
def _is_secret(text: str) -> bool:
    return redact(text) != text


@lru_cache(maxsize=2 * PAGES_MAX * PAGE_UNITS_MAX)
def serialise(unit: Unit) -> tuple[bytes, bytes]:
    """Return a unit's topic key and the bytes that may leave; these are empty if it contains a secret."""
    return unit.topic.key, b"" if has_secret(unit) else encode(unit)


def reason_to_stay(unit: Unit, policy: Policy) -> str:
    """Return the reason why a unit does not leave this machine at all; empty if it may."""
    if unit.class_ == PERSONAL:
        return "personal"
    if unit.class_ not in policy.classes:
        return "class"
    if unit.tool.lower() in policy.excluded_tools:
        return "tool"
    return "" if serialise(unit)[1] else "secret"


def for_others(offer: Offer) -> Unit | None:
    """Remove the free text that no person has approved; None if the unit consists of it.

    The signature of a failure is a line that a program printed, unless it is a single word such as the name of a test.
    """
    unit = replace(offer.unit, repository="", origin=0)  # A hash would confirm a guessed address.
    if offer.text_approved:
        return unit
    if unit.category == LESSON or (unit.category == FAILURE and len(unit.pattern.split()) > 1):
        return None
    return replace(unit, text="") if unit.text else unit


def select(offers: Iterable[Offer], policy: Policy, machines: Mapping[OwnerId, int]) -> Selection:
    """Decide who gets each unit.

    Args:
        offers: The most important first; those that find no room stay.
        policy: The user's choices.
        machines: The number of machines of each other person in the mesh.
    """
    found = Selection()
    for offer in offers:
        found.routes.append(_route(offer, policy, machines, found))
    return found


def _route(offer: Offer, policy: Policy, machines: Mapping[OwnerId, int], found: Selection) -> Route:
    unit = offer.unit
    key, data = serialise(unit)
    if reason := reason_to_stay(unit, policy):
        return Route(key, unit, False, reason)
    if not _place(found.own, frozenset(), key, data):
        return Route(key, unit, False, "limit")
    people = frozenset(person for person in policy.readers(unit, key) if person in machines)
    if not people:
        return Route(key, unit, True, "hidden" if policy.hidden_from(unit.scope, key) else "not_shared")
    shared = for_others(offer)
    if shared is None:
        return Route(key, unit, True, "not_accepted")
    audiences = {page.audience for page in found.shared}
    crowded = (
        people not in audiences and sum(machines[person] for one in (people, *audiences) for person in one) > WRAPS_MAX
    )
    if crowded or not _place(found.shared, people, key, serialise(shared)[1]):
        return Route(key, unit, True, "limit")
    return Route(key, unit, True, "", people, shared)


def _place(pages: list[Page], audience: Audience, key: bytes, data: bytes) -> bool:
    if any(page.audience == audience and page.add(key, data) for page in reversed(pages)):
        return True
    if len(pages) == PAGES_MAX or not fits([data]):
        return False
    pages.append(Page(audience, {key: data}))
    return True


def arrange(pages: list[Page], numbers: Mapping[bytes, int]) -> dict[int, Page]:
    """Number pages so that units stay where they were published, and a changed counter changes one record.

    Args:
        pages: The pages of one series; they are used as they are if the earlier arrangement wastes too much room.
        numbers: The number of the page in which each unit is published.
    """
    arranged: dict[int, Page] = {}

    def put(number: int, audience: Audience, key: bytes, data: bytes) -> bool:
        page = arranged.get(number) or arranged.setdefault(number, Page(audience, {}))
        return page.audience == audience and page.add(key, data)

    units = [(page.audience, key, data) for page in pages for key, data in page.units.items()]
    moved = [unit for unit in units if unit[1] not in numbers or not put(numbers[unit[1]], *unit)]
    return (
        arranged
        if all(any(put(number, *unit) for number in range(PAGES_MAX)) for unit in moved)
        else dict(enumerate(pages))
    )
