"""Handlers of the operations on projects, diffs and output that only the HTTP interface shows."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Mapping
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

import trio

from hive.redaction.redact import redact
from mesh.base.errors import Refused, Usage
from mesh.base.names import base32
from node.api.learning import NodeParts
from node.api.terminals.worktrees import checkouts_folder
from node.checkouts.diff import DIFF_OPTIONS, DIFF_S, cut_diff, read_diff
from node.checkouts.private_repository import CheckoutGit
from node.checkouts.status import READ_BYTES_MAX
from node.checkouts.task_tree import TaskTree, find_checkout
from node.control.call import Call
from node.control.server import VerbHandler
from node.sessions.transcripts.workspace import read_place
from node.tasks.git.command import Git

PROJECTS_MAX = 100
"""Folders that are looked at for ``projects``, the most recently used."""


@dataclass(frozen=True, slots=True)
class WorkViews:
    """Describes the work of sessions and tasks; no path comes from the caller.

    Attributes:
        verbs: The handlers of the other operations, which check what the caller may read.
    """

    node: NodeParts
    verbs: Mapping[str, VerbHandler]
    git: CheckoutGit

    @classmethod
    def of(cls, node: NodeParts, verbs: Mapping[str, VerbHandler]) -> WorkViews:
        """Make the handlers."""
        return cls(node, verbs, CheckoutGit(checkouts_folder(node), os.environ, DIFF_S, allocation_bytes_max=READ_BYTES_MAX))

    async def _run(self, call: Call, verb: str, **args: object) -> Any:
        call.verb, call.args = verb, args
        return await self.verbs[verb](call)

    async def projects(self, call: Call) -> object:
        """List the repositories in which this machine's sessions work, or from which it sent tasks."""
        used = [(state.body.last_active_ms, state.cwd) for state in self.node.watcher.listed()]
        used += [(task.created_ms, os.fsdecode(task.origin)) for task in self.node.runs.tasks(all_=True) if task.origin]
        folders = list(dict.fromkeys(folder for _, folder in sorted(used, reverse=True) if folder))[:PROJECTS_MAX]

        def rows() -> list[dict[str, object]]:
            trees = (find_checkout(str(self.node.home.tasks_dir), folder) for folder in folders)
            places = [read_place(top) for top in dict.fromkeys(tree.top for tree in trees if tree and not isinstance(tree, TaskTree))]
            return [
                {"key": hashlib.sha256(os.fsencode(place.top)).hexdigest()[:16], "project": place.project, "folder": place.top, "branch": place.branch}
                for place in places if place.present and place.project and call.may_read(place.project)
            ]  # fmt: skip

        return await trio.to_thread.run_sync(rows)

    async def wait_output(self, call: Call) -> object:
        """Wait up to ``wait_s`` until a task has output from ``since`` on or has ended; returns the task."""
        since, wait_s = call.integer("since", low=0, high=1 << 62), call.integer("wait_s", low=0, high=60)
        task = await self._run(call, "task", task=call.text("task", bytes_max=128))
        runs = self.node.runs
        with trio.move_on_after(wait_s):
            async with aclosing(runs.follow(runs.task(task["task"]).key, since)) as pieces:  # type: ignore[type-var]
                await anext(pieces, None)
        return await self._run(call, "task", task=task["task"])

    async def task_diff(self, call: Call) -> object:
        """Return the changes of a task, or of a terminal with a tree of its own, as text."""
        found = await self._run(call, "diff", task=call.text("task", bytes_max=128))
        if not found["from"] or not found["to"]:
            return cut_diff(b"")
        git = Git(os.environ, time_limit_s=DIFF_S, trusted_home=False)
        words = ["diff-tree", "-p", "-M", *DIFF_OPTIONS, found["from"], found["to"]]
        return cut_diff(await git.run(words, env={"GIT_DIR": found["repository"]}, config={"core.quotePath": "false"}))

    async def session_diff(self, call: Call) -> object:
        """Return the uncommitted changes in the work tree of a session, without secrets."""
        row = (await self._run(call, "session.show", session=call.text("session", bytes_max=128)))["state"]
        if row is None or "shared_by" in row:
            raise Usage("no session of yours with this id is listed", hint="see hivemesh fleet")
        if row["task"] or any(one["do"] == "diff" for one in row["actions"]):
            call.args = {"task": row["task"] or row["terminal"]}
            return await self.task_diff(call)
        if row["node"] != base32(self.node.replica.me.node):
            raise Refused(f"this work tree is on {row['name']}", reason="local_only", hint="open the page there")
        return await self.diff_here(row["agent"], row["session"])

    async def diff_here(self, agent: str, session: str) -> dict[str, object]:
        """Read the changes of a session of this machine.

        Raises:
            Usage: It works in no repository.
            Refused, OurFault: Git cannot read it.
        """
        folder = next((state.cwd for state in self.node.watcher.listed() if (state.body.agent, state.body.session) == (agent, session)), "")
        tree = await trio.to_thread.run_sync(find_checkout, str(self.node.home.tasks_dir), folder) if folder else None
        if tree is None:
            raise Usage("this session works in no git repository")
        found = await read_diff(self.git, tree)
        return found | {"diff": await trio.to_thread.run_sync(redact, str(found["diff"]))}
