"""The short random walk; ``tests/soak/tasks/test_long_walks.py`` has more seeds."""

from __future__ import annotations

from pathlib import Path

from tests.support.walk import find_violations


def test_nothing_that_exists_only_once_is_lost(tmp_path: Path):
    assert find_violations(tmp_path, 1) == []
