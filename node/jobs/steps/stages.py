"""Stages of a job that is delivered as pull requests: they run one after another, so that each ends at a commit of the
job's branch that was checked.
"""

from __future__ import annotations

from node.jobs.state.job import ENDED, STEP_ENDED, Job, Step


def _reached(job: Job) -> int:
    """Return the stage of the last merged step of the plan, or 0."""
    return next((step.plan.stage for one in reversed(job.landings) if not (step := job.steps[one.step]).is_fix), 0)


def is_between(job: Job) -> bool:
    """Tell whether a stage has been merged and only later ones are left."""
    reached = _reached(job)
    return job.settings.is_stacked and all(
        one.state in STEP_ENDED or one.plan.stage > reached for one in job.steps.values()
    )


def must_wait(job: Job, step: Step, *, is_checked: bool) -> bool:
    """Tell whether a step waits for an earlier stage, or for the full check of it."""
    if not job.settings.is_stacked or step.began or step.is_fix:
        return False
    if any(one.state not in STEP_ENDED and one.plan.stage < step.plan.stage for one in job.steps.values()):
        return True
    return not is_checked and 0 < _reached(job) < step.plan.stage


def end_of_next(job: Job, taken: int, *, is_checked: bool) -> int:
    """Return the number of merges at which the next finished stage ends; ``taken`` if there is none.

    Args:
        job: The job.
        taken: Merges that belong to earlier pull requests.
        is_checked: The job's branch as it stands needs no full check.
    """
    steps = [job.steps[one.step] for one in job.landings[taken:]]
    stage = next((one.plan.stage for one in steps if not one.is_fix), 1)
    later = next(
        (at for at, one in enumerate(steps) if not one.is_fix and one.plan.stage > stage and job.settings.is_stacked),
        None,
    )
    own = [
        one
        for one in job.steps.values()
        if not one.is_replaced and (one.plan.stage <= stage or not job.settings.is_stacked)
    ]
    if later is not None:
        return taken + later if all(one.state == "done" or one.is_fix for one in own) else taken
    is_reviewing = any(one.kind == "read_result" for one in job.lead.errands)
    is_whole = all(one.state == "done" for one in own) and (job.state in ENDED or not (job.is_planning or is_reviewing))
    return len(job.landings) if is_whole and is_checked else taken
