"""Counts and sums over the table of tasks. Contains only SQL."""

from __future__ import annotations

from collections import Counter

from mesh.base.db import Connection
from mesh.base.names import NodeId
from node.tasks.state.task import OUTPUT_ONLY, WORKED


def count_unfinished(connection: Connection, requester: NodeId) -> tuple[int, int]:
    """Count a requester's unfinished tasks on this worker, and those of them that wait for approval."""
    row = connection.execute(
        "SELECT count(*), coalesce(sum(state = 'asking'), 0) FROM task INDEXED BY task_live WHERE side = ? AND final "
        "= 0 AND terminal = x'' AND requester = ?",
        (WORKED, requester),
    ).fetchone()
    assert row is not None
    return row[0], row[1]


def count_tasks(connection: Connection, side: str, requester: NodeId, with_expired: bool = True) -> int:
    """Count the tasks of one side and one requester, ended ones included. Leaving out the expired ones is slow."""
    query = "SELECT count(*) FROM task WHERE side = ? AND requester = ?"
    if not with_expired:
        query += f" AND reason <> '{OUTPUT_ONLY}'"
    return int(connection.execute(query, (side, requester)).get)


def count_by_state(connection: Connection) -> Counter[tuple[str, str]]:
    """Count the stored attempts at tasks by side and state, without terminals."""
    counts = Counter[tuple[str, str]]()
    rows = connection.execute(
        "SELECT side, is_terminal, state, count(*) FROM task INDEXED BY task_totals GROUP BY side, requester, "
        "is_terminal, state"
    )
    for side, is_terminal, state, count in rows:
        counts[side, state] += 0 if is_terminal else count
    return counts


def count_stored_bytes(connection: Connection, requester: NodeId) -> int:
    """Return the size of all output and results that this worker stores for a requester."""
    query = "SELECT total(output_bytes + result_bytes) FROM task WHERE side = ? AND requester = ?"
    return int(connection.execute(query, (WORKED, requester)).get)
