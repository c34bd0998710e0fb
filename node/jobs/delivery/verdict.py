"""The commit status of a job's tree: success only for checks that have passed, and without a critical caution."""

from __future__ import annotations

from node.jobs.lead.cautions import KINDS, cautions_of, counts_of, steps_of
from node.jobs.state.job import STEP_ENDED, Job, Step
from node.jobs.steps import red_start
from node.jobs.steps.commands import profile_of
from node.jobs.steps.turn import brief

WORDS_CHARS_MAX = 140
"""GitHub refuses a longer description."""


def status_of(job: Job, landings: int) -> tuple[str, str] | None:
    """Return the state and the words for the tree after a number of a job's merges, at least one; None if nothing was
    checked.
    """
    steps, cautions = list(steps_of(job, landings).values()), cautions_of(job, landings=landings)
    # A step that has not ended may still pass.
    open_ = sum(one.state not in STEP_ENDED and not one.is_documents for one in steps)
    if sum(KINDS[one.kind].is_critical for one in cautions) > open_:
        verdict: tuple[str, str] | None = ("failure", "it has critical cautions")
    elif open_:
        verdict = ("pending", f"{open_} of {len(steps)} steps have not ended")
    else:
        verdict = _of_checks(job, steps, landings)
    if verdict is None:
        return None
    words = "; ".join([f"The tree of job {job.id[:12]}: {verdict[1]}", *counts_of(cautions)])
    return verdict[0], brief(words, WORDS_CHARS_MAX)


def _of_checks(job: Job, steps: list[Step], landings: int) -> tuple[str, str] | None:
    if red_start.is_tolerated(job):
        return "pending", "only tests that failed before the job may fail on it"
    # Without a command for the affected tests, each merge has passed the full check.
    if (profile := profile_of(job)).check:
        if not profile.affected or job.landings[landings - 1].commit in job.green:
            return "success", "the full check passed on it"
        return "pending", "the full check has not passed on it"
    checked = sum(any(result.passed and result.attempt == one.attempt for result in one.results) for one in steps)
    words = f"{checked} of {len(steps)} steps have checks, and passed them when they ended"
    return ("success", words) if checked else None
