"""Counts of this machine's jobs and steps, read from their stored rows so that a scrape does not load the
jobs' code.
"""

from __future__ import annotations

from typing import Any

from mesh.base.db import Connection
from node.web.metrics.series import Values, add

FINISHED_MAX = 50
"""Finished jobs that are counted, the newest, as ``job list`` shows them."""
_LISTED = """
    WITH listed(summary) AS (
        SELECT CAST(summary AS TEXT) FROM job WHERE ended_ms IS NULL
        UNION ALL SELECT * FROM (SELECT CAST(summary AS TEXT) FROM job WHERE ended_ms IS NOT NULL ORDER BY ended_ms DESC LIMIT ?)
    ), readable AS MATERIALIZED (SELECT summary FROM listed WHERE json_valid(summary))
    SELECT 'hivemesh_jobs', summary ->> 'state', count(*) FROM readable GROUP BY 2
    UNION ALL SELECT 'hivemesh_job_steps', value ->> 'state', count(*) FROM readable, json_each(summary, '$.steps') WHERE type = 'object' GROUP BY 2
"""  # noqa: E501


def count_jobs(connection: Connection, values: Values) -> None:
    """Add the listed jobs and their steps by state."""
    rows: Any = connection.execute(_LISTED, (FINISHED_MAX,))
    for name, state, count in rows:
        add(values, name, state, amount=count)
