"""Finds a terminal among the rows of ``fleet``, so that commands for sessions take the names that the table shows."""

from __future__ import annotations

from collections.abc import Iterable

from mesh.base.errors import AMBIGUOUS, Usage
from node.base import replies

PREFIX_CHARS_MIN = 8
"""Characters of a terminal's id that find it here; a shorter text is left to the ids of sessions."""


def terminal_row(rows: Iterable[replies.Session], text: str) -> replies.Session | None:
    """Return the row of the terminal that ``NAME``, ``MACHINE:NAME`` or the start of an id names, or None.

    Raises:
        Usage: Several terminals match.
    """
    typed = text.strip().casefold()
    found = [
        row
        for row in rows
        if row.get("terminal")
        and (
            typed in (str(row["terminal_name"]).casefold(), f"{row['name']}:{row['terminal_name']}".casefold())
            or (len(typed) >= PREFIX_CHARS_MIN and str(row["terminal"]).startswith(typed))
        )
    ]
    if len({row["terminal"] for row in found}) > 1:
        names = ", ".join(f"{row['name']}:{row['terminal_name']}" for row in found[:6])
        raise Usage(f"{text[:80]!r} matches several terminals", reason=AMBIGUOUS, hint=f"use one of: {names}")
    return min(found, key=lambda row: row["status"] == "ended", default=None)
