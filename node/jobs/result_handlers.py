"""Handlers of ``job diff`` and ``job apply``, on the machine that has the job's repository."""

from __future__ import annotations

import os
from copy import deepcopy
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio
from msgspec.structs import replace

from mesh.base.errors import Refused, Usage
from node.base.features import Node
from node.base.operations.call import Call
from node.base.operations.questions import answers_of
from node.base.operations.server import OperationHandler
from node.jobs.branch.accept import apply, explaining_faults, relocated
from node.jobs.branch.branch import CUT_OFF, JobBranch, discarded_copy
from node.jobs.delivery.handlers import forge_settings
from node.jobs.fleet_jobs import FleetJobs
from node.jobs.lead.cautions import OF_HEADS, cautions_of, lines_of
from node.jobs.lead.rights import approved_build_files
from node.jobs.service.check_claims import check_delivery
from node.jobs.state.job import Job
from node.jobs.state.stack import Caution, open_links
from node.jobs.steps.turn import listed
from node.sessions.feature import WATCHER
from node.tasks.apply.plan import MergePlan, merge_question
from node.tasks.feature import TASKS
from node.tasks.result_handlers import EditGate


def result_handlers(node: Node, jobs: FleetJobs) -> dict[str, OperationHandler]:
    """Return the handlers by the name of their operation."""
    return {"job.diff": partial(_diff, node, jobs), "job.apply": partial(_apply, node, jobs)}


def cwd_of(call: Call) -> Path | None:
    """Return the folder in which a command was typed."""
    text = call.optional_text("cwd", bytes_max=8192)
    if text is not None and (not text.startswith("/") or "\0" in text):
        raise Usage("cwd must be an absolute path")
    return None if text is None else Path(text)


@dataclass(frozen=True, slots=True)
class JobResult:
    """The work of a job, as every command that takes it sees it.

    Attributes:
        job: With pull requests, its ``base`` and ``line`` are those of their heads.
        own_line: The end of the job's own branch.
    """

    job: Job
    job_branch: JobBranch
    own_line: str
    cautions: list[Caution]
    open_prs: list[str]

    @property
    def others(self) -> list[str]:
        """The commits that the job did not make."""
        return [one.text for one in self.cautions if one.kind == "others"]

    def json(self) -> dict[str, object]:
        """Return the fields that all replies about it have."""
        return {"cautions": lines_of(self.job, self.cautions), "open_prs": self.open_prs}


async def load_result(node: Node, jobs: FleetJobs, call: Call) -> JobResult:
    """Return the result of the job that a call names."""
    job, job_branch = await _load_job(jobs, call)
    origin = jobs.here.origin_of(job.id)
    stack = origin.stack if origin else None
    if stack is None or not any(one.pushed for one in stack.layers):
        return JobResult(job, job_branch, job.line, cautions_of(job), [])
    from node.jobs.delivery.heads import read_heads

    stack = deepcopy(stack)  # The stored one is the watcher's.
    with explaining_faults():
        line, base, trouble = await read_heads(job, job_branch, stack, forge_settings(node))
    cautions = cautions_of(job, stack)
    if trouble:
        cautions.append(Caution("stale", trouble))
    if stack.stuck and job.state != "accepted":
        cautions.append(Caution("stuck", stack.stuck))
    if base != job.base:
        job_branch = JobBranch(job_branch.context, job.id, replace(job_branch.base, commit=base, head=base))
    return JobResult(replace(job, base=base, line=line), job_branch, job.line, cautions, open_links(stack))


def check_others(result: JobResult, call: Call) -> None:
    """Refuse other people's commits, unless a person names the very result that has them."""
    short, commit = result.job.id[:12], result.job.line[:16]
    if result.others and (call.agent is not None or call.optional_text("others", bytes_max=64) != commit):
        raise Refused(
            f"its pull requests have commits that the job did not make: {listed(result.others, 10)}",
            reason="others",
            hint=f"read hivemesh job diff {short}; to take them, add --others {commit} to job accept or job apply",
        )


async def _load_job(jobs: FleetJobs, call: Call) -> tuple[Job, JobBranch]:
    job, base = await jobs.local(jobs.id_here(call))
    if job.state == "discarded":
        copy = await discarded_copy(jobs.here.ports.context.undo_dir, job.id)
        way = (
            f"to bring its work back: hivemesh undo {copy.id}, then"
            if copy
            else "until git gc deletes it, its work is this commit:"
        )
        raise Refused(f"job {job.id[:12]} was discarded", reason="discarded", hint=f"{way} git show {job.line[:12]}")
    job_branch = await relocated(JobBranch(jobs.here.ports.context, job.id, base), cwd_of(call))
    await job_branch.check_work_is_there(job.line)
    return job, job_branch


async def _diff(node: Node, jobs: FleetJobs, call: Call) -> object:
    """Return the merged change of a job, or the change of one step, merged or not."""
    cautions = []
    if name := call.optional_text("step", bytes_max=256):
        job, job_branch = await _load_job(jobs, call)
        if (step := job.steps.get(name)) is None:
            raise Usage(f"job {job.id[:12]} has no step {name[:40]!r}", hint=f"see hivemesh job show {job.id[:12]}")
        old, new = step.start or job.base, step.commit or step.start or job.base
        if step.update is not None:  # Only the resolution, as git shows it with --remerge-diff.
            old = step.update.commit
    else:
        result = await load_result(node, jobs, call)
        job, job_branch = result.job, result.job_branch
        old, new = job.base, job.line
        cautions = lines_of(job, [one for one in result.cautions if one.kind in OF_HEADS])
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
        "cautions": cautions,
    }


def agreed_files(jobs: FleetJobs, result: JobResult) -> list[str]:
    """List the files that need no ``--yes-executes``. Of an approval on another machine, that one's word is all; and
    none covers other people's commits.
    """
    return approved_build_files(result.job) if jobs.is_trusted(result.job.id) and not result.others else []


async def _apply(node: Node, jobs: FleetJobs, call: Call) -> object:
    """Put the steps that are merged so far into a work tree."""
    answers = answers_of(call, is_applying=True)
    answers.stop_at_no("nothing was changed")

    async def agree(top: str, plan: MergePlan) -> None:
        if plan.needs_yes and not call.flag("yes"):
            answers.confirm(merge_question(plan, "the job started"))
        await check_delivery(job, job_branch, call, [os.fsdecode(change.path) for change in plan.changes])
        if call.agent is not None:  # Only its tool gets here, for a job that is ready.
            gate = EditGate(node.home.gate_dir, node.get(WATCHER), node.journal)
            await gate.check(call.agent, top, [os.fsdecode(change.path) for change in plan.changes])

    async with node.get(TASKS).results.lock:
        result = await load_result(node, jobs, call)
        job, job_branch = result.job, result.job_branch
        jobs.check_repository(job.id)
        check_others(result, call)
        if job.line == job.base:
            raise Usage(
                f"job {job.id[:12]} has no merged changes to apply", hint=f"see hivemesh job show {job.id[:12]}"
            )
        agreed = () if call.agent else agreed_files(jobs, result)
        top, plan, written = await apply(job_branch, job.line, cwd_of(call), agree, agreed=agreed, answers=answers)
        if job.state == "ready" or not job.ended:
            with trio.CancelScope(shield=True):
                await jobs.note_applied(job.id, result.own_line)
        shown = {"job": job.id, "state": job.state, "top": top, "tree": plan.after, **plan.json()}
        return shown | written.json() | result.json()
