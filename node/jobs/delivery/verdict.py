"""The commit status of a job's tree: success only for checks that have passed."""

from __future__ import annotations

from node.jobs.state.job import STEP_ENDED, Job
from node.jobs.steps.commands import profile_of

_ABOUT_PATHS = {"protected", "unowned"}


def status_of(job: Job, landings: int) -> tuple[str, str] | None:
    """Return the state and the words for the tree after a number of a job's merges, at least one; None if nothing was
    checked.
    """
    landed = {one.step for one in job.landings[:landings]}
    stage = max(job.steps[name].plan.stage for name in landed)
    is_whole = not job.settings.is_stacked
    steps = [
        one
        for name, one in job.steps.items()
        if name in landed or not (one.is_replaced or (not is_whole and (one.is_fix or one.plan.stage > stage)))
    ]
    start = f"The tree of job {job.id[:12]}"
    if bad := sum(
        one.state in STEP_ENDED and (one.state != "done" or not set(one.waived) <= _ABOUT_PATHS) for one in steps
    ):
        return "failure", f"{start}: {bad} of {len(steps)} steps ended without passing their checks"
    if open_ := sum(one.state not in STEP_ENDED for one in steps):
        return "pending", f"{start}: {open_} of {len(steps)} steps have not ended"
    # Without a command for the affected tests, each merge has passed the full check.
    if (profile := profile_of(job)).check:
        is_green = not profile.affected or job.landings[landings - 1].commit in job.green
        return (
            ("success", f"{start}: the full check passed on it")
            if is_green
            else ("pending", f"{start}: the full check has not passed on it")
        )
    checked = sum(any(result.passed and result.attempt == one.attempt for result in one.results) for one in steps)
    return (
        ("success", f"{start}: {checked} of {len(steps)} steps have checks, and passed them when they ended")
        if checked
        else None
    )
