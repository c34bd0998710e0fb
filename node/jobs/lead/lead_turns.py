"""Turns of the planner, the lead and their helpers: the agent, its conversation, its prompt and its files."""

from __future__ import annotations

from typing import Final

from node.jobs.lead import final_review, prompts
from node.jobs.lead.change import with_steps, without_persons_fields
from node.jobs.lead.status import status_of
from node.jobs.plan.plan import Part
from node.jobs.plan.profile import Choice
from node.jobs.plan.render import to_toml
from node.jobs.state.actions import RunAgent
from node.jobs.state.events import Ended
from node.jobs.state.job import Job, Pending
from node.jobs.state.lead import Conversation, LeadTurn, Outside
from node.jobs.steps import budget, models, setups
from node.jobs.steps.prompts import VERDICT, report_again
from node.jobs.steps.turn import Turn, brief

TIMEOUT_S: Final = 30 * 60
CONTEXT_WARNING_PCT: Final = 90
OF_LEAD: Final = ("brainstorm", "spec", "plan", "lead")
"""Kinds of lead turn that belong to the one conversation of planner and lead."""
READERS: Final = ("read_spec", "read_plan", "read_result")
_ROLES: Final = {"draft": "brainstorm", "size": "helper", **dict.fromkeys(READERS, "reviewer")}
_REPORTS: Final = {
    "plan": (prompts.PLAN,),
    "part": (prompts.PLAN,),
    "lead": (prompts.DECISIONS, prompts.PLAN),
    **dict.fromkeys(READERS, (VERDICT,)),
}


def reports_of(lead_turn: LeadTurn) -> tuple[str, ...]:
    """Name the files that a lead turn's agent writes; the first is the one that it is asked for."""
    return _REPORTS.get(lead_turn.kind, (prompts.DOCUMENT,))


def part_of(job: Job, name: str) -> Part | None:
    """Find a part that has no approved plan yet."""
    return next((one for one in job.plan.parts if one.name == name), None)


def start(turn: Turn, lead_turn: LeadTurn) -> None:
    """Start a lead turn's agent with half of the free money, or with all if there is little."""
    job, lead = turn.job, turn.job.lead
    if lead.said and lead_turn.kind in OF_LEAD:
        lead_turn.words, lead.said = "\n\n".join(filter(None, (lead_turn.words, *lead.said))), []
        lead_turn.problems, lead_turn.task = (), ""
    continues = lead_turn.task or (_conversation(turn) if lead_turn.kind in OF_LEAD else "")
    role = _ROLES.get(lead_turn.kind, "lead")
    row, files, free = models.row_of(job, role), _files(job, lead_turn), budget.free_usd(job)
    choice = job.settings.lead if role == "lead" and job.settings.lead != Choice() else row.choice
    if lead_turn.kind in OF_LEAD and continues and lead.conversation.choice.agent != choice.agent:
        choice = lead.conversation.choice
    lead_turn.action, is_final = turn.new_id("", lead_turn.kind), lead_turn.kind == "read_result"
    author = job.steps[job.landings[-1].step].choice if is_final else lead.conversation.choice
    action = RunAgent(
        id=lead_turn.action,
        step="",
        role=role,
        commit=job.line,
        prompt=_again(lead_turn)
        if lead_turn.task
        else final_review.prompt_of(job)
        if is_final
        else (_prompt(job, lead_turn, list(files)),),
        choice=choice,
        fallback=row.fallback,
        unlike=author if lead_turn.kind in READERS else lead.author if lead_turn.kind == "draft" else None,
        placement=models.placement(job),
        continues=continues,
        read_only=True,
        files=files,
        letters=reports_of(lead_turn),
        budget_usd=None if free is None else int(max(free / 2, min(free, budget.USEFUL_USD)) * 1e4) / 1e4,
        timeout_s=TIMEOUT_S,
        is_begun=bool(lead_turn.task) or is_final,
        setups_of=setups.usable_by(job, None),
        may_run_code=is_final,
    )
    turn.emit(action, is_lead=True)


def remember(turn: Turn, lead_turn: LeadTurn, pending: Pending, ended: Ended) -> None:
    """Keep the conversation of a turn that ended well."""
    if lead_turn.kind not in OF_LEAD:
        return
    lead = turn.job.lead
    if (ended.context_pct or 0) >= CONTEXT_WARNING_PCT > (lead.conversation.context_pct or 0):
        turn.log("", f"the lead's context is {ended.context_pct}% full")
    lead.conversation = Conversation(
        ended.task or pending.task, pending.choice, ended.context_pct, ended.context_tokens
    )
    lead.is_led = True


def taint(turn: Turn, source: str) -> None:
    """Note that text from outside the repository has reached the lead, which from then on only proposes."""
    if source and turn.job.lead.outside is None:
        turn.job.lead.outside = Outside(brief(source, 200), turn.now)
        turn.log("", f"untrusted text read: {source}")


def _conversation(turn: Turn) -> str:
    """Return the task whose conversation goes on; empty for a fresh one."""
    lead, settings = turn.job.lead, turn.job.settings
    last = lead.conversation
    if last.task and (
        0 < settings.handoff_pct <= (last.context_pct or 0) or 0 < settings.handoff_tokens <= (last.context_tokens or 0)
    ):
        fill = [
            f"{number}{unit}"
            for number, unit in ((last.context_pct, "% full"), (last.context_tokens, " tokens"))
            if number
        ]
        turn.log("", f"a fresh lead takes over; the context of the last one: {', '.join(fill)}")
        lead.conversation = Conversation(choice=last.choice)
    return lead.conversation.task


def _again(lead_turn: LeadTurn) -> tuple[str, ...]:
    (text,) = report_again(reports_of(lead_turn)[0], lead_turn.problems)
    assert isinstance(text, str)
    if lead_turn.kind == "lead" and lead_turn.problems:
        return (f"{text} If you change the plan, write $HOME/{prompts.PLAN} again too.",)
    return (text,)


def _files(job: Job, lead_turn: LeadTurn) -> dict[str, str]:
    lead, kind = job.lead, lead_turn.kind
    files = {
        prompts.STATUS: status_of(job, (*lead_turn.steps, *lead_turn.noted))
        if kind in ("lead", "part") or (job.round > 1 and kind != "read_result")
        else "",
        prompts.SPEC: lead.spec if kind not in ("draft", "brainstorm") else "",
        prompts.BRAINSTORM: lead.brainstorm if kind in ("brainstorm", "spec") else "",
        prompts.PREVIOUS: to_toml(without_persons_fields(lead_turn.previous)) if lead_turn.previous else "",
    }
    if kind == "brainstorm":
        files |= {f"draft-{number}.md": text for number, text in enumerate(lead.drafts, 1)}
    if kind == "read_plan":
        files[prompts.PREVIOUS] = to_toml(with_steps(job, ()))
    return {name: text for name, text in files.items() if text}


def _prompt(job: Job, lead_turn: LeadTurn, files: list[str]) -> str:
    match lead_turn.kind:
        case "size":
            return prompts.size(job)
        case "draft":
            return prompts.draft(job, lead_turn.words)
        case "brainstorm":
            return prompts.brainstorm(job, lead_turn.words, files)
        case "spec":
            return prompts.spec(job, lead_turn.words, files, job.lead.remarks.get("spec", ()))
        case "read_spec" | "read_plan":
            return prompts.reader(job, prompts.SPEC if lead_turn.kind == "read_spec" else prompts.PREVIOUS)
        case "plan":
            return prompts.planner(job, lead_turn.words, files)
        case "part":
            part = part_of(job, lead_turn.part)
            assert part is not None
            return prompts.part_planner(job, part, lead_turn.words, files)
        case _:
            return prompts.lead(job, lead_turn.steps, lead_turn.noted, lead_turn.words)
