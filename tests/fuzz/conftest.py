"""Closes what the targets opened."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.fuzz.target import OPEN


@pytest.fixture(scope="session", autouse=True)
def _closed_at_the_end() -> Iterator[None]:
    yield
    OPEN.close()
