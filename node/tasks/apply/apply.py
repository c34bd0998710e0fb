"""`hivemesh apply`: merges a task's changes into the work tree they came from, once, and can undo that.

Before the first file is changed, the present and the new tree are recorded in the file ``applied`` of the task's
directory. If the process dies in between, the same command continues: it merges the recorded change into the
present tree, and files that are done already merge without a conflict. The record also makes a second ``apply``
refuse, and ``--undo`` merges the reverse change. The index, staged changes and all refs stay as they are.

A follow-up takes the earlier tasks of its conversation along (:mod:`node.tasks.apply.chain`). Each of them gets a
record that names the follow-up, before that one's own record says that all is done.
"""

from __future__ import annotations

import dataclasses
import json
import os
import shlex
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.errors import MeshError, OurFault, Refused, Usage
from node.base.git.bare import add_alternate, read_alternates, update_alternates
from node.base.git.command import GitFailed, last_line
from node.base.git.join_files import join_files
from node.base.git.repository import Repository, are_clones, find_repository
from node.base.git.split_files import drop_whole_files
from node.base.messages.tasks import is_from_plain_folder
from node.base.system.disk import replace_file
from node.base.system.open_at import read_file
from node.base.system.remove import remove_parts
from node.tasks.apply.applied_files import APPLIED_FILES
from node.tasks.apply.chain import Chain, join, name_tasks, with_changes
from node.tasks.apply.change import FOLDER, TreeChange, Written, plan_change, write_change
from node.tasks.apply.ignored_at_home import save_endangered
from node.tasks.apply.merge import TreeMerge, list_changes
from node.tasks.apply.new_branch import build_commits, check_branch_name, create_branch, held_back, own_branch
from node.tasks.apply.plan import NAMED_MAX, MergePlan, runs_later
from node.tasks.requester.import_result import WAITS, find_renamed, folder_mark, import_result
from node.tasks.requester.resume import newest_task
from node.tasks.state.context import TaskContext, TaskLocks
from node.tasks.state.left_output import pattern_of
from node.tasks.state.ref_store import find_by_hand, locate_store, open_store
from node.tasks.state.result import DISMISSED, applied_ref_of
from node.tasks.state.task import REQUESTED, Key, Task
from node.undo.replaceable import check_replaceable

NOTE = "applied"
DISMISSED_VERSION = "dismissed-version"
"""As ``DISMISSED``, for a terminal, whose changes go on: it has the hash of those that no longer wait."""
_TAKEN = b"taken\n"
"""Content of ``DISMISSED`` if the person did not reject the changes: they are on a branch, or in the work tree."""
_ALONE = b"\n"
"""Its content for one task. That of a conversation's tasks is the id of the one with which they were dismissed."""
_UNDONE = "undone"
"""File with the id of the task whose ``apply`` had these changes and was undone."""
NOTE_BYTES_MAX = 256 * 1024
"""Size of the record of an applied result."""


@dataclass(frozen=True, slots=True)
class ApplyRecord:
    """Record of a change to a work tree.

    Attributes:
        top: Path of the work tree.
        before: Tree before the change.
        after: Tree after the change.
        state: ``applying``, ``applied`` or ``undoing``.
        earlier: Ids of the earlier tasks whose changes it has too.
        by: Id of the follow-up that has applied this task's changes with its own.
        marked: The first files that got conflict markers.
    """

    top: str
    before: str
    after: str
    state: str
    earlier: Sequence[str] = ()
    by: str = ""
    marked: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class ApplyJob:
    """A planned change to a work tree by a task's result.

    Attributes:
        note: Record that is written before the first file is changed.
    """

    task: Task
    change: TreeChange
    note: ApplyRecord
    chain: Chain

    @property
    def plan(self) -> MergePlan:
        """The planned changes."""
        return self.change.plan

    @property
    def repository(self) -> Repository:
        """The user's repository."""
        return self.change.repository


@dataclass(frozen=True, slots=True)
class NewBranch:
    """A branch with a task's result.

    Attributes:
        held: Files whose changes it lacks.
        warning: That of :func:`save_endangered`.
    """

    name: str
    commit: str
    held: list[str]
    warning: str
    chain: Chain


class Results:
    """Results of this machine's tasks: shows, applies and undoes them.

    Args:
        context: Shared dependencies of the task code.
    """

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        self.lock = trio.Lock()
        """Held while one result is shown or applied."""
        self.fetching = TaskLocks()
        """Held while files of a task are fetched, which may take too long for ``lock``."""
        self.observers: list[Callable[[], None]] = []
        """Called when a result was applied or undone."""

    async def load(self, key: Key, cwd: Path | None) -> Task:
        """Read a task with its result; a result that could not be imported before is imported now.

        Args:
            key: Task to read.
            cwd: User's current directory; if the repository was moved there, its new path is stored.

        Raises:
            Usage: The task was requested elsewhere, has not ended, or changed nothing.
        """
        task = await self.load_ended(key, cwd)
        if task.result and task.result.ref:
            await self._borrow_from_store(task)
        if task.result is None or not task.result.tip:
            if task.result is None and task.result_bytes == 0 and (task.spec.terminal or task.reason == "expelled"):
                short = task.text_id[:12]
                hint = f"if that machine still has them, there: hivemesh apply {short} --into {short}"
                raise Usage("the changes were never fetched from the machine that ran it", hint=hint)
            why = task.detail if task.result is None else "it changed nothing"
            hint = f"see hivemesh show {task.text_id[:12]}"
            if patterns := _output_patterns(task):
                why = "it changed nothing that git tracks" if task.result else why
                options = " ".join(f"--artifact {shlex.quote(one)}" for one in patterns)
                hint = f"for its other files: hivemesh apply {task.text_id[:12]} {options}"
                hint += "; hivemesh undo brings back files that this replaces"
            raise Usage(f"that task has no changes to show or apply{': ' * bool(why)}{why}", hint=hint)
        if task.spec.pieces:  # The store may have deleted the whole files with the result's ref.
            with suppress(Refused):  # Git names what is missing, if it needs them.
                await join_files(self._context.isolated_git, self.repository_of(task), task.spec.pieces)
        return task

    async def _borrow_from_store(self, task: Task) -> None:
        """Let ``back`` read the store, if an earlier version has made it; git may have emptied the clone since."""
        back = self.repository_of(task)
        with suppress(MeshError, OSError):
            store = await open_store(self._context, Path(os.fsdecode(task.origin)), self._context.own_git_of(task))
            if store.git_dir.exists() and store.git_dir / "objects" not in read_alternates(back / "objects"):
                add_alternate(back, store.git_dir / "objects")

    async def load_ended(self, key: Key, cwd: Path | None, *, may_run: bool = False) -> Task:
        """Read a task as :meth:`load` does, also if it changed nothing; with ``may_run`` also a running command."""
        task = await self._read_task(key, cwd)
        if key.side != REQUESTED:
            raise Usage(
                "that task was requested on another machine, which gets the result",
                hint="run the command there; if it is gone: "
                f"hivemesh apply {task.text_id[:12]} --into {task.text_id[:12]}",
            )
        if may_run and task.state == "running" and task.spec.agent is None and not task.spec.cluster:
            worker = self._context.directory.member(task.worker)
            if worker and worker.mine:
                return task
        if not task.final:
            raise Usage(f"that task has not ended yet: it is {task.state}", hint=f"hivemesh wait {task.text_id[:12]}")
        if task.result and task.result.tip and not self._context.folder_of(key).exists():
            hint = "run it again"
            if task.result.ref:
                hint = f"its commit may still be stored: {find_by_hand(self._context, task)}"
            raise Refused(
                "the result of that task is not on this machine: a backup holds no results, or its folder was deleted",
                reason="no_result",
                hint=hint,
            )
        result = task.result
        waits = task.result_bytes and (result is None or (result.tip and not result.ref and not result.is_kept))
        # Undoing an applied result needs the objects in ``back``, which an import would delete.
        if waits and self._note(task) is None:
            imported = await import_result(self._context, task, task.detail)
            # The detail ends with the note of the previous import, which the new one replaces.
            detail, repeated = (text.partition(WAITS)[0].rstrip(" .;") for text in (task.detail, imported.note))
            detail = ". ".join(filter(None, (detail.removesuffix(repeated).rstrip(" .;"), imported.note)))
            task = dataclasses.replace(task, result=imported.result or task.result, detail=detail)
            await self._context.store.put(task)
        return task

    async def _read_task(self, key: Key, cwd: Path | None) -> Task:
        """Read a task. If its repository was moved and the user is in it now, or it was renamed, store the new path."""
        task = self._context.store.require(key)
        origin = Path(os.fsdecode(task.origin))
        mark = task.result.origin_mark if task.result else 0
        if not (cwd or mark) or not task.origin:
            return task
        is_occupied = await self._repository_at(task, origin) is not None
        if is_occupied and mark in (0, folder_mark(origin)):
            return task
        place = await trio.to_thread.run_sync(find_renamed, origin, mark) or cwd
        here = await self._repository_at(task, place) if place else None
        if here is None or not self._has_history(task, here):
            return task
        if is_occupied and folder_mark(here.top) != mark:  # Else the old place has a new clone.
            return task
        moved = dataclasses.replace(task, origin=os.fsencode(here.top))
        await self._context.store.put(moved)
        with on_disk():
            update_alternates(self._context.folder_of(key) / "sent", origin, here.top)
            update_alternates(self.repository_of(task), origin, here.top)
        return moved

    def repository_of(self, task: Task) -> Path:
        """Return the path of the repository that contains the commits of a result."""
        return self._context.folder_of(task.key) / "back"

    def chain_of(self, task: Task) -> Chain:
        """Return a task with the earlier ones of its conversation, except what was applied, dismissed or undone.

        Those that were dismissed or undone together with it stay a part of it.
        """
        tasks, left_out = [], []
        dismissal = self._read(task, DISMISSED)
        for one in with_changes(self._context, task):
            is_together = dismissal != _ALONE and self._read(one, DISMISSED) == dismissal
            is_undone = self._read(one, _UNDONE) not in (b"", task.text_id.encode())
            is_rejected = is_undone or (self._is_dismissed(one) and not is_together)
            if one.key == task.key or not (is_rejected or self.applied_in(one)):
                tasks.append(one)
            elif not self.applied_in(one):
                left_out.append(one)
        return Chain(tasks[::-1], left_out=left_out[::-1])

    def named_by(self, task: Task) -> Task:
        """Return the task that stands for a follow-up which changed nothing itself; any other stands for itself."""
        if task.key.side != REQUESTED or task.result is None or task.result.tip:
            return task
        kept = (one for one in with_changes(self._context, task) if self.applied_in(one) or not self._is_dismissed(one))
        return next(kept, task)

    async def join(self, task: Task, author: Repository | None = None) -> Chain:
        """Return the chain of a task from :meth:`load`, with its commits. Once applied, it is as it was then."""
        note = self._note(task)
        with on_disk():
            return await join(self._context, self._recorded(task, note) if note else self.chain_of(task), author)

    def _recorded(self, task: Task, note: ApplyRecord) -> Chain:
        ids = {*note.earlier, task.text_id}
        return Chain([one for one in with_changes(self._context, task) if one.text_id in ids][::-1])

    async def changes(self, chain: Chain) -> list[dict[str, object]]:
        """List the files that a chain changed, with their numbers of lines."""
        back = self.repository_of(chain.tasks[-1])
        return await list_changes(self._context.isolated_git, back, chain.commits[0], chain.commits[-1])

    async def files_in_git(self, task: Task) -> list[bytes]:
        """List the files that a task with a result ended with, except ignored ones."""
        back, commit = self.repository_of(task), (task.result and task.result.tip) or str(task.spec.tree)
        args = ["ls-tree", "-r", "-z", "--name-only", commit]
        return (await self._context.isolated_git.run(args, git_dir=back)).split(b"\0")

    async def known_run_later(self, task: Task, repository: Repository) -> tuple[str, ...]:
        """List the files and directories of a work tree that are run whatever their names."""
        merge = TreeMerge(
            self._context.own_git_of(task), self._context.isolated_git, self.repository_of(task), repository
        )
        return await merge.find_run_later()

    async def find_run_later(self, chain: Chain, repository: Repository) -> list[str]:
        """List the files that a chain changed and that programs run later without asking."""
        known = await self.known_run_later(chain.tasks[-1], repository)
        paths = [str(change["path"]) for change in await self.changes(chain)]
        return [path for path in paths if runs_later(os.fsencode(path), known)]

    async def find(self, task: Task, cwd: Path | None) -> Repository:
        """Return the work tree for a result: the user's current one if it belongs to any clone of the task's
        repository, else the one it came from.

        Raises:
            Refused: The repository is gone.
        """
        own = await self._repository_at(task, Path(os.fsdecode(task.origin)))
        if own is None:
            elsewhere = cwd is not None and await self._repository_at(task, cwd) is not None
            hint = (
                "run the command in the directory to which it was moved"
                + "; the repository you are in is another one" * elsewhere
            )
            raise Refused(
                f"the repository of that task is no longer at {os.fsdecode(task.origin)}",
                reason="no_repository",
                hint=hint,
            )
        here = None if cwd is None else await self._repository_at(task, cwd)
        if here is None:
            return own
        if here.objects == own.objects:
            return here
        is_clone = self._has_history(task, here) and await are_clones(self._context.own_git, own, here)
        return here if is_clone else own

    async def is_other_clone(self, task: Task, top: Path) -> bool:
        """Check for a work tree of another repository than the task's, with other private files, answers and rules."""
        own = await self._repository_at(task, Path(os.fsdecode(task.origin)))
        here = await self._repository_at(task, top)
        return own is not None and here is not None and here.objects != own.objects

    async def require_own_clone(self, task: Task, cwd: Path | None, action: str) -> None:
        """Refuse an action if :meth:`find` leads to another clone than the one that the task was sent from."""
        if cwd is not None and await self.is_other_clone(task, (await self.find(task, cwd)).top):
            raise Refused(
                f"{action} only in the clone that the task was sent from",
                reason="other_clone",
                hint=f"first: cd {shlex.quote(os.fsdecode(task.origin))}",
            )

    def _has_history(self, task: Task, repository: Repository) -> bool:
        """Check for the task's root commits. A shallow clone has no id, and counts if its store has the result."""
        if repository.repository_id is not None:
            return repository.repository_id == task.spec.repository
        with suppress(MeshError, OSError):
            store = locate_store(self._context, repository.top)
            return store.git_dir / "objects" in read_alternates(self.repository_of(task) / "objects")
        return False

    async def _repository_at(self, task: Task, folder: Path) -> Repository | None:
        try:
            return await find_repository(self._context.own_git_of(task), folder)
        except (Refused, GitFailed):
            return None

    async def plan(self, task: Task, cwd: Path | None, *, undo: bool) -> ApplyJob:
        """Plan how to apply a result, or how to undo that.

        Args:
            task: Task from :meth:`load`.
            cwd: User's current directory.
            undo: Undo an applied result.

        Raises:
            Refused: The result was already applied, or never; the work tree is gone; git cannot merge.
        """
        note = self._note(task)
        command = f"hivemesh apply {task.text_id[:12]}"
        if undo and note is None:
            raise Refused(
                "the changes of that task are not applied on this machine",
                reason="not_applied",
                hint=f"apply them with: {command}",
            )
        if note is not None and note.by:
            raise Refused(
                f"the changes of that task are already applied in {note.top}, with those of its follow-up",
                reason="applied",
                hint=f"undo them all with: hivemesh apply {note.by[:12]} --undo",
            )
        if not undo and note is not None and note.state != "applying":
            raise Refused(
                f"the changes of that task are already applied in {note.top}",
                reason="applied",
                hint=f"undo them with: {command} --undo",
            )
        repository = await self.find(task, cwd if note is None else Path(note.top))
        try:
            with on_disk():
                return await self._plan(task, repository, note, undo=undo)
        except GitFailed as failed:
            raise Refused(
                f"git cannot merge the changes into this work tree: {last_line(failed.text)}",
                reason="git",
                hint="see git status",
            ) from failed

    async def _plan(self, task: Task, repository: Repository, note: ApplyRecord | None, *, undo: bool) -> ApplyJob:
        merge = TreeMerge(
            self._context.own_git_of(task),
            self._context.isolated_git,
            self.repository_of(task),
            repository,
            task.spec.place.environments,
        )
        if note is None:
            chain = _whole(await self.join(task))
            base = await merge.tree_of(await self._applied_before(task, repository) or await _start_of(chain, merge))
            theirs = await merge.tree_of(chain.commits[-1])
        else:
            chain = self._recorded(task, note)
            base, theirs = (note.after, note.before) if undo else (note.before, note.after)
        change = await plan_change(merge, repository, base, theirs, resumed=note is not None, marks=note is None)
        changes = change.plan.changes
        if undo:
            names = [os.fsdecode(file.path) for file in changes]
            await trio.to_thread.run_sync(check_replaceable, str(repository.top), names)
        first = changes if note is None else await merge.changes(note.before, note.after)
        originals = {one.path: one.before for one in first}
        exact = frozenset(one.path for one in changes if originals.get(one.path) == (one.after if undo else one.before))
        if note is None:
            earlier = [one.text_id for one in chain.tasks[:-1]]
            marked = list(map(os.fsdecode, change.plan.marked[:NAMED_MAX]))
            note = ApplyRecord(str(repository.top), change.plan.before, change.plan.after, "", earlier, marked=marked)
        change = dataclasses.replace(change, undo=undo, exact=exact, left_out=await merge.left_out() if undo else ())
        return ApplyJob(task, change, dataclasses.replace(note, state="undoing" if undo else "applying"), chain)

    async def _applied_before(self, task: Task, repository: Repository) -> str:
        """Return the last of a terminal's earlier changes that were applied, or an empty text; they come
        step by step.
        """
        if task.spec.terminal is None:
            return ""
        store = await open_store(self._context, repository.top)
        return "".join((await store.read(applied_ref_of(task.text_id))).values())

    async def carry_out(self, job: ApplyJob) -> Written:
        """Apply a planned change.

        Raises:
            Refused: A file was changed meanwhile and is left as it is; the same command continues.
            OurFault: The disk cannot be written; the same command continues.

        If cancelled: the change is completed all the same, or did not start.
        """
        folder = self._context.folder_of(job.task.key)
        if self._note(job.task) is None:
            await remove_parts(folder, (FOLDER,), job.task.inode)
        with on_disk(is_writing=True), trio.CancelScope(shield=True):
            await self._write_note(job.task, job.note)
            written = await write_change(job.change, folder, self._context.undo_dir, f"apply {job.task.text_id[:12]}")
            if moved := written.stopped_at:
                again = f"hivemesh apply {job.task.text_id[:12]}" + " --undo" * job.change.undo
                message = (
                    f"{os.fsdecode(moved)} was changed while the result was being applied and is left as it is; "
                    "earlier files are done"
                )
                raise Refused(message, reason="moved", hint=f"to continue: {again}")
            for task in job.chain.tasks:
                by = "" if task.key == job.task.key else job.task.text_id
                note = self._note(task)
                if note and note.by != by and note.state == "applied":
                    continue  # It was applied by itself while this change was interrupted.
                if job.change.undo:
                    await self._write(task, _UNDONE, job.task.text_id.encode())
                    await remove_parts(self._context.folder_of(task.key), (NOTE, FOLDER), task.inode)
                else:
                    await self._write_note(task, dataclasses.replace(job.note, state="applied", by=by))
        # The snapshot of the work tree has stored them once more; `load` joins them if they are needed again.
        drop_whole_files(folder / "sent", self.repository_of(job.task))
        for observe in self.observers:
            observe()
        return written

    async def branch(self, task: Task, cwd: Path | None, name: str | None = None) -> NewBranch:
        """Create a branch with the changes of a task's chain. The result waits on if some of them are held back.

        Args:
            task: Task from :meth:`load`.
            cwd: User's current directory.
            name: Name of the branch; by default ``hivemesh/ID``.

        Raises:
            Usage: The name is not valid for a branch.
            Refused: The branch exists or cannot be created, or all changes are held back.
        """
        assert task.result is not None
        if is_from_plain_folder(task.spec):
            raise Usage("the folder of that task is not in a git repository", hint="leave out --branch")
        # Only that clone tells which of the sent files had hidden edits, or were decrypted.
        await self.require_own_clone(task, cwd, "--branch works")
        repository, git, short = await self.find(task, cwd), self._context.own_git, task.text_id[:12]
        if name is not None:
            await check_branch_name(git, repository.top, name)
        chain = _whole(await self.join(task, repository))
        with on_disk():
            conversation = with_changes(self._context, task)
            built = await build_commits(
                self._context, repository, self.repository_of(task), chain.commits[0], chain.commits[-1], conversation
            )
        if not built.tip or (built.held and built.tip == built.base):
            raise Refused(
                f"no branch was created: {held_back(built.held) if built.held else 'there is nothing to commit'}",
                reason="uncommitted",
                hint=f"{left_out_hint(chain)}to take the changes uncommitted: hivemesh apply {short}",
            )
        warning = await save_endangered(self._context, repository, built.tip)
        if name is None:
            name = await own_branch(git, repository, short, built.tip)
        else:
            await create_branch(git, repository, name, built.tip)
        if not built.held:
            await (self.dismiss(task) if task.terminal else self.mark_taken(chain))
        return NewBranch(name, built.tip, built.held, warning, chain)

    async def mark_taken(self, chain: Chain) -> None:
        """Record that the results of a chain no longer wait. Unlike dismissed ones, a follow-up takes them along."""
        for task in chain.tasks:
            await self._write(task, DISMISSED, _TAKEN)
            await remove_parts(self._context.folder_of(task.key), (_UNDONE,), task.inode)

    def applied_in(self, task: Task) -> str | None:
        """Return the path of the work tree in which a task's changes are applied; None if they are not, or
        only partly.
        """
        note = self._note(task) if task.result and task.result.tip else None
        return note.top if note is not None and note.state == "applied" else None

    def applied_with(self, task: Task) -> str:
        """Return the id of the follow-up that has applied a task's changes with its own, or an empty text."""
        note = self._note(task)
        return note.by if note else ""

    def last_change(self, task: Task) -> Task | None:
        """Return the last task of a conversation, up to this one, that changed files."""
        return next(with_changes(self._context, task), None)

    def is_continued(self, task: Task) -> bool:
        """Return whether a follow-up still needs a task, to find the changes that its conversation made up to it."""
        last = self.last_change(task) if task.key.side == REQUESTED and task.spec.agent and not task.spec.step else None
        return last is not None and not self.applied_in(last) and newest_task(self._context, task).key != task.key

    def waits(self, task: Task) -> bool:
        """Return whether a task that a person sent from here has changes about which they have not decided yet."""
        is_persons = task.key.side == REQUESTED and task.origin and not task.agent_depth and task.spec.step is None
        if not (is_persons and task.result and task.result.tip and task.result.files_changed):
            return False
        with self._context.opened(task) as at:
            return at >= 0 and not read_file(at, DISMISSED, 1) and self.applied_in(task) is None

    def output_waits(self, task: Task) -> bool:
        """Return whether a person's detached run has left output of which nobody has fetched or dismissed anything."""
        is_unseen = task.key.side == REQUESTED and task.is_detached and task.spec.place.paths
        if not (is_unseen and task.left and task.left.tree.largest) or task.left.deleted:
            return False
        with self._context.opened(task) as at:
            return at >= 0 and not self._is_dismissed(task) and not read_file(at, APPLIED_FILES, 1)

    def must_stay(self, task: Task) -> bool:
        """Return whether a task has a kept result that waits, so that neither age nor lack of space may delete it.

        Only the last attempt can be applied or dismissed.
        """
        return task.has_kept_result and self.waits(task) and self._context.store.attempts(task.key)[-1].key == task.key

    def decided_ms(self, task: Task) -> int:
        """Return the time at which a kept result was last applied or dismissed, or 0."""
        if not task.has_kept_result:
            return 0
        marks = [self._context.folder_of(task.key) / name for name in (NOTE, DISMISSED)]
        return max((int(mark.stat().st_mtime * 1000) for mark in marks if mark.exists()), default=0)

    def copy_waits(self, task: Task, version: str) -> bool:
        """Return whether a terminal's changes with this hash are neither applied nor dismissed."""
        if not version or (task.terminal and task.terminal.fetched == version and self.applied_in(task)):
            return False
        with self._context.opened(task) as at:
            return at >= 0 and read_file(at, DISMISSED_VERSION, NOTE_BYTES_MAX) != version.encode()

    async def dismiss(self, task: Task, version: str = "") -> None:
        """Record that a result, or one version of a terminal's changes, no longer waits; it can still be applied."""
        if task.terminal or self.waits(task) or self.output_waits(task):
            mark = (version or task.terminal.fetched).encode() if task.terminal else _ALONE
            await self._write(task, DISMISSED_VERSION if task.terminal else DISMISSED, mark)

    async def dismiss_with_earlier(self, task: Task) -> None:
        """Dismiss a task together with the earlier ones of its conversation, since they are listed as one result."""
        waiting = [one for one in with_changes(self._context, task) if self.waits(one)]
        for one in waiting:
            await self._write(one, DISMISSED, waiting[0].text_id.encode())
        await self.dismiss(task)

    def _is_dismissed(self, task: Task) -> bool:
        return self._read(task, DISMISSED) not in (b"", _TAKEN)

    def _read(self, task: Task, name: str) -> bytes:
        with self._context.opened(task) as at:
            return read_file(at, name, NOTE_BYTES_MAX) if at >= 0 else b""

    def _note(self, task: Task) -> ApplyRecord | None:
        text = self._read(task, NOTE)
        try:
            return ApplyRecord(**json.loads(text)) if text else None
        except (ValueError, TypeError):  # With a damaged record the result counts as not applied, and so is kept.
            return None

    async def _write_note(self, task: Task, note: ApplyRecord) -> None:
        await self._write(task, NOTE, json.dumps(dataclasses.asdict(note)).encode())

    async def _write(self, task: Task, name: str, content: bytes) -> None:
        path = self._context.folder_of(task.key) / name
        with on_disk(is_writing=name in (NOTE, _UNDONE)):
            await trio.to_thread.run_sync(lambda: replace_file(path, content, durable=True))


def _whole(chain: Chain) -> Chain:
    """Refuse a chain whose tasks could not all be joined."""
    if chain.clashing:
        raise Refused(
            f"task {name_tasks(chain.tasks[:1])} builds on an earlier one that was applied, dismissed or undone",
            reason="conflict",
            hint=f"first: hivemesh apply {name_tasks([chain.clashing])}",
        )
    return chain


def left_out_hint(chain: Chain) -> str:
    """Return the start of a hint for changes that may not fit because earlier ones are missing."""
    return f"if it needs the earlier {name_tasks(chain.left_out)}, apply that first; " if chain.left_out else ""


async def _start_of(chain: Chain, merge: TreeMerge) -> str:
    """Return the last commit of a chain, before its end, whose changes the work tree has, as from a merged branch."""
    start, *between, _ = chain.commits
    if between:
        now = await merge.snapshot_tree()
        for commit in reversed(between):
            if await merge.merge(await merge.tree_of(start), now, await merge.tree_of(commit)) == (now, ()):
                return commit
    return start


def _output_patterns(task: Task) -> Sequence[str]:
    """Return patterns for a task's artifacts, or else for the largest output that it left."""
    if task.result and task.result.artifacts:
        return task.spec.artifacts
    return [pattern_of(one, task.spec.folder) for one in task.left.tree.largest[:1]] if task.left else ()


@contextmanager
def on_disk(*, is_writing: bool = False) -> Iterator[None]:
    """Convert disk errors in a block to an error with a hint; ``is_writing`` says that it changes a work tree."""
    try:
        yield
    except OSError as error:
        name = f"{os.fsdecode(error.filename)}: " if error.filename else ""
        state = "; a part of the files may be written already" if is_writing else ""
        raise OurFault(
            f"{name}{error.strerror}{state}",
            reason="disk",
            hint="check the disk and the file permissions, then run the same command again to continue",
        ) from error
