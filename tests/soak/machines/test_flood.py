"""Long floods from a member, to find leaks."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from tests.process.machines.test_flood import FLOODS, Fleet, Flood, check, fleet, under

__all__ = ["fleet"]  # fixtures
pytestmark = pytest.mark.skipif(not Path("/proc/self/statm").exists(), reason="needs /proc to see memory")
SOAK_S = 30.0


@pytest.mark.parametrize("flood", FLOODS, ids=lambda flood: flood.__name__)
def test_a_long_flood_of_one_sort_costs_no_more(fleet: Fleet, flood: Flood) -> None:
    before_bytes, since = fleet.resident_bytes(), fleet.since()
    trio.run(under, fleet, [flood], SOAK_S)
    check(fleet, before_bytes, since)
