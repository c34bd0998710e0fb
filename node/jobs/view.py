"""The JSON shape of a job, which every screen draws from."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import msgspec

from mesh.base.clock import rfc3339
from node.base import replies
from node.jobs import engine
from node.jobs.lead import cautions, lead
from node.jobs.state.job import STEP_ENDED, Job, Pending, Result, Step
from node.jobs.state.stack import Stack
from node.jobs.steps import budget, commands, full_check, update
from node.jobs.steps.turn import brief

_JOB_ACTIONS: Final = (
    ("approve", "Approve the plan", None),
    ("changes", "Ask for changes", "text"),
    ("reject", "Reject the plan", "confirm"),
    ("back", "Go back one gate", None),
    ("rethink", "Think again", "text"),
    ("say", "Tell the lead", "text"),
    ("ask", "Ask the lead", "text"),
    ("more", "Ask for more", "text"),
    ("promote", "Have a lead plan the rest", "confirm"),
    ("accept", "Accept", "confirm"),
    ("retry", "Retry the stopped steps", None),
    ("pause", "Pause", None),
    ("resume", "Resume", None),
    ("finish", "Finish with the steps that have begun", "confirm"),
    ("cancel", "Cancel", "confirm"),
    ("discard", "Discard", "confirm"),
)
_STEP_ACTIONS: Final = (
    ("say", "Tell its agent", "text"),
    ("retry", "Retry", None),
    ("override", "Accept as it is", "confirm"),
    ("pause", "Pause", None),
    ("resume", "Resume", None),
    ("refresh", "Merge the newest work into it", None),
    ("cancel", "Cancel", "confirm"),
)


def job_json(
    job: Job,
    *,
    node: str = "",
    name: str = "",
    inbox: Sequence[str] = (),
    left_s: int | None = None,
    lessons: Mapping[str, Sequence[str]] | None = None,
    stack: Stack | None = None,
    details: bool = True,
) -> replies.Job:
    """Describe a job.

    Args:
        job: The job.
        node: The id of its home machine.
        name: The name of that machine.
        inbox: The ids of its open items.
        left_s: The estimate of the time that it still needs.
        lessons: Ids of the lessons that each step was shown.
        stack: Its pull requests.
        details: False leaves the log and the steps' checks, findings, reports and actions empty.
    """
    running = {one.step: one for one in job.pending.values() if one.task and not one.is_dropped}
    actions = [one for one in _JOB_ACTIONS if job.is_planned or one[0] not in (*engine.LEAD_VERBS, "say")]
    return {
        "job": job.id,
        "node": node,
        "name": name,
        "project": job.project,
        "text": job.text,
        "title": job.plan.name or brief(job.text, 80),
        "planned": job.is_planned,
        "state": job.state,
        "reason": job.reason or None,
        "needs_person": engine.needs_person(job),
        "paused": job.is_paused,
        "round": job.round,
        "gate": None,
        "base": {"branch": job.branch or None, "commit": job.base},
        "line": job.line,
        "applied": job.applied == job.line,
        "update": _update_json(job),
        "checked": full_check.is_checked(job),
        "steps": [
            _step_json(job, step, (lessons or {}).get(key, ()), details) | {"running": _running_json(running.get(key))}
            for key, step in job.steps.items()
        ],
        "running": _running_json(running.get("")),
        "cautions": _caution_lines(job, stack) if details else [],
        "fix_answers": list(_fix_answers(stack)) if stack and details else [],
        "inbox": list(inbox),
        "handled": [],
        "untrusted": None,
        "left_s": None if job.ended else left_s,
        "budget_usd": job.budget_usd,
        "reserved_usd": round(budget.reserved_usd(job), 4),
        "lost_usd": job.lost_usd,
        "cost_usd": job.cost_usd,
        "tokens": job.tokens,
        "log": [{"at": rfc3339(int(one.at * 1000)), "step": one.step or None, "text": one.text} for one in job.log]
        if details
        else [],
        "actions": _actions(job, "", actions),
        **(lead.view(job) if job.is_planned else {}),
    }


def _caution_lines(job: Job, stack: Stack | None) -> list[str]:
    found = cautions.cautions_of(job, stack)
    if not job.ended:  # Its steps and checks are still to come.
        found = [one for one in found if one.kind not in ("unfinished", "unchecked")]
    return cautions.lines_of(job, found)


def _fix_answers(stack: Stack) -> Iterator[str]:
    for layer in stack.layers:
        for result in layer.results:
            outcome = "made a fix" if result.commit else "changed nothing"
            yield f"pull request #{layer.number}: the job {result.job[:12]} {outcome}"
            yield from (f"  > {line}" for line in result.answer.expandtabs(4).splitlines())


def _update_json(job: Job) -> replies.Update | None:
    if (step := update.last_of(job)) is None:
        return None
    return {"step": step.plan.name, "state": step.state, "files": update.agent_files(step)}


def _step_json(job: Job, step: Step, lessons: Sequence[str], details: bool) -> replies.Step:
    plan = step.plan
    return {
        "step": plan.name,
        "title": plan.title or brief(plan.prompt or plan.run, 80),
        "state": step.state,
        "stage": (step.todo[0].kind if step.todo else step.stage) or None,
        "paused": step.is_paused,
        "plan_stage": plan.stage,
        "brief": plan.prompt or plan.run if details else None,
        "done_when": list(plan.done_when) if details else [],
        "risk": plan.risk or None,
        "after": list(plan.after),
        "owns": None if plan.owns is None else list(plan.owns),
        "covers": list(plan.covers),
        "size": plan.size or None,
        "test": commands.test_mode(job, step),
        "replaces": plan.replaces or None,
        "task": step.tasks[-1] if step.tasks else None,
        "attempt": step.attempt,
        "node": step.node or None,
        "name": step.name or None,
        "agent": step.choice.agent or None,
        "model": step.choice.model or None,
        "effort": step.choice.effort or None,
        "checks": [_check_json(one) for one in step.results] if details else [],
        "flaky": any(one.is_flaky for one in step.results),
        "findings": msgspec.to_builtins(list(step.findings)) if details else [],
        "left_out": step.left_out or None,
        "message": step.message or None if details else None,
        "commit": step.merged or None,
        "lessons": list(lessons),
        "cost_usd": step.cost_usd,
        "tokens": step.tokens,
        "reason": step.reason or None,
        "actions": _actions(job, plan.name, _STEP_ACTIONS) if details else [],
    }


def _running_json(pending: Pending | None) -> replies.RunningTask | None:
    """Describe the task that runs now for a step, or for the job as a whole."""
    if pending is None:
        return None
    return {
        "what": pending.check.kind if pending.check else pending.stage,
        "task": pending.task,
        "name": pending.name or None,
        "agent": pending.choice.agent or None,
        "since": rfc3339(int(pending.since * 1000) or None),
    }


def _check_json(result: Result) -> replies.Check:
    return {
        "kind": result.kind,
        "text": result.text,
        "verdict": "pass" if result.passed else "fail",
        "flaky": result.is_flaky,
        "tolerated": result.is_tolerated,
        "attempt": result.attempt,
        "reasons": list(result.reasons),
        "took_ms": result.took_ms,
        "cost_usd": result.cost_usd,
        "task": result.task or None,
    }


def _actions(job: Job, step: str, actions: Sequence[tuple[str, str, str | None]]) -> list[replies.Action]:
    """Describe orders by the predicate that they obey. One that would succeed and change nothing is left out."""
    is_over = job.steps[step].state in STEP_ENDED if step else bool(job.ended)
    rows: list[replies.Action] = []
    for do, label, needs in actions:
        refused = engine.refusal(job, do, step)
        is_paused = job.steps[step].is_paused if step else job.is_paused
        is_idle = {
            "cancel": is_over,
            "discard": job.state == "discarded",
            "pause": is_paused,
            "finish": job.is_finishing,
        }.get(do, False)
        if refused is not None or not is_idle:
            rows.append({"do": do, "label": label, "needs": needs, "refused": refused})
    return rows
