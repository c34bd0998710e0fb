"""Gives a running job a profile that a person has corrected, and repeats what the old one decided or stopped."""

from __future__ import annotations

from msgspec.structs import replace

from node.jobs.plan.profile import Profile
from node.jobs.state.job import Step
from node.jobs.steps import base_check, escalation, graph
from node.jobs.steps.turn import Turn, awaited

_OF_PROFILE = ("red", "prove", "check")


def adopt(turn: Turn, profile: Profile) -> None:
    """Take a profile; a job keeps the models with which it began."""
    job, old = turn.job, turn.job.profile
    job.profile = new = replace(profile, models=(old or profile).models)
    if old is None or not job.is_planned or job.ended or replace(old, ok_on=new.ok_on) == new:
        return
    turn.log("", "the job takes the changed profile")
    if new.check != old.check:
        job.is_check_changed, job.checked = True, -1
    for gate in job.lead.gates:
        if gate.kind in ("plan", "part"):  # Its item lists the profile's commands, so it must be shown again.
            turn.cancel(gate.action)
            gate.action = ""
    is_at_base = bool(awaited(job, "", ("base",)))
    turn.cancel_all("")
    job.bisect = None
    if is_at_base or (job.red_start is not None and new.check != old.check):
        base_check.begin(turn)
    for step in job.steps.values():
        if escalation.cause_of(step):
            escalation.retry(turn, step)
        elif _was_judged_by_it(step) and not graph.is_landed(job, step):
            graph.stop(turn, step)
            turn.move(step, "checking", "queue" if step.stage == "merge" else "inspect")
            job.queue += [step.plan.name] * (step.stage == "queue")


def _was_judged_by_it(step: Step) -> bool:
    """Tell whether a command of the profile is checking a step, or has stopped it."""
    if graph.has_stopped(step):
        return step.obstacle is None and step.failure is not None and step.failure.kind in _OF_PROFILE
    return step.stage == "merge" or any(one.kind in _OF_PROFILE for one in step.todo)
