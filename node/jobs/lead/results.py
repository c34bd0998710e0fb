"""The end of an errand's turn: its letter is taken, asked for again, or given up."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from node.jobs.lead import change, decisions, errands, gates
from node.jobs.plan.checks import with_sizes
from node.jobs.plan.errors import PlanError
from node.jobs.plan.letters import parse_verdict_untrusted
from node.jobs.state.events import Ended, Failed
from node.jobs.state.job import Pending
from node.jobs.state.lead import Conversation, Errand, Gate
from node.jobs.steps import graph
from node.jobs.steps.turn import Turn, brief

REFUSALS_MAX: Final = 3
"""Times that an agent is told the objections to its letter."""
LOSSES_MAX: Final = 2
DRAFTS: Final = 2
_REPEATED: Final = ("lost", "limited", "failed", "stalled")


def on_ended(turn: Turn, errand: Errand, pending: Pending, event: Ended | Failed) -> None:
    """Act on the end of an errand's task."""
    lead, name = turn.job.lead, errands.letters_of(errand)[0]
    errand.action = ""
    if isinstance(event, Ended):
        errands.taint(turn, event.outside)
    if isinstance(event, Failed) or event.outcome != "ok":
        _on_lost(turn, errand, "failed" if isinstance(event, Failed) else event.outcome, event.reason)
        return
    errands.remember(turn, errand, pending, event)
    lead.errands.remove(errand)
    try:
        if event.letters or (errand.kind == "lead" and (errand.refusals or not errand.steps)):
            _take(turn, errand, pending, event)
            return
        errand.problems = ()
    except PlanError as error:
        errand.problems = tuple(brief(problem) for problem in error.problems)
    lead.errands.append(errand)
    if errand.refusals >= REFUSALS_MAX:
        objections = "\n".join(errand.problems[:10]) or f"It wrote none, and said: {brief(event.message, 1000)}"
        give_up(turn, errand, f"its {name} was refused {errand.refusals + 1} times.\n{objections}")
        return
    errand.refusals, errand.task = errand.refusals + 1, event.task or pending.task
    turn.log("", f"{name} is refused: {errand.problems[0] if errand.problems else 'it was not written'}")


def give_up(turn: Turn, errand: Errand, reason: str) -> None:
    """Go on without an errand: a helper is left out, and the work of planner and lead goes to a person."""
    lead = turn.job.lead
    lead.errands.remove(errand)
    if errand.kind == "size":
        turn.log("", f"the goal was not sized: {reason}")
        _after_size(turn, is_small=False)
    elif errand.kind == "draft":
        turn.log("", f"a draft is missing: {reason}")
        _after_draft(turn, errand, "")
    elif errand.kind in errands.READERS:
        _after_reader(turn, errand, (f"Nobody has read it: {brief(reason)}",), is_serious=False)
    elif errand.kind == "lead":
        turn.log("", f"the lead did not decide: {reason}")
        lead.reply = f"The lead did not answer: {brief(reason)}" if errand.words else lead.reply
        decisions.hand_over(turn, errand.steps, f"The lead did not decide: {brief(reason)}")
    else:
        who = f"The planner of the part {errand.part}" if errand.part else "The planner"
        lead.gates.append(Gate("problem", errand.part, text=f"{who} failed: {reason}", errand=errand))


def _on_lost(turn: Turn, errand: Errand, outcome: str, reason: str) -> None:
    lead = turn.job.lead
    errand.task, errand.losses = "", errand.losses + 1
    if errand.kind in errands.OF_LEAD:
        lead.conversation = Conversation(choice=lead.conversation.choice)
    said = f"its task ended as {outcome.replace('_', ' ')}{f': {brief(reason)}' if reason else ''}"
    if outcome in _REPEATED and errand.losses <= LOSSES_MAX:
        turn.log("", f"a fresh agent takes over; {said}")
    else:
        give_up(turn, errand, said)


def _take(turn: Turn, errand: Errand, pending: Pending, ended: Ended) -> None:
    """Take an errand's letters, or raise ``PlanError`` before anything has changed."""
    job, lead = turn.job, turn.job.lead
    letter = ended.letters.get(errands.letters_of(errand)[0], b"")
    if errand.kind == "lead":
        decisions.on_letters(turn, errand, ended.letters)
        lead.reply = ended.message.strip()[:4000]
        if errand.words and lead.reply:
            turn.log("", f"the lead says: {lead.reply}")
    elif errand.kind in errands.READERS:
        verdict = parse_verdict_untrusted(letter)
        findings = tuple(brief(f"{one.weight}: {one.text}", 600) for one in verdict.findings[:20])
        _after_reader(turn, errand, findings, is_serious=verdict.verdict == "changes")
    elif errand.kind in ("plan", "part"):
        _after_plan(turn, errand, letter)
    else:
        text = change.parse_document_untrusted(letter, is_spec=errand.kind == "spec")
        if errand.kind == "size":
            _after_size(turn, is_small=text.strip("`*. ").lower() == "small")
        elif errand.kind == "draft":
            lead.author = pending.choice
            _after_draft(turn, errand, text)
        elif errand.kind == "brainstorm":
            lead.brainstorm = text
            lead.gates.append(Gate("brainstorm"))
        else:
            lead.spec = text
            if "spec" in job.lead.remarks:
                lead.gates.append(Gate("spec"))
            else:
                lead.errands.append(Errand("read_spec"))


def _after_size(turn: Turn, *, is_small: bool) -> None:
    job = turn.job
    turn.log("", "the goal is small, so it needs no design" if is_small else "the goal gets a design")
    job.settings = replace(job.settings, design="auto" if is_small else "full")
    job.lead.errands.append(Errand("plan" if is_small else "draft"))


def _after_draft(turn: Turn, errand: Errand, text: str) -> None:
    lead = turn.job.lead
    lead.drafts.append(text)
    lead.errands.append(Errand("draft" if len(lead.drafts) < DRAFTS else "brainstorm" if any(lead.drafts) else "spec", words=errand.words))


def _after_reader(turn: Turn, errand: Errand, findings: tuple[str, ...], *, is_serious: bool) -> None:
    """Show a reader's findings at the gate; the author of a specification answers serious ones first, once."""
    lead = turn.job.lead
    lead.remarks["spec" if errand.kind == "read_spec" else "plan"] = findings
    if errand.kind == "read_spec" and is_serious:
        lead.errands.append(Errand("spec"))
    elif errand.kind == "read_spec":
        lead.gates.append(Gate("spec"))


def _after_plan(turn: Turn, errand: Errand, letter: bytes) -> None:
    job = turn.job
    plan = change.read_addition(job, letter, part=errands.part_of(job, errand.part), previous=errand.previous)
    if job.settings.plan_only and not job.lead.said:
        job.plan = change.with_statements(change.with_steps(job, with_sizes(plan, change.profile_of(job)).steps), plan)
        job.is_planning = False
        graph.end_job(turn, "ready", "the plan is written, and nothing has run")
        return
    gate = gates.put_plan(turn, plan, errand.part)
    if job.lead.said and not errand.part:
        return
    if job.settings.design == "full" and not errand.part:
        job.lead.remarks.pop("plan", None)
        job.lead.errands.append(Errand("read_plan"))
    gates.pass_if_agreed(turn, gate)
