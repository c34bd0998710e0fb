"""Handlers of ``diff`` and ``apply``."""

from __future__ import annotations

from pathlib import Path

from mesh.base.errors import Refused, Usage
from mesh.base.names import base32
from node.control.call import Call
from node.tasks.api import Tasks
from node.tasks.apply.plan import check_plan
from node.tasks.state.task import Task

EARLIER_MAX = 100
"""Number of earlier tasks of a conversation that are named when a later one is applied first."""


def _cwd(call: Call) -> Path | None:
    text = call.optional_text("cwd", bytes_max=8192)
    return None if text is None else Path(text)


async def show_change(runs: Tasks, call: Call, task: Task) -> object:
    """Return the files that a task changed, and a repository that has its commits."""
    results = runs.results
    async with results.lock:
        task = await results.load(task.key, _cwd(call))
        files = await results.changes(task)
    assert task.result is not None
    return {
        "task": task.text_id,
        "repository": str(results.repository_of(task)),
        "from": task.spec.tree,
        "to": task.result.tip,
        "ref": task.result.ref or None,
        "files": files,
    }


def _earlier(runs: Tasks, task: Task) -> list[str]:
    """List the tasks that an agent's task continued and whose changes were not applied, the first one first."""
    found: list[str] = []
    while task.spec.agent is not None and task.spec.agent.continues is not None and len(found) < EARLIER_MAX:
        try:
            task = runs.task(base32(task.spec.agent.continues))
        except Usage:
            break
        if task.result and task.result.tip and runs.results.applied_in(task) is None:
            found.insert(0, task.text_id[:12])
    return found


async def apply_change(runs: Tasks, call: Call, task: Task) -> object:
    """Apply a task's changes, undo them or create a branch; an event lists the planned changes first, even if they are then refused."""
    results, cwd, undo = runs.results, _cwd(call), call.flag("undo")
    branch = call.optional_text("branch", bytes_max=256)
    if undo and branch is not None:
        raise Usage("--undo works on the work tree, not on a branch", hint="to delete the branch: git branch -D NAME")
    async with results.lock:
        task = await results.load(task.key, cwd)
        if branch is not None:
            commit = await results.branch(task, cwd, branch)
            repository = await results.find(task, cwd)
            command, later = await results.cherry_pick_command(task, repository, branch), await results.find_run_later(task, repository)
            return {"task": task.text_id, "branch": branch, "commit": commit, "command": command, "runs_later": later}
        job = await results.plan(task, cwd, undo=undo)
        shown = {"task": task.text_id, "top": job.note.top, "tree": job.plan.after, **job.plan.json()}
        await call.event({"kind": "plan", **shown})
        # A confirmation is valid only for the changes that were shown; if they differ by now, they are shown again.
        yes = call.flag("yes") or call.optional_text("seen", bytes_max=64) == job.plan.after
        try:
            check_plan(job.plan, task.text_id, undo=undo, yes=yes, yes_executes=call.flag("yes_executes"))
        except Refused as refused:
            if undo or refused.reason not in ("conflict", "needs_yes"):
                raise
            if earlier := _earlier(runs, task):
                first = "; ".join(f"hivemesh apply {one}" for one in earlier)
                message = f"this task continued {len(earlier)} others whose changes are not applied here." if len(earlier) > 1 else "this task continued another one whose changes are not applied here."
                raise Refused(message, reason=refused.reason, hint=f"first: {first}" + "; to apply only this one: add --yes" * (refused.reason == "needs_yes")) from None
            if refused.reason == "conflict" and task.result and task.result.ref:
                command = await results.cherry_pick_command(task, job.repository)
                raise Refused(refused.message, reason=refused.reason, hint=f"to resolve the conflicts with git, in {job.repository.top}: {command}") from None
            raise
        await results.carry_out(job)
    return shown | {"undone": undo}
