"""Handlers of ``diff`` and ``apply``."""

from __future__ import annotations

import os
from dataclasses import dataclass
from functools import partial
from itertools import product
from pathlib import Path

import trio

from mesh.base.errors import Refused, Usage
from mesh.base.names import base32
from mesh.base.printable import escaped_exactly
from node.base.journal.journal import Journal
from node.base.operations.call import Call
from node.base.operations.caller import RUN_IT_YOURSELF, CallingAgent
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import read_compiled
from node.sessions.callers import sessions_of
from node.sessions.watcher import Watcher
from node.tasks.apply.plan import check_plan
from node.tasks.service import Tasks
from node.tasks.state.start_conditions import ResultCheck
from node.tasks.state.task import Task

EARLIER_MAX = 100
"""Number of earlier tasks of a conversation that are named when a later one is applied first."""


@dataclass(frozen=True, slots=True)
class EditGate:
    """The gate for ``apply`` by an agent, which would else be a way around the rules for its edits."""

    gate_dir: str
    watcher: Watcher
    journal: Journal

    async def check(self, caller: CallingAgent, top: str, paths: list[str]) -> None:
        """Check each changed file as an edit by every session that the caller may be.

        Raises:
            Refused: The gate denies one of the edits, or asks about it.
        """
        sessions, compiled = sessions_of(self.watcher, caller), read_compiled(self.gate_dir)
        for (agent, session), tool, path in product(
            sessions or [("claude", ""), ("codex", "")], ("Edit", "Write"), paths
        ):
            given = {"file_path": os.path.join(top, path)}
            check = partial(
                check_call,
                self.gate_dir,
                compiled,
                agent=agent,
                session=session,
                cwd=top,
                tool=tool,
                tool_input=given,
                remember=False,
            )
            decision = await trio.to_thread.run_sync(check)
            if decision["verdict"] in ("deny", "ask"):
                fields = {
                    name: decision[name]
                    for name in ("decision", "project", "tool", "subject", "verdict", "source", "because")
                }
                self.journal.record("gate.decided", agent=agent if session else None, session=session or None, **fields)
                message = (
                    f"nothing was applied, because an agent may not change {escaped_exactly(path)} by itself. "
                    f"{decision['reason']}"
                )
                raise Refused(message, reason="gate", hint=RUN_IT_YOURSELF)


def _cwd(call: Call) -> Path | None:
    text = call.optional_text("cwd", bytes_max=8192)
    return None if text is None else Path(text)


async def show_change(tasks: Tasks, call: Call, task: Task) -> object:
    """Return the files that a task changed, and a repository that has its commits."""
    results = tasks.results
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


def _earlier(tasks: Tasks, task: Task) -> list[str]:
    """List the tasks that an agent's task continued and whose changes were not applied, the first one first."""
    found: list[str] = []
    while task.spec.agent is not None and task.spec.agent.continues is not None and len(found) < EARLIER_MAX:
        try:
            task = tasks.task(base32(task.spec.agent.continues))
        except Usage:
            break
        if task.result and task.result.tip and tasks.results.applied_in(task) is None:
            found.insert(0, task.text_id)
    return found


async def apply_change(tasks: Tasks, call: Call, task: Task, gate: EditGate | None = None) -> object:
    """Apply a task's changes, undo them or create a branch; an event lists the planned changes first, even if they are
    then refused.
    """
    results, cwd, undo = tasks.results, _cwd(call), call.flag("undo")
    branch = call.optional_text("branch", bytes_max=256)
    if undo and branch is not None:
        raise Usage("--undo works on the work tree, not on a branch", hint="to delete the branch: git branch -D NAME")
    async with results.lock:
        task = await results.load(task.key, cwd)
        earlier = [] if undo else _earlier(tasks, task)
        if branch is not None:
            commit = await results.branch(task, cwd, branch)
            repository = await results.find(task, cwd)
            command, later = (
                await results.cherry_pick_command(task, repository, branch),
                await results.find_run_later(task, repository),
            )
            made = {"task": task.text_id, "branch": branch, "commit": commit, "command": command}
            return made | {"runs_later": later, "earlier": earlier}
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
            if earlier:
                names = [one[:12] for one in earlier]
                first = "; ".join(f"hivemesh apply {name}" for name in names)
                others = f"{len(names)} others" if len(names) > 1 else "another one"
                raise Refused(
                    f"this task continued {others} whose changes are not applied here: {', '.join(names)}. "
                    "This task holds only its own changes.",
                    reason=refused.reason,
                    hint=f"first: {first}" + "; to apply only this one: add --yes" * (refused.reason == "needs_yes"),
                ) from None
            if refused.reason == "conflict" and task.result and task.result.ref:
                command = await results.cherry_pick_command(task, job.repository)
                raise Refused(
                    refused.message,
                    reason=refused.reason,
                    hint=f"to resolve the conflicts with git, in {job.repository.top}: {command}",
                ) from None
            raise
        paths = [os.fsdecode(change.path) for change in job.plan.changes]
        worked = (0, 0) if undo else (task.created_ms, task.ended_ms or task.created_ms)
        await tasks.context.brakes.check_result(
            ResultCheck(job.repository.repository_id, job.repository.project, paths, *worked, call)
        )
        if call.agent is not None:
            if gate is None:
                raise Refused("an agent cannot apply changes here", reason="gate", hint=RUN_IT_YOURSELF)
            await gate.check(call.agent, job.note.top, paths)
        written = await results.carry_out(job)
    # A work tree that is just as the task began has the earlier changes, however they got there.
    return shown | written.json() | {"undone": undo, "earlier": earlier if job.plan.merged else []}
