"""Closes what the targets opened."""

from __future__ import annotations

import gc
from collections.abc import Iterator

import pytest

from tests.fuzz.target import OPEN


@pytest.fixture(scope="session", autouse=True)
def _closed_at_the_end() -> Iterator[None]:
    yield
    OPEN.close()


@pytest.fixture(autouse=True)
def _without_garbage_collection() -> Iterator[None]:
    """At the bottom of a deeply nested input, the finalizers of other tests' objects would have no stack left."""
    gc.disable()
    yield
    gc.enable()
