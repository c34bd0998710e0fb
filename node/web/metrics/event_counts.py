"""Counters of tasks, decisions and verdicts since the node started. They are kept in memory, so deleting old history
lowers none.
"""

from __future__ import annotations

from node.base.journal.store import Entry
from node.tasks.state.task import FINAL, REQUESTED
from node.web.metrics.series import Values, add

_VERIFIERS = {"model": "model", "agent": "agent", "review": "agent"}


def count_event(values: Values, entry: Entry) -> None:
    """Count an event of the journal."""
    kind, _, state = entry.event.partition(".")
    field = entry.fields.get
    if kind == "task" and field("moved"):  # A move neither ends a task nor retries it.
        return
    if entry.event == "gate.decided":
        add(values, "hivemesh_gate_decisions_total", field("verdict") or "none", field("source") or "none")
    elif kind == "task" and state in FINAL:
        add(values, "hivemesh_tasks_ended_total", field("side"), state)
    elif entry.event == "task.queued" and field("side") == REQUESTED and field("attempt") != 1:
        add(values, "hivemesh_task_retries_total")
    elif entry.event == "job.retried":
        add(values, "hivemesh_job_retries_total")
    elif entry.event == "job.checked":
        add(values, "hivemesh_verdicts_total", _VERIFIERS.get(str(field("kind")), "run"), field("verdict"))
