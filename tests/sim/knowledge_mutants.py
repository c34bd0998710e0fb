"""Planted bugs of the hive: each breaks one theorem, whose check must notice."""

from __future__ import annotations

import math
from typing import Any

from hive.knowledge import lessons
from hive.knowledge import store as hive_store
from hive.knowledge.view import View
from mesh.records.kinds import LESSON
from mesh.replica import store
from tests.sim.clockwork import replaced
from tests.sim.mutants import Mutant


def last_arrival_wins() -> Any:
    """A lesson record replaces the stored one whatever its version."""
    really = store._merge

    def merge(connection: Any, record: Any, now_ms: int) -> bool:
        if record.kind == LESSON:
            connection.execute(
                "DELETE FROM record WHERE author=? AND kind=? AND key=?", (record.author, record.kind, record.key)
            )
        return really(connection, record, now_ms)

    return replaced((store, "_merge", merge))


def order_of_arrival() -> Any:
    """Lessons are listed in the order in which they arrived."""
    return replaced((View, "lessons", lambda self: [self.lesson(key) for key in self._topics]))


def restore_shrinks() -> Any:
    """A restored machine publishes the counters of its backup."""
    return replaced((hive_store, "adopt", lambda *_, **__: None))


def no_saturation() -> Any:
    """A person's weight grows with their counters without end."""
    return replaced((lessons, "MASS_MAX", math.inf))


def no_refold() -> Any:
    """The view keeps a unit whose record is gone."""
    return replaced((View, "remove", lambda *_: None))


KNOWLEDGE_MUTANTS: dict[str, tuple[Mutant, str]] = {
    "last_arrival_wins": (last_arrival_wins, "T1"),
    "order_of_arrival": (order_of_arrival, "T2"),
    "restore_shrinks": (restore_shrinks, "T3"),
    "no_saturation": (no_saturation, "T4"),
    "no_refold": (no_refold, "T5"),
}
