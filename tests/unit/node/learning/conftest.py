"""Fixtures of these tests."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from hive.knowledge import store as hive_store
from hive.knowledge.curator import Curator
from mesh.base.clock import Now
from mesh.base.db import Database
from tests.support.fakes.desks import desk  # noqa: F401
from tests.support.fakes.lessons import Unshared
from tests.support.fakes.records import FakeMesh, FakeNode


@pytest.fixture
def laptop() -> FakeNode:
    return FakeMesh().node("laptop", "me")


@pytest.fixture
def curator(tmp_path: Path, laptop: FakeNode) -> Iterator[Curator]:
    """The hive of a machine that shares nothing with other people."""
    with closing(Database(tmp_path / "hive.db", hive_store.SCHEMA, durable=False)) as database:
        yield Curator(
            database, laptop.records, laptop.directory, laptop.sealer, lambda: Now(laptop.mesh.wall_ms, 0), Unshared()
        )
