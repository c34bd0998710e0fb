"""The step by which the engine commits the approved specification and plan to the folder ``jobs.docs_dir``."""

from __future__ import annotations

import re
from datetime import UTC, datetime

from msgspec.structs import replace

from node.jobs.plan.patterns import is_exact, is_in_tree, names
from node.jobs.plan.plan import StepPlan
from node.jobs.plan.render import to_toml
from node.jobs.state.actions import WriteFiles
from node.jobs.state.events import Failed, Merged
from node.jobs.state.job import Job, Obstacle, Step
from node.jobs.steps import escalation
from node.jobs.steps.turn import Turn, unused_name


def add(turn: Turn, stage: int) -> None:
    """Add the step behind the gate of a plan, if the job has a specification and a folder for it."""
    job, folder = turn.job, turn.job.settings.docs_dir
    if not folder or not job.lead.spec:
        return
    if not is_in_tree(folder) or not is_exact(folder):
        turn.log("", "the documents are not committed: jobs.docs_dir is no folder of the repository")
        return
    name = unused_name(job, "documents")
    plan = StepPlan(
        name,
        run="(no command: the node writes these files)",
        title="Add the approved specification and plan",
        owns=_paths(job),
        test="none",
        stage=stage,
    )
    job.lead.approved_spec = job.lead.spec
    job.steps[name] = Step(plan, is_documents=True, was_asked=True)


def write(turn: Turn, step: Step) -> None:
    """Have the approved documents written; the plan without its profile, whose variables may be private."""
    job = turn.job
    steps = tuple(one for one in job.plan.steps if one.name in job.steps and job.steps[one.name].is_approved)
    texts = ((job.lead.approved_spec or job.lead.spec) + "\n", to_toml(replace(job.plan, steps=steps, profile={})))
    turn.move(step, "running", "documents")
    turn.emit(
        WriteFiles(
            id=turn.new_id(step.plan.name, "documents"),
            onto=step.start,
            files=dict(zip(_paths(job), texts, strict=True)),
        )
    )
    step.began = step.began or turn.now


def on_written(turn: Turn, step: Step, event: Merged | Failed) -> None:
    """Pass the commit on, to be checked and merged like any result."""
    if isinstance(event, Failed):
        escalation.park(turn, step, Obstacle(f"The documents could not be written: {event.reason}"))
        return
    step.commit = step.report = event.commit
    turn.move(step, "checking", "inspect")


def _paths(job: Job) -> tuple[str, str]:
    words = "-".join(re.findall(r"[a-z0-9]+", job.text[:200].lower()))[:40].rstrip("-")
    stem = "-".join(filter(None, (f"{datetime.fromtimestamp(job.created, UTC):%Y-%m-%d}", words, job.id[:8])))
    path = "/".join((*names(job.settings.docs_dir), stem))
    return f"{path}-spec.md", f"{path}-plan.toml"
