"""The facts about a job whose check failed before its first step: who is to fix that, and what is tolerated."""

from __future__ import annotations

import re
from typing import Final

from node.jobs.plan.failure_list import listing_command
from node.jobs.state.events import Ended
from node.jobs.state.job import STEP_ENDED, Check, Job, Step

_ASKS_FOR_FIX: Final = re.compile(
    r"\s*((fix|repair) ((?!and |with ).){0,40}\b(tests?|test_\w+|(full|failing) check)|make .{0,60} (pass|green))\b",
    re.I,
)


def is_tolerated(job: Job) -> bool:
    """Tell whether a person has tolerated the failures."""
    return job.red_start is not None and job.red_start.is_tolerated


def is_meant_to_fix(job: Job, step: Step) -> bool:
    """Tell whether a step is to end the failures. A person's text counts too, unless they have tolerated them."""
    plan = step.plan
    if plan.fixes_tests:
        return True
    return not is_tolerated(job) and any(_ASKS_FOR_FIX.match(text) for text in (plan.title, plan.prompt))


def fixing_steps(job: Job) -> list[Step]:
    """List the unfinished steps that are to end the failures."""
    if job.red_start is None or is_tolerated(job):
        return []
    return [one for one in job.steps.values() if one.state not in STEP_ENDED and is_meant_to_fix(job, one)]


def fix_before(job: Job, step: Step) -> str:
    """Name the step for which another waits, since its check cannot pass before; empty if there is none."""
    if job.red_start is None or is_meant_to_fix(job, step):
        return ""
    for other in fixing_steps(job):
        # One that still waits for other steps may be waiting for this one.
        if other.state != "waiting" and other.plan.stage <= step.plan.stage:
            return other.plan.name
    return ""


def choices(job: Job) -> tuple[str, ...]:
    """List the ways past the failures that a person can still choose."""
    if job.red_start is None or is_tolerated(job):
        return ()
    if job.red_start.failures is None:
        return ("fix",)
    return ("tolerate", "fix")


def command_for(job: Job, check: Check) -> str:
    """Return the command to run for a check. After a red start, the profile's check lists its failures."""
    command = check.command or check.text
    is_listed = job.red_start is not None or (check.reds > 0 and check.commit == job.base and not job.landings)
    if is_listed and job.profile is not None and command == job.profile.check and not check.cwd:
        return listing_command(command) or command
    return command


def tolerates(job: Job, step: Step | None, event: Ended) -> bool:
    """Tell whether a check has failed only by tolerated failures."""
    start = job.red_start
    if start is None or not start.is_tolerated or start.failures is None or (step and step.plan.fixes_tests):
        return False
    return event.outcome == "failed" and start.failures.covers(event.failures)


def fails_as_before(job: Job, step: Step, check: Check, event: Ended) -> bool:
    """Tell whether a step's check seems to fail only as it did before the job.

    Without a list, this may miss a new failure. It therefore only leads to a question, and never to a merge.
    """
    start = job.red_start
    if start is None or start.is_tolerated or event.outcome != "failed" or is_meant_to_fix(job, step):
        return False
    is_whole = job.profile is not None and check.text == job.profile.check
    if check.kind != "check" and not (check.kind == "run" and is_whole):
        return False
    if start.failures is not None and is_whole:
        return start.failures.covers(event.failures)
    return bool(start.signature) and event.signature == start.signature
