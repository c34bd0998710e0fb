"""The loop of ``run --parts``: starts each part as an ordinary task when its schedule says so, and follows it.

It lasts as long as its caller's command. If that ends early, the running parts are cancelled.

Each machine has a draft that is prepared once and never recorded. A part is a copy of it with its own id and number.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, replace
from typing import Any

import trio

from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.base.ports import Member
from node.base.messages.extra_files import ExtraFiles
from node.base.messages.place import NO_FOLDER
from node.base.messages.tasks import STATES, Hop
from node.base.operations.call import Call
from node.base.operations.protocol import NOTE
from node.base.operations.task_command import shard_prefix
from node.base.system.open_at import inode_of
from node.base.system.remove import remove_folder, removed_on_failure
from node.base.wakeup import Wakeup
from node.tasks.handlers import TaskHandlers
from node.tasks.requester.files.choose_files import Draft
from node.tasks.requester.place import way_to_make_folder
from node.tasks.requester.request import RunRequest, SubmittedTask
from node.tasks.requester.submit import TaskSubmitter, copy_snapshot, make_folder
from node.tasks.several.parts import SILENT_S_MAX, PartEvent, send_events
from node.tasks.several.plan import MACHINES_MAX, Plan
from node.tasks.several.schedule import Lane, Schedule, has_not_run
from node.tasks.state.artifact_patterns import from_top, matcher
from node.tasks.state.context import TaskContext
from node.tasks.state.differences import changed_since
from node.tasks.state.events import GaveUp
from node.tasks.state.part_rows import RUN_BYTES, part_id
from node.tasks.state.task import Key, Task

LOOK_S = 1.0
ASK_AGAIN_S = 10.0
"""Pause before `any --all` asks a connected machine again that did not answer, or on which a part would wait."""
AWAY_TOLD_S = 3.0
"""Time without a link after which the caller hears of it; a link that is made on demand takes less."""
MISSES_MAX = 3
"""Parts in a row that may fail to reach a connected machine; then it takes no more."""
_NO_PROGRAM_CODES = (126, 127)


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
        # What a machine gets depends on its system, and on the private files that have a yes for it.
        system = context.platforms.get(task.worker) if own.is_whole else None
        alike = own.paths, own.is_whole, own.has_times, system, draft.private, context.is_mine(task.worker)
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


@dataclass(slots=True)
class _Worker:
    """The machine behind a lane.

    Attributes:
        key: The task of its part, from when that is recorded.
        first: Its first part that has run.
        last: Its latest such part.
        is_told: The caller has got the notes of its draft.
        why_retired: The reason why it takes no more parts.
        linked_s: The last time at which it was connected; None once the caller was told that it is not.
    """

    name: str
    draft: Draft
    linked_s: float | None
    key: Key | None = None
    first: Task | None = None
    last: Task | None = None
    is_told: bool = False
    misses: int = 0
    why_retired: str = ""


async def run_parts(commands: TaskHandlers, call: Call, plan: Plan, count: int) -> object:
    """Run a command in ``count`` parts on the machines of a plan; returns ``parts``, ``machines`` and ``stopped``."""
    tasks = commands.tasks
    # The last part has the longest command, so the checks of this one hold for all.
    requests = [replace(request, shard=(count, count), is_repeated=True) for request in plan.requests]
    async with open_series(tasks.context, tasks.submitter, requests) as series:
        post, events = trio.open_memory_channel[PartEvent](0)
        dispatcher = _Dispatcher(commands, call, series, requests[0], post)
        for part, draft in zip(plan.parts, series.drafts, strict=True):
            dispatcher.add_lane(part.label, draft)
        first = series.drafts[0].task
        assert first is not None
        parts = [{"name": None, "shard": f"{index}/{count}"} for index in range(1, count + 1)]
        names = [part.label for part in plan.parts]
        place = {"top": os.fsdecode(first.origin), "project": first.spec.project}
        await call.event({"kind": "schedule", "parts": parts, "names": names, **place})
        try:
            with commands.live_runs.holding(series.run, dispatcher.cancel):
                async with trio.open_nursery() as nursery, post:
                    nursery.start_soon(send_events, call, events)
                    await dispatcher.run()
        except BaseException:
            with trio.CancelScope(shield=True):
                await dispatcher.cancel_running()
            raise
        return dispatcher.result()


class _Dispatcher:
    """Carries out a schedule. Its events are ``dealt``, ``part_ended``, ``progress`` and those of each part's task."""

    def __init__(
        self,
        commands: TaskHandlers,
        call: Call,
        series: Series,
        request: RunRequest,
        post: trio.MemorySendChannel[PartEvent],
    ) -> None:
        assert request.shard is not None
        self._commands = commands
        self._context = commands.tasks.context
        self._call = call
        self._series = series
        self._request = request
        self._count = request.shard[1]
        self._post = post
        self._schedule = Schedule(self._count)
        self._workers: dict[Lane, _Worker] = {}
        self._ended: dict[int, object] = {}
        self._changed_files: set[str] = set()
        self._stopped: str | None = None
        self._changed = Wakeup()

    def add_lane(self, name: str, draft: Draft) -> None:
        """Let a machine take parts."""
        lane = Lane((draft.request.node, draft.request.cluster))
        self._schedule.lanes.append(lane)
        self._workers[lane] = _Worker(name, draft, trio.current_time())
        self._changed.set()

    async def run(self) -> None:
        """Deal the parts until all have ended, or until no machine has been reachable for SILENT_S_MAX."""
        schedule, began_s = self._schedule, trio.current_time()
        # Counted in steps, so that the time for which this machine slept does not count against the others.
        stalled_s = 0.0
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._take_signals)
            if self._call.flag("all"):
                nursery.start_soon(self._add_latecomers)
            while not schedule.is_over and stalled_s < SILENT_S_MAX:
                for lane in list(schedule.lanes):
                    await self._observe(lane)
                for lane in schedule.deal(trio.current_time()):
                    nursery.start_soon(self._run_part, lane)
                for lane in schedule.withdraw(trio.current_time()):
                    nursery.start_soon(self._withdraw, lane)
                is_stalled = schedule.is_stalled
                if not await self._changed.wait(LOOK_S):
                    stalled_s = stalled_s + LOOK_S if is_stalled else 0.0
                    if stalled_s == AWAY_TOLD_S:
                        await self._tell(f"no machine at work is reachable; waiting up to {SILENT_S_MAX} s")
                elif not is_stalled:
                    stalled_s = 0.0
                await self._post.send((None, {"kind": "progress", "elapsed_s": int(trio.current_time() - began_s)}))
            nursery.cancel_scope.cancel()
        first_parts = {_shard_of(worker.first): worker.first for worker in self._workers.values() if worker.first}
        if note := self._commands.progress.notes(self._call).of_parts(first_parts):
            await self._tell(note)

    def _names(self, worker: _Worker) -> dict[str, str]:
        """Return a machine's ``name``, and beside a namesake also its ``label``."""
        request = worker.draft.request
        member = self._context.directory.member(request.node)
        if request.cluster or member is None or member.name == worker.name:
            return {"name": worker.name}
        return {"name": member.name, "label": worker.name}

    async def _tell(self, text: str) -> None:
        await self._post.send((None, {"kind": "told", "text": text}))

    async def _observe(self, lane: Lane) -> None:
        """Tell the schedule how a lane's machine and its part are."""
        worker, now_s = self._workers[lane], trio.current_time()
        task = self._context.store.get(worker.key) if worker.key else None
        if task is not None and not task.final:
            lane.is_reachable = task.state == "queued" or self._commands.tasks.tracker.unreachable_s(task.key) < LOOK_S
            if task.state not in ("queued", "asking", "accepted"):
                lane.waits_since_s = None
            elif lane.waits_since_s is None:
                lane.waits_since_s = now_s
        if lane.part is not None or lane.is_retired:
            return
        node = worker.draft.request.node
        member = self._context.directory.member(node)
        lane.is_reachable = node == self._context.me or (member is not None and member.linked)
        if lane.is_reachable:
            is_back = worker.linked_s is None
            worker.linked_s = now_s
            if is_back and self._schedule.needs_lanes:
                await self._tell(f"{worker.name} is reachable again")
        elif self._schedule.needs_lanes:
            self._context.channels.look_for(node)
            if worker.linked_s is not None and now_s - worker.linked_s >= AWAY_TOLD_S:
                worker.linked_s = None
                await self._tell(f"{worker.name} is not reachable; it takes parts when it is back")

    async def _run_part(self, lane: Lane) -> None:
        worker, number = self._workers[lane], lane.part
        assert number is not None
        try:
            begun = await self._series.start(worker.draft, number + 1, self._count)
        except MeshError as error:
            await self._retire(lane, error.message)
            self._schedule.give_back(lane)
            self._changed.set()
            return
        key = worker.key = begun.task.key
        inner = Call(
            self._call.operation,
            {**self._call.args, "later_part": worker.first is not None},
            pid=self._call.caller.pid,
            agent=self._call.agent,
            on_event=lambda event: self._post.send((number, event)),
        )
        with self._commands.progress.notifier.watching(key):
            await inner.event({"kind": "dealt", **self._names(worker), "task": self._commands.tasks.json(begun.task)})
            await self._commands.progress.report_sent(
                inner, replace(begun, untracked=(), notes=()) if worker.is_told else begun
            )
            worker.is_told = True
            if self._schedule.is_stopped:  # It was stopped while this task was being recorded.
                await self._commands.tasks.cancel(key)
            shown = await self._commands.progress.follow(inner, key, 0)
        task = await self._commands.tasks.wait_final(key)
        await inner.event({"kind": "part_ended", "task": shown, "is_given_back": has_not_run(task)})
        worker.key = None
        await self._settle(lane, task, shown)
        self._changed.set()

    async def _settle(self, lane: Lane, task: Task, shown: object) -> None:
        """Take the end of a lane's part. The lane is freed last, since the run may be over then."""
        worker, number = self._workers[lane], lane.part
        assert number is not None
        is_withdrawn = lane.is_passed_over and (task.state == "cancelled" or task.reason == "unreachable")
        worker.misses = worker.misses + 1 if task.reason == "unreachable" and not is_withdrawn else 0
        if is_withdrawn and has_not_run(task):
            await self._tell(f"part {number + 1}/{self._count} was waiting on {worker.name}; another machine takes it")
        elif is_withdrawn or self._schedule.is_stopped:
            pass
        elif task.state == "cancelled" and (task.cancel_asked or not task.offer):
            await self._stop("cancelled")  # The run is one row in lists, so a person has cancelled it as a whole.
        elif why := _why_unfit(task, worker.misses):
            await self._retire(lane, why)
        if has_not_run(task):
            self._schedule.give_back(lane)
            return
        self._ended[number] = shown
        if task.started_ms is not None:
            worker.first = worker.first or task
            if worker.last is not None:
                self._changed_files.update(_changed_between(worker.last, task))
            worker.last = task
            self._series.note_start(worker.draft)
        if task.state != "done" and self._call.flag("fail_fast"):
            await self._stop("fail_fast")
        took_s = None
        if task.reason in ("", "exit") and task.started_ms is not None and task.ended_ms is not None:
            took_s = trio.current_time() - lane.dealt_s
            if worker.first is task:  # The later parts need no checkout and no install.
                took_s = max(0, task.ended_ms - task.started_ms) / 1000
        self._schedule.finish(lane, took_s)

    async def _retire(self, lane: Lane, why: str) -> None:
        worker = self._workers[lane]
        lane.is_retired = True
        worker.why_retired = why
        await self._tell(f"{worker.name} takes no more parts: {why}")

    async def _withdraw(self, lane: Lane) -> None:
        """Ask for a part back. If it starts on its machine before the request arrives, it is cancelled, and red."""
        key = self._workers[lane].key
        task = self._context.store.get(key) if key else None
        if task is None or task.final:
            return
        if task.state in ("asking", "accepted"):
            await self._commands.tasks.cancel(task.key)
            return
        # Unlike a cancellation, this does nothing if the task has been sent meanwhile.
        step = await self._context.advance_requested(task.key, GaveUp("another machine took this part"))
        self._commands.tasks.tracker.wake(task.key)
        if not step.task.final:
            lane.is_passed_over = False

    async def _take_signals(self) -> None:
        async for word in self._call.signals:
            if word == "cancel":
                await self.cancel()

    async def cancel(self) -> None:
        """Cancel the running parts, and start no further one."""
        await self._stop("cancelled")

    async def _stop(self, why: str) -> None:
        if self._schedule.is_stopped:
            return
        self._schedule.is_stopped = True
        self._stopped = why
        await self.cancel_running()
        self._changed.set()

    async def cancel_running(self) -> None:
        """Cancel the parts that have not ended."""
        async with trio.open_nursery() as nursery:
            for worker in self._workers.values():
                if worker.key is not None:
                    self._commands.progress.notifier.mark_seen(worker.key)
                    nursery.start_soon(self._commands.tasks.cancel, worker.key)

    async def _add_latecomers(self) -> None:
        """Add the machines that `any --all` has left out at the start, once they would run a part."""
        settled = {worker.draft.request.node for worker in self._workers.values()}
        asked_s: dict[NodeId, float] = {}
        while True:
            await trio.sleep(LOOK_S)
            if not self._schedule.needs_lanes:
                continue
            due = {}
            for member in self._commands.replica.members():
                if member.node in settled or not (member.is_in_fleet and "worker" in member.roles):
                    continue
                if not member.linked:
                    self._context.channels.look_for(member.node)
                elif asked_s.get(member.node, 0.0) <= trio.current_time():
                    asked_s[member.node] = trio.current_time() + ASK_AGAIN_S
                    due[member.node] = member
            if due:
                settled |= await self._ask(due)

    async def _ask(self, members: Mapping[NodeId, Member]) -> set[NodeId]:
        """Add those of some machines that would run a part now; returns the ones that need not be asked again."""
        try:
            choice = await self._commands.pick(self._call, asks_all=True)
        except MeshError:  # None fits at the moment.
            return set()
        settled = set()
        for candidate in choice.candidates:
            if candidate.node not in members or candidate.is_silent or candidate.why_waits:
                continue
            settled.add(candidate.node)
            if candidate.why_not or len(self._workers) >= MACHINES_MAX:
                continue
            try:
                draft = await self._series.add(replace(self._request, node=candidate.node))
            except MeshError as error:
                await self._tell(f"not on {candidate.name}: {error.message}")
                continue
            self.add_lane(candidate.name, draft)
            await self._tell(f"{candidate.name} takes parts too")
        return settled

    def result(self) -> dict[str, Any]:
        """Return the task of each part or None, the machines, and why the run was stopped."""
        tasks = dict(self._ended)
        machines = []
        for lane, worker in self._workers.items():
            task = self._context.store.get(worker.key) if worker.key else None
            if task is not None and lane.part is not None:
                tasks[lane.part] = self._commands.tasks.json(task)
            detail = worker.why_retired or (None if lane.is_reachable else "not reachable")
            machines.append({**self._names(worker), "detail": detail})
        parts = list(map(tasks.get, range(self._count)))
        changed = sorted(os.fsencode(path).decode(errors="replace") for path in self._changed_files)
        return {"tasks": parts, "machines": machines, "stopped": self._stopped, "changed_by_parts": changed}


def _changed_between(earlier: Task, later: Task) -> list[str]:
    """List the ignored files, other than artifacts, that were changed between the starts of two parts."""
    if earlier.ignored is None or later.ignored is None:
        return []
    written = [os.fsdecode(left.path) for left in earlier.left.tree.largest] if earlier.left else []
    changed = changed_since(earlier.ignored, later.ignored, written)
    with suppress(ValueError):
        is_artifact = matcher(from_top(later.spec.artifacts, later.spec.folder))
        changed = [path for path in changed if not is_artifact(path.removesuffix("/"))]
    return changed


def _why_unfit(task: Task, misses: int) -> str:
    """Return why the machine of an ended part would fail the next one too, faster than the others can run it."""
    if task.reason == NO_FOLDER:
        return f"{task.detail}; {way_to_make_folder(task, ())}"
    if task.reason == "unreachable":
        return f"{misses} parts in a row did not reach it" if misses >= MISSES_MAX else ""
    if task.state == "cancelled":
        return "its part was cancelled there"
    if task.started_ms is None and task.state != "lost":
        return task.detail.partition(NOTE)[0].rstrip(". ") or task.reason
    if task.exit_code in _NO_PROGRAM_CODES:
        return f"a program is missing there, or cannot be executed (exit code {task.exit_code})"
    return ""


def _shard_of(task: Task) -> str:
    return os.fsdecode(task.spec.argv[1]).partition("=")[2]
