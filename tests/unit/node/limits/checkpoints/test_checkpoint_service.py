"""Failures while a checkpoint is saved."""

from __future__ import annotations

from contextlib import closing
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.db import Database
from mesh.base.errors import Damaged
from node.limits.checkpoints.service import Checkpoints
from node.limits.checkpoints.store import CheckpointStore
from node.sessions.transcripts.store import SCHEMA


async def test_a_damaged_database_of_sessions_is_an_error_that_the_callers_expect(tmp_path):
    path, unused = tmp_path / "sessions.db", SimpleNamespace()
    Database(path, SCHEMA).close()
    with closing(Database(path, SCHEMA)) as database:
        with path.open("r+b") as file:
            file.seek(4096)
            file.write(b"\xff" * (path.stat().st_size - 4096))
        parts: list[Any] = [
            CheckpointStore(tmp_path),
            SimpleNamespace(database=database),
            unused,
            int,
            bool,
            lambda session: False,
            unused,
        ]
        with pytest.raises(Damaged):
            await Checkpoints(*parts).save(("claude", "one"), "compaction")
