"""Gates: the inbox items at which a planned job waits, and what each answer does.

An item is bound to the digest of what it shows. When that changes, the item is withdrawn and a new one opens.
"""

from __future__ import annotations

import hashlib
from typing import Final

import msgspec
from msgspec.structs import replace

from node.jobs.lead import change, documents, rights, versions
from node.jobs.plan.plan import Plan
from node.jobs.state.actions import Ask
from node.jobs.state.job import Job
from node.jobs.state.lead import Gate, LeadTurn
from node.jobs.steps import documents as documents_step
from node.jobs.steps import graph
from node.jobs.steps.turn import Turn, listed

_OPTIONS: Final = {"question": ("skip",), "problem": ("retry", "cancel"), "proposal": ("approve", "reject")}


def digest_of(job: Job, gate: Gate) -> str:
    """Hash all that a yes at a gate agrees to."""
    texts = {"spec": job.lead.spec, "brainstorm": job.lead.brainstorm, "plan": job.base_failure}
    document = texts.get(gate.kind, "")
    content = (job.id, job.round, gate.kind, gate.name, change.plan_at(job, gate), gate.decisions, gate.text, document)
    return hashlib.sha256(msgspec.json.encode(content, order="deterministic")).hexdigest()[:32]


def show(turn: Turn, gate: Gate) -> None:
    """Put a gate into the inbox, unless its item is up to date."""
    job, digest = turn.job, digest_of(turn.job, gate)
    if gate.action and gate.digest == digest:
        return
    turn.cancel(gate.action)
    if gate.digest != digest:
        key = f"{gate.kind} {gate.name}" if gate.kind == "part" else gate.kind
        gate.digest, gate.since, gate.version = digest, turn.now, job.lead.versions.get(key, 0) + 1
        job.lead.versions[key] = gate.version
        versions.keep(job, gate)
    gate.action = turn.new_id("", "gate")
    kind = gate.kind if gate.kind in ("proposal", "question", "problem") else "gate"
    options = _OPTIONS.get(gate.kind) or (
        "approve",
        *documents.red_start_choices(job, gate),
        "changes",
        *(verb for verb in ("back", "rethink") if may_go_back(job, gate, verb)),
        "reject",
    )
    ask = Ask(
        id=gate.action,
        kind=kind,
        step="",
        title=documents.title_of(job, gate),
        text=documents.text_of(job, gate),
        options=options,
    )
    turn.emit(ask, is_lead=True)


def close(turn: Turn, gate: Gate) -> None:
    """Take a gate away, with its item."""
    turn.cancel(gate.action)
    turn.job.lead.gates = [one for one in turn.job.lead.gates if one is not gate]


def put_plan(turn: Turn, plan: Plan, part: str = "") -> Gate:
    """Add the steps of a plan that has been checked, to be shown but not started, and the gate for them."""
    graph.set_plan(turn, change.with_steps(turn.job, plan.steps), is_approved=False)
    gate = Gate("part" if part else "plan", part, replace(plan, steps=()), steps=tuple(one.name for one in plan.steps))
    turn.job.lead.gates.append(gate)
    return gate


def pass_if_agreed(turn: Turn, gate: Gate, *, is_persons: bool = False) -> None:
    """Open the gate of a plan without asking, if ``--yes`` covers it or it is one small step."""
    job, plan = turn.job, change.plan_at(turn.job, gate)
    grants = rights.grants_of(job, plan)
    if job.settings.design == "full":
        return
    is_small = len(job.steps) == 1 and not plan.parts and plan.steps[0].size == "S" and not gate.name
    if job.settings.yes and (is_persons or not any(grant.is_grave for grant in grants)):
        approve(turn, gate, "approved in advance by --yes")
    elif job.settings.yes:
        turn.log("", "--yes does not cover a plan that opens protected paths")
    elif is_small and not (is_persons or grants or job.lead.outside or job.lead.versions.get("plan") or job.round > 1):
        approve(turn, gate, "one small step, so it starts without a gate")


def approve(turn: Turn, gate: Gate, how: str = "") -> None:
    """Go on behind the gate of a document or a plan; ``how`` says why, unless a person has seen and approved it."""
    job, plan = turn.job, change.plan_at(turn.job, gate)
    close(turn, gate)
    turn.log("", f"{_named(gate)}: {how or 'approved by a person'}")
    if gate.kind in ("brainstorm", "spec"):
        job.lead.errands.append(LeadTurn("spec" if gate.kind == "brainstorm" else "plan"))
        return
    job.plan = change.with_statements(job.plan, plan)
    job.profile = change.profile_of(job, plan)
    job.budget_usd = job.budget_usd or plan.budget_usd
    names = tuple(one.name for one in plan.steps)
    graph.approve(turn, names)
    graph.note_approval(job, () if how else plan.steps)
    withdraw_steps(turn, gate)
    if not gate.name:
        job.lead.may_add_files |= documents.lets_lead_add(job) and (not how or job.settings.yes)
        documents_step.add(turn, min((one.stage for one in plan.steps), default=1))
    else:
        others = (one for one in job.plan.parts if one.name != gate.name)
        heirs = (
            replace(one, after=tuple(name for old in one.after for name in (names if old == gate.name else (old,))))
            for one in others
        )
        job.plan = replace(job.plan, parts=tuple(heirs))


def reject(turn: Turn, gate: Gate, words: str = "") -> None:
    """Give up what a gate stands before: its part, its round, or the whole job."""
    job = turn.job
    reason = (
        f"{_named(gate)} was rejected"
        if gate.kind != "problem"
        else f"planning{f' the part {gate.name}' if gate.name else ''} was given up"
    )
    reason += f": {words}" if words else ""
    close(turn, gate)
    if not gate.name and job.round == 1:
        job.plan = change.with_statements(job.plan, gate.plan)
        graph.end_job(turn, "cancelled", reason)
        return
    withdraw_steps(turn, gate)
    turn.log("", reason)
    if not gate.name:
        job.lead.request, job.lead.spec = "", job.lead.spec_before
        if job.lead.was_accepted:
            job.is_planning = False
            graph.end_job(turn, "accepted", reason)
        return
    gone = {gate.name}
    while later := {one.name for one in job.plan.parts if one.name not in gone and not gone.isdisjoint(one.after)}:
        gone |= later
        turn.log("", f"not planned either: {listed(sorted(later))}")
    job.plan = replace(job.plan, parts=tuple(one for one in job.plan.parts if one.name not in gone))


def send_back(turn: Turn, gate: Gate, words: str) -> None:
    """Have what stands at a gate written again, or a failed turn tried again, with a person's words."""
    job, plan = turn.job, change.plan_at(turn.job, gate)
    close(turn, gate)
    turn.log("", f"a person asks for changes: {words}" if words else "a person asks for another try")
    if gate.errand is not None:
        last = gate.errand
        job.lead.errands.append(
            LeadTurn(
                last.kind, last.part, "\n\n".join(filter(None, (last.words, words)))[-16_000:], previous=last.previous
            )
        )
        return
    assert gate.kind in ("brainstorm", "spec", "plan", "part")
    withdraw_steps(turn, gate)
    job.lead.remarks.pop(gate.kind, None)
    job.lead.errands.append(LeadTurn(gate.kind, gate.name, words, previous=plan if plan.steps or plan.parts else None))


def may_go_back(job: Job, gate: Gate, verb: str) -> bool:
    """Tell whether ``back`` or ``rethink`` leads anywhere from a gate."""
    if gate.kind not in ("brainstorm", "spec", "plan") or not job.lead.spec + job.lead.brainstorm:
        return False
    if verb == "back" and gate.kind == "plan":
        return bool(job.lead.spec)
    return job.round == 1 and (verb == "rethink" or (gate.kind == "spec" and bool(job.lead.brainstorm)))


def go_back(turn: Turn, gate: Gate, verb: str, words: str) -> None:
    """Return to the gate before, or begin the design anew."""
    lead = turn.job.lead
    close(turn, gate)
    withdraw_steps(turn, gate)
    turn.log(
        "",
        f"a person {'goes back a gate' if verb == 'back' else 'asks to rethink the goal'}"
        f"{f': {words}' if words else ''}",
    )
    if verb == "rethink":
        lead.drafts, lead.author, lead.brainstorm, lead.spec, lead.remarks = [], None, "", "", {}
        lead.errands.append(LeadTurn("draft", words=words))
        return
    earlier = Gate("spec" if gate.kind == "plan" else "brainstorm")
    lead.remarks.pop(gate.kind, None)
    lead.gates.append(earlier)
    if words:
        send_back(turn, earlier, words)


def withdraw_steps(turn: Turn, gate: Gate) -> None:
    """Remove the steps that wait at the gate of a plan."""
    job = turn.job
    names = [name for name in gate.steps if name in job.steps and not job.steps[name].is_approved]
    if names:
        graph.set_plan(turn, change.with_steps(job, (), names), is_approved=False)


def _named(gate: Gate) -> str:
    return {"spec": "the specification", "brainstorm": "the approach", "part": f"the part {gate.name}"}.get(
        gate.kind, "the plan"
    )
