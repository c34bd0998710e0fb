"""The whole crash matrix of tasks: every point and every victim.

``-s`` prints its table, which is also written line by line to the file that HIVEMESH_MATRIX names.
"""

from __future__ import annotations

import os
import sys
import time
from collections import Counter
from pathlib import Path

import pytest

from tests.process.matrix import JOURNEYS, Point, Row, observe, open_stage, strike

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="finds processes by /proc")
POINTS_MIN = 200
TRIES = 2
WRONG_MAX = 5
ROUNDS_A_STAGE = 60
"""Then two new nodes go on, since what is looked at again and again must not grow."""


class Report:
    """What is known so far, kept in a file too where one is named."""

    def __init__(self) -> None:
        self.rows: list[Row] = []
        self.wrong: list[str] = []
        self.missed = 0
        self._file = Path(os.environ.get("HIVEMESH_MATRIX", os.devnull))
        self._began_s = time.monotonic()

    def say(self, line: str) -> None:
        print(line)
        with self._file.open("a") as file:
            file.write(line + "\n")

    def close(self) -> None:
        by_victim = dict(Counter(row.victim for row in self.rows))
        by_end = dict(Counter(state for row in self.rows for state in row.states))
        spent_s = time.monotonic() - self._began_s
        self.say(
            f"{len(self.rows)} kill points in {spent_s:.0f} s; by victim {by_victim}; by end {by_end}; "
            f"{self.missed} points did not come again"
        )


def fresh(points: list[tuple[Point, str]], known: set[tuple[str, str, str]]) -> list[tuple[Point, str]]:
    """Leave out what an earlier journey, or an earlier moment of this one, had already."""
    found = []
    for point, victim in points:
        if (point.role, point.label, victim) not in known:
            known.add((point.role, point.label, victim))
            found.append((point, victim))
    return found


def test_every_point_and_every_victim(tmp_path: Path) -> None:
    report = Report()
    stages = 0
    known: set[tuple[str, str, str]] = set()
    for name in JOURNEYS:
        left: list[tuple[Point, str]] | None = None
        while left is None or left:
            stages += 1
            with open_stage(tmp_path / f"stage-{stages}") as stage:
                left = fresh(observe(stage, name), known) if left is None else left
                for point, victim in left[:ROUNDS_A_STAGE]:
                    try:
                        row = next((row for _ in range(TRIES) if (row := strike(stage, name, point, victim))), None)
                    except AssertionError as error:
                        report.wrong.append(f"WRONG {name} | {victim} | {point}: {error}")
                        report.say(report.wrong[-1])
                        assert len(report.wrong) <= WRONG_MAX
                        continue
                    report.missed += row is None
                    report.rows += [] if row is None else [row]
                    report.say(str(row) if row else f"not met again: {name} | {victim} | {point}")
                left = left[ROUNDS_A_STAGE:]
    report.close()
    assert not report.wrong
    assert len({(row.journey, row.point, row.victim) for row in report.rows}) >= POINTS_MIN
