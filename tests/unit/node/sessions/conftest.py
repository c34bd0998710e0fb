"""Fixtures of the tests of sessions."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import pytest

from mesh.base.db import Database
from node.sessions.transcripts import store


@pytest.fixture(scope="session")
def no_transcripts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Database]:
    """A database of sessions that stays empty."""
    path = tmp_path_factory.mktemp("sessions") / "sessions.db"
    with closing(Database(path, store.SCHEMA, durable=False)) as database:
        yield database
