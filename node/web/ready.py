"""Finished work that waits for a person: jobs to accept, and results of tasks and copies to apply.

Both screens count it together with the inbox.
"""

from __future__ import annotations

from dataclasses import dataclass

from mesh.base.clock import rfc3339
from mesh.base.names import base32
from node.base import replies
from node.base.agents.last_words import end_of
from node.base.features import Node
from node.base.operations.call import Call
from node.base.operations.task_command import command_title
from node.jobs.feature import JOBS
from node.limits.report.feature import REPORT
from node.sessions.feature import FLEET
from node.tasks.feature import TASKS
from node.terminals.feature import COPIES, TERMINALS
from node.terminals.orders import order_for

TITLE_CHARS_MAX = 200


@dataclass(frozen=True, slots=True)
class ReadyHandlers:
    """Handlers of ``ready``."""

    node: Node

    async def listed(self, call: Call) -> object:
        """List what is ready, the oldest first; a job of a machine that does not answer is left out.

        Results are those of the last day's tasks that succeeded; with ``all`` also every other one that is kept.
        """
        tasks = self.node.get(TASKS)
        if call.flag("all"):
            candidates = tasks.listed(with_kept=True)
        else:
            candidates = [task for task in tasks.listed() if task.state == "done" or tasks.results.output_waits(task)]
        await tasks.present_results.look(candidates)
        # Only the last attempt of a task can be applied.
        results = [
            _of_task(tasks.json(task), has_output=tasks.results.output_waits(task))
            for task in candidates
            if (tasks.results.waits(task) or tasks.results.output_waits(task))
            and task.key.attempt == tasks.task(task.text_id).key.attempt
        ]
        copies = await self.node.get(COPIES).waiting()
        sessions = self.node.get(FLEET).rows() if copies else []
        unfinished = {session["session"] for session in sessions if session.get("cut_short")}
        said = await self.node.get(REPORT).said_in([copy for _, copy in copies])
        for sender, copy in copies:
            changes = "Unfinished changes" if copy.session in unfinished else "Changes"
            place = {"node": base32(copy.node), "name": tasks.machine_name(copy.node), "project": copy.project}
            row = _row("copy", copy.id, place, f"{changes} in the copy of {copy.name}", rfc3339(copy.since_ms), None)
            results.append(row | {"is_run": False, "apply_on": sender.name, "said": said.get(copy.session) or None})
        return sorted([*results, *map(_of_job, await self._jobs())], key=lambda row: str(row["since"]))

    async def dismiss(self, call: Call) -> object:
        """Take a task's result off the list; it can still be applied."""
        for copy in self.node.get(TERMINALS).all():
            if copy.own_tree and copy.id == call.text("task", bytes_max=128):
                await self.node.get(COPIES).orders.send(copy.opener, order_for(copy.id, "dismiss"))
                return {"task": copy.id}
        tasks = self.node.get(TASKS)
        task = tasks.task(call.text("task", bytes_max=128))
        await tasks.results.dismiss(task)
        return {"task": task.text_id}

    async def _jobs(self) -> list[replies.Job]:
        if self.node.find(JOBS) is None and not any(one.is_in_fleet for one in self.node.replica.members()):
            return []  # There are none, so their code is not loaded.
        found = await self.node.handler(replies.JOB_LIST)(Call("job.list", {"state": "ready"}))
        # A push that waits for a yes is an item of the inbox, and the job cannot go on without it: it is one wait.
        return [
            job
            for job in found["jobs"]
            if not (job.get("applied") or job.get("stuck") or (job.get("deliver") == "pr" and job.get("inbox")))
        ]


def _of_task(task: replies.Task, *, has_output: bool) -> dict[str, object]:
    title = task["prompt"] or command_title(task["argv"])
    files = task["result"]["files_changed"] if task["result"] else 0
    row = _row("result", task["task"], task, title, task["ended_at"], files)
    left = task["left"]["paths"] if task["left"] and has_output else []
    row["said"] = end_of(task["message"] or "") or None
    return row | {"is_run": task["kind"] == "run", "left_bytes": sum(path["bytes"] for path in left) if left else None}


def _of_job(job: replies.Job) -> dict[str, object]:
    row = _row("job", job["job"], job, str(job.get("title") or job.get("text")), job.get("created"), None)
    return row | {"is_run": False, "open_prs": job.get("open_prs", []), "plan_only": job.get("plan_only", False)}


def _row(kind: str, id_: str, of: replies.Row, title: str, since: object, files: object) -> dict[str, object]:
    place = {name: of.get(name) for name in ("node", "name", "project")}
    return {"kind": kind, "id": id_, **place, "title": title[:TITLE_CHARS_MAX], "since": since, "files_changed": files}
