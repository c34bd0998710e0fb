"""A series of tasks from one snapshot, which start one after another: the parts of ``run --parts``.

Each machine has a draft that is prepared once and never recorded. A part is a copy of it with its own id and number.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Sequence
from contextlib import ExitStack, asynccontextmanager
from dataclasses import replace

import trio

from mesh.base.names import NodeId
from node.base.messages.extra_files import ExtraFiles
from node.base.messages.tasks import STATES, Hop
from node.base.operations.task_command import shard_prefix
from node.base.system.open_at import inode_of
from node.base.system.remove import remove_folder, removed_on_failure
from node.tasks.requester.request import Draft, RunRequest, SubmittedTask
from node.tasks.requester.submit import TaskSubmitter, copy_snapshot, make_folder
from node.tasks.state.context import TaskContext
from node.tasks.state.part_rows import RUN_BYTES, part_id


class Series:
    """The drafts of one run; see :func:`open_series`.

    Attributes:
        drafts: One for each request, in their order.
        run: The name of the run, which the id of each part contains.
    """

    def __init__(self, context: TaskContext, submitter: TaskSubmitter, kept: ExitStack) -> None:
        self.drafts: list[Draft] = []
        self._context = context
        self._submitter = submitter
        self._kept = kept
        self.run = context.entropy(RUN_BYTES)
        self._extra_files: dict[object, ExtraFiles] = {}
        self._with_workspace: set[tuple[NodeId, str]] = set()

    def take(self, draft: Draft) -> None:
        """Add a draft. It gets the files of ``--with`` as they were read first, and they stay stored until the end."""
        self.drafts.append(draft)
        context, task = self._context, draft.task
        if task is None or task.spec.extra_files is None:
            return
        own = task.spec.extra_files
        # What a machine gets depends on its system.
        system = context.platforms.get(task.worker) if own.is_whole else None
        alike = own.paths, own.is_whole, own.has_times, system
        extra_files = self._extra_files.setdefault(alike, own)
        draft.task = replace(task, spec=replace(task.spec, extra_files=extra_files))
        if (mirror := context.extra_mirror_of(draft.task)) is not None:
            self._kept.enter_context(context.mirrors.keeping(mirror.folder))
        if extra_files.is_plain_folder:
            self._kept.enter_context(context.mirrors.keeping(context.private_repository(extra_files.source)))

    async def add(self, request: RunRequest) -> Draft:
        """Prepare for a machine that has come late; raises Usage or Refused, also where a person would be asked."""
        answers = replace(request.answers, asks=False)
        draft = await self._submitter.prepare_like(replace(request, answers=answers, asks_again=False), self.drafts[0])
        self.take(draft)
        return draft

    async def start(self, draft: Draft, index: int, count: int) -> SubmittedTask:
        """Submit one part, numbered from 1, to the machine of a draft; raises Usage, Refused or OurFault."""
        context, task = self._context, draft.task
        assert task is not None
        self._submitter.check_can_submit(task.worker, task.spec.cluster)
        prefix = tuple(map(os.fsencode, shard_prefix(index, count)))
        spec = replace(task.spec, argv=prefix + task.spec.argv[len(prefix) :])
        if spec.workspace and (task.worker, spec.cluster) in self._with_workspace:
            spec = replace(spec, workspace=replace(spec.workspace, is_fresh=False))
        key = replace(draft.key, task=part_id(context.entropy, self.run))
        folder = context.folder_of(key)
        async with removed_on_failure(folder):
            make_folder(folder)
            if draft.snapshot is not None:
                await copy_snapshot(context.folder_of(draft.key), folder)
        now_ms = context.now_ms()
        part = replace(
            task,
            key=key,
            spec=spec,
            created_ms=now_ms,
            until_ms=now_ms + task.until_ms - task.created_ms,
            inode=inode_of(folder),
            hops=(Hop(STATES.index("queued"), now_ms),),
        )
        return (await self._submitter.start_prepared([replace(draft, key=key, task=part)]))[0]

    def note_start(self, draft: Draft) -> None:
        """Note that a part has run on a draft's machine, so that ``--fresh`` does not count for the later ones."""
        self._with_workspace.add((draft.request.node, draft.request.cluster))


@asynccontextmanager
async def open_series(
    context: TaskContext, submitter: TaskSubmitter, requests: Sequence[RunRequest]
) -> AsyncIterator[Series]:
    """Take one snapshot for requests that have a shard, and keep it during a block.

    After a crash its folders are deleted like those of any task that was never recorded.

    Raises:
        Usage, Refused, OurFault: As :meth:`TaskSubmitter.start` does.
    """
    with ExitStack() as kept, context.mirrors.submitting():
        series = Series(context, submitter, kept)
        for draft in await submitter.prepare_together(requests):
            series.take(draft)
        try:
            yield series
        finally:
            with trio.CancelScope(shield=True):
                for draft in series.drafts:
                    await remove_folder(context.folder_of(draft.key))
