"""The list of guards: the places where the product refuses, withholds, saves first or runs at most once.

Each TOML file of this folder lists those guards of a room that ``usual.py`` does not find.
An entry:

    [[guard]]
    place = "node/tasks/worker/queue.py:has_slot"
    code = "mine(requester) or others < max(1, slots - 1)"
    instead = "True"
    test = "tests/unit/node/tasks/worker/test_queue.py::test_one_slot_is_reserved_for_the_owner"

The function must contain ``code`` once. Without ``instead``, ``code`` is the beginning of a statement: an ``if`` is
then never true, and another statement is left out.

An entry whose ``code`` begins where a usual guard begins takes its place. If no test can notice a usual guard, because
another one does the same, its entry says so in ``spare``, and has no ``test``.
"""

from __future__ import annotations

import tomllib
from dataclasses import dataclass
from pathlib import Path

FOLDER = Path(__file__).parent
PACKAGES = ("mesh", "hive", "query", "node")


@dataclass(frozen=True)
class Guard:
    """A guard, and the test that fails without it.

    Attributes:
        place: ``FILE:FUNCTION`` or ``FILE:CLASS.METHOD``.
        code: Text that the function has once. Without ``instead``, it is the beginning of a statement.
        test: The id of a test, with or without its parameters.
        instead: What replaces ``code``. By default an ``if`` is never true, and another statement is left out.
        spare: In place of ``test``, for one of the usual guards: why no test can notice its removal.
    """

    place: str
    code: str
    test: str = ""
    instead: str | None = None
    spare: str = ""

    @property
    def file(self) -> str:
        return self.place.partition(":")[0]

    @property
    def function(self) -> str:
        return self.place.partition(":")[2]


def read_list(file: Path) -> list[Guard]:
    return [Guard(**entry) for entry in tomllib.loads(file.read_text())["guard"]]


def read_guards(source: str = "") -> list[Guard]:
    """Read the listed guards of a file or folder of the source, or all."""
    guards = [guard for file in sorted(FOLDER.glob("*.toml")) for guard in read_list(file)]
    return [guard for guard in guards if guard.file.startswith(source)]


def names_of(test: str) -> set[str]:
    """Return the names by which a guard can mean a collected test."""
    return {test, test.partition("[")[0]}
