"""The full check of a job's branch, when it rests and before the job is ready; a red one is bisected and fixed."""

from __future__ import annotations

from itertools import count
from typing import Final

from node.jobs.plan.plan import StepPlan, Verifier
from node.jobs.state.events import Answered, Ended, Failed
from node.jobs.state.job import STEP_ENDED, Bisect, Check, Failure, Job, Obstacle, Pending, Step
from node.jobs.steps import checks, commands, escalation, graph, prompts, stages
from node.jobs.steps.turn import Turn, awaited, brief

FIXES_MAX: Final = 2
PROBES_MAX: Final = 8
GREEN_MAX: Final = 64


def is_checked(job: Job) -> bool:
    """Tell whether the job's branch as it stands needs no full check."""
    return not commands.profile_of(job).check or not job.landings or job.checked >= len(job.landings)


def is_given_up(job: Job) -> bool:
    """Tell whether a fix step was cancelled, so that the job's branch stays red."""
    return any(
        one.is_fix and one.state in ("cancelled", "failed") and not one.is_replaced for one in job.steps.values()
    )


def due_at(job: Job) -> float | None:
    """Return the time of the next full check, if one is needed and may run."""
    if is_checked(job) or job.bisect or job.train or job.queue or awaited(job, "") or is_given_up(job):
        return None
    unfinished = [one for one in job.steps.values() if one.state not in STEP_ENDED]
    if any(one.is_fix for one in unfinished):
        return None
    return job.moved + (job.settings.rest_s if unfinished and not stages.is_between(job) else 0)


def advance(turn: Turn) -> None:
    """Start the full check if it is due, or the next probes of a bisect."""
    job = turn.job
    if job.bisect is not None and not awaited(job, ""):
        _bisect(turn, job.bisect)
    elif (due := due_at(job)) is not None and (due <= turn.now or due == job.moved):
        checks.run(turn, "", "full", Check("full", commands.profile_of(job).check, job.line))


def on_checked(turn: Turn, pending: Pending, event: Ended | Failed) -> None:
    """Take the end of the full check, or of a probe."""
    job, result = turn.job, checks.settle(turn, pending, event)
    if result is None:
        return
    if isinstance(result, Obstacle):
        turn.cancel_all("")
        job.bisect = None
        _ask(turn, result.reason, "")
        return
    assert isinstance(event, Ended)
    assert pending.check is not None
    position = _commits(job).index(pending.check.commit)
    turn.log("", f"{checks.describe(result)} after {position} of {len(job.landings)} merges")
    if (bisect := job.bisect) is not None:
        # A commit at which only other tests fail is good for those that are sought.
        is_other = bool(bisect.tests and event.tests) and not set(bisect.tests) & set(event.tests)
        if bisect.good < position < bisect.bad:
            bisect.good, bisect.bad = (position, bisect.bad) if result.passed or is_other else (bisect.good, position)
    elif result.passed:
        job.checked, job.fixes = max(job.checked, position), 0
        job.green = [*job.green, pending.check.commit][-GREEN_MAX:]
    elif job.checked < position:
        job.bisect = Bisect(job.checked, position, event.tests[:40], event.tail[-4096:])


def on_answer(turn: Turn, event: Answered | Failed) -> None:
    """Act on a person's answer about a job's branch that stays red."""
    job = turn.job
    word = "cancel" if isinstance(event, Failed) else event.option or event.text.strip().lower()
    if word == "cancel":
        graph.end_job(turn, "failed", "the full check did not pass")
    elif word == "accept":
        job.checked, job.fixes = len(job.landings), 0
        turn.log("", "a person accepts the line without a green full check")
    elif word == "retry":
        job.fixes = min(job.fixes, FIXES_MAX - 1)
    elif isinstance(event, Answered):
        escalation.add_words(_add_fix(turn, Bisect(-1, 0), None), event.text)


def _commits(job: Job) -> list[str]:
    return [job.base, *(one.commit for one in job.landings)]


def _bisect(turn: Turn, bisect: Bisect) -> None:
    """Probe one commit for each machine between the last good and the first bad one, or act on the guilty merge."""
    job, command = turn.job, commands.profile_of(turn.job).check
    span = bisect.bad - bisect.good
    if span > 1:
        parts = min(max(job.machines, 1), PROBES_MAX, span - 1) + 1
        for part in range(1, parts):
            checks.run(turn, "", "bisect", Check("full", command, _commits(job)[bisect.good + span * part // parts]))
        return
    job.bisect = None
    guilty = job.steps[job.landings[bisect.bad - 1].step] if bisect.bad else None
    cause = f"since the merge of {guilty.plan.name}" if guilty else "also without any step of this job"
    reason = f"The full check `{brief(command, 120)}` fails {cause}."
    turn.log("", reason)
    if job.fixes >= FIXES_MAX or (guilty is not None and "check" in guilty.waived):
        _ask(turn, reason, bisect.tail)
        return
    step = _add_fix(turn, bisect, guilty)
    if guilty is None:
        step.failure = Failure("full", reason, bisect.tail, command)
        escalation.escalate(turn, step)


def _add_fix(turn: Turn, bisect: Bisect, guilty: Step | None) -> Step:
    job, command = turn.job, commands.profile_of(turn.job).check
    stem = f"fix-{guilty.plan.name[:48].removeprefix('fix-')}" if guilty else "fix"
    name = next(name for number in count(1) if (name := stem if number == 1 else f"{stem}-{number}") not in job.steps)
    plan = StepPlan(
        name=name,
        title=f"Fix the full check after {guilty.plan.name}" if guilty else "Fix the full check",
        prompt=prompts.fix_brief(command, bisect.tail, tests=bisect.tests, guilty=guilty.plan if guilty else None),
        owns=guilty.plan.owns if guilty else None,
        protect=guilty.plan.protect if guilty else (),
        size="M",
        test="none",
        verify=(Verifier("run", command),),
    )
    job.fixes += 1
    job.steps[name] = Step(plan, is_fix=True)
    turn.changes += 1
    return job.steps[name]


def _ask(turn: Turn, reason: str, tail: str) -> None:
    meanings = (
        "`retry` checks again, `accept` continues without a green check, `cancel` fails the job. "
        "Other words go to a new fix step."
    )
    text = "\n\n".join(filter(None, (reason, tail and prompts.quoted("the check", tail, 2000), meanings)))
    turn.ask("red", brief(reason, 160), text, ("retry", "accept", "cancel"))
