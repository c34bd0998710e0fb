"""Learns from one run of the tests which of them could notice each of the usual guards."""

from __future__ import annotations

import builtins
import pickle
import signal
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass

import pytest
from _pytest.runner import runtestprotocol

from tests.support.guards.forks import HUNG_S, PASSED, in_fork

WATCHES = "_watches_of_guards"
"""Name under which the product's code finds the watches, in any module."""


class Watch:
    """Notes that a guard may have had an effect."""

    def __init__(self, number: int, reached: set[int]) -> None:
        self._number = number
        self._reached = reached

    def reach(self) -> bool:
        self._reached.add(self._number)
        return True

    def changes_by(self, redact: Callable[..., object]) -> Callable[..., object]:
        def watched(text: object, **options: object) -> object:
            redacted = redact(text, **options)
            if redacted != text:
                self.reach()
            return redacted

        return watched


@dataclass(frozen=True)
class Reach:
    """A test that passes and reaches a guard."""

    test: str
    time_s: float


def find_reaches(items: Sequence[pytest.Item], count: int, plant: Callable[[], None]) -> dict[int, list[Reach]]:
    """Return the tests for each guard's number. ``plant`` makes the code call the watches, in a fork."""
    with tempfile.TemporaryFile() as file:

        def record() -> int:
            reached: set[int] = set()
            setattr(builtins, WATCHES, [Watch(number, reached) for number in range(count)])
            plant()
            pickle.dump(_run(items, reached), file)
            file.flush()
            return PASSED

        if in_fork(record) != PASSED:
            raise pytest.UsageError("a test hangs or crashes with all guards in place")
        file.seek(0)
        return pickle.load(file)


def _run(items: Sequence[pytest.Item], reached: set[int]) -> dict[int, list[Reach]]:
    reaches = defaultdict(list)
    for item, following in zip(items, [*items[1:], None], strict=False):
        signal.alarm(10 * HUNG_S)
        reached.clear()
        begun_s = time.monotonic()
        if all(report.passed for report in runtestprotocol(item, log=False, nextitem=following)):
            for number in tuple(reached):
                reaches[number].append(Reach(item.nodeid, time.monotonic() - begun_s))
    return reaches
