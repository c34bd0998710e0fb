"""The lead of a planned job, as the engine sees it."""

from __future__ import annotations

from typing import Any, Literal

from node.jobs.state.events import Event, Order
from node.jobs.state.job import Job, Pending
from node.jobs.steps import graph
from node.jobs.steps.turn import Turn

_ABSENT = "this version runs only task files without a goal"


def advance(turn: Turn) -> None:
    """Start what the lead has to do."""
    graph.end_job(turn, "failed", _ABSENT)


def on_result(turn: Turn, pending: Pending, event: Event) -> None:
    """Take the result of one of the lead's actions."""


def refusal(job: Job, verb: str, step: str = "") -> str | None:
    """Return why an order for the lead cannot be carried out, or None."""
    return _ABSENT


def on_order(turn: Turn, order: Order) -> None:
    """Carry out an order for the lead."""


def state_of(job: Job) -> tuple[Literal["planning", "waiting"], str] | None:
    """Return the job's state while it is being planned."""
    return None


def view(job: Job) -> dict[str, Any]:
    """Return the lead's fields of the job's JSON."""
    return {}
