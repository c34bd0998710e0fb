"""The step by which a job takes in a base branch that has moved: once before it is ready, and when a person asks.

The rebased work enters the merge queue like a result. Only a conflict or a red check goes to an agent. The job's branch
and its base change when the step is merged, so a step that is given up leaves the job as it was.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from node.jobs.plan.patterns import matches
from node.jobs.plan.plan import StepPlan, Verifier
from node.jobs.state.actions import Rebase
from node.jobs.state.job import STEP_ENDED, Check, Failure, Job, Step
from node.jobs.state.update import Update
from node.jobs.steps import commands, graph
from node.jobs.steps.commands import protected_by_steps
from node.jobs.steps.turn import Turn, listed, unused_name

_BRIEF = """\
The user has made new commits while this job ran. The checkout has the job's finished work on top of them, and the two \
do not fit yet. Make them work together with the smallest change. Keep what the user's commits mean and what the job \
means, and resolve all conflict markers. `git log -p {base}` shows the user's commits.

If the check fails because of the user's commits alone, change nothing, and report that as a question."""


def is_due(job: Job) -> bool:
    """Tell whether a job that is otherwise ready has yet to look at its base branch."""
    return bool(job.branch) and job.line not in (job.base, job.looked_at) and not job.is_paused


def look(turn: Turn) -> None:
    """Have the job's branch rebased, if its base branch has moved."""
    turn.job.looked_at = turn.job.line
    turn.emit(Rebase(id=turn.new_id("", "rebase"), line=turn.job.line))


def refusal(job: Job) -> str | None:
    """Return why a person cannot have a job updated now, or None."""
    if job.state not in ("ready", "failed") or job.is_planning or job.train:
        return f"the job is {job.state}"
    return None


def add(turn: Turn, update: Update, approved: Sequence[str]) -> None:
    """Add the step. Unless a person asked for it, it may change only the ``approved`` patterns and the conflicts."""
    job = turn.job
    if not (update.is_asked or update.conflicts or has_check(job)):
        return
    graph.reopen(turn)
    plan = _plan(job, update, ("**",) if update.is_asked else approved)
    step = job.steps[plan.name] = Step(
        plan, is_fix=True, was_asked=True, update=update, next="resume", start=update.start, commit=update.commit
    )
    if update.conflicts:
        reason = f"The job conflicts with the new commits of {branch_of(job)} in {listed(update.conflicts)}."
        step.failure, step.has_markers, step.attempt = Failure("conflict", reason, paths=update.conflicts), True, 1
        turn.move(step, "ready", reason=reason)
    else:
        job.queue.append(plan.name)
        turn.move(step, "checking", "queue", f"{branch_of(job)} has new commits")


def advance(turn: Turn, starved: Iterable[Step] = ()) -> None:
    """Give up an update that other work has overtaken, or that would need a person who did not ask for it."""
    job, poor = turn.job, {one.plan.name for one in starved}
    for name, step in job.steps.items():
        if step.update is None or step.is_replaced or graph.is_landed(job, step):
            continue
        others = [one for one in job.steps.values() if one is not step and one.state not in STEP_ENDED]
        if others or step.update.line != job.line:
            job.looked_at = ""
            graph.cancel_step(turn, step, "The job has got further work.")
        elif step.update.is_asked and step.state != "failed":
            continue
        elif name in poor:
            cause = f"{step.failure.reason} " if step.failure else ""
            graph.cancel_step(turn, step, f"{cause}Too little money is left for an agent.")
        elif step.state in ("needs_human", "failed") or (step.state == "ready" and _last_writer(job) is None):
            graph.cancel_step(turn, step, step.reason)


def branch_of(job: Job) -> str:
    """Name the base branch for a sentence; the machine that was given a job does not know it."""
    return job.branch or "your branch"


def has_check(job: Job) -> bool:
    """Tell whether a command can judge the job's whole work."""
    return bool(commands.profile_of(job).check or own_checks(job).verify)


def own_checks(job: Job) -> StepPlan:
    """Gather the ``verify`` commands of a task file that still speak of its whole work, with their place.

    Those of a step whose files a later one has changed may be outdated. Those for another folder or machine than the
    last ones are left out too, since a step has one place.
    """
    found, later = StepPlan(""), set[str]()
    for landing in reversed(job.landings):
        step = job.steps[landing.step]
        if job.is_planned or step.update is not None:
            continue
        plan = step.plan
        runs = [Verifier("run", one.text, timeout_s=one.timeout_s) for one in plan.verify if one.kind == "run"]
        is_in_place = not found.verify or (plan.cwd, plan.on, plan.where) == (found.cwd, found.on, found.where)
        runs = [one for one in runs if not commands.is_waived(step, Check("run", one.text, step.commit))]
        if runs and is_in_place and later.isdisjoint(step.changed):
            runs = [replace(one, timeout_s=one.timeout_s or plan.timeout_s) for one in runs]
            verify = tuple(dict.fromkeys((*runs, *found.verify)))
            found = StepPlan("", cwd=plan.cwd, on=plan.on, where=plan.where, verify=verify)
        later.update(step.changed)
    return found


def last_of(job: Job) -> Step | None:
    """Return the newest update of a job."""
    return next((one for one in reversed(job.steps.values()) if one.update is not None), None)


def original_line(job: Job) -> str:
    """Return the job's branch as it was before the updates at its end; empty if it ends with another step."""
    line = ""
    for landing in reversed(job.landings):
        if (update := job.steps[landing.step].update) is None:
            break
        line = update.line
    return line


def agent_files(step: Step) -> list[str]:
    """List the files about which an agent has decided in a merged update."""
    if step.update is None or step.state != "done":
        return []
    return list(dict.fromkeys((*step.update.conflicts, *step.changed)))


def _last_writer(job: Job) -> StepPlan | None:
    return next((one.plan for one in reversed(job.steps.values()) if one.update is None and not one.plan.run), None)


def _plan(job: Job, update: Update, owns: Sequence[str]) -> StepPlan:
    writer = _last_writer(job) or StepPlan("")
    protect = protected_by_steps(job)
    return replace(
        own_checks(job),
        name=unused_name(job, "update"),
        title=f"Fit the job to the new commits of {branch_of(job)}",
        prompt=_BRIEF.format(base=update.base[:12]),
        owns=tuple(dict.fromkeys((*owns, *update.conflicts))),
        protect=tuple(one for one in protect if not any(matches(one, path) for path in update.conflicts)),
        size="M" if job.is_planned else "",
        test="check",
        stage=max(one.plan.stage for one in job.steps.values()),
        agent=writer.agent,
        model=writer.model,
        # A step starts only if all of its own budget is free, so it gets one only where nothing else bounds it.
        budget_usd=writer.budget_usd if job.budget_usd is None else None,
        max_retries=None if update.is_asked else 1,
    )
