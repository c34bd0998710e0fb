"""Fixtures of the tests of checkouts."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.fakes.checkouts import User


@pytest.fixture
def user(tmp_path: Path) -> User:
    return User(tmp_path.resolve())
