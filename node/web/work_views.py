"""Handlers of the operations on projects, diffs and output that only the HTTP interface shows."""

from __future__ import annotations

import os
from contextlib import aclosing, suppress
from dataclasses import dataclass

import trio

from mesh.base.errors import MeshError, Usage
from node.base import replies
from node.base.features import Node
from node.base.git.command import Git
from node.base.operations.call import Call
from node.sessions.feature import WATCHER
from node.tasks.feature import TASKS
from node.terminals.checkouts.diff import DIFF_OPTIONS, DIFF_S, cut_diff
from node.terminals.start.offer import project_key, recent_projects, recent_uses

DIFF_BYTES_MAX = 1 << 20
"""Bytes of the diff of a task that is shown; the rest is cut at the end of a line."""


@dataclass(frozen=True, slots=True)
class WorkViews:
    """Describes the work of sessions and tasks; no path comes from the caller.

    The other operations that it calls check what the caller may read.
    """

    node: Node

    async def _run(self, call: Call, operation: replies.Name[replies.Reply], **args: object) -> replies.Reply:
        call.operation, call.args = str(operation), args
        return await self.node.handler(operation)(call)

    async def projects(self, call: Call) -> object:
        """List the repositories in which this machine's sessions worked recently, or from which it sent tasks."""
        uses = recent_uses(self.node.get(WATCHER), self.node.get(TASKS))
        return [
            {"key": project_key(place), "project": place.project, "folder": place.top, "branch": place.branch}
            for place in await recent_projects(uses, str(self.node.home.tasks_dir))
            if call.may_read(place.project)
        ]

    async def wait_output(self, call: Call) -> object:
        """Wait up to ``wait_s`` until a task has output from ``since`` on or has ended; returns the task."""
        since, wait_s = call.integer("since", low=0, high=1 << 62), call.integer("wait_s", low=0, high=60)
        task = await self._run(call, replies.TASK, task=call.text("task", bytes_max=128))
        tasks = self.node.get(TASKS)
        with trio.move_on_after(wait_s):
            async with aclosing(tasks.follow(tasks.task(task["task"]).key, since)) as pieces:
                await anext(pieces, None)
        return await self._run(call, replies.TASK, task=task["task"])

    async def task_diff(self, call: Call) -> dict[str, object]:
        """Return the changes of a task, or of a terminal with a tree of its own, as text."""
        found = await self._run(call, "diff", task=call.text("task", bytes_max=128))
        if not found["from"] or not found["to"]:
            return {"diff": "", "cut": False, "notes": []}
        git = Git(os.environ, time_limit_s=DIFF_S, trusted_home=False)
        words = ["diff-tree", "-p", "-M", *DIFF_OPTIONS, found["from"], found["to"]]
        text, is_cut = cut_diff(
            await git.run(words, env={"GIT_DIR": found["repository"]}, config={"core.quotePath": "false"}),
            DIFF_BYTES_MAX,
        )
        return {"diff": text, "cut": is_cut, "notes": found["notes"] if found["earlier"] else []}

    async def session_diff(self, call: Call) -> object:
        """Return the commits and the uncommitted changes of a session, without secrets."""
        row = (await self._run(call, replies.SESSION_SHOW, session=call.text("session", bytes_max=128)))["state"]
        if row is None or "shared_by" in row:
            raise Usage("no session of yours with this id is listed", hint="see hivemesh fleet")
        if row["task"] or any(one["do"] == "diff" for one in row["actions"]):
            call.args = {"task": row["task"] or row["terminal"]}
            changes = await self.task_diff(call) | {"commits": []}
            if row["session"] and not row["task"]:
                with suppress(MeshError):  # The diff has their changes already; only their names would be missing.
                    listed = await self._run(call, "session.changes", session=row["session"])
                    changes["commits"] = [commit | {"diff": "", "cut": False} for commit in listed["commits"]]
            return changes
        return await self._run(call, "session.changes", session=row["session"] or row["terminal"])
