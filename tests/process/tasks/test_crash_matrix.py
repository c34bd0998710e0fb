"""Whatever dies at whatever point: nothing acknowledged is lost, nothing starts twice, every task ends in a true state.

How it works is in ``matrix.py``. This is a sample; ``tests/soak/tasks/test_crash_matrix.py`` takes every point.
"""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.process.matrix import Point, observe, open_stage, strike

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="finds processes by /proc")
SAMPLE = (
    (Point("worker", "after commit of worked starting", 1), "requester"),
    (Point("worker", "after spawn of the supervisor", 1), "supervisor"),
    (Point("worker", "before message WantPack", 1), "link"),
    (Point("requester", "before fsync of result", 1), "requester"),
    (Point("requester", "after write into the work tree", 1), "requester"),
)


def test_a_sample_of_the_matrix(tmp_path: Path) -> None:
    with open_stage(tmp_path / "stage") as stage:
        points = observe(stage, "returned")
        for point, victim in SAMPLE:
            assert (point, victim) in points
            assert strike(stage, "returned", point, victim)
