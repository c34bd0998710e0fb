"""A person's orders and answers about gates and rounds, and words for the lead."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from mesh.base.errors import Refused, Usage
from mesh.base.quantities import read_usd
from node.jobs.lead import answers, change, decisions, documents, gates
from node.jobs.plan.checks import STEPS_MAX, check_plan
from node.jobs.plan.errors import PlanError
from node.jobs.plan.profile import Choice
from node.jobs.state.events import Answered, Order
from node.jobs.state.job import Job
from node.jobs.state.lead import Conversation, Gate, LeadTurn
from node.jobs.steps import base_check, graph
from node.jobs.steps.turn import Turn, brief, listed

ROUNDS_MAX: Final = 20
WORDS_MAX: Final = 16_000
"""Characters that may wait for the lead."""
_YES: Final = ("yes", "y", "ok", "allow")
_KINDS: Final = {
    "approve": ("brainstorm", "spec", "plan", "part", "proposal"),
    "edit": ("brainstorm", "spec", "plan", "part", "problem"),
    "changes": ("brainstorm", "spec", "plan", "part", "proposal", "problem"),
    "reject": ("brainstorm", "spec", "plan", "part", "proposal", "problem"),
}
"""The kinds of gate that take each verb."""


def refusal(job: Job, verb: str, step: str = "") -> str | None:
    """Return why an order cannot be carried out now, or None; ``step`` names one of several gates."""
    if verb == "ask":
        return answers.refusal(job)
    if verb == "more":
        return _more_refusal(job)
    if verb == "promote":
        return _promote_refusal(job)
    if job.ended:
        return f"the job is {job.state}" + (
            "; `job revise more` plans a further round" if verb == "say" and _more_refusal(job) is None else ""
        )
    if verb == "say":
        return None
    if _gates_for(job, verb, step):
        return None
    if verb in ("back", "rethink"):
        return (
            "only a job with --design full has gates to go back to"
            if job.settings.design != "full"
            else f"no gate is open from which `{verb}` leads anywhere"
        )
    if step and (others := _gates_for(job, verb, "")):
        names = [one.name for one in others if one.name]
        return f"no gate is named {step!r}; " + (
            f"these are open: {listed(names)}" if names else "the open one needs no name"
        )
    if any(one.kind == "problem" for one in job.lead.gates):
        return "the planner has failed; `job revise plan` has it try again, `job revise edit` takes your own plan"
    return "the plan is still being written" if job.is_planning else "nothing waits for an approval"


def on_order(turn: Turn, order: Order) -> None:
    """Carry out an order that is not refused.

    Raises:
        Usage: Its text or its plan is wrong.
        Refused: The gate has changed since the person saw it.
    """
    job, words = turn.job, order.text.strip()
    if order.verb in ("say", "ask", "more", "changes") and not words:
        raise Usage(f"`job {order.verb}` needs words")
    if order.verb != "edit" and len(words) + sum(map(len, job.lead.said)) > WORDS_MAX:
        raise Usage(f"the lead takes {WORDS_MAX} characters at a time")
    if order.verb == "say":
        job.lead.said.append(words)
        turn.log("", f"a person says: {words}")
    elif order.verb == "ask":
        answers.ask(turn, words)
    elif order.verb == "more":
        _next_round(turn, words)
    elif order.verb == "promote":
        _promote(turn, order.lead, words)
    elif order.verb == "edit":
        _edit(turn, _gate_of(job, order), order)
    else:
        gate = _gate_of(job, order)
        if order.red_start and (
            order.verb != "approve" or order.red_start not in documents.red_start_choices(job, gate)
        ):
            raise Refused(f"the job does not offer `{order.red_start}` now", reason="state")
        _decide(turn, gate, order.red_start or order.verb, words)


def on_answer(turn: Turn, gate: Gate, answer: Answered) -> None:
    """Act on the answer to a gate's item; words alone ask for changes, and an answer that decides nothing opens the
    item again.
    """
    job, words = turn.job, answer.text.strip()[:WORDS_MAX]
    gate.action = ""
    if gate.kind == "question":
        gates.close(turn, gate)
        job.lead.said.append(f'You asked: "{brief(gate.text)}"\n{words or "The user leaves it to you."}')
    elif gate.kind == "problem" and answer.option != "cancel":
        if job.budget_usd is not None and (amount := read_usd(words)) is not None and amount < 1_000_000:
            job.budget_usd, words = amount, ""
        gates.send_back(turn, gate, words)
    elif not answer.option and words.lower().rstrip(".!") in _YES:
        _decide(turn, gate, "approve", "")
    elif words or answer.option not in ("", "changes"):
        _decide(turn, gate, "reject" if answer.option == "cancel" else answer.option or "changes", words)


def _decide(turn: Turn, gate: Gate, verb: str, words: str) -> None:
    if gate.kind == "proposal":
        decisions.on_proposal(turn, gate, is_allowed=verb == "approve", words=words if verb == "changes" else "")
    elif verb in ("approve", "tolerate", "fix"):
        gates.approve(turn, gate)
        base_check.choose(turn, verb)
    elif verb == "reject":
        gates.reject(turn, gate, words)
    elif verb == "changes":
        gates.send_back(turn, gate, words)
    else:
        gates.go_back(turn, gate, verb, words)


def _gates_for(job: Job, verb: str, name: str) -> list[Gate]:
    shown = [one for one in job.lead.gates if one.action and name in ("", one.name)]
    return [
        one
        for one in shown
        if (gates.may_go_back(job, one, verb) if verb in ("back", "rethink") else one.kind in _KINDS[verb])
    ]


def _gate_of(job: Job, order: Order) -> Gate:
    found = _gates_for(job, order.verb, order.step)
    if order.digest:
        found = [one for one in found if one.digest == order.digest]
        if not found:
            raise Refused(
                "the plan has changed since you saw it",
                reason="state",
                hint=f"read it again: hivemesh job show {job.id[:12]} --document plan",
            )
    if len(found) > 1 and all(one.name for one in found):
        raise Usage(
            f"several gates are open: {listed([one.name for one in found], 10)}",
            hint=f"name one, as in {job.id[:12]}/{found[0].name}",
        )
    return min(found, key=lambda one: bool(one.name))


def _edit(turn: Turn, gate: Gate, order: Order) -> None:
    """Put a person's own version at a gate, which stays shut."""
    job = turn.job
    if gate.kind in ("spec", "brainstorm"):
        text = change.parse_document_untrusted(order.text.encode(errors="replace"), is_spec=gate.kind == "spec")
        job.lead.spec, job.lead.brainstorm = (
            (text, job.lead.brainstorm) if gate.kind == "spec" else (job.lead.spec, text)
        )
        turn.log("", "a person edits the document")
        return
    if order.plan is None:
        raise Usage(
            "`job revise edit` needs a plan", hint=f"hivemesh job show {job.id[:12]} --document plan > plan.toml"
        )
    others = {name: one.plan for name, one in job.steps.items() if name not in gate.steps}
    if changed := [one.name for one in order.plan.steps if others.get(one.name, one) != one]:
        raise Usage(f"{listed(changed)} is not at this gate", hint="`job revise replace` changes approved steps")
    plan = replace(
        order.plan,
        goal=job.text,
        steps=tuple(one for one in order.plan.steps if one.name not in others),
        parts=tuple(one for one in order.plan.parts if one not in job.plan.parts),
        requirements=tuple(one for one in order.plan.requirements if one not in job.plan.requirements),
    )
    known = change.known_names(job) - set(gate.steps)
    if problems := check_plan(plan, change.profile_of(job), known) or change.problems_of(job, plan, free=gate.steps):
        raise PlanError(problems)
    gates.close(turn, gate)
    gates.withdraw_steps(turn, gate)
    job.lead.remarks.pop("plan", None)
    turn.log("", "a person edits the plan")
    gates.put_plan(turn, plan, gate.name)


def _more_refusal(job: Job) -> str | None:
    if job.state not in ("ready", "accepted", "failed") or job.is_planning:
        return f"the job is {job.state}" + ("" if job.ended else "; `job say` tells its lead what else to do")
    if job.settings.plan_only:
        return "the job only wrote a plan"
    if job.round >= ROUNDS_MAX or len(job.steps) >= STEPS_MAX:
        return f"a job has at most {ROUNDS_MAX} rounds and {STEPS_MAX} steps; start a new one with --after"
    return None


def _promote_refusal(job: Job) -> str | None:
    """Return why a job is none that began as one step, or without a lead."""
    if job.ended and (why := _more_refusal(job)):
        return why
    if job.is_planning or job.lead.errands or job.lead.gates:
        return "the job is being planned, or waits at a gate"
    if job.is_finishing:
        return "the job is finishing"
    if job.lead.is_led and (job.lead.versions.get("plan") or sum(not one.is_fix for one in job.steps.values()) > 1):
        return (
            f"the job has a plan and a lead already; `job {'revise more' if job.ended else 'say'}` gives it more to do"
        )
    return f"a job has at most {ROUNDS_MAX} rounds" if job.round >= ROUNDS_MAX else None


def _promote(turn: Turn, choice: Choice, words: str) -> None:
    """Begin a round beside the steps so far, whose planner then leads the job."""
    job = turn.job
    if choice != Choice():
        job.settings = replace(job.settings, lead=choice)
        job.lead.conversation = (
            job.lead.conversation if choice.agent == job.lead.conversation.choice.agent else Conversation()
        )
    _next_round(turn, words or f"Plan what this goal needs besides the steps so far: {job.text}")


def _next_round(turn: Turn, words: str) -> None:
    job, lead = turn.job, turn.job.lead
    lead.was_accepted = job.state == "accepted"
    graph.reopen(turn)
    job.round += 1
    job.is_planning = True
    lead.request, lead.spec_before, lead.turns, lead.remarks = words, lead.spec, 0, {}
    lead.errands, lead.gates, lead.said = [LeadTurn("spec" if lead.spec else "plan")], [], []
    turn.log("", f"round {job.round}: {words}")
