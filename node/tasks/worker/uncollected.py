"""Work of a task that could not be collected completely: its tree and repository stay on the worker as long as a result
that nobody fetches.

A file named MARK in the task's directory records it, so that no clean-up deletes them. Whatever deletes a task's work
in the end sets it aside first, together with MARK, which so protects it again when it is brought back.
"""

from __future__ import annotations

import logging
import os
import stat
import tempfile
from collections.abc import Collection
from contextlib import suppress
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.printable import escaped_exactly, first_few
from node.base.git.bare import make_bare
from node.base.git.index import read_index
from node.base.projects.of_task import identity_of_task
from node.base.storage.disk_budget import REPLACEABLE, RESULTS, Bound, Item, plan_deletions
from node.base.system.cache import measure
from node.base.system.files import opened_folder, opened_inner, read_plain
from node.base.system.open_at import open_file, open_folder, read_file
from node.base.system.process_table import process_table
from node.base.system.remove import remove_parts
from node.tasks.state.context import TaskContext
from node.tasks.state.lease import DAY_MS, UNFETCHED_D_MAX
from node.tasks.state.result import HEAD_BYTES_MAX, NAMED_LEFT_OUT, BadResult, read_result_head_untrusted
from node.tasks.state.set_aside import has_only_copies, keep_only_copies, refusal
from node.tasks.state.task import Task
from node.tasks.worker.collect_script import LEFT_OUT, LEFT_OUT_BYTES_MAX
from node.tasks.worker.home_files import find_home_files
from node.tasks.worker.left_work import has_files, parts_with_work
from node.tasks.worker.standalone import bundle_result, detach_repository
from node.tasks.worker.workspace_parts import WORKSPACE
from node.undo.loss import IGNORED, Loss, NotSaved
from node.undo.save import TASK_MARK, TaskWork
from node.undo.store import Copy

MARK = TASK_MARK
WORK = ("repo", "tree", WORKSPACE)
"""Directories of a task that stay."""
_HOME_PARTS = ("home", "tmp")
_SAVED = b"saved"
"""Content of a MARK that went into the store, and so has come back by ``undo``."""
NAMED_MAX = 5
"""Number of files that the note for the user names; further ones are only counted."""
_INDEX_BYTES_MAX = 256 << 20
_LIST_S = 60.0  # A task's .gitignore may be a pipe.

_log = logging.getLogger(__name__)


def keep_uncollected(context: TaskContext, task: Task, *, collected: bool, has_artifacts: bool = False) -> str:
    """Keep the work of a task if its result is missing or incomplete.

    Args:
        context: Shared dependencies of the task code.
        task: A task whose command ran, before its directories are deleted.
        collected: Whether there is a result file.
        has_artifacts: Whether the tree has artifacts that could not be copied. The requester names them.

    Returns:
        A note for the user, or an empty string if everything was collected.
    """
    with context.opened(task) as at:
        if at < 0:
            return ""
        names = _left_out(at)
        is_whole = (
            collected
            and not names
            and _is_complete(read_file(at, "result", HEAD_BYTES_MAX), len(task.spec.tree or 40 * "0"))
        )
        if is_whole and not has_artifacts:
            return ""
        try:
            os.close(open_file(at, MARK, os.O_WRONLY | os.O_CREAT))
        except OSError:
            return "its changes could not be collected on the machine that ran it. "
    lost = (
        f"{NAMED_LEFT_OUT} (too large, unreadable, a nested repository, or contains the agent's login): "
        f"{first_few(names, NAMED_MAX, escaped_exactly)}"
        if names
        else "its changes could not be collected"
    )
    place = f" in {context.folder_of(task.key)}" if context.is_mine(task.key.requester) else ""
    if is_whole:
        return f"the task's files stay on the machine that ran it{place} for {UNFETCHED_D_MAX} days. "
    return f"{lost}; its files and commits stay on the machine that ran it{place} for {UNFETCHED_D_MAX} days. "


def _left_out(at: int) -> list[str]:
    """Read the names of the files that the collecting script left out."""
    with suppress(OSError), opened_inner(at, "repo") as repo:
        return os.fsdecode(read_file(repo, LEFT_OUT, LEFT_OUT_BYTES_MAX)).splitlines()
    return []


def _is_complete(head: bytes, id_chars: int) -> bool:
    try:
        return not read_result_head_untrusted(head, id_chars=id_chars).fault
    except BadResult:
        return False


def is_kept(folder: Path) -> bool:
    """Return whether a task's directory contains uncollected work."""
    return os.path.lexists(folder / MARK)


def kept_parts(folder: Path) -> tuple[str, ...]:
    """List the directories of an ended task that must stay. A home that ``undo`` has not restored may hold a login."""
    if not is_kept(folder):
        return ()
    return (*WORK, *_HOME_PARTS) if read_plain(folder / MARK, len(_SAVED)) == _SAVED else WORK


async def sweep_uncollected(context: TaskContext) -> None:
    """Set uncollected work aside after UNFETCHED_D_MAX days, and the oldest if all of it together exceeds
    ``tasks.kept_bytes_max``.

    The user was told where it is and may be working there, so it stays while it is the working directory of a process.
    That of another person's task is deleted, so that it cannot fill the store.
    """
    placed = list(context.clusters.placed.values())
    items = await trio.to_thread.run_sync(
        lambda: list(map(_as_item, (*_kept_in(context.folder), *filter(is_kept, placed)))), abandon_on_cancel=True
    )
    for item, _ in plan_deletions(items, context.now_ms(), [Bound((RESULTS,), context.settings.kept_bytes_max)]):
        folder = Path(item.key)
        if pids := await trio.to_thread.run_sync(_working_in, folder):
            _log.warning(
                "%s is not deleted while processes work in it: pid %s", folder, ", ".join(map(str, pids[:NAMED_MAX]))
            )
        elif _is_foreign(context, folder.name) or await clear_work(context, folder):
            await remove_parts(folder, (*WORK, *_HOME_PARTS, MARK))


def _as_item(folder: Path) -> Item:
    """Describe uncollected work for the planner. It counts as replaceable, since it is only moved to the store."""
    at_ms = folder.stat().st_mtime_ns // 1_000_000
    size_bytes = measure(folder).size_bytes
    return Item(str(folder), RESULTS, "", size_bytes, at_ms, REPLACEABLE, at_ms + UNFETCHED_D_MAX * DAY_MS)


def _is_foreign(context: TaskContext, name: str) -> bool:
    return any(
        context.directory.member(task.key.requester) is not None and not context.is_mine(task.key.requester)
        for task in context.store.in_folder(name)
    )


async def clear_work(context: TaskContext, folder: Path, inode: int = 0) -> bool:
    """Set aside the work in a directory that a clean-up is about to delete, and say so; False if the directory must
    stay.
    """
    try:
        copy = await set_work_aside(context, folder, "the clean-up of tasks", inode=inode)
    except Refused as refused:
        context.tell_set_aside(
            f"{folder} is not cleaned up: {refused.message}; save what you need from it, then delete it"
        )
        return False
    if copy is not None:
        context.tell_set_aside(
            f"the work of task or terminal {folder.name[:12]} may exist nowhere else, and was saved; "
            f"to bring it back: hivemesh undo {copy.id}",
            copy.id,
        )
    return True


async def set_work_aside(
    context: TaskContext, folder: Path, what: str, *, inode: int = 0, only_ignored: bool = False
) -> Copy | None:
    """Move the work in a task's directory to the store; with ``only_ignored``, because all else is as sent, the files
    that git ignores. The work in its temporary home counts in both cases.

    Returns:
        The copy; None if there was nothing to keep, and then nothing is deleted.

    Raises:
        Refused: Reason ``not_saved``; the work stays.
    """
    try:
        os.close(open_folder(folder, inode))
    except OSError:
        return None  # It was replaced, and nothing deletes it.
    spec = next((task.spec for task in context.store.in_folder(folder.name)), None)
    try:
        await bundle_result(context.isolated_git, folder, context.mirrors.folder, spec.tree if spec else None, inode)
        parts, real = parts_with_work(folder), folder.parent.resolve() / folder.name
        paths = [str(real / name) for name in parts]
        if only_ignored:
            loss = Loss(paths, {IGNORED}, ignored=await list_ignored(context, real))
        else:
            loss = Loss(paths, ignored=())
        home = await trio.to_thread.run_sync(
            partial(find_home_files, real, context.settings.keep, with_conversation=True)
        )
        outside = [*home.files, *home.left_out]
        if not outside and not await has_only_copies(loss):
            return None
        _mark(folder, inode)
    except NotSaved as failed:
        raise refusal(failed) from None
    except OSError as error:
        raise Refused(
            f"its work cannot be saved for undo: {error.strerror}", reason="not_saved", hint="free some disk space"
        ) from None
    project = spec.project if spec else ""
    identity = identity_of_task(spec) if spec else ""
    work = TaskWork(
        str(real), project, identity, lambda copied: detach_repository(Path(copied), context.mirrors.folder)
    )
    copy = await keep_only_copies(
        context.undo_dir, [loss, Loss([*outside, str(real / MARK)], ignored=())], what, link=True, task=work
    )
    await remove_parts(folder, (*parts, "result", MARK), inode)
    return copy


def _mark(folder: Path, inode: int) -> None:
    with opened_folder(folder, inode) as at, open(open_file(at, MARK, os.O_WRONLY | os.O_CREAT), "wb") as file:
        file.write(_SAVED)


async def list_ignored(context: TaskContext, folder: Path) -> list[str]:
    """List what the ``.gitignore`` files of a task's tree match. Git gets an empty repository, since the task's own may
    name programs. If it fails, the whole tree counts.
    """
    if not has_files(folder, "tree"):
        return []
    with (
        tempfile.TemporaryDirectory(prefix="ignored-", dir=context.folder) as scratch,
        suppress(MeshError),
        trio.move_on_after(_LIST_S),
    ):
        make_bare(empty := Path(scratch, "empty"), sha256=False)
        (excluded := Path(scratch, "exclude")).write_bytes(read_plain(folder / "repo/info/exclude", 1 << 20) or b"")
        args = [
            f"--git-dir={empty}",
            f"--work-tree={folder / 'tree'}",
            "ls-files",
            "-z",
            "--others",
            "--ignored",
            "--exclude-standard",
            f"--exclude-from={excluded}",
            "--directory",
        ]
        listed = await context.isolated_git.run(args, cwd=empty)
        return [f"{folder}/tree/{os.fsdecode(name).rstrip('/')}" for name in listed.split(b"\0") if name]
    return [f"{folder}/tree"]


def tracked_files(folder: Path, task: Task, name: str = "index") -> Collection[str]:
    """List the files of the task's index, which are in the result even if a pattern ignores them."""
    index = folder / "repo" / name
    with suppress(OSError, ValueError):  # Without the list, more is kept.
        if task.spec.tree and stat.S_ISREG((found := index.lstat()).st_mode) and found.st_size <= _INDEX_BYTES_MAX:
            return read_index(index, id_bytes=len(task.spec.tree) // 2)
    return ()


def _kept_in(tasks_dir: Path) -> list[Path]:
    with os.scandir(tasks_dir) as entries:
        return [
            Path(entry.path)
            for entry in entries
            if entry.is_dir(follow_symlinks=False) and os.path.lexists(f"{entry.path}/{MARK}")
        ]


def _working_in(folder: Path) -> list[int]:
    """List the processes whose working directory is in a folder."""
    table, real = process_table(), folder.resolve()
    return [pid for pid in table.pids() if Path(table.command(pid)[1]).is_relative_to(real)]
