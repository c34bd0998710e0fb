"""Handlers of ``job diff``, ``job accept`` and ``job apply``, on the machine that has the job's repository."""

from __future__ import annotations

import os
import re
from contextlib import nullcontext
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import Refused, Usage
from mesh.base.printable import one_line
from node.base.features import Node
from node.base.operations.call import Call
from node.base.operations.server import OperationHandler
from node.jobs.branch.accept import accept, apply, relocated
from node.jobs.branch.base import as_text
from node.jobs.branch.branch import CUT_OFF, JobBranch, discarded_copy
from node.jobs.engine import check_order
from node.jobs.fleet_jobs import FleetJobs
from node.jobs.lead.documents import cautions_of
from node.jobs.service.check_claims import check_delivery
from node.jobs.state.events import Order
from node.jobs.state.job import Job
from node.jobs.steps.turn import brief
from node.sessions.feature import WATCHER
from node.tasks.apply.plan import MergePlan
from node.tasks.feature import TASKS
from node.tasks.result_handlers import EditGate

TITLE_CHARS_MAX = 60
"""Characters of a job's text in the first line of its merge commit."""


def result_handlers(node: Node, jobs: FleetJobs) -> dict[str, OperationHandler]:
    """Return the handlers by the name of their operation."""
    return {
        "job.diff": partial(_diff, jobs),
        "job.accept": partial(_accept, node, jobs),
        "job.apply": partial(_apply, node, jobs),
    }


def _cwd(call: Call) -> Path | None:
    text = call.optional_text("cwd", bytes_max=8192)
    if text is not None and (not text.startswith("/") or "\0" in text):
        raise Usage("cwd must be an absolute path")
    return None if text is None else Path(text)


async def _load(jobs: FleetJobs, call: Call) -> tuple[Job, JobBranch]:
    found = await jobs.local(jobs.id_here(call))
    if found.job.state == "discarded":
        copy = await discarded_copy(jobs.here.ports.context.undo_dir, found.id)
        way = (
            f"to bring its work back: hivemesh undo {copy.id}, then"
            if copy
            else "until git gc deletes it, its work is this commit:"
        )
        raise Refused(
            f"job {found.id[:12]} was discarded", reason="discarded", hint=f"{way} git show {found.job.line[:12]}"
        )
    job_branch = await relocated(JobBranch(jobs.here.ports.context, found.id, found.base), _cwd(call))
    await job_branch.check_work_is_there(found.job.line)
    return found.job, job_branch


async def _diff(jobs: FleetJobs, call: Call) -> object:
    """Return the merged change of a job, or the change of one step, merged or not."""
    job, job_branch = await _load(jobs, call)
    name, old, new = call.optional_text("step", bytes_max=256), job.base, job.line
    if name:
        if (step := job.steps.get(name)) is None:
            raise Usage(f"job {job.id[:12]} has no step {name[:40]!r}", hint=f"see hivemesh job show {job.id[:12]}")
        old, new = step.start or job.base, step.commit or step.start or job.base
    text = await job_branch.diff_text(old, new)
    is_cut = text.rstrip("\n").rpartition("\n")[2].startswith(CUT_OFF)
    return {
        "job": job.id,
        "step": name or None,
        "from": old,
        "to": new,
        "files": await job_branch.changes(old, new),
        "diff": text,
        "cut": is_cut,
    }


async def _accept(node: Node, jobs: FleetJobs, call: Call) -> object:
    """Merge a job into a branch, and then tell the job; one that is accepted already can go into a further branch."""
    into = call.optional_text("into", bytes_max=256)
    if into == "":
        raise Usage("--into needs the name of a branch")
    tip = call.optional_text("base", bytes_max=256)
    if tip is not None and not re.fullmatch("[0-9a-fA-F]{4,64}", tip):
        raise Usage("--base needs the id of a commit, or at least its first 4 characters")
    async with node.get(TASKS).results.lock:
        job, job_branch = await _load(jobs, call)
        jobs.check_repository(job.id)
        order = None if job.state == "accepted" else Order(verb="accept")
        if order is not None:
            check_order(job, order)
        title, check = (
            f"Merge job: {brief(one_line(job.text, 4 * TITLE_CHARS_MAX), TITLE_CHARS_MAX)}",
            partial(check_delivery, job, job_branch, call),
        )
        # Only the work of a job with a goal has passed the profile's check.
        async with jobs.here.ports.profiles.accepting(Path(job_branch.base.top)) if job.is_planned else nullcontext():
            done = await accept(
                job_branch,
                job.line,
                title,
                into=into or "",
                tip=(tip or "").lower(),
                yes_executes=call.flag("yes_executes"),
                check=check,
            )
            if order is not None:
                with trio.CancelScope(shield=True):
                    await jobs.order(job.id, order)
    return {
        "job": job.id,
        "state": "accepted",
        "branch": as_text(done.branch) or None,
        "commit": done.commit or None,
        "top": done.top or None,
        "files": [
            {"path": as_text(one.path), "change": "A" if one.before is None else "D" if one.after is None else "M"}
            for one in done.files
        ],
        "runs_later": list(map(as_text, done.runs_later)),
        "uncommitted": list(map(as_text, done.uncommitted)),
        "next": list(done.next),
        "cautions": cautions_of(job),
        **done.written.json(as_text),
    }


async def _apply(node: Node, jobs: FleetJobs, call: Call) -> object:
    """Put the steps that are merged so far into a work tree; an event lists the changes before a confirmation is asked
    for.
    """

    def shown(top: str, plan: MergePlan) -> dict[str, object]:
        return {"job": job.id, "state": job.state, "top": top, "tree": plan.after, **plan.json()}

    async def agree(top: str, plan: MergePlan) -> None:
        await call.event({"kind": "plan", **shown(top, plan)})
        if (
            plan.merged
            and plan.changes
            and not (call.flag("yes") or call.optional_text("seen", bytes_max=64) == plan.after)
        ):
            message = (
                "your work tree was changed since the job started; both sides' changes can be merged without a "
                "conflict."
            )
            raise Refused(message, reason="needs_yes", hint="add --yes to merge them")
        await check_delivery(job, job_branch, call, [os.fsdecode(change.path) for change in plan.changes])
        if call.agent is not None:  # Only its tool gets here, for a job that is ready.
            gate = EditGate(node.home.gate_dir, node.get(WATCHER), node.journal)
            await gate.check(call.agent, top, [os.fsdecode(change.path) for change in plan.changes])

    async with node.get(TASKS).results.lock:
        job, job_branch = await _load(jobs, call)
        jobs.check_repository(job.id)
        if job.line == job.base:
            raise Usage(
                f"job {job.id[:12]} has no merged changes to apply", hint=f"see hivemesh job show {job.id[:12]}"
            )
        top, plan, written = await apply(
            job_branch, job.line, _cwd(call), agree, yes_executes=call.flag("yes_executes")
        )
        return shown(top, plan) | written.json() | {"cautions": cautions_of(job)}
