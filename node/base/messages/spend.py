"""Messages between an owner's machines about what agents have used: tags 220 to 229, and the body of a SPEND record.

A record's key is one byte: the number of the UTC day modulo 9.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Registry, Size

AMOUNT_MAX = 1 << 40
"""Millionths of a dollar, and tokens, of one entry; more counts as this."""
PAGE_ENTRIES_MAX = 128
"""Entries of one message; further ones are in the next."""
NAME_BYTES_MAX = 64
"""Bytes of the name of a project or model in the ledger; the rest is cut off."""

UNRECORDED = "unrecorded use"
"""Stands for the model in an entry without tokens, which marks the cost of its session as incomplete."""
_Name = Annotated[str, Size(0, NAME_BYTES_MAX)]
_Amount = Annotated[int, Range(0, AMOUNT_MAX)]
_Slot = Annotated[int, Range(0, 1 << 27)]
_Number = Annotated[int, Range(0, 1 << 62)]


@dataclass(frozen=True, slots=True)
class Entry:
    """Use of one model by one session or task on one machine, in one quarter of an hour.

    Attributes:
        agent: Name of the agent, or ``task``.
        slot: Number of the quarter of an hour since 1970.
        unpriced: A price is missing, so the cost is at least ``micro``.
        high: Then the cost with the highest known prices in place of the missing ones.
    """

    agent: _Name
    session: _Name
    slot: _Slot
    model: _Name
    project: _Name
    micro: _Amount
    tokens: _Amount
    unpriced: bool
    high: _Amount = 0


@dataclass(frozen=True, slots=True)
class AskEntries:
    """Request for a machine's own entries that have changed after one of its serial numbers."""

    after: _Number


@dataclass(frozen=True, slots=True)
class Entries:
    """The next entries, up to a serial number; without any, the answer is complete."""

    entries: Annotated[tuple[Entry, ...], Count(PAGE_ENTRIES_MAX)]
    serial: _Number


@dataclass(frozen=True, slots=True)
class ProjectUse:
    """Use of one project in a day; without a name, that of all projects that did not fit into the record."""

    project: _Name | None
    micro: _Amount
    tokens: _Amount
    unpriced: bool


@dataclass(frozen=True, slots=True)
class SpendBody:
    """Use of one machine in one day of UTC.

    Attributes:
        slot: The day's last slot with any use, else its first.
        serial: The highest serial number of the day's entries; in today's record, of all entries.
    """

    slot: _Slot
    serial: _Number
    projects: Annotated[tuple[ProjectUse, ...], Count(64)]


@dataclass(frozen=True, slots=True)
class PeriodUse:
    """Use in one ``day``, ``week`` or ``ever``, of all projects or only of a task's."""

    period: Annotated[str, Size(0, 8)]
    is_of_project: bool
    micro: _Amount
    tokens: _Amount


@dataclass(frozen=True, slots=True)
class FleetUse:
    """The sums that the limits of a worker need which may not read the ledger: the use of all other machines at one
    time.
    """

    at_ms: _Number
    periods: Annotated[tuple[PeriodUse, ...], Count(8)]


SPEND_MESSAGES = Registry({220: AskEntries, 221: Entries})
