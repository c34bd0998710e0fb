"""Tells the owner of saved output that it was deleted: in the records of its tasks, and in ``status`` at home.

Beside the list of deleted copies, a file ``to-MACHINE-TASK`` waits until that machine has confirmed its notice. There,
``from-MACHINE`` has the last notice of each worker. Names end in ``-last`` for output whose term is over.
"""

from __future__ import annotations

import math
import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import trio
from trio.to_thread import run_sync

from mesh.base.clock import rfc3339
from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.errors import MeshError
from mesh.base.names import NodeId, TaskId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Incoming, Member
from node.base.messages.output import OUTPUT_MESSAGES, DeletedOutput, DeletionNotice, LeftOutput, LeftPaths
from node.base.peers.asking import ask, why_missing
from node.base.peers.channels import expected
from node.base.peers.on_demand import is_reachable
from node.base.peers.purposes import PURPOSE_DELETED
from node.base.storage.disk_budget import (
    DAY_MS,
    EXPIRED,
    ONLY_COPY,
    OUTPUT,
    OVER_BOUND,
    OVER_BUDGET,
    REASON_WORDS,
    RESULTS,
    TASKS,
    Deletion,
)
from node.base.system.disk import make_folders, replace_file
from node.tasks.apply.applied_files import read_applied
from node.tasks.space.survey import find_task
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import bounded, folders_of, group_files, name_largest
from node.tasks.state.task import REQUESTED, WORKED, Key, Task
from node.tasks.worker.workspace.discard import place_of
from node.tasks.worker.workspace.stable_folder import workspace_name
from node.tasks.worker.workspace_parts import IGNORED_FILES, OTHER_FILES
from node.undo.deleted import DELETED, LISTED_D, list_deleted, seen_ms
from node.undo.output_copies import file_sizes, read_manifest
from node.undo.store import read_copy
from node.undo.stored_items import files_of_part

RETRY_S = 10.0
ANSWER_S = 60.0

Losses = list[tuple[Key | None, DeletedOutput, bool]]
"""Files with the task that had them, or None if that is not recorded any more, and the notice's ``is_last``."""


async def find_losses(context: TaskContext, plan: Sequence[Deletion]) -> Losses:
    """Find out whose output a plan deletes, before it is carried out."""
    outputs = [deletion for deletion in plan if deletion.item.kind == OUTPUT]
    if not outputs:
        return []
    tasks = [task for task in context.store.recent(0) if task.key.side == WORKED and task.final]
    by_path: dict[str, list[Task]] = {}
    for path in await run_sync(lambda: [Path(read_copy(item.key).path) for item, _ in outputs]):
        if path.name == IGNORED_FILES and (owner := find_task(context, str(path.parent))):
            by_path[str(path)] = [owner]

    def find() -> Losses:
        for task in tasks:
            if name := workspace_name(context.folder_of(task.key)):
                by_path.setdefault(str(place_of(context, name) / "tree"), []).append(task)
        losses: Losses = []
        for deletion in outputs:
            with suppress(OSError):  # It is gone already.
                losses += _losses_by(deletion, by_path, context.now_ms())
        return losses

    return await run_sync(find)


def _losses_by(deletion: Deletion, tasks: dict[str, list[Task]], now_ms: int) -> Losses:
    item, reason = deletion
    copy = read_copy(item.key)
    manifest = read_manifest(copy)
    sizes = file_sizes(copy, files_of_part(copy, manifest, item.part))
    files = group_files(sizes, folders_of(sizes))
    written = {os.fsencode(name): at_ms for name, at_ms in manifest.get("written", {}).items()}
    is_last = reason == EXPIRED and item.worth == ONLY_COPY and not copy.path.endswith(OTHER_FILES)
    losses: Losses = []
    for task in tasks.get(copy.path, ()):
        if not task.started_ms or task.started_ms > item.at_ms:
            continue
        if own := [file for file in files if copy.series or written.get(file.path, 0) <= (task.ended_ms or 0)]:
            losses.append((task.key, DeletedOutput(now_ms, reason, bounded(own)), is_last))
    if files and not losses and (is_last or reason in (OVER_BOUND, OVER_BUDGET)):
        return [(None, DeletedOutput(now_ms, reason, bounded(files)), is_last)]
    return losses


async def announce(context: TaskContext, losses: Losses) -> None:
    """Record losses for their tasks and requesters. Without a task, all of the owner's machines are told."""
    me = context.directory.me.node
    own = [member.node for member in context.directory.members() if member.is_in_fleet and "member" in member.roles]
    for key, deleted, is_last in losses:
        notice = DeletionNotice(b"", 1, deleted, is_last)
        receivers = {me, *own}
        if key and (task := context.store.get(key)):
            notice = DeletionNotice(key.task, key.attempt, _with_earlier(task, deleted), is_last)
            receivers = {key.requester}
            await _record(context, task, notice.deleted)
        for node in receivers:
            if node == me:
                await _take(context, me, notice)
            else:
                await _save(context, f"to-{node.hex()}-{notice.task.hex()}", notice)
    context.space.untold.set()


def _with_earlier(task: Task, deleted: DeletedOutput) -> DeletedOutput:
    earlier = task.left.deleted.paths if task.left and task.left.deleted else LeftPaths()
    paths = bounded(sorted({*earlier.largest, *deleted.paths.largest}, key=lambda file: -file.size_bytes))
    return replace(deleted, paths=replace(paths, more=paths.more + earlier.more + deleted.paths.more))


async def _record(context: TaskContext, task: Task, deleted: DeletedOutput) -> None:
    left = task.left or LeftOutput(LeftPaths(), LeftPaths(), ())
    await context.store.put(replace(task, left=replace(left, deleted=deleted)))


async def _save(context: TaskContext, name: str, notice: DeletionNotice) -> None:
    if notice.is_last:
        name += "-last"
    make_folders(str(context.undo_dir / DELETED), durable=False)
    await run_sync(lambda: replace_file(context.undo_dir / DELETED / name, encode(notice), durable=True))


def _saved(context: TaskContext, direction: str) -> Iterator[tuple[Path, Member, DeletionNotice]]:
    """Yield the notices to or from other machines, and delete those that are too old."""
    for path in sorted((context.undo_dir / DELETED).glob(f"{direction}-*")):
        with suppress(OSError, ValueError, Malformed):
            notice = decode_untrusted(DeletionNotice, path.read_bytes(), bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
            member = context.directory.member(NodeId(bytes.fromhex(path.name.split("-")[1])))
            if member and context.now_ms() - notice.deleted.at_ms < LISTED_D * DAY_MS:
                yield path, member, notice
            else:
                path.unlink()


async def run_sender(context: TaskContext) -> None:
    """Send the waiting notices, until cancelled."""
    while True:
        waiting = list(_saved(context, "to"))
        for path, member, notice in waiting:
            if is_reachable(member) and await _send(context, member, notice):
                with suppress(OSError):
                    if path.read_bytes() == encode(notice):  # Else more was deleted meanwhile.
                        path.unlink()
        await context.space.untold.wait(RETRY_S if waiting else math.inf)


async def _send(context: TaskContext, member: Member, notice: DeletionNotice) -> bool:
    """Send a notice; False if it must be sent again."""
    with trio.move_on_after(ANSWER_S):
        try:
            await ask(context.channels, member.node, PURPOSE_DELETED, OUTPUT_MESSAGES, notice, DeletionNotice)
        except MeshError as error:
            return why_missing(error) == "refused"
        return True
    return False


async def receive_notice(context: TaskContext, incoming: Incoming) -> None:
    """Store a worker's notice, and confirm it."""
    message = OUTPUT_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    notice = expected(DeletionNotice, message)
    await _take(context, incoming.channel.peer, notice)
    await incoming.channel.send(OUTPUT_MESSAGES.encode(notice))


async def _take(context: TaskContext, worker: NodeId, notice: DeletionNotice) -> None:
    task = context.store.get(Key(REQUESTED, context.directory.me.node, TaskId(notice.task), notice.attempt))
    if task and task.final and task.worker == worker:
        await _record(context, task, notice.deleted)
    applied = read_applied(context.folder_of(task.key)) if task else {}
    is_applied = applied and all(os.fsdecode(file.path) in applied for file in notice.deleted.paths.largest)
    is_early = notice.deleted.reason in (OVER_BOUND, OVER_BUDGET) and worker != context.directory.me.node
    if is_early or (notice.is_last and not is_applied):
        # Until the person has seen it, a small file must not hide the loss of a large one.
        unseen = [notice.deleted.paths]
        for _, member, earlier in _saved(context, "from"):
            is_alike = member.node == worker and earlier.is_last == notice.is_last
            if is_alike and earlier.deleted.at_ms > seen_ms(str(context.undo_dir)):
                unseen.append(earlier.deleted.paths)
        paths = max(unseen, key=lambda paths: sum(file.size_bytes for file in paths.largest))
        # Whether the person has seen it is told by this machine's clock.
        deleted = replace(notice.deleted, at_ms=context.now_ms(), paths=paths)
        await _save(context, f"from-{worker.hex()}", replace(notice, deleted=deleted))


def received_lines(context: TaskContext, since_ms: int, *, with_own: bool) -> list[str]:
    """Return a line for ``status`` about each worker that has deleted output since some time."""
    return [
        f"{member.label} deleted saved output {'after' if notice.is_last else 'before'} its term, "
        f"such as {name_largest(notice.deleted.paths)}; all of it: hivemesh self disk --deleted"
        for _, member, notice in _saved(context, "from")
        if notice.deleted.at_ms > since_ms and (with_own or member.node != context.directory.me.node)
    ]


def why_task_is_gone(context: TaskContext, id_start: str) -> str:
    """Return the end of the message about an unknown task, if it was deleted before its term."""
    for entry in list_deleted(str(context.undo_dir), context.now_ms() - context.settings.keep_d * DAY_MS):
        if id_start and entry.kind in (TASKS, RESULTS) and entry.id.startswith(id_start[:12]):
            day = str(rfc3339(entry.at_ms))[:10]
            return f": it was deleted {REASON_WORDS[entry.reason]} on {day}, with its files here"
    return ""
