"""The check of a job's base, which runs while the planner works, so that no writer starts in a broken environment.

A check that runs and fails stops nothing, since the job may be meant to fix it; the plan and the writers are told.
"""

from __future__ import annotations

from node.jobs.state.actions import Ask
from node.jobs.state.events import Answered, Ended, Failed
from node.jobs.state.job import Check, Job, Obstacle, Pending
from node.jobs.steps import checks, commands, graph
from node.jobs.steps.turn import Turn, awaited, brief, listed


def begin(turn: Turn, *, without_cache: bool = False) -> None:
    """Start the check."""
    job = turn.job
    job.base_failure = job.base_lacks = ""
    if command := commands.profile_of(job).check:
        checks.run(turn, "", "base", Check("full", command, job.base, without_cache=without_cache))


def why_steps_wait(job: Job) -> str:
    """Say why no step may start yet; empty if one may."""
    return "waits for the check of the job's start" if awaited(job, "", ("base",)) else ""


def on_result(turn: Turn, pending: Pending, event: Ended | Answered | Failed) -> None:
    """Take the end of the check, or the answer to its item."""
    job = turn.job
    if pending.kind == "Ask":
        word = (event.option or event.text.strip().lower()) if isinstance(event, Answered) else "cancel"
        if word == "cancel":
            graph.end_job(turn, "cancelled", pending.title)
        elif word == "accept":
            turn.log("", "a person lets the job go on, although its check cannot run")
        else:
            begin(turn, without_cache=True)
        return
    assert not isinstance(event, Answered)
    result = checks.settle(turn, pending, event)
    if isinstance(result, Obstacle) and result.cause:
        job.base_lacks = result.cause
        _ask(turn, result)
    elif isinstance(result, Obstacle):
        turn.log("", result.reason)  # The first step that meets the same trouble asks.
    elif result is not None and not result.passed:
        assert isinstance(event, Ended)
        what = f": {listed(event.tests)}" if event.tests else ""
        job.base_failure = brief(f"The check already fails before this job{what}.")
        turn.log("", job.base_failure)


def _ask(turn: Turn, obstacle: Obstacle) -> None:
    meanings = "`retry` checks again.\n`accept` goes on, if the job itself is to repair this.\n`cancel` ends the job."
    turn.emit(
        Ask(
            id=turn.new_id("", "base"),
            kind="problem",
            step="",
            title=obstacle.reason,
            text=f"No step starts, because the check cannot run on the job's files.\n\n{obstacle.text}\n\n{meanings}",
            options=("retry", "accept", "cancel"),
        )
    )
