"""The lead's report ``decisions.json``: its grammar, and the carrying out of what the lead may do or a person has
allowed.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from node.jobs.lead import change, gates, prompts, rights
from node.jobs.plan.agent_reports import open_report, raise_any
from node.jobs.plan.errors import PlanError, quoted
from node.jobs.plan.plan import Plan
from node.jobs.state.job import STEP_ENDED, Job, Step
from node.jobs.state.lead import Decision, Gate, Handled, LeadTurn, Verb
from node.jobs.steps import escalation, graph
from node.jobs.steps.turn import Turn, brief, listed

DECISIONS_MAX: Final = 20
QUESTIONS_MAX: Final = 5
HANDLED_MAX: Final = 100
_VERBS: Final[tuple[Verb, ...]] = ("retry", "cancel", "override", "ask", "person")


def parse_decisions_untrusted(data: bytes) -> tuple[Decision, ...]:
    """Read a ``decisions.json``.

    Raises:
        PlanError: With all its problems.
    """
    document, top, problems = open_report(data, prompts.DECISIONS)
    found = []
    for fields in top.tables("decisions"):
        is_stated = fields.has("do")
        word = fields.word(_VERBS, "do")
        one = Decision(
            word or "person",
            fields.text("step", chars_max=64),
            fields.text("text", chars_max=4000).strip(),
            brief(fields.text("why")),
        )
        if not is_stated or (word and not (one.text if word == "ask" else one.step)):
            fields.report("do", "a decision needs 'do' and a 'step', or for 'ask' a 'text'")
        fields.close()
        found.append(one)
    if len(found) > DECISIONS_MAX:
        top.report("decisions", f"there are more than {DECISIONS_MAX} decisions")
    top.close()
    raise_any(document, problems)
    return tuple(found)


def on_reports(turn: Turn, lead_turn: LeadTurn, reports: Mapping[str, bytes]) -> None:
    """Carry out what the lead may do, propose the rest, and hand the steps on which it did not decide to a person.

    Raises:
        PlanError: A report is refused; nothing has changed.
    """
    job = turn.job
    decisions = parse_decisions_untrusted(reports[prompts.DECISIONS]) if prompts.DECISIONS in reports else ()
    plan = change.read_addition(job, reports[prompts.PLAN], is_change=True) if prompts.PLAN in reports else Plan()
    if unknown := [one.step for one in decisions if one.step and one.step not in job.steps]:
        raise PlanError(f"the job has no step {quoted(name)}" for name in unknown)
    touched = {name for one in plan.steps for name in (one.name, one.replaces)} & set(job.steps)
    why = next((one.why for one in decisions if one.step in touched), "")
    # One decision for each step; a step that a person has taken meanwhile is no longer the lead's.
    own = {one.step: one for one in decisions if one.step not in touched and _is_open(job, one, lead_turn)}
    for one in (*own.values(), *([Decision("plan", why=why)] if plan.steps else [])):
        held = tuple(
            name
            for name in (sorted(touched) if one.do == "plan" else [one.step])
            if name in job.steps and job.steps[name].stage == "lead"
        )
        if reason := rights.why_only_proposes(job, one, plan):
            _add_gate(
                turn,
                Gate("proposal", plan=plan if one.do == "plan" else Plan(), decisions=(one,), steps=held, text=reason),
            )
        else:
            _carry_out(turn, one, plan, by_lead=True)
    hand_over(
        turn,
        [name for name in lead_turn.steps if name not in touched and name not in own],
        "The lead made no decision on it.",
    )


def on_proposal(turn: Turn, gate: Gate, *, is_allowed: bool, words: str = "") -> None:
    """Act on a person's answer to a proposal; other words than yes and no go to the lead."""
    job = turn.job
    gates.close(turn, gate)
    turn.log("", f"a person {'approves' if is_allowed else 'rejects'} the lead's proposal")
    if is_allowed and gate.plan.steps and (problems := change.problems_of(job, gate.plan, is_change=True)):
        turn.log("", f"the proposal no longer fits the plan: {problems[0]}")
    elif is_allowed:
        for one in gate.decisions:
            _carry_out(turn, one, gate.plan, by_lead=False)
    elif words:
        job.lead.said.append(f"On your proposal: {words}")
        return
    hand_over(turn, gate.steps, "The lead's proposal was not carried out.")


def hand_over(turn: Turn, names: Sequence[str], note: str = "") -> None:
    """Put those of the steps that still wait for the lead into the inbox, or go on without their stray files."""
    for name in names:
        step = turn.job.steps.get(name)
        if step is None or step.stage != "lead":
            continue
        if step.failure and step.failure.can_drop:
            step.failure = None
            turn.move(step, "checking", "inspect")
        else:
            escalation.ask_person(turn, step, note)


def _is_open(job: Job, decision: Decision, lead_turn: LeadTurn) -> bool:
    step = job.steps.get(decision.step)
    if step is None or decision.do == "ask":
        return True
    if decision.do == "cancel" and step.stage != "lead":
        return step.is_approved and step.state not in (*STEP_ENDED, "needs_human")
    return (
        step.stage == "lead"
        and decision.step in lead_turn.steps
        and (decision.do != "override" or escalation.override_refusal(step) is None)
    )


def _carry_out(turn: Turn, decision: Decision, plan: Plan, *, by_lead: bool) -> None:
    job, step = turn.job, turn.job.steps.get(decision.step)
    if decision.do == "plan":
        if by_lead:
            job.lead.added = list(dict.fromkeys((*job.lead.added, *rights.unapproved_entries(job, plan))))
        job.lead.owned = rights.approved_patterns(job)
        graph.set_plan(turn, change.with_statements(change.with_steps(job, plan.steps), plan))
        graph.note_approval(job, () if by_lead else plan.steps)
        # A step that was rewritten to the same words has not begun again.
        hand_over(turn, [one.name for one in plan.steps], "The lead left it as it was.")
        what = f"planned {listed([one.name + (f' for {one.replaces}' if one.replaces else '') for one in plan.steps])}"
    elif decision.do == "ask":
        _ask(turn, decision, step)
        return
    elif step is None or graph.is_landed(job, step):
        return
    elif decision.do == "cancel":
        graph.cancel_step(
            turn,
            step,
            f"cancelled by the lead: {decision.why or decision.text}",
            is_replaced=_is_covered_otherwise(job, step),
        )
        what = f"cancelled {decision.step}"
    elif decision.do == "override":
        escalation.override(turn, step)
        return
    elif decision.do == "retry" and (not by_lead or escalation.lead_may_retry(step)):
        escalation.retry(turn, step, decision.text, by_lead=by_lead)
        what = f"retried {decision.step}"
    else:
        advice = "The lead may not retry it again, and advises" if decision.do == "retry" else "The lead says"
        escalation.ask_person(turn, step, f"{advice}: {brief(decision.text or decision.why, 1000)}")
        return
    if by_lead:
        job.lead.handled = [
            *job.lead.handled[-HANDLED_MAX + 1 :],
            Handled(turn.now, what, decision.why or brief(decision.text)),
        ]
        turn.log("", f"the lead {what}")


def _ask(turn: Turn, decision: Decision, step: Step | None) -> None:
    held = (decision.step,) if step is not None and step.stage == "lead" else ()
    if turn.job.lead.questions < QUESTIONS_MAX:
        turn.job.lead.questions += 1
        _add_gate(turn, Gate("question", steps=held, text=decision.text))
    else:
        turn.log("", f"the lead has had its {QUESTIONS_MAX} questions")
        hand_over(turn, held, f"The lead asks: {brief(decision.text, 1000)}")


def _add_gate(turn: Turn, gate: Gate) -> None:
    turn.job.lead.gates.append(replace(gate, name=f"{gate.kind}.{turn.new_id('', 'name').rpartition('/')[2]}"))


def _is_covered_otherwise(job: Job, step: Step) -> bool:
    """Tell whether the job can be whole without a step, because others cover all its requirements."""
    others = [
        one.plan
        for one in job.steps.values()
        if one is not step and (one.state == "done" or one.state not in STEP_ENDED)
    ]
    return bool(step.plan.covers) and all(any(name in one.covers for one in others) for name in step.plan.covers)
