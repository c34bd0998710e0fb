"""The check of a job's base, which runs while the planner works, so that no writer starts in a broken environment.

A check that runs and fails stops nothing, since the job may be meant to fix it. It costs no attempt either: a person is
asked once, with the plan or when a step first fails in the same way.
"""

from __future__ import annotations

from typing import Final

from node.jobs.plan.plan import StepPlan
from node.jobs.state.events import Answered, Ended, Failed
from node.jobs.state.job import STEP_ACTIVE, Check, Job, Obstacle, Pending, RedStart, Step
from node.jobs.steps import checks, commands, escalation, graph, prompts, red_start
from node.jobs.steps.escalation import RED_START
from node.jobs.steps.turn import Turn, awaited, brief, listed

_MEANINGS: Final = {
    "tolerate": "`tolerate` ignores these failures in this job, even if their cause changes, but no others.",
    "fix": "`fix` adds a step that fixes them, in any file that is not protected.",
}


def begin(turn: Turn, *, without_cache: bool = False) -> None:
    """Start the check."""
    job = turn.job
    job.base_failure = job.base_lacks = ""
    job.red_start = None
    if command := commands.profile_of(job).check:
        checks.run(turn, "", "base", Check("full", command, job.base, without_cache=without_cache))


def is_running(job: Job) -> bool:
    """Tell whether the check has yet to end."""
    return any(job.pending[one].kind != "Ask" for one in awaited(job, "", ("base",)))


def why_waits(job: Job, step: Step) -> str:
    """Say why a step may neither start nor have its result checked yet; empty if it may."""
    if awaited(job, "", ("base",)):
        return "waits for the check of the job's start"
    if name := red_start.fix_before(job, step):
        return f"waits until {name} has fixed the check"
    return ""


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
        tests = event.tests[:40]
        if event.failures is not None:
            tests = tuple(dict.fromkeys(event.failures.names))
        job.red_start = RedStart(tests, event.signature, event.tail, event.failures, diagnosis=event.diagnosis)
        what = f": {listed(tests)}" if tests else ""
        job.base_failure = brief(f"The check already fails before this job{what}.")
        turn.log("", job.base_failure)


def stop_step(turn: Turn, step: Step, check: Check) -> None:
    """Keep the result of a step that fails only as the job's start did, without counting an attempt."""
    escalation.park(turn, step, Obstacle(turn.job.base_failure, is_written=True, cause=RED_START, check=check.key))


def advance(turn: Turn) -> None:
    """Keep one inbox item open for the steps that stopped at old failures, and check them again when that can help."""
    job = turn.job
    stopped = [one for one in job.steps.values() if escalation.cause_of(one) == RED_START]
    items = awaited(job, "", (RED_START,))
    if stopped and (not red_start.choices(job) or all(red_start.fix_before(job, one) for one in stopped)):
        escalation.retry(turn, stopped[0], reason="its checks run again")
    elif stopped and not items:
        assert job.red_start is not None
        output = prompts.quoted("the check", job.red_start.tail, 1000)
        text = "\n".join([output, "", *choice_lines(job), "`cancel` ends the job."])
        # A plain yes takes the first option, and must tolerate nothing.
        options = (*reversed(red_start.choices(job)), "cancel")
        turn.ask(RED_START, brief(job.base_failure, 160), text, options)
    elif items and not stopped:
        turn.cancel(items[0])


def choice_lines(job: Job) -> list[str]:
    """Explain the choices about old failures."""
    choices = red_start.choices(job)
    lines = [_MEANINGS[one] for one in choices]
    if choices and job.red_start and job.red_start.diagnosis:
        lines.append(f"{job.red_start.diagnosis}.")
    if choices == ("fix",):
        lines.append("They cannot be tolerated, because a new failure could not be told from them.")
    return lines


def choose(turn: Turn, choice: str) -> None:
    """Carry out a person's choice about old failures; with any other word the question stays."""
    job = turn.job
    if choice == "cancel":
        graph.end_job(turn, "cancelled", job.base_failure)
    if job.red_start is None or choice not in red_start.choices(job):
        return
    if choice == "tolerate":
        job.red_start.is_tolerated = True
        turn.log("", "a person tolerates the tests that failed before the job")
        return
    name = f"fix-start-{job.serial}"
    if "fix-start" not in job.steps:
        name = "fix-start"
    prompt = prompts.start_fix_brief(job.red_start)
    protect = commands.protected_by_steps(job)
    title = "Fix what failed before the job"
    plan = StepPlan(name, prompt, title=title, size="M", test="check", protect=protect, fixes_tests=True)
    job.steps[name] = Step(plan, is_fix=True)
    turn.log(name, "a person adds it")


def on_merge(job: Job, step: Step) -> None:
    """Forget the old failures if the whole check has passed on a merge. From then on they are a step's own fault."""
    is_whole = not commands.profile_of(job).affected or step in red_start.fixing_steps(job)
    if red_start.choices(job) and is_whole and "check" not in step.waived:
        job.red_start = None
        job.base_failure = ""
        for other in job.steps.values():
            other.wants_line |= other is not step and other.state in STEP_ACTIVE


def _ask(turn: Turn, obstacle: Obstacle) -> None:
    meanings = "`retry` checks again.\n`accept` continues, if the job itself is to repair this.\n`cancel` ends the job."
    text = f"No step starts, because the check cannot run on the job's files.\n\n{obstacle.text}\n\n{meanings}"
    turn.ask("base", obstacle.reason, text, ("retry", "accept", "cancel"))
