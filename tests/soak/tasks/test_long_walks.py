"""Longer random walks, with many seeds."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.walk import find_violations


@pytest.mark.parametrize("seed", range(1, 21))
def test_nothing_that_exists_only_once_is_lost(tmp_path: Path, seed: int):
    assert find_violations(tmp_path, seed, "--steps", "50") == []
