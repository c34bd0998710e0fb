"""Long fuzzing of every target, from a new seed in each run."""

from __future__ import annotations

import os

import pytest

from tests.fuzz.table import TARGETS
from tests.fuzz.target import changed, try_target


@pytest.mark.parametrize("name", TARGETS)
def test_changed_bytes_for_a_long_time(name: str) -> None:
    target = TARGETS[name]
    for data in changed(target, int.from_bytes(os.urandom(4), "big"), 200 * target.rounds):
        try_target(target, data)
