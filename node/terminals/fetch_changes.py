"""Fetches the present changes of a terminal whose tree this machine sent, so that ``diff`` and ``apply`` work while it
runs.
"""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

from mesh.base.errors import OurFault, PeerFault, Refused
from mesh.base.ports import Channel
from mesh.base.printable import truncate
from node.base.messages.terminals import TERMINAL_MESSAGES, OrderDone
from node.base.messages.transfer import RESULT_BYTES_MAX, ResultChunk, ResultTaken
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.base.system.remove import remove_parts
from node.tasks.apply.apply import NOTE, Results
from node.tasks.apply.change import FOLDER
from node.tasks.requester.import_result import import_result
from node.tasks.state.context import TaskContext
from node.tasks.state.ref_store import open_store
from node.tasks.state.result import HEAD_BYTES_MAX, applied_ref_of, note_of, read_result_head_untrusted, ref_of
from node.tasks.state.task import DETAIL_BYTES_MAX, Task
from node.terminals.host.changes import version_of
from node.terminals.orders import open_order, order_for, receive_reply
from node.terminals.service import Terminals


async def fetch_changes(terminals: Terminals, results: Results, task: Task) -> None:
    """Make a terminal's present changes the result of the task that opened it.

    Changes that were applied become the base of the next ``apply``, and cannot be undone any more once newer ones are
    here.

    Raises:
        MeshError: They did not arrive, or cannot be stored; the earlier result may be gone, but the terminal still has
            them.
    """
    context = terminals.context
    assert task.spec.tree is not None
    async with (
        results.lock,
        open_order(terminals, terminals.present_key(task.worker), order_for(task.text_id, "collect")) as channel,
    ):
        task = context.store.get(task.key) or task
        if task.terminal is None or (
            results.applied_in(task) is None and (context.folder_of(task.key) / NOTE).exists()
        ):
            return  # An interrupted ``apply`` is finished first.
        file = context.folder_of(task.key) / "result"
        try:
            head = read_result_head_untrusted(
                await _receive(context, channel, file), id_chars=len(task.spec.tree or "")
            )
        except OSError as error:
            raise OurFault(f"the terminal's changes cannot be stored: {error.strerror}") from error
        if head.fault:
            raise OurFault(note_of(head))
        if task.result is None or version_of(head) != task.terminal.fetched:
            await _import(context, await _give_up_result(context, results, task), version_of(head))
        file.unlink(missing_ok=True)
        await channel.send(TERMINAL_MESSAGES.encode(ResultTaken()))
        await receive_reply(channel)


async def _receive(context: TaskContext, channel: Channel, path: Path) -> bytes:
    """Store a result, and return its first bytes."""
    with path.open("w+b") as file:
        while not isinstance(message := await receive_reply(channel), OrderDone):
            if (
                not isinstance(message, ResultChunk)
                or message.offset != file.tell()
                or message.offset > RESULT_BYTES_MAX + HEAD_BYTES_MAX
            ):
                raise PeerFault("the terminal's changes are invalid or too large")
            if context.free_bytes(context.folder) < DISK_FREE_BYTES_MIN:
                raise Refused(
                    "the disk is too full for the terminal's changes", reason="disk_full", hint="free some disk space"
                )
            file.write(message.data)
        file.seek(0)
        return file.read(HEAD_BYTES_MAX)


async def _give_up_result(context: TaskContext, results: Results, task: Task) -> Task:
    assert task.terminal is not None
    ref, store = ref_of(task.text_id, 1), await open_store(context, Path(os.fsdecode(task.origin)))
    if task.result is not None and results.applied_in(task) is not None:
        await store.change([f"update {applied_ref_of(task.text_id)} {task.result.tip}"], results.repository_of(task))
    task = replace(task, result=None, terminal=replace(task.terminal, fetched=""))
    await context.store.put(task)
    await remove_parts(context.folder_of(task.key), (NOTE, FOLDER), task.inode)
    await store.change([f"delete {ref}", f"delete {ref}-left"])
    return task


async def _import(context: TaskContext, task: Task, version: str) -> None:
    assert task.terminal is not None
    imported = await import_result(context, task)
    if imported.result is None or (imported.result.tip and not imported.result.ref):
        raise OurFault(f"the terminal's changes were not imported: {imported.note}")
    task = replace(
        task,
        result=imported.result,
        detail=truncate(imported.note, DETAIL_BYTES_MAX),
        terminal=replace(task.terminal, fetched=version),
    )
    await context.store.put(task)
