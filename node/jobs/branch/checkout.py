"""Brings the changes of a job's branch into a work tree, as ``apply`` does for a task.

Before the first file changes, the ref ``writing/TREE`` records the work tree as it was and as it will be. After a
crash the same command finishes that change first, so no file is merged twice and none is lost between a deletion
and the write under its new name.
"""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Sequence
from pathlib import Path

from mesh.base.crypto import content_id
from mesh.base.errors import Refused
from mesh.base.printable import escaped_exactly
from node.base.git.bare import make_bare
from node.base.git.repository import Repository
from node.jobs.branch.branch import JobBranch
from node.tasks.apply.change import TreeChange, Written, plan_change, write_change
from node.tasks.apply.merge import TreeMerge
from node.tasks.apply.objects import Entry, Objects, Signature, conflict_paths
from node.tasks.requester.received_objects import copy_missing


class Checkout:
    """One work tree of a job's repository.

    Args:
        job_branch: The job's branch.
        repository: The work tree.
        scratch: A private folder, which gets the snapshots of the work tree.
    """

    def __init__(self, job_branch: JobBranch, repository: Repository, scratch: Path) -> None:
        self._job_branch = job_branch
        self._repository = repository
        self._scratch = scratch
        self._back = scratch / "back"
        make_bare(self._back, sha256=repository.sha256, alternates=[repository.objects])
        self._objects = Objects(job_branch.context, scratch, self._back / "objects", sha256=repository.sha256)
        self._key = content_id(os.fsencode(repository.top), size=16).hex()
        self.merge = TreeMerge(job_branch.context.own_git, job_branch.context.isolated_git, self._back, repository)

    async def plan(self, since: str, end: str, order: Sequence[str]) -> TreeChange:
        """Plan the change.

        Args:
            since: The commit of the job's branch up to which the work tree's branch has it.
            end: The end of the job's branch.
            order: The commits of the job's branch, oldest first.
        """
        objects, refs = self._objects, self._job_branch.refs
        now = await self.merge.snapshot_tree()
        after, conflicts = await self._finish_interrupted(now)
        applied = set((await refs.own(f"applied/{self._key}")).values())
        # An earlier round that is in the work tree without a commit would conflict with its own continuation.
        starts = [
            (await objects.read_commit(commit)).tree
            for commit in (*[one for one in order[order.index(since) + 1 : -1] if one in applied][-1:], since)
        ]
        wanted = (await objects.read_commit(end)).tree
        for start in starts:
            if not conflicts:
                after, conflicts = await objects.merge(start, after, wanted)
        change = await plan_change(self.merge, self._repository, now, now if conflicts else after)
        found = tuple(map(os.fsencode, conflict_paths(conflicts))) or change.plan.conflicts
        return dataclasses.replace(
            change, plan=dataclasses.replace(change.plan, conflicts=found, merged=change.plan.before not in starts)
        )

    async def write(self, change: TreeChange, end: str, command: str) -> Written:
        """Carry out a planned change.

        Args:
            change: From :meth:`plan`.
            end: The end of the job's branch.
            command: The command that makes the change and continues it, without ``hivemesh``.

        Raises:
            Refused: A file was changed meanwhile and is left as it is, or an only copy cannot be set aside.
        """
        context, refs, writing = (
            self._job_branch.context,
            self._job_branch.refs,
            f"{self._job_branch.refs.prefix}writing/{self._key}",
        )
        if change.plan.changes:
            nobody = Signature("", "", self._job_branch.base.at_s)
            before = await self._objects.write_commit(
                change.plan.before, [self._job_branch.base.commit], "The work tree before the job's changes", nobody
            )
            after = await self._objects.write_commit(
                change.plan.after, [before], "The work tree with the job's changes", nobody
            )
            await copy_missing(
                context.isolated_git,
                context.own_git,
                self._back,
                self._repository.top,
                [after, "--not", self._job_branch.base.commit],
            )
            await refs.change([f"update {writing} {after}"])
        written = await write_change(change, self._scratch, context.undo_dir, command)
        if moved := written.stopped_at:
            message = (
                f"{escaped_exactly(os.fsdecode(moved))} was changed while the job's changes were being written and is "
                "left as it is; earlier files are done"
            )
            raise Refused(message, reason="moved", hint=f"to continue: hivemesh {command}")
        await refs.change([f"delete {writing}", f"update {refs.prefix}applied/{self._key}/{end} {end}"])
        return written

    async def differences(self, change: TreeChange, commit: str) -> list[str]:
        """List the files in which the work tree differs from a commit after a change."""
        return [one.path for one in await self._objects.changes(commit, change.plan.after)]

    async def _finish_interrupted(self, now: str) -> tuple[str, tuple[str, ...]]:
        """Return the present tree with the rest of a change that was interrupted, and the conflicts with it."""
        objects = self._objects
        for record in (await self._job_branch.refs.own(f"writing/{self._key}")).values():
            present, wanted = await objects.files(now), await objects.read_commit(record)
            done: dict[str, Entry | None] = {
                one.path: one.after
                for one in await objects.changes(f"{record}^", record)
                if present.get(one.path) == one.after
            }
            return await objects.merge(await objects.with_files(f"{record}^", done), now, wanted.tree)
        return now, ()
