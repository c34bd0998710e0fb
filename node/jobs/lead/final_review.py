"""The review of a job's merged work against its goal, once its steps are done and the full check has passed.

Serious findings become one fix step, which has a review of its own. The others are shown with the result.
"""

from __future__ import annotations

from node.jobs.plan.agent_reports import Verdict
from node.jobs.plan.patterns import matches_any
from node.jobs.plan.plan import StepPlan
from node.jobs.state.actions import Quote
from node.jobs.state.job import Job, Step
from node.jobs.state.lead import Finding
from node.jobs.steps import full_check, prompts, review
from node.jobs.steps.commands import protected_by_steps
from node.jobs.steps.turn import Turn, brief, unused_name


def is_due(job: Job) -> bool:
    """Tell whether a job is done but for this review; a single step's own review has covered the whole."""
    lead = job.lead
    if lead.errands or lead.gates or job.plan.parts or job.is_finishing or not full_check.is_checked(job):
        return False
    if not all(one.state == "done" or one.is_replaced for one in job.steps.values()):
        return False
    new = (job.steps[one.step] for one in job.landings[lead.reviewed :])
    return sum(not (one.is_fix or one.is_documents) for one in new) > 1


def prompt_of(job: Job) -> prompts.Prompt:
    """Ask for the review."""
    steps = [
        f"{name}: {brief(one.plan.title or one.plan.prompt or one.plan.run, 150)}"
        for name, one in job.steps.items()
        if one.state == "done"
    ]
    # Without them, the review would have a step undo what the person asked for.
    directions = [
        f"The job's owner later told the step {name}: {one.directions}"
        for name, one in job.steps.items()
        if one.directions
    ]
    goal = "\n\n".join(filter(None, (job.text, job.lead.request, *directions)))
    return prompts.final_reviewer(job.plan, job.profile, goal, steps, Quote("all", "diff", old=job.base, new=job.line))


def on_verdict(turn: Turn, verdict: Verdict, owns: list[str]) -> None:
    """Act on the verdict; a fix may change the files that match ``owns``."""
    job, findings = turn.job, review.findings_of(verdict)[: review.FINDINGS_MAX]
    serious = [
        one
        for one in findings
        if one.weight != "minor" and one.about == "code" and (not one.file or matches_any(owns, one.file))
    ]
    if job.lead.outside is not None or job.is_finishing or not owns:  # Then nothing new starts without a person.
        serious = []
    _end(turn, [one for one in findings if one not in serious])
    turn.log("", f"the review of the whole {'asks for changes' if serious else 'is done'}")
    if not serious:
        return
    name = unused_name(job, "fix-review")
    plan = StepPlan(
        name,
        prompts.review_fix_brief([prompts.finding_line(one) for one in serious]),
        title="Fix what the review of the whole found",
        owns=None if "**" in owns else tuple(owns),
        protect=protected_by_steps(job),
        size="M",
        test="check",
    )
    job.steps[name] = Step(plan, is_fix=True)
    job.lead.mending = {name: tuple(serious)}


def on_no_verdict(turn: Turn, reason: str) -> None:
    """Go on without the review, and say so with the result."""
    turn.log("", f"the whole was not reviewed: {reason}")
    _end(turn, [Finding("important", "code", "", None, f"The whole was not reviewed: {brief(reason, 300)}")])


def _end(turn: Turn, left: list[Finding]) -> None:
    turn.job.lead.reviewed, turn.job.lead.findings = len(turn.job.landings), tuple(left)
    turn.job.lead.mending = {}
