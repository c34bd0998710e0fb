"""Content of the ``hold`` records that carry rules between the machines of one owner.

A rule's id is the first 8 bytes of BLAKE2b-128 over its salt in hexadecimal and its text. A machine accepts new rules
from its owner's members and viewers, but removals and raised limits only from machines with the right ``sessions``.

A record's key is ``r`` and one byte: 0 to 19 for the rules in force, 20 for removals, 21 for refused removals, 22 for
raised limits, and 23 for the agents that the rules do not reach.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Size, added_later

GAP_NAME_BYTES_MAX = 32
"""Bytes of the name in a gap; a longer one is shortened, and ``doctor`` on its machine has all of it."""
GAP_COUNT_MAX = 65_535
"""Largest count of a gap, which is more than a machine lists sessions."""
IDS_MAX = 48
"""Ids in one record."""
REPOSITORIES_MAX = 4
"""Repositories that go with one line: those that were seen last."""

Id = Annotated[bytes, Size(8, 8)]


@dataclass(frozen=True, slots=True)
class SharedLine:
    """One adding of a rule; with another salt, a removed line is a new one.

    Attributes:
        repositories: Identities of the repositories that have the name of its project, as far as there is room.
    """

    salt: Annotated[bytes, Size(4, 4)]
    text: Annotated[str, Size(1, 400)]
    repositories: Annotated[tuple[Annotated[str, Size(1, 32)], ...], Count(REPOSITORIES_MAX)] = added_later(())


@dataclass(frozen=True, slots=True)
class Allowance:
    """A bound beyond a limit, which a person has allowed; ``count`` is a hash of line, scope and period."""

    count: Id
    bound: Annotated[int, Range(0, 1 << 62)]


@dataclass(frozen=True, slots=True)
class Gap:
    """Agents that a machine's rules do not reach, for one kind of cause.

    Attributes:
        first: Name of the first such login, session or task; all names if they fit.
        count: One more than the number of those that are not named.
    """

    kind: Annotated[str, Size(1, 16)]
    first: Annotated[str, Size(0, GAP_NAME_BYTES_MAX)]
    count: Annotated[int, Range(1, GAP_COUNT_MAX)]


@dataclass(frozen=True, slots=True)
class Enforcement:
    """A machine's report that its lines have reached all its agents but for some gaps; ``lines`` hashes their ids."""

    lines: Id
    gaps: Annotated[tuple[Gap, ...], Count(16)]


@dataclass(frozen=True, slots=True)
class RulesBody:
    """A part of what a machine publishes.

    Attributes:
        lines: Lines in force on it, whoever added them.
        ends: Lines that a person has removed on it.
        refusals: Ends that it does not follow, each as a hash of the line's id and the machine that removed it.
        allowances: What a person has allowed on it.
    """

    lines: Annotated[tuple[SharedLine, ...], Count(32)] = ()
    ends: Annotated[tuple[Id, ...], Count(IDS_MAX)] = ()
    refusals: Annotated[tuple[Id, ...], Count(IDS_MAX)] = ()
    allowances: Annotated[tuple[Allowance, ...], Count(16)] = ()
    report: Enforcement | None = added_later(None)
