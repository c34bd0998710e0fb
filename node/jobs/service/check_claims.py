"""Checks the work of a job against exclusive claims before it is merged."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from mesh.base.errors import Refused
from mesh.base.names import unbase32
from node.base.operations.call import Call
from node.jobs.branch.branch import JobBranch
from node.jobs.service.store import Origin
from node.jobs.state.actions import Merge
from node.jobs.state.job import Job
from node.tasks.state.start_conditions import ResultCheck


def _check(job: Job, job_branch: JobBranch, paths: Sequence[str], until_ms: int) -> ResultCheck:
    return ResultCheck(
        bytes.fromhex(job_branch.base.repository_id) or None,
        job_branch.base.project,
        paths,
        int(job.created * 1000),
        until_ms,
    )


async def check_step(job: Job, origin: Origin, job_branch: JobBranch, merge: Merge) -> None:
    """Check a step's result before it enters the job's branch, unless a person has overridden this check.

    Raises:
        Refused: It changes a path that another holds, or has held since this machine did.
    """
    step = next((job.steps[one.step] for one in job.train if one.state == "merging"), None)
    if (step is not None and {"verify", "merge"} & set(step.waived)) or not job_branch.context.brakes.has_claims():
        return
    paths = [str(one["path"]) for one in await job_branch.changes(merge.old, merge.new)]
    check = replace(
        _check(job, job_branch, paths, job_branch.context.now_ms()),
        submitter=unbase32(origin.caller),
        given_by=origin.given_by,
    )
    try:
        await job_branch.context.brakes.check_result(check)
    except Refused as refused:
        raise Refused(f"{refused.message}.", reason=refused.reason) from None


async def check_delivery(job: Job, job_branch: JobBranch, call: Call, paths: Sequence[str]) -> None:
    """Check the files that ``job accept`` or ``job apply`` is about to change.

    Raises:
        Refused: As for :func:`check_step`.
    """
    await job_branch.context.brakes.check_result(
        replace(_check(job, job_branch, paths, int(job.moved * 1000) or job_branch.context.now_ms()), call=call)
    )
