"""The engine's entry to planner, lead and gates.

A *lead turn* is a turn of the lead, a planner or their helpers that is due or running, and a *gate* is something that
waits for a person. A round is a chain of both: ``plan`` and its gate, and under ``--design full`` before them two
drafts, their comparison and a specification.
"""

from __future__ import annotations

from typing import Final, Literal

from msgspec.structs import replace

from mesh.base.clock import rfc3339
from mesh.base.printable import truncate
from node.base import replies
from node.jobs.lead import answers, change, decisions, documents, final_review, gates, lead_turns, results
from node.jobs.lead.orders import on_answer, on_order, refusal
from node.jobs.lead.status import DETAILED_MAX
from node.jobs.plan.checks import check_plan
from node.jobs.plan.plan import Part, Plan, StepPlan
from node.jobs.plan.profile import Choice
from node.jobs.state.events import Answered, Ended, Failed
from node.jobs.state.job import STEP_ENDED, Job, Pending, Step
from node.jobs.state.lead import Gate, LeadTurn, Predecessor
from node.jobs.steps import base_check, budget, graph, outage
from node.jobs.steps.prompts import literal
from node.jobs.steps.turn import Turn, brief

__all__ = ["advance", "due_at", "on_order", "on_result", "predecessor_of", "refusal", "state_of", "view"]

TURNS_MAX: Final = 20
"""Turns of the lead in one round that no person asked for; after them, stopped steps go to the inbox."""
PLANNERS_MAX: Final = 3
_DOING: Final = {
    "size": "an agent sizes the goal",
    "draft": "an agent explores the goal",
    "brainstorm": "the planner compares the drafts",
    "spec": "the planner writes the specification",
    "read_spec": "another agent reads the specification",
    "plan": "the planner writes the plan",
    "read_plan": "another agent reads the plan",
    "part": "a part is being planned",
}


def predecessor_of(earlier: Job) -> Predecessor:
    """Return what a job with ``--after`` takes over; the words of steps are left out if one has read outside text."""
    report = documents.document_of(earlier, "report")
    if any(one.outside for one in earlier.steps.values()):
        report = report.partition("\nStep ")[0]
    return Predecessor(earlier.lead.conversation, earlier.lead.outside, truncate(report, 4000))


def advance(turn: Turn) -> None:
    """Start the lead turns and open the gates that the job's state calls for; again changes nothing."""
    job, lead = turn.job, turn.job.lead
    if job.profile is None and not job.settings.plan_only:
        return
    if not lead.is_begun:
        _begin(turn)
    _forget_cancelled(job)
    for gate in list(lead.gates):
        _review_gate(turn, gate)
    if job.ended:
        return
    _plan_parts(turn)
    _call_lead(turn)
    if final_review.is_due(job):
        lead.errands.append(LeadTurn("read_result"))
    for lead_turn in [one for one in lead.errands if not one.action]:
        _start(turn, lead_turn)
    for gate in lead.gates:
        if gate.not_before > turn.now and base_check.is_running(job):
            continue
        gate.not_before = 0
        if gate.kind != "plan" or all(one.kind != "read_plan" for one in lead.errands):
            gates.show(turn, gate)
    job.is_planning = any(one.kind not in ("lead", "read_result") for one in lead.errands) or any(
        one.kind not in ("proposal", "question") for one in lead.gates
    )


def due_at(job: Job) -> float | None:
    """Return the time at which a plan is shown although the check of the job's start still runs."""
    return max((one.not_before for one in job.lead.gates), default=None)


def on_result(turn: Turn, pending: Pending, event: object) -> None:
    """Act on the end of a lead turn's task, or on the answer to a gate's item."""
    assert isinstance(event, Ended | Answered | Failed)
    lead = turn.job.lead
    lead_turn = next((one for one in lead.errands if one.action == event.id), None)
    gate = next((one for one in lead.gates if one.action == event.id), None)
    if lead_turn is not None and not isinstance(event, Answered):
        results.on_ended(turn, lead_turn, pending, event)
    elif gate is not None and isinstance(event, Answered):
        on_answer(turn, gate, event)
    elif gate is not None:
        graph.end_job(turn, "failed", f"nobody could be asked: {event.reason if isinstance(event, Failed) else ''}")


def state_of(job: Job) -> tuple[Literal["planning", "running", "waiting", "held"], str] | None:
    """Return the state of a job in which no step runs, if planning decides it."""
    lead = job.lead
    if not lead.is_begun:
        return "waiting", "the repository has no profile yet"
    running = next((one for one in lead.errands if one.action), None)
    if running is not None and running.kind == "read_result":
        return "running", "another agent reviews the whole"
    if running is not None:
        return None if running.kind == "lead" else ("planning", _DOING[running.kind])
    if due_at(job):
        return "planning", "the check runs on the job's start"
    if lead.errands and not lead.gates and not job.pending:
        return "held", job.held or "its budget leaves too little money for its next agent"
    return None


def view(job: Job) -> replies.Job:
    """Return the lead's fields of a job's JSON; ``gate`` is the first of ``gates``."""
    lead = job.lead
    shown = [] if job.ended else sorted((one for one in lead.gates if one.action), key=lambda one: bool(one.name))
    rows: list[replies.Approval] = [
        {
            "kind": one.kind,
            "name": one.name or None,
            "version": one.version,
            "digest": one.digest,
            "since": _time(one.since),
            "red_start": list(documents.red_start_choices(job, one)),
        }
        for one in shown
    ]
    last = lead.conversation
    return {
        "gate": rows[0] if rows else None,
        "gates": rows,
        "handled": [{"at": _time(one.at), "what": one.what, "why": one.why} for one in lead.handled],
        "untrusted": {"source": lead.outside.source, "at": _time(lead.outside.at)} if lead.outside else None,
        "lead": {"task": last.task or None, "agent": last.choice.agent or None, "context_pct": last.context_pct}
        if lead.is_led
        else None,
        "reply": lead.reply or None,
        "answering": answers.is_awaited(job),
        "plan_only": job.settings.plan_only,
        "failed_before": list(job.red_start.tests) if job.red_start else [],
    }


def _time(at: float) -> str | None:
    return rfc3339(int(at * 1000))


def _begin(turn: Turn) -> None:
    job, lead, plan = turn.job, turn.job.lead, turn.job.plan
    lead.is_begun, lead.outside = True, job.settings.after.outside
    if job.settings.lead.agent in ("", job.settings.after.conversation.choice.agent):
        lead.conversation = job.settings.after.conversation
    lead.is_led = job.settings.lead != Choice() or bool(lead.conversation.task)
    job.plan = Plan(goal=plan.goal)
    if not job.settings.plan_only:
        base_check.begin(turn)
    if plan.steps or plan.parts:
        if problems := check_plan(plan, change.profile_of(job)) or change.problems_of(job, plan):
            graph.end_job(turn, "failed", "; ".join(problems))
        else:
            gates.pass_if_agreed(turn, gates.put_plan(turn, plan), is_persons=True)
    elif job.settings.design == "off":
        step = StepPlan("work", literal(job.text), title=brief(job.text, 72), size="M", test="check")
        graph.set_plan(turn, replace(job.plan, steps=(step,)))
    else:
        lead.errands.append(_first_lead_turn(job))


def _first_lead_turn(job: Job) -> LeadTurn:
    return LeadTurn("draft" if job.settings.design == "full" else "size" if job.settings.design == "large" else "plan")


def _forget_cancelled(job: Job) -> None:
    """Forget the turns and items that were cancelled with a job which now runs again."""
    awaited = {"", *(action for action, one in job.pending.items() if not one.is_dropped)}
    job.lead.errands = [one for one in job.lead.errands if one.action in awaited]
    job.lead.gates = [one for one in job.lead.gates if one.action in awaited]


def _review_gate(turn: Turn, gate: Gate) -> None:
    """Close a gate whose subject is gone, and turn words that came during planning into changes."""
    job, lead = turn.job, turn.job.lead
    if gate.kind in ("proposal", "question"):
        is_over = any(one.step in job.steps and job.steps[one.step].state in STEP_ENDED for one in gate.decisions)
        if is_over or any(name not in job.steps or job.steps[name].stage != "lead" for name in gate.steps):
            gates.close(turn, gate)
    elif gate.name and lead_turns.part_of(job, gate.name) is None:
        gates.close(turn, gate)
        gates.withdraw_steps(turn, gate)
    elif not gate.name and lead.said and not lead.errands:
        words, lead.said = "\n\n".join(lead.said), []
        gates.send_back(turn, gate, words)
    elif gate.steps and not gate.plan.parts and not change.plan_at(job, gate).steps:
        is_taken = any(job.steps[name].is_approved for name in gate.steps if name in job.steps)
        gates.approve(turn, gate) if is_taken else gates.reject(turn, gate, "all its steps were cancelled")


def _plan_parts(turn: Turn) -> None:
    job, lead = turn.job, turn.job.lead
    for lead_turn in [one for one in lead.errands if one.part and lead_turns.part_of(job, one.part) is None]:
        turn.cancel(lead_turn.action)
        lead.errands.remove(lead_turn)
    busy = {one.part for one in lead.errands} | {one.name for one in lead.gates}
    for part in job.plan.parts:
        if (
            part.name not in busy
            and _is_due(job, part)
            and sum(one.kind == "part" for one in lead.errands) < PLANNERS_MAX
        ):
            lead.errands.append(LeadTurn("part", part.name))


def _is_due(job: Job, part: Part) -> bool:
    before = graph.predecessors(job, Step(StepPlan(part.name, after=part.after)))
    return all(name in job.steps and job.steps[name].state == "done" for name in before)


def _call_lead(turn: Turn) -> None:
    """Give the lead a turn for stopped steps, findings about briefs and a person's words; without a lead they go to the
    person.
    """
    job, lead = turn.job, turn.job.lead
    held = {name for gate in lead.gates for name in gate.steps}
    stopped = [name for name, one in job.steps.items() if one.stage == "lead" and name not in held]
    if any(one.kind in lead_turns.OF_LEAD for one in lead.errands):
        return
    is_asked = bool(lead.said) and all(gate.name for gate in lead.gates) and all(one.part for one in lead.errands)
    faulted = [
        name
        for name, one in job.steps.items()
        if one.state == "done" and name not in lead.noted and _fault_of_brief(one)
    ]
    for name in faulted[:DETAILED_MAX]:
        lead.noted.append(name)
        turn.log(name, f"the reviewer on its brief: {_fault_of_brief(job.steps[name])}")
    if not is_asked and (not lead.is_led or lead.turns >= TURNS_MAX):
        decisions.hand_over(turn, stopped, f"The lead has had its {TURNS_MAX} turns." if lead.is_led else "")
    elif is_asked or stopped or faulted:
        lead_turn = LeadTurn("lead", steps=tuple(stopped[:DETAILED_MAX]), noted=tuple(faulted[:DETAILED_MAX]))
        lead.turns += not is_asked
        lead.errands.append(lead_turn)
        for name in (*lead_turn.steps, *lead_turn.noted):
            lead_turns.taint(turn, job.steps[name].outside)


def _fault_of_brief(step: Step) -> str:
    """Return a reviewer's objection to a step's brief; a minor one is not worth a turn of the lead."""
    return next((one.text for one in step.findings if one.about == "brief" and one.weight != "minor"), "")


def _start(turn: Turn, lead_turn: LeadTurn) -> None:
    """Start a lead turn unless the job is held or has no money; money that others hold may come back."""
    job, free = turn.job, budget.free_usd(turn.job)
    left = budget.own_left_usd(job)
    if (job.is_paused or (job.held and lead_turn.kind != "read_result")) and not lead_turn.task:
        return
    if outage.why_agents_wait(job):
        return
    if free is None or free >= budget.CENT:
        lead_turns.start(turn, lead_turn)
    elif left is not None and left < budget.CENT:
        if lead_turn.kind == "lead":
            # Words that stayed would call the lead again at once.
            lead_turn.words, job.lead.said = "\n\n".join((lead_turn.words, *job.lead.said)).strip(), []
        results.give_up(
            turn,
            lead_turn,
            f"the job's budget of ${job.budget_usd:.2f} is used up; an amount as the answer sets a new one"
            + (f".{budget.lost_note(job)}" if job.lost_usd else ""),
        )
        turn.changes += 1
