"""Problems of a plan or a report, as sentences for the person or the agent that wrote it."""

from __future__ import annotations

from collections.abc import Iterable
from difflib import get_close_matches
from typing import NamedTuple

from mesh.base.errors import Usage
from mesh.base.printable import one_line

PROBLEMS_MAX = 30
"""Problems that are reported at once; the search ends there."""

Place = tuple[str | int, ...]
"""The keys and indexes that lead to a value."""


class Problem(NamedTuple):
    """A sentence about the value at a place."""

    place: Place
    text: str


class PlanError(Usage):
    """A plan or a report cannot be used.

    Attributes:
        problems: One sentence for each problem.
    """

    def __init__(self, problems: Iterable[str]) -> None:
        self.problems = tuple(problems)[:PROBLEMS_MAX]
        super().__init__(" | ".join(self.problems))


def quoted(word: object) -> str:
    """Return a word of the file in quotes, short and safe to print."""
    return f"'{one_line(str(word)[:200], 60)}'"


def suggestion(word: str, known: Iterable[str]) -> str:
    """Return the end of a sentence that names the nearest known word; empty if none is near."""
    near = get_close_matches(word[:64].lower(), sorted(known), 1, 0.66)
    return f"; did you mean {quoted(near[0])}?" if near else ""
