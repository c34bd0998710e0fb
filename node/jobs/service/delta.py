"""The difference between two states of a job, so that an event need not store all its steps. Nothing here does I/O."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from node.jobs.plan.plan import Plan
from node.jobs.state.job import Job


class Delta(Struct, frozen=True):
    """One event's change.

    Attributes:
        job: The new state without its plan, and with only the steps, merges and log entries that are new or changed.
        dropped: Number of entries that have left the start of the log.
    """

    job: Job
    dropped: int


def delta_of(before: Job, job: Job) -> Delta | None:
    """Describe a change; None if it changes the plan or the list of steps, or takes a merge back."""
    merges, entries = len(before.landings), len(before.log)
    if (before.plan, list(before.steps), before.landings) != (job.plan, list(job.steps), job.landings[:merges]):
        return None
    dropped = next(count for count in range(entries + 1) if before.log[count:] == job.log[: entries - count])
    steps = {name: step for name, step in job.steps.items() if step != before.steps[name]}
    return Delta(
        replace(job, plan=Plan(), steps=steps, landings=job.landings[merges:], log=job.log[entries - dropped :]),
        dropped,
    )


def apply_delta(before: Job, delta: Delta) -> Job:
    """Return the state after a change."""
    return replace(
        delta.job,
        plan=before.plan,
        steps=before.steps | delta.job.steps,
        landings=before.landings + delta.job.landings,
        log=before.log[delta.dropped :] + delta.job.log,
    )
