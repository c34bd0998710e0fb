"""Reads the state, the last message and the changes of a task or job in one shape, and applies the changes."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

from mesh.base.errors import Refused, Usage, write_fault
from node.base import replies
from node.base.agents.catalog import GATE
from node.base.features import Node
from node.base.messages.place import NO_FOLDER
from node.base.operations.call import Call, OnEvent
from node.base.replies import Name, Reply
from node.base.system.open_at import open_inner, overwrite_file
from node.coordination.tools.submissions import Submission
from node.tasks.feature import TASKS
from node.tasks.service import Tasks
from node.tasks.state.output_reader import Gap
from node.tasks.state.task import FINAL, Task, exit_code_of

DIFF_BYTES_MAX = 48 << 10
"""Bytes of a diff that a model gets; the rest is cut off."""
PATCH_BYTES_MAX = 16 << 20
"""Bytes of a diff that is read; a larger one is refused."""
OUTPUT_BYTES_MAX = 8 << 10
"""Bytes of a command's output that the tool ``run`` returns, the last ones; the others are counted."""
FILES_MAX = 200
"""Changed files that a reply names; further ones are counted."""
SUCCEEDED = ("done", "ready", "accepted")
_ENDED = (*FINAL, "ready", "accepted", "discarded")
_Json = dict[str, Any]


def has_ended(status: Mapping[str, object]) -> bool:
    """Return whether a status is the last one."""
    return status["state"] in _ENDED


@dataclass(frozen=True, slots=True)
class Results:
    """The methods take submissions whose caller was checked."""

    node: Node

    async def _run(
        self,
        operation: Name[Reply],
        one: Submission,
        by: Call | None = None,
        on_event: OnEvent | None = None,
        **args: object,
    ) -> Reply:
        agent, pid = (by.agent, by.caller.pid) if by else (None, 0)
        call = Call(str(operation), {one.kind: one.target, **args}, pid=pid, agent=agent, on_event=on_event)
        return await self.node.handler(operation)(call)

    async def status(self, one: Submission) -> _Json:
        """Describe it, with its agent's last message or the end of its command's output."""
        if not one.target:
            return {
                "id": one.id,
                "kind": one.kind,
                "state": "failed" if one.failure else "waiting",
                "reason": one.failure or f"it starts after {one.order and one.order.after}",
            }
        if one.kind == "job":
            return job_status(one, await self._run(replies.JOB_SHOW, one))
        tasks = self.node.get(TASKS)
        task = tasks.task(one.target)
        row, agent = tasks.json(task), task.spec.agent
        outcome = {} if agent else await command_outcome(tasks, task)
        return {
            "id": one.id,
            "kind": "task",
            "task": one.target,
            "state": task.state,
            "name": row["name"],
            "agent": row["agent"],
            "reason": row["detail"] or row["reason"],
            "needs_person": task.state == "asking" or row["asks"] is not None,
            "budget_usd": agent.budget_cents / 100 or None if agent else None,
            "cost_usd": row["cost_usd"],
            "changed": bool(task.result and task.result.tip),
            "applied_in": row["applied_in"],
            "message": row["message"],
            **outcome,
        }

    async def wait_end(self, one: Submission, on_status: Callable[[_Json], None] = lambda _: None) -> _Json:
        """Wait until it has ended; ``on_status`` gets the states of a job before."""
        if one.kind == "job":
            return job_status(
                one,
                await self._run(
                    replies.JOB_FOLLOW, one, None, lambda event: on_status(job_status(one, event["job"])), through=True
                ),
            )
        tasks = self.node.get(TASKS)
        key = tasks.task(one.target).key
        while (await tasks.wait_final(key)).has_moved:
            key = key.next_attempt
        return await self.status(one)

    async def commit(self, one: Submission) -> str:
        """Return the commit with its result; empty if it changed nothing, or the work tree has the changes already."""
        status = await self.status(one)
        if not status["changed"] or status.get("applied_in") or status["state"] == "accepted":
            return ""
        found = await self._run("job.diff" if one.kind == "job" else "diff", one)
        return str(found["to"])

    async def diff(self, one: Submission) -> _Json:
        """Return its changed files and the start of its diff."""
        found = await self._run("job.diff" if one.kind == "job" else "diff", one)
        whole = found["diff"].encode() if one.kind == "job" else await self._patch(found)
        is_cut = len(whole) > DIFF_BYTES_MAX or found.get("cut", False)
        return {
            "id": one.id,
            **_files(found["files"]),
            "diff": whole[:DIFF_BYTES_MAX].decode(errors="replace"),
            "cut": is_cut,
        }

    async def _patch(self, found: _Json, *options: str) -> bytes:
        words = [
            "diff-tree",
            "-r",
            "-p",
            "--no-ext-diff",
            "--no-textconv",
            "--no-color",
            *options,
            found["from"],
            found["to"],
            "--",
        ]
        return await self.node.get(TASKS).context.isolated_git.run(
            words, env={"GIT_DIR": found["repository"]}, stdout_bytes_max=PATCH_BYTES_MAX
        )

    async def apply(self, one: Submission, call: Call) -> _Json:
        """Merge its changes into the work tree that it started from, if the gate lets the agent edit each file."""
        if one.kind == "job" and (state := (await self.status(one))["state"]) != "ready":
            raise Refused(f"an agent applies only a job that has finished, and this one is {state}", reason="not_ready")
        hint = f"your user can apply it: hivemesh {'job ' * (one.kind == 'job')}apply {one.target[:12]}"
        if call.agent and call.agent.is_read_only:  # Neither the tools' server nor the node is in that sandbox.
            raise Refused("this session is read-only, so it changes no file", reason="read_only", hint=hint)
        try:
            found = await self._run("job.apply" if one.kind == "job" else "apply", one, call, yes=True)
        except Refused as refused:
            if refused.reason not in ("runs_later", "gate", "agent_caller", "others"):
                raise
            raise Refused(refused.message, reason=refused.reason, hint=hint) from None
        return {"id": one.id, "applied_in": found["top"], **_files(found["files"])}

    async def hand_over(self, one: Submission, task: Task) -> _Json:
        """Give a delegated agent the changes as a file, since the node never writes into a tree that a sandbox can
        change meanwhile.
        """
        found, name = await self._run("diff", one), f"{one.id[:12]}.patch"
        patch = await self._patch(found, "--binary")
        try:
            with self.node.get(TASKS).context.opened(task) as at, ExitStack() as stack:
                for folder in ("home", GATE):
                    stack.callback(os.close, at := open_inner(at, folder))
                with overwrite_file(at, name) as file:
                    file.write(patch)
        except OSError as error:
            raise write_fault("the changes", error, hint="check the disk") from None
        return {
            "id": one.id,
            "applied_in": None,
            **_files(found["files"]),
            "next": f'in a task you apply it yourself, at the top of your tree: git apply "$HOME/{GATE}/{name}"',
        }


def job_status(one: Submission, row: replies.Job) -> _Json:
    """Describe a job in the shape of a task, by its last step."""
    step = row["steps"][-1] if row["steps"] else {}
    return {
        "id": one.id,
        "kind": "job",
        "job": one.target,
        "state": row["state"],
        "name": step.get("name"),
        "agent": step.get("agent"),
        "reason": step.get("reason") or row["reason"],
        "needs_person": row["needs_person"],
        "budget_usd": row["budget_usd"],
        "cost_usd": row["cost_usd"],
        "changed": row["line"] != row["base"]["commit"],
        "checks": [{"command": check["text"], "verdict": check["verdict"]} for check in step.get("checks", ())][-8:],
        "message": step.get("message"),
    }


def _files(files: list[_Json]) -> _Json:
    return {"files": files[:FILES_MAX], **({"more_files": len(files) - FILES_MAX} if len(files) > FILES_MAX else {})}


def check_started(one: Submission) -> None:
    """Refuse the result of a submission that has no task."""
    if not one.target:
        raise Usage(f"that task has not started: {one.failure or 'it waits for another'}")


async def command_outcome(tasks: Tasks, task: Task) -> dict[str, object]:
    """Return the exit code of a command and the end of its output."""
    tail, total = b"", 0
    async for piece in tasks.follow(task.key, wait=False):
        if isinstance(piece, Gap):
            tail, total = b"", piece.end
        else:
            tail, total = (tail + piece.data)[-OUTPUT_BYTES_MAX:], piece.offset + len(piece.data)
    outcome: dict[str, object] = {"exit_code": tasks.json(task)["exit_code"], "output": tail.decode(errors="replace")}
    if task.reason == NO_FOLDER:
        outcome["exit_code"] = exit_code_of(task)
    if total > len(tail):
        outcome["cut"] = f"{total - len(tail)} earlier bytes: hivemesh logs {task.text_id[:12]}"
    return outcome
