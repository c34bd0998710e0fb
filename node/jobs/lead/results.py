"""The end of a lead turn: its report is taken, asked for again, or given up."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from node.jobs.lead import change, decisions, final_review, gates, lead_turns, rights
from node.jobs.plan.agent_reports import parse_verdict_untrusted
from node.jobs.plan.errors import PlanError
from node.jobs.plan.size import with_sizes
from node.jobs.state.events import Ended, Failed
from node.jobs.state.job import Pending
from node.jobs.state.lead import Conversation, Gate, LeadTurn
from node.jobs.steps import graph
from node.jobs.steps.turn import Turn, brief

REFUSALS_MAX: Final = 3
"""Times that an agent is told the objections to its report; then the person is asked."""
LOSSES_MAX: Final = 2
DRAFTS: Final = 2
BASE_WAIT_S: Final = 120
"""Time for which a finished plan waits for the check of the job's start, so that one question covers both."""
_REPEATED: Final = ("lost", "limited", "failed", "stalled")


def on_ended(turn: Turn, lead_turn: LeadTurn, pending: Pending, event: Ended | Failed) -> None:
    """Act on the end of a lead turn's task."""
    lead, name = turn.job.lead, lead_turns.reports_of(lead_turn)[0]
    lead_turn.action = ""
    if isinstance(event, Ended):
        lead_turns.taint(turn, event.outside)
        if event.is_outage:
            return
        if event.is_refusal:
            _on_lost(turn, lead_turn, "refused", event.reason)
            return
    if isinstance(event, Failed) or event.outcome != "ok":
        _on_lost(turn, lead_turn, "failed" if isinstance(event, Failed) else event.outcome, event.reason)
        return
    lead_turns.remember(turn, lead_turn, pending, event)
    lead.errands.remove(lead_turn)
    try:
        if event.letters or (lead_turn.kind == "lead" and (lead_turn.refusals or not lead_turn.steps)):
            _take(turn, lead_turn, pending, event)
            return
        lead_turn.problems = ()
    except PlanError as error:
        lead_turn.problems = tuple(brief(problem) for problem in error.problems)
    lead.errands.append(lead_turn)
    if lead_turn.refusals >= REFUSALS_MAX:
        objections = "\n".join(lead_turn.problems[:10]) or f"It wrote none, and said: {brief(event.message, 1000)}"
        give_up(turn, lead_turn, f"its {name} was refused {lead_turn.refusals + 1} times.\n{objections}")
        return
    lead_turn.refusals, lead_turn.task = lead_turn.refusals + 1, event.task or pending.task
    turn.log("", f"{name} is refused: {lead_turn.problems[0] if lead_turn.problems else 'it was not written'}")


def give_up(turn: Turn, lead_turn: LeadTurn, reason: str) -> None:
    """Go on without a lead turn: a helper is left out, and the work of planner and lead goes to a person."""
    lead = turn.job.lead
    lead.errands.remove(lead_turn)
    if lead_turn.kind == "size":
        turn.log("", f"the goal was not sized: {reason}")
        _after_size(turn, is_small=False)
    elif lead_turn.kind == "draft":
        turn.log("", f"a draft is missing: {reason}")
        _after_draft(turn, lead_turn, "")
    elif lead_turn.kind == "read_result":
        final_review.on_no_verdict(turn, reason)
    elif lead_turn.kind in lead_turns.READERS:
        _after_reader(turn, lead_turn, (f"Nobody has read it: {brief(reason)}",), is_serious=False)
    elif lead_turn.kind == "lead":
        turn.log("", f"the lead did not decide: {reason}")
        lead.reply = f"The lead did not answer: {brief(reason)}" if lead_turn.words else lead.reply
        decisions.hand_over(turn, lead_turn.steps, f"The lead did not decide: {brief(reason)}")
    else:
        who = f"The planner of the part {lead_turn.part}" if lead_turn.part else "The planner"
        lead.gates.append(Gate("problem", lead_turn.part, text=f"{who} failed: {reason}", errand=lead_turn))


def _on_lost(turn: Turn, lead_turn: LeadTurn, outcome: str, reason: str) -> None:
    lead = turn.job.lead
    lead_turn.task, lead_turn.losses = "", lead_turn.losses + 1
    if lead_turn.kind in lead_turns.OF_LEAD:
        lead.conversation = Conversation(choice=lead.conversation.choice)
    said = f"its task ended as {outcome.replace('_', ' ')}{f': {brief(reason)}' if reason else ''}"
    if outcome in _REPEATED and lead_turn.losses <= LOSSES_MAX:
        turn.log("", f"a fresh agent takes over; {said}")
    else:
        give_up(turn, lead_turn, said)


def _take(turn: Turn, lead_turn: LeadTurn, pending: Pending, ended: Ended) -> None:
    """Take a lead turn's reports, or raise ``PlanError`` before anything has changed."""
    job, lead = turn.job, turn.job.lead
    report = ended.letters.get(lead_turns.reports_of(lead_turn)[0], b"")
    if lead_turn.kind == "lead":
        decisions.on_reports(turn, lead_turn, ended.letters)
        lead.reply = ended.message.strip()[:4000]
        if lead_turn.words and lead.reply:
            turn.log("", f"the lead says: {lead.reply}")
    elif lead_turn.kind == "read_result":
        final_review.on_verdict(turn, parse_verdict_untrusted(report), rights.ordinary_patterns(job))
    elif lead_turn.kind in lead_turns.READERS:
        verdict = parse_verdict_untrusted(report)
        findings = tuple(brief(f"{one.weight}: {one.text}", 600) for one in verdict.findings[:20])
        _after_reader(turn, lead_turn, findings, is_serious=verdict.verdict == "changes")
    elif lead_turn.kind in ("plan", "part"):
        _after_plan(turn, lead_turn, report)
    else:
        text = change.parse_document_untrusted(report, is_spec=lead_turn.kind == "spec")
        if lead_turn.kind == "size":
            _after_size(turn, is_small=text.strip("`*. ").lower() == "small")
        elif lead_turn.kind == "draft":
            lead.author = pending.choice
            _after_draft(turn, lead_turn, text)
        elif lead_turn.kind == "brainstorm":
            lead.brainstorm = text
            lead.gates.append(Gate("brainstorm"))
        else:
            lead.spec = text
            if "spec" in job.lead.remarks:
                lead.gates.append(Gate("spec"))
            else:
                lead.errands.append(LeadTurn("read_spec"))


def _after_size(turn: Turn, *, is_small: bool) -> None:
    job = turn.job
    turn.log("", "the goal is small, so it needs no design" if is_small else "the goal gets a design")
    job.settings = replace(job.settings, design="auto" if is_small else "full")
    job.lead.errands.append(LeadTurn("plan" if is_small else "draft"))


def _after_draft(turn: Turn, lead_turn: LeadTurn, text: str) -> None:
    lead = turn.job.lead
    lead.drafts.append(text)
    lead.errands.append(LeadTurn("draft" if len(lead.drafts) < DRAFTS else "brainstorm", words=lead_turn.words))


def _after_reader(turn: Turn, lead_turn: LeadTurn, findings: tuple[str, ...], *, is_serious: bool) -> None:
    """Show a reader's findings at the gate; the author of a specification answers serious ones first, once."""
    lead = turn.job.lead
    lead.remarks["spec" if lead_turn.kind == "read_spec" else "plan"] = findings
    if lead_turn.kind == "read_spec" and is_serious:
        lead.errands.append(LeadTurn("spec"))
    elif lead_turn.kind == "read_spec":
        lead.gates.append(Gate("spec"))


def _after_plan(turn: Turn, lead_turn: LeadTurn, report: bytes) -> None:
    job = turn.job
    plan = change.read_addition(job, report, part=lead_turns.part_of(job, lead_turn.part), previous=lead_turn.previous)
    if job.settings.plan_only and not job.lead.said:
        job.plan = change.with_statements(change.with_steps(job, with_sizes(plan, change.profile_of(job)).steps), plan)
        job.is_planning = False
        graph.end_job(turn, "ready", "the plan is written, and nothing has run")
        return
    gate = gates.put_plan(turn, plan, lead_turn.part)
    gate.not_before = turn.now + BASE_WAIT_S
    if job.lead.said and not lead_turn.part:
        return
    if job.settings.design == "full" and not lead_turn.part:
        job.lead.remarks.pop("plan", None)
        job.lead.errands.append(LeadTurn("read_plan"))
    gates.pass_if_agreed(turn, gate)
