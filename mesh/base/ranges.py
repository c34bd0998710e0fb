"""Parts of a text or file."""

from __future__ import annotations

from collections.abc import Iterable

Range = tuple[int, int]
"""Start and end of a part; the end is exclusive."""


def merged(ranges: Iterable[Range]) -> list[Range]:
    """Sort ranges, and join those that touch or overlap."""
    joined: list[Range] = []
    for low, high in sorted(ranges):
        if joined and low <= joined[-1][1]:
            joined[-1] = (joined[-1][0], max(high, joined[-1][1]))
        else:
            joined.append((low, high))
    return joined
