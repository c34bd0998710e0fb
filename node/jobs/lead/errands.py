"""Turns of the planner, the lead and their helpers: the agent, its conversation, its prompt and its files."""

from __future__ import annotations

from typing import Final

from node.jobs.lead import prompts
from node.jobs.lead.change import with_steps, without_persons_fields
from node.jobs.lead.status import status_of
from node.jobs.plan.plan import Part
from node.jobs.plan.profile import Choice
from node.jobs.plan.render import to_toml
from node.jobs.state.actions import RunAgent
from node.jobs.state.events import Ended
from node.jobs.state.job import Job, Pending
from node.jobs.state.lead import Conversation, Errand, Outside
from node.jobs.steps import budget, models
from node.jobs.steps.prompts import VERDICT, letter_again
from node.jobs.steps.turn import Turn, brief

TIMEOUT_S: Final = 30 * 60
CONTEXT_WARNING_PCT: Final = 90
OF_LEAD: Final = ("brainstorm", "spec", "plan", "lead")
"""Kinds of errand that are turns of the one conversation of planner and lead."""
READERS: Final = ("read_spec", "read_plan")
_LETTERS: Final = {"plan": (prompts.PLAN,), "part": (prompts.PLAN,), "lead": (prompts.DECISIONS, prompts.PLAN), **dict.fromkeys(READERS, (VERDICT,))}


def letters_of(errand: Errand) -> tuple[str, ...]:
    """Name the files that an errand's agent writes; the first is the one that it is asked for."""
    return _LETTERS.get(errand.kind, (prompts.DOCUMENT,))


def part_of(job: Job, name: str) -> Part | None:
    """Find a part that has no approved plan yet."""
    return next((one for one in job.plan.parts if one.name == name), None)


def start(turn: Turn, errand: Errand) -> None:
    """Start an errand's agent with half of the free money, or with all if there is little."""
    job, lead = turn.job, turn.job.lead
    if lead.said and errand.kind in OF_LEAD:
        errand.words, lead.said = "\n\n".join(filter(None, (errand.words, *lead.said))), []
        errand.problems, errand.task = (), ""
    continues = errand.task or (_conversation(turn) if errand.kind in OF_LEAD else "")
    role = "brainstorm" if errand.kind == "draft" else "reviewer" if errand.kind in READERS else "helper" if errand.kind == "size" else "lead"
    row, files, free = models.row_of(job, role), _files(job, errand), budget.free_usd(job)
    choice = job.settings.lead if role == "lead" and job.settings.lead != Choice() else row.choice
    if errand.kind in OF_LEAD and continues and lead.conversation.choice.agent != choice.agent:
        choice = lead.conversation.choice
    errand.action = turn.new_id("", errand.kind)
    action = RunAgent(
        id=errand.action,
        step="",
        role=role,
        commit=job.line,
        prompt=_again(errand) if errand.task else (_prompt(job, errand, list(files)),),
        choice=choice,
        fallback=row.fallback,
        unlike=lead.conversation.choice if errand.kind in READERS else lead.author if errand.kind == "draft" else None,
        placement=models.placement(job),
        continues=continues,
        read_only=True,
        files=files,
        letters=letters_of(errand),
        budget_usd=None if free is None else int(max(free / 2, min(free, budget.USEFUL_USD)) * 1e4) / 1e4,
        timeout_s=TIMEOUT_S,
        is_begun=bool(errand.task),
    )
    turn.emit(action, is_lead=True)


def remember(turn: Turn, errand: Errand, pending: Pending, ended: Ended) -> None:
    """Keep the conversation of a turn that ended well."""
    if errand.kind not in OF_LEAD:
        return
    lead = turn.job.lead
    if (ended.context_pct or 0) >= CONTEXT_WARNING_PCT > (lead.conversation.context_pct or 0):
        turn.log("", f"the lead's context is {ended.context_pct}% full")
    lead.conversation = Conversation(ended.task or pending.task, pending.choice, ended.context_pct, ended.context_tokens)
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
    if last.task and (0 < settings.handoff_pct <= (last.context_pct or 0) or 0 < settings.handoff_tokens <= (last.context_tokens or 0)):
        fill = [f"{number}{unit}" for number, unit in ((last.context_pct, "% full"), (last.context_tokens, " tokens")) if number]
        turn.log("", f"a fresh lead takes over; the context of the last one: {', '.join(fill)}")
        lead.conversation = Conversation(choice=last.choice)
    return lead.conversation.task


def _again(errand: Errand) -> tuple[str, ...]:
    (text,) = letter_again(letters_of(errand)[0], errand.problems)
    assert isinstance(text, str)
    if errand.kind == "lead" and errand.problems:
        return (f"{text} If you change the plan, write $HOME/{prompts.PLAN} again too.",)
    return (text,)


def _files(job: Job, errand: Errand) -> dict[str, str]:
    lead, kind = job.lead, errand.kind
    files = {
        prompts.STATUS: status_of(job, (*errand.steps, *errand.noted)) if kind in ("lead", "part") or job.round > 1 else "",
        prompts.SPEC: lead.spec if kind not in ("draft", "brainstorm") else "",
        prompts.BRAINSTORM: lead.brainstorm if kind in ("brainstorm", "spec") else "",
        prompts.PREVIOUS: to_toml(without_persons_fields(errand.previous)) if errand.previous else "",
    }
    if kind == "brainstorm":
        files |= {f"draft-{number}.md": text for number, text in enumerate(lead.drafts, 1)}
    if kind == "read_plan":
        files[prompts.PREVIOUS] = to_toml(with_steps(job, ()))
    return {name: text for name, text in files.items() if text}


def _prompt(job: Job, errand: Errand, files: list[str]) -> str:
    match errand.kind:
        case "size":
            return prompts.size(job)
        case "draft":
            return prompts.draft(job, errand.words)
        case "brainstorm":
            return prompts.brainstorm(job, errand.words, files)
        case "spec":
            return prompts.spec(job, errand.words, files, job.lead.remarks.get("spec", ()))
        case "read_spec" | "read_plan":
            return prompts.reader(job, prompts.SPEC if errand.kind == "read_spec" else prompts.PREVIOUS)
        case "plan":
            return prompts.planner(job, errand.words, files)
        case "part":
            part = part_of(job, errand.part)
            assert part is not None
            return prompts.part_planner(job, part, errand.words, files)
        case "lead":
            return prompts.lead(job, errand.steps, errand.noted, errand.words)
