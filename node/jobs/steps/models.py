"""The choice of agent, model and machines for a step, and the next stronger choice."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from node.jobs.plan.profile import Choice, ModelRow
from node.jobs.state.actions import Placement
from node.jobs.state.job import Job, Step

_ROLES: Final = {"S": "writer.small", "hub": "writer.hard"}
_NEXT_EFFORT: Final = {"": "high", "minimal": "medium", "low": "medium", "medium": "high"}


def row_of(job: Job, role: str) -> ModelRow:
    """Find a role's row in the table of models with which the job began."""
    return job.profile.models.get(role, ModelRow()) if job.profile else ModelRow()


def role_of(step: Step) -> str:
    """Name the row of a step's writer."""
    return _ROLES.get(step.plan.size, "writer.medium")


def choice_of(job: Job, step: Step) -> Choice:
    """Choose the writer of a step's next turn: the one that escalation chose, else the step's own, else the table's."""
    if step.wish is not None:
        return step.wish
    plan, row = step.plan, row_of(job, role_of(step)).choice
    if plan.model or (plan.agent and plan.agent != row.agent):
        return Choice(plan.agent, plan.model, plan.effort)
    return replace(row, effort=plan.effort or row.effort)


def fallback_of(job: Job, step: Step) -> Choice | None:
    """Return the fallback that the user named, unless the step names its own agent or is on the fallback already."""
    fallback = row_of(job, role_of(step)).fallback
    if fallback is None or step.plan.agent or step.plan.model:
        return None
    return None if step.wish and replace(step.wish, effort=fallback.effort) == fallback else fallback


def strengthen(job: Job, step: Step) -> None:
    """Raise a struggling step's effort, or else move it to the fallback."""
    choice, fallback = choice_of(job, step), fallback_of(job, step)
    effort = _NEXT_EFFORT.get(choice.effort)
    if fallback is not None and (step.wish is not None or effort is None):
        step.wish = fallback
    elif effort is not None:
        step.wish = replace(choice, effort=effort)


def placement(job: Job, step: Step | None = None, avoid: Sequence[str] = ()) -> Placement:
    """Describe the machines that may take a task of a step, or of the job as a whole."""
    return Placement(
        on=step.plan.on if step and step.plan.on != "any" else job.settings.cluster or "any",
        where=(*job.settings.where, *(step.plan.where if step else ())),
        platforms=job.profile.ok_on if job.is_planned and job.profile else (),
        avoid=(*job.avoid, *avoid),
    )
