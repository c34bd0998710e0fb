"""The limits at which a worker refuses further tasks. An offer and a question for its capacity meet the same ones."""

from __future__ import annotations

from mesh.base.names import NodeId
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.tasks.policy import Ask, Verdict
from node.tasks.state.approval_request import OPEN_ASKS_MAX
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED

WAITING_MAX = 100
"""Unfinished tasks of one requester on this machine; a further offer is refused."""
KEPT_MAX = 10_000
"""Tasks of one requester on record here, finished ones included; a further offer is refused until old records are
deleted.
"""
LEFT_BYTES_MAX = 10 << 30
"""Output and results stored here for one machine of another user; above this size its next offer is refused."""


def reached_limit(context: TaskContext, requester: NodeId, verdict: Verdict) -> tuple[str, str] | None:
    """Return the reason and text if a limit of this machine refuses a task of this requester; None otherwise."""
    here = context.directory.me.name
    waiting, asking = context.store.count_unfinished(requester)
    if waiting >= WAITING_MAX:
        return (
            "queue_full",
            f"{WAITING_MAX} of your tasks already wait or run on {here}; try again when one has ended",
        )
    if isinstance(verdict, Ask) and asking >= OPEN_ASKS_MAX:
        return (
            "asks_full",
            f"{OPEN_ASKS_MAX} of your tasks already wait for approval on {here}; try again when one was answered",
        )
    may_be_full = context.store.count(WORKED, requester) >= KEPT_MAX
    if may_be_full and context.store.count(WORKED, requester, with_expired=False) >= KEPT_MAX:
        return (
            "ledger_full",
            f"{KEPT_MAX} of your tasks are already on record on {here}; the oldest are deleted after some days",
        )
    if not context.is_mine(requester) and context.store.stored_bytes(requester) >= LEFT_BYTES_MAX:
        return (
            "ledger_full",
            f"{here} already stores over {LEFT_BYTES_MAX >> 30} GiB from your tasks; "
            "the oldest are deleted after some days",
        )
    if context.free_bytes(context.folder) < DISK_FREE_BYTES_MIN:
        return (
            "disk_full",
            f"the disk of {here} has less than {DISK_FREE_BYTES_MIN // 1_000_000} MB free; to free some, "
            f"there: hivemesh self disk{context.space.ways_to_free() if context.is_mine(requester) else ''}",
        )
    return None
