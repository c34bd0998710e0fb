"""The branch of a job: its merged steps, one commit each, under a ref in its repository's store. Nothing is
checked out.
"""

from __future__ import annotations

import logging
import os
import shlex
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import trio

from mesh.base.errors import MeshError, Refused
from node.base.git.repository import Repository
from node.jobs.branch.base import Base, as_text
from node.jobs.branch.control_run import Control, make_control
from node.jobs.branch.inspection import inspect_result, listed
from node.jobs.branch.refs import JobRefs
from node.jobs.branch.target import branch_tip
from node.jobs.plan.patterns import matches_any
from node.jobs.state.actions import Inspect, Merge, MoveLine, WriteFiles
from node.jobs.state.events import Done, Failed, Inspected, Merged
from node.tasks.apply.commits import is_ancestor
from node.tasks.apply.merge import line_count
from node.tasks.apply.objects import Entry, Objects, Signature, open_scratch
from node.tasks.apply.sent_secrets import SentSecrets
from node.tasks.state.context import TaskContext
from node.tasks.state.ref_store import STORES
from node.tasks.state.set_aside import keep_only_copies
from node.undo.loss import Loss
from node.undo.store import Copy, list_copies

DIFF_BYTES_MAX = 4 << 20
"""Size of the text of a diff; the rest is cut off, and a last line says so."""
CUT_OFF = "[cut off: "
DATED_S_MAX = 90 * 86_400
"""Time after a job's start up to which the date of a result is believed and becomes that of its merge."""
_DIFF = ("diff-tree", "-r", "-M", "--no-ext-diff", "--no-textconv")

_DISCARD = "hivemesh job discard "

_log = logging.getLogger(__name__)


class JobBranch:
    """All git of one job; it keeps no state of its own.

    Args:
        context: Shared dependencies of the task code.
        job: Id of the job.
        base: Its base.
    """

    def __init__(self, context: TaskContext, job: str, base: Base) -> None:
        self.context = context
        self.job = job
        self.base = base
        self.refs = JobRefs(context, Path(base.top), job)

    async def perform(self, action: Inspect | Merge | WriteFiles | MoveLine) -> Inspected | Merged | Done | Failed:
        """Carry out an action of the engine; repeating it gives the same result."""
        try:
            if isinstance(action, MoveLine):
                if await self.refs.move_branch(action.old, action.new, action.base):
                    return Done(id=action.id)
                return Failed(
                    id=action.id,
                    reason=(
                        f"{self.refs.prefix}line was moved or deleted by somebody else; "
                        f"git -C {shlex.quote(str((await self.refs.open()).git_dir))} update-ref "
                        f"{self.refs.prefix}line {action.old} restores it"
                    ),
                )
            async with self.open_objects() as objects:
                if isinstance(action, Merge):
                    return await self._merge(objects, action)
                if isinstance(action, WriteFiles):
                    return await self._write(objects, action)
                await self.refs.keep(action.new)
                found = await inspect_result(objects, action, self.base.commit)
                if found.red:
                    await self.refs.keep(found.red)
                return found
        except (MeshError, OSError) as fault:
            return Failed(id=action.id, reason=as_text(fault.message if isinstance(fault, MeshError) else str(fault)))

    async def diff_text(self, old: str, new: str, bytes_max: int = DIFF_BYTES_MAX) -> str:
        """Return the change between two commits as a unified diff; binary files are only named."""
        async with self.open_objects() as objects:
            try:
                patch = await objects.run(*_DIFF, "-p", old, new)
            except Refused as refused:
                if refused.reason != "limit":
                    raise
                patch = (
                    await objects.run(*_DIFF, "--stat", old, new)
                    + f"{CUT_OFF}the diff is too large, so only its files are listed]\n".encode()
                )
        if len(patch) > bytes_max:
            shown = patch[: max(0, bytes_max - 80)]
            shown = shown[: shown.rfind(b"\n") + 1]
            patch = shown + f"{CUT_OFF}{len(patch) - len(shown)} more bytes of this diff are not shown]\n".encode()
        return patch.decode("utf-8", "replace")

    async def changes(self, old: str, new: str) -> list[dict[str, object]]:
        """List the path and the added and deleted lines of each file that differs between two commits; None for those
        of a binary file.
        """
        async with self.open_objects() as objects:
            output = os.fsdecode(await objects.run("diff-tree", "-r", "-z", "--numstat", "--no-renames", old, new))
        rows = [row.split("\t", 2) for row in output.split("\0") if row]
        return [
            {"path": as_text(path), "insertions": line_count(added), "deletions": line_count(deleted)}
            for added, deleted, path in rows
        ]

    async def check_work_is_there(self, commit: str) -> None:
        """Raise ``Refused`` if a repository is in the job's place that has neither its refs nor its commits."""
        try:
            if await self.refs.own("base"):
                return
        except MeshError:  # No repository is there, which the next step says.
            return
        with suppress(MeshError):
            async with self.open_objects() as objects:
                await objects.run("cat-file", "-e", commit)
                return
        message = (
            f"the repository at {self.base.top} does not have the work of this job, which a backup of HiveMesh "
            "does not hold"
        )
        raise Refused(
            message,
            reason="no_repository",
            hint=f"bring back {self.context.folder.with_name(STORES)} and that repository, or run the job again",
        )

    async def commits(self, objects: Objects, end: str) -> tuple[str, ...]:
        """List the commits of the job's branch from its base up to ``end``."""
        later = await objects.run("rev-list", "--reverse", end, f"^{self.base.commit}")
        return self.base.commit, *later.decode().split()

    async def last_accepted(self, order: Sequence[str], tip: str) -> str:
        """Return the last of the job's :meth:`commits` that a branch at ``tip`` has accepted, or the base."""
        records = [
            (name.removeprefix("accepted/").partition("-")[0], commit)
            for name, commit in (await self.refs.own("accepted")).items()
        ]
        for one in reversed(order):
            for end, commit in records:
                if end == one and await is_ancestor(self.context.own_git, Path(self.base.top), commit, tip):
                    return one
        return order[0]

    async def load_secrets(self, repository: Repository, objects: Objects, scratch: Path) -> SentSecrets:
        """Collect the private files that the job's steps have had, also before its updates."""
        snapshots = {self.base.commit: self.base.head}
        for name in await self.refs.own("rebased"):
            since, _, head = name.rpartition("/")[2].partition("-")
            if head:
                snapshots[since] = head
        secrets = SentSecrets(self.context, repository, objects, scratch)
        await secrets.add_trees(snapshots)
        return secrets

    async def moved(self) -> bool:
        """Return whether the base branch has left the commit at which the job started; False if that cannot be read."""
        git, base = self.context.own_git, self.base
        try:
            return bool(base.branch) and await branch_tip(git, Path(base.top), base.branch) != base.head
        except MeshError:
            return False

    async def remove(self, tasks: Iterable[str] = (), *, before: str = "") -> Copy | None:
        """Delete the refs of the job and its tasks, so that ``git gc`` frees its objects; a repository that is gone is
        no error.

        Args:
            tasks: Ids of its tasks.
            before: What deletes work that no branch has accepted; it is set aside first, and if that fails the refs
                stay.
        """
        try:
            refs, copy = await self.refs.all(tasks), None
            if before and set(refs.values()) - {self.base.commit}:
                loss = Loss(work_tree=str((await self.refs.open()).git_dir.parent), refs=refs)
                copy = await keep_only_copies(self.context.undo_dir, loss, before)
            await self.refs.change(f"delete {ref}" for ref in refs)
        except MeshError as fault:
            _log.info("the refs of job %s were not deleted: %s", self.job, fault.message)
            return None
        return copy

    async def discard(self, tasks: Iterable[str] = ()) -> None:
        """Set the job's work aside and delete its refs; :func:`discarded_copy` finds it."""
        await self.remove(tasks, before=_DISCARD + self.job[:12])

    @asynccontextmanager
    async def open_objects(self) -> AsyncIterator[Objects]:
        """Open the objects of the repository.

        Raises:
            Refused: The repository is gone.
        """
        if not Path(self.base.objects).is_dir():  # noqa: ASYNC240
            raise Refused(f"the repository of that job is no longer at {self.base.top}", reason="no_repository")
        with suppress(Refused):  # Its work tree is gone, but another has the objects.
            await self.refs.lend()
        async with open_scratch(self.context) as scratch:
            yield Objects(self.context, scratch, Path(self.base.objects), sha256=len(self.base.commit) == 64)

    async def _write(self, objects: Objects, action: WriteFiles) -> Merged:
        onto = await objects.read_commit(action.onto)
        files = {
            path: Entry("100644", await objects.write_blob(text.encode("utf-8", "replace")))
            for path, text in action.files.items()
        }
        tree, signature = (
            await objects.with_files(onto.tree, files),
            Signature(self.base.user_name, self.base.user_email, max(self.base.at_s, onto.signature.at_s)),
        )
        commit = (
            action.onto
            if tree == onto.tree
            else await objects.write_commit(tree, [action.onto], "Add the documents", signature)
        )
        await self.refs.keep(commit)
        return Merged(id=action.id, commit=commit)

    async def _merge(self, objects: Objects, action: Merge) -> Merged:
        commits = {commit: await objects.read_commit(commit) for commit in {action.onto, action.old, action.new}}
        onto, new = commits[action.onto], commits[action.new]
        theirs = new.tree
        if action.only is not None:
            changes = await objects.changes(action.old, action.new)
            others = {
                one.path: one.before
                for one in changes
                if one.path in action.without or not matches_any(action.only, one.path)
            }
            theirs = await objects.with_files(theirs, others)
        tree, conflicts = await objects.merge(commits[action.old].tree, onto.tree, theirs)
        # The date depends on nothing but the action, and a worker's wrong clock stays out of the user's history.
        at_s = max(
            self.base.at_s,
            onto.signature.at_s,
            new.signature.at_s if new.signature.at_s < self.base.at_s + DATED_S_MAX else 0,
        )
        signature = Signature(self.base.user_name, self.base.user_email, at_s)
        parents = [action.new, action.onto] if action.keeps_commits else [action.onto]
        commit = (
            action.onto if tree == onto.tree else await objects.write_commit(tree, parents, action.message, signature)
        )
        if commit == action.onto:
            return Merged(id=action.id, commit=commit, conflicts=listed(conflicts))
        found = Control() if conflicts else await make_control(objects, action, tree)
        control = (
            await objects.write_commit(
                found.tree, [action.onto], "The step with the checks and tests of the line", signature
            )
            if found.steering
            else ""
        )
        await self.refs.keep(commit, control or commit)
        return Merged(
            id=action.id,
            commit=commit,
            conflicts=listed(conflicts),
            steering=listed(found.steering),
            control=control,
            steered=found.commands,
        )


async def discarded_copy(undo_dir: Path, job: str) -> Copy | None:
    """Return the copy of a discarded job's work; None if it had none, or the copy has expired."""
    return next(
        (
            copy
            for copy in await trio.to_thread.run_sync(list_copies, str(undo_dir))
            if copy.what == _DISCARD + job[:12]
        ),
        None,
    )
