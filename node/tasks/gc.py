"""Garbage collection of tasks: deletes old tasks after ``tasks.keep_d`` days, and orphaned directories after the start.
The disk budget (:mod:`node.tasks.space`) deletes caches, and tasks before their time.

A result that its requester has not fetched is kept longer; ``keep_d`` counts from the time it was fetched. Work that
could not be collected is kept in the same way. A directory whose lock is held by an executor is never deleted, whatever
the database or the clock say. Work that may exist nowhere else is set aside first; a directory without a record is
judged by its content, since the database may have been restored or made anew.
"""

from __future__ import annotations

import dataclasses
import logging
import os
import re
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import MeshError
from mesh.base.names import base32
from node.base.messages.output import NOTHING_LEFT
from node.base.system.remove import remove_folder, remove_parts
from node.tasks.apply.applied_files import APPLIED_FILES, read_applied
from node.tasks.apply.apply import Results
from node.tasks.apply.work_tree import remove_half_written
from node.tasks.launcher.executor_handle import OWN_FOLDERS, has_executor
from node.tasks.state.artifact_folder import ARTIFACTS, list_archived, unpack_artifacts
from node.tasks.state.context import TaskContext
from node.tasks.state.lease import UNFETCHED_D_MAX
from node.tasks.state.ref_store import open_store, tidy_stores
from node.tasks.state.result import applied_ref_of
from node.tasks.state.task import FOLDER_CHARS, FOLDER_PATTERN, OUTPUT_ONLY, REQUESTED, WORKED, Task, folder_name
from node.tasks.worker.left_work import has_artifacts, has_restored_files, has_work
from node.tasks.worker.listed_paths import move_files
from node.tasks.worker.setup_cache.relocate import HALF
from node.tasks.worker.uncollected import clear_work, is_kept, kept_parts, sweep_uncollected
from node.tasks.worker.workspace.discard import delete_old_notes, discard_taken, known_until_ms, save_discarded
from node.tasks.worker.workspace.output import list_files
from node.tasks.worker.workspace.stable_folder import WORKSPACE_NAME
from node.tasks.worker.workspace_parts import IGNORED_FILES, WORKSPACE
from node.undo.output_copies import adopt
from node.undo.store import KEPT_MS

SWEEP_S = 3_600.0
"""Interval at which old tasks are deleted."""
DAY_MS = 86_400_000
BATCH = 100
"""Directories that are looked at in one step of the search for orphans."""
ORPHAN_S = 10.0
"""Longest wait for the content of a directory that may be an orphan; then it is left for the next start."""
MANY, START_S = 10_000, 2.0


_log = logging.getLogger(__name__)


async def tidy_work_trees(context: TaskContext) -> None:
    """Delete the files that a killed node has left half-written."""
    with suppress(OSError):
        await trio.to_thread.run_sync(remove_half_written, context.folder, abandon_on_cancel=True)


async def run_sweeps(context: TaskContext) -> None:
    """Delete old tasks and unused caches, now and every hour. After an error, the rest waits.

    If cancelled: some may be left for the next run.
    """
    await let_node_start(context)
    while True:
        for sweep in (sweep_old, sweep_uncollected, tidy_caches, tidy_stores):
            try:
                await sweep(context)
            except (MeshError, OSError) as fault:
                _log.warning("old files of tasks were not all deleted: %s", fault)
        await trio.sleep(SWEEP_S)


async def let_node_start(context: TaskContext) -> None:
    """Pause before work on very many directories, which would take processor time from the node's start."""
    if len(context.orphans) > MANY:
        await trio.sleep(START_S)


async def sweep_old(context: TaskContext) -> None:
    """Delete tasks that ended long ago: first the directory, then the record, so that no directory is left without a
    record.
    """
    now_ms, keep_d = context.now_ms(), context.settings.keep_d
    kept = removed = 0
    while found := context.store.expired(
        now_ms - keep_d * DAY_MS, now_ms - max(keep_d, UNFETCHED_D_MAX) * DAY_MS, kept
    ):
        expired = [task for task in found if not _awaits_update(context, task)]
        for task in filter(Results(context).must_stay, expired):
            await _delete_output(context, task)
        due = [task for task in expired if task.reason != OUTPUT_ONLY or not _has_output(context, task)]
        unused = [task for task in due if not _is_in_use(context, task)]
        old = [task for task in unused if await _release(context, task, is_expired=True)]
        deleted = await _delete(context, old, keeps_records=True)
        kept, removed = kept + len(found) - deleted, removed + deleted
        await trio.lowlevel.checkpoint()
    if removed:
        _log.info("%d old tasks were removed", removed)


def _awaits_update(context: TaskContext, task: Task) -> bool:
    """Return whether the machine at a task's other end speaks another revision, so that nothing can be fetched."""
    other = context.directory.member(task.key.requester if task.key.side == WORKED else task.worker)
    return other is not None and other.is_in and other.is_other_revision


async def _delete_output(context: TaskContext, task: Task) -> None:
    """Delete the output of an expired task that stays for its result."""
    if not task.output_bytes:
        return
    await remove_parts(context.folder_of(task.key), ("log",), task.inode)
    if present := context.store.get(task.key):  # `apply` may have changed it meanwhile.
        await context.store.put(dataclasses.replace(present, output_bytes=0))


async def delete_early(
    context: TaskContext, task: Task, *, is_replaced: bool = False, is_chosen: bool = False, keeps_record: bool = False
) -> None:
    """Delete a task that has ended, with the same care as an old one unless a later run has replaced its result.

    One that a person has chosen does not wait for the day after its result was applied or dismissed.
    """
    if not _is_in_use(context, task) and (is_replaced or await _release(context, task, is_chosen=is_chosen)):
        await _delete(context, [task], keeps_records=keeps_record)


def has_only_copy(task: Task) -> bool:
    """Return whether a requested task has artifacts, or changes that only its record keeps in sight."""
    if task.key.side == WORKED or not task.result_bytes:
        return False
    result = task.result
    return result is None or bool(result.artifacts or result.is_kept or (result.tip and not result.ref))


def _is_in_use(context: TaskContext, task: Task) -> bool:
    return has_executor(context.folder_of(task.key), task.inode) or is_kept(context.folder_of(task.key))


def _has_output(context: TaskContext, task: Task) -> bool:
    """Return whether ``apply --artifact`` may still find files of a task."""
    may_have = task.started_ms is not None and bool(task.left or task.spec.workspace)
    return may_have and context.now_ms() < known_until_ms(task, context.settings.keep_d)


def _save_artifacts(context: TaskContext, task: Task) -> None:
    """Move the artifacts that were never applied to the store; call it in a thread."""
    folder = context.folder_of(task.key).resolve()
    files = folder / "artifacts.part" / "files"
    applied = read_applied(folder)
    if any(os.fsdecode(path) not in applied for path, _ in list_archived(folder)):
        unpack_artifacts(folder)
    if unapplied := list_files(folder / "artifacts", lambda path, name: False, applied):
        move_files(folder / "artifacts", files, unapplied)
    if found := list_files(files, lambda path, name: False):
        what = f"the artifacts of task {task.text_id[:12]}"
        store, path, project = str(context.undo_dir), str(folder / IGNORED_FILES), task.spec.project
        copy = adopt(store, str(files.parent), found, path=path, what=what, project=project, series=folder.name)
        sentence = f"{what} stay for 14 more days: hivemesh apply {task.text_id[:12]} --artifact PATH"
        context.evicted.append((context.now_ms(), sentence, copy.id))


async def _release(context: TaskContext, task: Task, *, is_chosen: bool = False, is_expired: bool = False) -> bool:
    """Set aside the changes of an old task that never reached the user's repository; False if the task must stay."""
    folder, results = context.folder_of(task.key), Results(context)
    # The day is for `apply --undo` and a change of mind, when the task had expired before the decision.
    is_just_decided = context.now_ms() - results.decided_ms(task) < DAY_MS
    if results.must_stay(task) or results.is_continued(task) or (is_just_decided and not is_chosen):
        return False
    if is_expired and task.result and task.result.artifacts:
        try:
            await trio.to_thread.run_sync(_save_artifacts, context, task)
        except OSError as error:
            context.tell_set_aside(f"the artifacts in {folder} cannot be saved for undo, and stay: {error.strerror}")
            return False
    if task.key.side == WORKED:
        is_untaken = bool(task.result_bytes) and not task.fetched_ms and context.is_mine(task.key.requester)
    else:
        is_untaken = has_only_copy(task)
    is_at_risk = (is_untaken or _was_not_collected(task)) and has_work(folder, task.inode)
    if is_at_risk or has_restored_files(folder, task.inode):
        return await clear_work(context, folder, task.inode)
    return True


def _was_not_collected(task: Task) -> bool:
    """Return whether a task has ended without the step that collects its changes: it was a terminal, or a restore has
    ended it.
    """
    return task.key.side == WORKED and (task.spec.terminal is not None or task.reason == "restored")


async def _delete(context: TaskContext, tasks: list[Task], *, keeps_records: bool) -> int:
    """Delete tasks, and return the number of deleted records. With ``keeps_records``, those that output needs stay."""
    deleted = []
    for task in tasks:
        folder = context.folder_of(task.key)
        await _delete_applied_ref(context, task)
        discard_taken(context, folder, "evicted")
        emptied = dataclasses.replace(task, result=None, result_bytes=0, output_bytes=0, agent=None, answers=())
        are_on_worker = task.spec.artifacts and not (folder / ARTIFACTS).exists()
        if task.result and (task.result.artifacts or are_on_worker):
            # The term of their copy begins now, however long the node was down.
            left = dataclasses.replace(task.left or NOTHING_LEFT, until_ms=context.now_ms() + KEPT_MS)
            emptied = dataclasses.replace(emptied, left=left)
        if keeps_records and _has_output(context, emptied):
            names = {path.name for path in folder.glob("*")}
            await remove_parts(folder, names - {WORKSPACE_NAME, APPLIED_FILES}, task.inode)
            await context.store.put(dataclasses.replace(emptied, reason=OUTPUT_ONLY, detail=""))
            continue
        await remove_folder(folder, task.inode)
        if task.key.side == WORKED:
            context.clusters.forget(folder_name(task.key))
        deleted.append(task.key)
    await context.store.forget(deleted)
    return len(deleted)


async def _delete_applied_ref(context: TaskContext, task: Task) -> None:
    """Delete the ref with a task's result if that was applied, or expires and was dismissed. Otherwise the ref may be
    the only copy, and it stays.
    """
    results, result = Results(context), task.result
    orders = [f"delete {applied_ref_of(task.text_id)}"] if task.spec.terminal is not None and task.origin else []
    if result and result.ref and (results.applied_in(task) or (result.expires and results.decided_ms(task))):
        orders.append(f"delete {result.ref} {result.tip}")
    if not orders:
        return
    try:
        store = await open_store(context, Path(os.fsdecode(task.origin)), context.own_git_of(task))
        await store.change(orders)
    except MeshError as fault:
        _log.info("the refs of task %s were not deleted: %s", task.text_id, fault.message)


async def tidy_caches(context: TaskContext) -> None:
    """Combine the packs of mirrors, and delete what a crash left in the caches."""
    mirrors = context.mirrors
    await mirrors.clean_up(context.isolated_git, context.trees_in_use)
    delete_old_notes(context)
    for folder in mirrors.folders():
        # Incomplete copies that a crash left behind. Another task's end may have deleted the folder meanwhile.
        with suppress(FileNotFoundError):
            torn = [] if mirrors.holds(folder) else [name for name in os.listdir(folder) if name.startswith(HALF)]
            await remove_parts(folder, torn)


async def remove_orphans(
    context: TaskContext, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Delete directories of tasks that were never recorded, and working files of ended tasks that a crash left behind.

    Start this before channels are served: a task that is just being received has a directory but no record yet. It has
    started once the directories are listed, so neither their number nor one on a disk that hangs delays the node.
    """
    live = {folder_name(task.key) for side in (REQUESTED, WORKED) for task in context.store.live(side)}
    live |= {folder_name(task.key) for task in context.store.terminals(WORKED)}
    live |= {folder.name for folder in context.renamed.values()}
    names = [name for name in os.listdir(context.folder) if name not in live]
    context.orphans.update(names)
    placed = [name for name in context.clusters.placed if name not in live]
    task_status.started()
    await let_node_start(context)
    for at in range(0, len(names), BATCH):
        batch = names[at : at + BATCH]
        for name in await _untidy(context, [name for name in batch if re.fullmatch(FOLDER_PATTERN, name)]):
            try:
                await _remove_orphan(context, name)
            except (MeshError, OSError, trio.TooSlowError) as fault:
                _log.warning(
                    "%s was not cleaned up: %s", context.folder / name, str(fault) or "its disk does not answer"
                )
        context.orphans.difference_update(batch)
    context.orphans.clear()  # An emptied set keeps its memory.
    for name in placed:
        try:
            await _remove_placed_orphan(context, name)
        except (MeshError, OSError, trio.TooSlowError) as fault:
            _log.warning("the folder %s of a cluster was not cleaned up: %s", name, fault)


async def _remove_placed_orphan(context: TaskContext, name: str) -> None:
    """Delete a directory in a cluster's folder if its task was never recorded, and else the working files of an ended
    task.
    """
    folder = context.clusters.placed.get(name)
    known = [task for task in context.store.in_folder(name) if task.key.side == WORKED]
    if folder is None or not await _may_clean(context, folder, known):
        return
    if not known:
        await remove_folder(folder)
        context.clusters.forget(name)
    elif known[0].final and (left := await trio.to_thread.run_sync(_leftovers, folder, abandon_on_cancel=True)):
        await remove_parts(folder, left, known[0].inode)


async def _untidy(context: TaskContext, names: list[str]) -> list[str]:
    """Leave out the directories of recorded tasks without working files, which are nearly all; after an error, none."""
    working = {"repo", WORKSPACE, *OWN_FOLDERS}

    def is_tidy(name: str) -> bool:
        return working.isdisjoint(os.listdir(f"{context.folder}/{name}"))

    with trio.move_on_after(ORPHAN_S), suppress(MeshError, OSError):
        recorded = context.store.recorded_folders(names)
        return await trio.to_thread.run_sync(
            lambda: [name for name in names if not (name in recorded and is_tidy(name))], abandon_on_cancel=True
        )
    return names


async def _remove_orphan(context: TaskContext, name: str) -> None:
    folder = context.folder / name
    with trio.fail_after(ORPHAN_S):
        left = await trio.to_thread.run_sync(_leftovers, folder, abandon_on_cancel=True)
    if left is None or name not in context.orphans:
        return
    known = context.store.in_folder(name)
    if not await _may_clean(context, folder, known) or name not in context.orphans:
        return
    if WORKSPACE in left:
        discard_taken(context, folder, "unusable")
    if not known:
        # The task may be offered again during the deletion, and then needs its name.
        await remove_folder(folder.rename(folder.with_name(base32(context.entropy(16))[:FOLDER_CHARS])))
    elif left:
        await remove_parts(folder, left, known[0].inode)
    await save_discarded(context)


async def _may_clean(context: TaskContext, folder: Path, known: list[Task]) -> bool:
    """Set aside the work in a directory that no record accounts for; False if the directory must stay as it is."""
    if known and not (known[0].final and _was_not_collected(known[0])):
        return True

    def look() -> tuple[bool, bool]:
        return is_kept(folder), has_work(folder) or has_artifacts(folder)

    with trio.fail_after(ORPHAN_S):
        is_marked, is_work = await trio.to_thread.run_sync(look, abandon_on_cancel=True)
    if is_marked:
        return bool(known)
    return not is_work or await clear_work(context, folder, known[0].inode if known else 0)


def _leftovers(folder: Path) -> list[str] | None:
    """List the working files in a task's directory; None if it is gone or no directory, or its executor runs."""
    if folder.is_symlink() or not folder.is_dir() or has_executor(folder):
        return None
    found = {name for name in ("repo", WORKSPACE, *OWN_FOLDERS) if os.path.lexists(folder / name)}
    return sorted(found.difference(kept_parts(folder)))
