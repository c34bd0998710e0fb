"""Fixtures of the tests of terminals."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.fakes.terminals import MINI, Screen, Site


@pytest.fixture
def screen(monkeypatch: pytest.MonkeyPatch) -> Iterator[Screen]:
    with ExitStack() as stack:
        yield Screen(stack, monkeypatch)


@pytest.fixture
def site(tmp_path: Path, screen: Screen) -> Iterator[Site]:
    with ExitStack() as stack:
        made = Site(MINI, tmp_path.resolve() / "mini", stack)
        made.screen = screen
        yield made
