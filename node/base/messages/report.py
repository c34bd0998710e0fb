"""Messages between machines of one owner for ``fleet report``."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Registry, Size

SAID_BYTES_MAX = 240
"""Bytes of the end of a message that lists show."""
SPANS_MAX = 64
"""Times of presence that a machine keeps; older ones are forgotten."""
ITEMS_MAX = 200
"""Items of one machine in a report, the newest; further ones are counted."""
TEXT_BYTES_MAX = 200
"""Bytes of a text in an item; the rest is cut off."""
NUMBER_MAX = (1 << 47) - 1

Number = Annotated[int, Range(0, NUMBER_MAX)]
Text = Annotated[str, Size(0, TEXT_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class Span:
    """A time in which the user was present."""

    first_ms: Number
    last_ms: Number


@dataclass(frozen=True, slots=True)
class Attendance:
    """The user's presence, as one machine knows it.

    Attributes:
        shown_ms: Time of the last report of an absence, or 0.
        shown_from_ms: Start of the absence that it told of.
    """

    spans: Annotated[tuple[Span, ...], Count(SPANS_MAX)] = ()
    shown_ms: Number = 0
    shown_from_ms: Number = 0


@dataclass(frozen=True, slots=True)
class ReportRequest:
    """Request for a machine's items since a time, or without one for its :class:`Attendance`.

    Attributes:
        known: The sender's attendance, so that the receiver does not report the same absence once the sender is away.
    """

    since_ms: Number | None
    known: Attendance | None = None


@dataclass(frozen=True, slots=True)
class ReportItem:
    """One thing that was done or has stopped.

    Attributes:
        why: Reason why it stopped; empty if it is done.
        of_worker: The machine only ran this task; its requester knows more.
        can_apply: The task's changes can be applied on this machine, or the job can be accepted.
        ran_on: Name of the machine that ran the task.
        said: End of the agent's last message; empty for a machine that is not trusted.
        asks: That message is a question which waits for a person.
    """

    at_ms: Number
    what: Text
    why: Text = ""
    project: Text = ""
    session: Text = ""
    task: Text = ""
    files_changed: Number | None = None
    cost_micro: Number | None = None
    of_worker: bool = False
    can_apply: bool = False
    job: Text = ""
    ran_on: Text = ""
    said: Annotated[str, Size(0, SAID_BYTES_MAX)] = ""
    asks: bool = False


@dataclass(frozen=True, slots=True)
class ReportEnd:
    """End of a machine's items.

    Attributes:
        omitted: Number of older items that were left out.
        trouble: Reason why its journal is incomplete, or empty.
    """

    omitted: Number = 0
    trouble: Text = ""


REPORT_MESSAGES = Registry({240: ReportRequest, 241: Attendance, 242: ReportItem, 243: ReportEnd})
"""Messages on channels with purpose 240 only."""
