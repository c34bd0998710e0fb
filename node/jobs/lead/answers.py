"""A person's question to the lead of a finished job. No report of that turn is read, so it can change nothing."""

from __future__ import annotations

from typing import Final

from node.jobs.lead import lead_turns, prompts
from node.jobs.lead.status import DETAILED_MAX, status_of
from node.jobs.state.actions import RunAgent
from node.jobs.state.events import Ended, Failed
from node.jobs.state.job import Job
from node.jobs.steps import budget, models
from node.jobs.steps.turn import Turn, brief

STAGE: Final = "answer"


def is_awaited(job: Job) -> bool:
    """Tell whether the lead has yet to answer a person's words."""
    if any(one.stage == STAGE and not one.is_dropped for one in job.pending.values()):
        return True
    has_words = any(one.kind == "lead" and one.words for one in job.lead.errands)
    return not job.ended and (has_words or (bool(job.lead.said) and not job.is_planning))


def refusal(job: Job) -> str | None:
    """Return why a job takes no question now, or None."""
    if not job.ended or job.state == "discarded":
        return f"the job is {job.state}"
    if is_awaited(job):
        return "the lead is still answering"
    if (free := budget.free_usd(job)) is not None and free < budget.CENT:
        return "the job's budget is used up"
    return job.held or None


def ask(turn: Turn, words: str) -> None:
    """Start the turn. Its conversation is a fresh one, so that a later round does not build on it."""
    job = turn.job
    turn.log("", f"a person asks: {words}")
    details = [name for name, one in job.steps.items() if not one.outside][:DETAILED_MAX]
    action = RunAgent(
        id=turn.new_id("", STAGE),
        step="",
        role="lead",
        commit=job.line,
        prompt=(prompts.answer(job, words),),
        choice=job.lead.conversation.choice,
        placement=models.placement(job),
        read_only=True,
        files={prompts.STATUS: status_of(job, details)},
        budget_usd=budget.free_usd(job),
        timeout_s=lead_turns.TIMEOUT_S,
    )
    job.lead.reply = ""
    turn.emit(action, is_lead=True)


def on_ended(turn: Turn, event: Ended | Failed) -> None:
    """Keep the answer."""
    lead = turn.job.lead
    lead.reply = f"The lead did not answer: {brief(event.reason)}"
    if isinstance(event, Ended) and event.outcome == "ok":
        lead.reply = event.message.strip()[:4000]
        lead_turns.taint(turn, event.outside)  # A job with --after gets the reply.
    turn.log("", f"the lead says: {lead.reply}")
