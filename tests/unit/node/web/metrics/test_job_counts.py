"""The counts of jobs and steps, from the table of jobs."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

from mesh.base.db import Database
from node.tasks.state.store import SCHEMA
from node.web.metrics.feature import FINISHED_MAX, count_jobs
from node.web.metrics.series import Values


def test_unfinished_and_the_newest_finished_jobs_count_and_a_damaged_row_does_not(tmp_path: Path):
    rows = [
        (None, b'{"state":"running","steps":[{"state":"done"},{"state":"running"},"x"]}'),
        (None, b"\xff{"),
        (1, b'{"state":"failed"}'),
    ]
    rows += [(2, b'{"state":"accepted","steps":[{"state":"done"}]}')] * FINISHED_MAX
    values: Values = {}
    with closing(Database(tmp_path / "tasks.db", SCHEMA, durable=False)) as database:
        insert = (
            "INSERT INTO job (id, created_ms, ended_ms, format, origin, summary, body) VALUES (?, 0, ?, 1, x'', ?, x'')"
        )
        database.write_now(
            lambda connection: connection.executemany(insert, [(str(at), *row) for at, row in enumerate(rows)])
        )
        database.read(lambda connection: count_jobs(connection, values))
    assert values == {
        "hivemesh_jobs": {("running",): 1, ("accepted",): 50},
        "hivemesh_job_steps": {("done",): 51, ("running",): 1},
    }
