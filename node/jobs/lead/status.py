"""The file ``status.json``: all that a lead needs to know about its job, so that it needs no memory."""

from __future__ import annotations

import json
from collections.abc import Collection
from typing import Final

from msgspec import to_builtins

from node.jobs.lead.rights import approved_patterns
from node.jobs.state.job import Job, Step
from node.jobs.steps import escalation

DETAILED_MAX: Final = 8
"""Steps on which the lead decides in one turn."""
_TEXT_CHARS: Final = 16_000
"""Characters that the other steps' briefs, and again their last words, may take together."""


def status_of(job: Job, detailed: Collection[str] = ()) -> str:
    """Write the file, with the failures and findings of the ``detailed`` steps.

    The words of any other step that has read outside text are left out, so that the lead keeps its rights.
    """
    plan, room = job.plan, min(1000, _TEXT_CHARS // max(1, len(job.steps)))
    status = {
        "goal": job.text[:4000],
        "round": job.round,
        "request_of_this_round": job.lead.request[:4000],
        "decided": plan.decided,
        "out_of_scope": plan.out_of_scope,
        "requirements": to_builtins(plan.requirements),
        "approved_files": approved_patterns(job),
        "you_may_add_files": job.lead.may_add_files,
        "budget_usd": job.budget_usd,
        "cost_usd": job.cost_usd,
        "you_only_propose": job.lead.outside is not None,
        "your_decisions_so_far": [f"{one.what}: {one.why}" for one in job.lead.handled[-20:]],
        "steps": [_step(one, room) | (_details(one) if name in detailed else {}) for name, one in job.steps.items()],
        "parts_without_a_plan": [
            {"id": one.name, "owns": one.owns, "needs": one.after, "covers": one.covers} for one in plan.parts
        ],
    }
    return json.dumps(status, indent=1 if len(job.steps) <= 50 else None, ensure_ascii=False)


def _step(step: Step, room: int) -> dict[str, object]:
    plan = step.plan
    state = "replaced" if step.is_replaced else "waits for you" if step.stage == "lead" else step.state
    row = {
        "id": plan.name,
        "title": plan.title,
        "state": state,
        "owns": plan.owns,
        "needs": plan.after,
        "covers": plan.covers,
        "test": plan.test,
    }
    texts = {"brief": (plan.prompt or plan.run)[:room], "last_words": "" if step.outside else step.message[:room]}
    return {key: value for key, value in (row | texts).items() if value}


def _details(step: Step) -> dict[str, object]:
    failure = step.failure
    return {
        "brief": (step.plan.prompt or step.plan.run)[:6000],
        "done_when": step.plan.done_when[:20],
        "last_words": step.message[-2000:],
        "attempts": [{"failed": one.reason, "changed": one.changed[:10]} for one in step.earlier],
        "failure": failure
        and {
            "kind": failure.kind,
            "reason": failure.reason,
            "source": failure.source,
            "output": failure.output[-4096:],
        },
        "findings": [
            {"weight": one.weight, "about": one.about, "file": one.file, "line": one.line, "text": one.text[:600]}
            for one in step.findings[:10]
        ],
        "you_may_retry": step.stage == "lead" and escalation.lead_may_retry(step),
    }
