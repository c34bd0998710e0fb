"""Words for a list that lacks the rows of some machines, which must never be said to be empty."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

NAMED_MAX = 8
"""Machines that are named; the others are counted."""


def unheard_note(names: Sequence[str], what: str) -> str:
    """Say which machines did not answer, and that their ``what``, such as ``jobs``, may be missing; empty
    if all did.
    """
    if not names:
        return ""
    more = f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
    return f"no answer from {', '.join(names[:NAMED_MAX])}{more}; {what} there may be missing"


def away_names(peers: Iterable[Mapping[str, Any]]) -> list[str]:
    """Name the own machines in the result of ``peers`` that are down, for lists that are made of what machines have
    published. A mere relay publishes nothing.
    """
    down = (one for one in peers if one["mine"] and one["state"] in ("stale", "gone"))
    return sorted(one["name"] for one in down if one.get("roles") != ["relay"])
