"""Finds the user's absences in the signs of their presence on all machines."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from itertools import pairwise

from mesh.records.kinds import DAY_MS, SKEW_MS
from node.base.messages.report import SPANS_MAX, Attendance, Span

ABSENCE_MS = 30 * 60_000
"""Time without a sign of the user that counts as an absence."""
ABSENCE_MS_MAX = 14 * DAY_MS
"""Part of an absence that is reported, the latest."""
DEFAULT_MS = DAY_MS
"""Time that a report covers while no absence is known."""


def joined(known: Iterable[Attendance], now_ms: int) -> Attendance:
    """Combine what several machines know; a time in the future is a wrong clock's, and is ignored."""
    known, spans, latest_ms = list(known), list[Span](), now_ms + SKEW_MS
    for span in sorted(
        (span for one in known for span in one.spans if span.first_ms <= span.last_ms <= latest_ms),
        key=lambda span: span.first_ms,
    ):
        if spans and span.first_ms - spans[-1].last_ms < ABSENCE_MS:
            spans[-1] = Span(spans[-1].first_ms, max(spans[-1].last_ms, span.last_ms))
        else:
            spans.append(span)
    shown = max(
        ((one.shown_ms, one.shown_from_ms) for one in known if one.shown_from_ms <= one.shown_ms <= latest_ms),
        default=(0, 0),
    )
    return Attendance(tuple(spans[-SPANS_MAX:]), *shown)


def with_sign(known: Attendance, at_ms: int, now_ms: int) -> Attendance:
    """Add a sign of the user's presence."""
    return joined([known, Attendance((Span(at_ms, at_ms),))], now_ms)


def unreported_since_ms(known: Attendance, now_ms: int) -> int | None:
    """Return the start of the first absence that no report has told of; None if there is none. The user is
    present now.
    """
    gaps = pairwise(with_sign(known, now_ms, now_ms).spans)
    return next(
        (max(before.last_ms, now_ms - ABSENCE_MS_MAX) for before, after in gaps if after.first_ms > known.shown_ms),
        None,
    )


def reported(known: Attendance, now_ms: int) -> Attendance:
    """Return the state after a report of the absence; without a new absence, the last one is told again."""
    since_ms = unreported_since_ms(known, now_ms)
    known = with_sign(known, now_ms, now_ms)
    return known if since_ms is None else replace(known, shown_ms=now_ms, shown_from_ms=since_ms)


def start_ms(known: Attendance, now_ms: int) -> int:
    """Return the start of the report of the last absence."""
    return max(known.shown_from_ms, now_ms - ABSENCE_MS_MAX) if known.shown_ms else now_ms - DEFAULT_MS
