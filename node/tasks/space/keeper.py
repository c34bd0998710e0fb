"""The keeper of the disk budget: checks it when something was stored, and carries out the planner's deletions."""

from __future__ import annotations

import logging
import os
import shutil
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import trio
from trio.to_thread import run_sync

from mesh.base.db import StorageFull
from mesh.base.errors import MeshError
from mesh.base.printable import escaped_exactly, size
from mesh.base.throttle import throttle
from node.base.messages.output import LeftOutput
from node.base.storage.disk_budget import (
    CACHES,
    CHOSEN,
    DAY_MS,
    EXPIRED,
    FEW_BYTES,
    FIXED,
    IDLE_MS,
    LARGE_BYTES,
    LOG,
    NEVER,
    OLDER,
    ONLY_COPY,
    OTHER,
    OUTPUT,
    OVER_BOUND,
    OVER_BUDGET,
    REMOVALS,
    REPLACEABLE,
    RESULTS,
    SNAPSHOTS,
    TASKS,
    UNAPPLIED,
    WORKSPACES,
    YOUNG_MS,
    Bound,
    Deletion,
    Item,
    at_work,
    budget_for,
    plan_deletions,
    room_for,
    total_bytes,
)
from node.base.system.cache import remove_aside
from node.base.system.free_space import DISK_FREE_BYTES_MIN, keep_reserve
from node.base.system.remove import remove_parts
from node.base.wakeup import Wakeup
from node.tasks.gc import delete_early, let_node_start, sweep_old
from node.tasks.launcher.executor_handle import has_executor
from node.tasks.space.limits import SpaceLimits
from node.tasks.space.notices import announce, find_losses, received_lines
from node.tasks.space.survey import Survey, find_task, used_ms
from node.tasks.state.context import TaskContext
from node.tasks.state.task import OUTPUT_ONLY, REQUESTED, Task
from node.tasks.worker.uncollected import MARK, sweep_uncollected
from node.tasks.worker.workspace import lifecycle
from node.tasks.worker.workspace.discard import discard_kept, output_in, save_discarded
from node.tasks.worker.workspace_parts import WORKSPACE
from node.undo.budget_check import note_check
from node.undo.deleted import Deleted, list_deleted, naming, seen_ms
from node.undo.snapshots.prune import fit_space
from node.undo.stored_items import delete_stored

IDLE_S = 3_600.0
"""Time between two checks while nothing is stored."""
SETTLE_S = 1.0
"""Wait after a change, in which a task that has ended deletes its working files."""
THIN_WAIT_S, THIN_POLL_S = 10.0, 0.02
"""Longest wait for a moment in which no task is being made or received, to drop old versions of its files."""
PAUSE_S_MIN, PAUSE_S_MAX = 30.0, 600.0
PAUSE_FACTOR = 200
"""A change is checked after so many times the duration of the last check, unless the disk has filled meanwhile."""
PASSES_MAX = 20
"""Plans of one check. A workspace that is given up leaves its output, so the sizes are taken again after each."""
FORECAST_S = 20.0
"""Longest time by which the forecast for its output delays the end of a task."""
WARNED_D = 14
"""Days for which ``status`` names a deleted copy, unless a person has read the list."""

_log = logging.getLogger(__name__)


class Totals(NamedTuple):
    """The figures of a check.

    Attributes:
        room_bytes: The space that leaves the person enough of the disk.
        largest: The kind that takes the most, of those that a person can free.
        at_work_bytes: The part of the used space that does not count for the budget yet.
        sole_bytes: The part that may exist nowhere else, without older versions.
    """

    used_bytes: int
    budget_bytes: int
    room_bytes: int
    free_bytes: int
    largest: str
    at_work_bytes: int
    sole_bytes: int

    @property
    def limit_bytes(self) -> int:
        """The lower of the budget and the room."""
        return min(self.budget_bytes, self.room_bytes)

    @property
    def lent_bytes(self) -> int:
        """The half of the space left free that the workspace at work may use, so that runs stay warm on a full disk."""
        return max(0, self.used_bytes + self.free_bytes - self.room_bytes) // 2 if self.room_bytes else 0


class SpaceKeeper:
    """Keeps the budget, and frees what a person chooses.

    Attributes:
        totals: Those of the last check; None before the first.
    """

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        self._survey = Survey(context)
        self._lock = trio.Lock()
        self._unseen: list[str] = []
        self._changed_ms = 0
        self.totals: Totals | None = None
        self.ended_terminals = self._survey.ended_terminals

    async def run(self) -> None:
        """Check now, after changes and every hour, until cancelled."""
        await let_node_start(self._context)
        while True:
            started_s = trio.current_time()
            await self.check()
            await run_sync(keep_reserve, self._context.folder.parent)
            pause_s = max(PAUSE_S_MIN, PAUSE_FACTOR * (trio.current_time() - started_s))
            await self._wait_until_due(trio.current_time() + min(pause_s, PAUSE_S_MAX))

    async def _wait_until_due(self, earliest_s: float) -> None:
        signals, due_s = self._context.space, trio.current_time() + IDLE_S
        if self.totals and self.totals.at_work_bytes and self.totals.used_bytes > self.totals.limit_bytes:
            due_s = trio.current_time() + IDLE_MS / 1000
        while not signals.is_urgent and await signals.changed.wait(max(0, due_s - trio.current_time())):
            if signals.is_urgent:
                return
            await throttle(SETTLE_S)
            await self._thin_extra_files()
            due_s = min(due_s, earliest_s)
            if trio.current_time() >= due_s or self._may_be_over():
                return

    def _may_be_over(self) -> bool:
        """Tell from the free space alone whether the budget may be exceeded by now."""
        if self.totals is None:
            return True
        taken_bytes = self.totals.free_bytes - self._context.free_bytes(self._context.folder)
        return taken_bytes > max(self.totals.limit_bytes - self.totals.used_bytes, self.totals.budget_bytes // 20)

    async def follow_settings(self, changed: Wakeup) -> None:
        """Check as soon as the budget or one of its inner bounds is changed, until cancelled."""
        before = self._limits()
        while True:
            next_change = changed.next()
            if (limits := self._limits()) != before:
                before = limits
                self._changed_ms = self._context.now_ms()
                self._context.space.note_change(is_urgent=True)
                await sweep_uncollected(self._context)
                await sweep_old(self._context)
            await next_change.wait()

    def _limits(self) -> SpaceLimits:
        settings = self._context.settings
        sizes = settings.budget_bytes, settings.kept_bytes_max, settings.copies_bytes_max, settings.snapshots_bytes_max
        return SpaceLimits(*sizes, settings.keep_d)

    async def check(self) -> None:
        """Delete what has expired or exceeds a limit. After an error, the rest waits for the next check."""
        async with self._lock:
            self._context.space.is_urgent = False
            try:
                await self._check()
            except (MeshError, OSError) as fault:
                _log.warning("the disk budget was not checked: %s", fault)

    async def _check(self) -> None:
        context, store = self._context, str(self._context.undo_dir)
        ended = set(context.space.ended_callers)
        await save_discarded(context)
        await remove_aside(context.mirrors.folder)
        await run_sync(fit_space, store, context.settings.snapshots_bytes_max, context.now_ms())
        tried: set[tuple[str, str]] = set()
        for _ in range(PASSES_MAX):
            plan = await self._next_plan(tried)
            if not plan:
                break
            tried.update((item.key, item.part) for item, _ in plan)
            await self._carry_out(plan)
        context.space.ended_callers -= ended
        await run_sync(note_check, store, context.now_ms())
        await self.read_deleted()
        is_full = context.free_bytes(context.folder) < DISK_FREE_BYTES_MIN
        context.space.removable = await self.find_removable() if is_full else []

    async def find_removable(self) -> list[tuple[str, str]]:
        """Describe the large things that only a person deletes, each with its command; no check may run meanwhile."""
        items = [*await self.ended_terminals(), *await self._survey.list_items()]
        found = []
        for kind, (words, command) in REMOVALS.items():
            of_kind = [item for item in items if item.kind == kind]
            if total_bytes(of_kind) >= LARGE_BYTES:
                largest = max(of_kind, key=lambda item: item.size_bytes)
                found.append((f"{words} take {size(total_bytes(of_kind))}B", command.format(largest.id[:12])))
        return found

    async def _next_plan(self, tried: set[tuple[str, str]]) -> list[Deletion]:
        """Plan for what can be made again, and only when nothing of that is left, for the only copies."""

        def plan(items: list[Item], totals: Totals) -> list[Deletion]:
            items = [item._replace(worth=FIXED) if (item.key, item.part) in tried else item for item in items]
            limits = self._limits()
            return plan_deletions(
                items,
                self._context.now_ms(),
                [Bound((WORKSPACES,), count_max=lifecycle.WORKSPACES_MAX), *limits.bounds()],
                budget_bytes=totals.budget_bytes,
                is_budget_set=bool(limits.budget_bytes),
                room_bytes=totals.room_bytes,
                spared=self._at_work(items),
                lent_bytes=lent_bytes,
            )

        items = await self._survey.list_items()
        self.totals = self._totals(items)
        lent_bytes = self.totals.lent_bytes
        deletions = plan(items, self.totals)
        for worth_max in (REPLACEABLE, LOG):
            if first := [deletion for deletion in deletions if deletion.item.worth <= worth_max]:
                return first
        if not self._is_short(self.totals):
            return deletions
        items = await self._survey.list_items(by_call=True)
        # A running task gives its space back, so it must not push out anybody's work.
        return plan(items, self._totals(items, await self._survey.running_bytes()))

    def _at_work(self, items: Sequence[Item]) -> list[Item]:
        """Choose the caches that are spared for now; a changed setting spares none that was used before it."""
        return at_work([item for item in items if item.at_ms > self._changed_ms], self._context.now_ms())

    def _is_short(self, totals: Totals) -> bool:
        return totals.used_bytes > min(totals.room_bytes, self._limits().budget_bytes or NEVER)

    async def forecast(self, task: Task, left: LeftOutput) -> LeftOutput:
        """Add to the report of a task that has just ended what will be deleted early, if nothing else changes."""
        context = self._context
        size_bytes = sum(path.size_bytes for path in left.tree.largest)
        new = Item("", OUTPUT, task.spec.project, size_bytes, context.now_ms(), ONLY_COPY)
        known = Item("", OTHER, "", self.totals.used_bytes if self.totals else 0, 0, FIXED)
        with trio.move_on_after(FORECAST_S), suppress(MeshError, OSError):
            has_older = any(copy.older_id for copy in left.set_aside)
            if not (has_older or self._may_be_over() or self._is_short(self._totals([known, new]))):
                return left
            async with self._lock:
                items = await self._survey.list_items()
            items = [item._replace(worth=REPLACEABLE) if item.kind in CACHES else item for item in items]
            if size_bytes and (context.folder_of(task.key) / WORKSPACE).exists():  # Else the store has it.
                items.append(new)
            losses = self._limits().losses(items, context.now_ms(), self._totals(items).room_bytes)
            outputs = [item for item in losses if item.kind == OUTPUT and item.worth == ONLY_COPY]
            own = [item for item in outputs if item.project == new.project and item.at_ms >= task.created_ms]
            early_ms = min((item.at_ms + YOUNG_MS for item in own), default=0)
            return replace(left, early_ms=early_ms, drops_older=any(item.worth == OLDER for item in losses))
        return left

    async def losses_by(self, key: str, value: int) -> set[Item]:
        """Return the only copies that a new value of a setting would delete within a day."""
        context = self._context
        now_ms = context.now_ms()
        async with self._lock:
            items = await self.list_all()
        items += await run_sync(_output_of_workspaces, items, now_ms)
        before = self._limits()
        after = before.with_setting(key, value)
        return after.losses(items, now_ms) - before.losses(items, now_ms)

    def _totals(self, items: Sequence[Item], running_bytes: int = 0) -> Totals:
        context, used_bytes = self._context, total_bytes(items)
        disk_bytes, free_bytes = shutil.disk_usage(context.folder).total, context.free_bytes(context.folder)
        budget_bytes = budget_for(context.settings.budget_bytes, disk_bytes)
        # Some file systems report no size.
        room_bytes = room_for(used_bytes, free_bytes + running_bytes, disk_bytes) if disk_bytes else NEVER
        sizes = Counter[str]()
        for item in items:
            sizes[item.kind] += item.size_bytes if item.worth != FIXED or item.kind == SNAPSHOTS else 0
        largest = next((kind for kind, size in sizes.most_common(1) if size), "")
        sole_bytes = total_bytes(item for item in items if LOG < item.worth <= UNAPPLIED or item.kind == SNAPSHOTS)
        at_work_bytes = total_bytes(self._at_work(items))
        return Totals(used_bytes, budget_bytes, room_bytes, free_bytes, largest, at_work_bytes, sole_bytes)

    @asynccontextmanager
    async def paused(self) -> AsyncIterator[None]:
        """Keep checks out of a block, which may call :meth:`list_all` and :meth:`delete`."""
        async with self._lock:
            yield

    async def list_all(self) -> list[Item]:
        """List every item for a person, and bring the totals up to date."""
        items = await self._survey.list_items(by_call=True, by_task=True)
        self.totals = self._totals(items)
        return items

    async def delete(self, items: Sequence[Item]) -> None:
        """Delete what a person has chosen; one that has come into use since stays."""
        # A task stays as long as its follow-up.
        newest_first = sorted(items, key=lambda item: item.at_ms, reverse=True)
        await self._carry_out([Deletion(item, CHOSEN) for item in newest_first])

    async def _carry_out(self, plan: Sequence[Deletion]) -> None:
        context = self._context
        # No wait lies between this look at what is in use and the renames.
        in_use = context.trees_in_use()
        for item, reason in plan:
            if item.kind in CACHES and _is_unused_since(item):
                if item.kind == WORKSPACES:
                    discard_kept(Path(item.key), "ended" if item.part and reason == EXPIRED else "evicted")
                else:
                    context.mirrors.drop(Path(item.key), in_use)
        tasks = [deletion for deletion in plan if deletion.item.kind in (TASKS, RESULTS)]
        stored = [deletion for deletion in plan if deletion.item.kind not in (TASKS, RESULTS, *CACHES)]
        was_full = False
        for deletion in tasks:
            try:
                await self._delete_task(*deletion)
            except StorageFull:  # Deleting its record needs room, which the other deletions make.
                was_full = True
        async with context.discarding:  # That may be linking the files of a copy.
            losses = await find_losses(context, stored)
            await run_sync(delete_stored, stored, context.now_ms())
        await save_discarded(context)
        await remove_aside(context.mirrors.folder)
        await announce(context, losses)
        for deletion in tasks if was_full else ():
            await self._delete_task(*deletion)
        early = [item for item, reason in stored if reason in (OVER_BOUND, OVER_BUDGET)]
        if outputs := [item for item in early if item.kind == OUTPUT and item.worth >= OLDER]:
            context.space.news = (
                f"for lack of space, {context.directory.me.name} deleted {size(total_bytes(outputs))}B of old output "
                "that was saved for undo; the list: hivemesh self disk --deleted. "
            )

    async def _delete_task(self, item: Item, reason: str) -> None:
        context, task = self._context, find_task(self._context, item.key)
        if task is None or has_executor(Path(item.key), task.inode):
            return
        if item.kind == RESULTS:
            await remove_parts(Path(item.key), (MARK,), task.inode)
        artifacts = task.result.artifacts if task.result else 0
        is_chosen = reason == CHOSEN
        keeps_record = not (is_chosen or artifacts)
        await delete_early(
            context, task, is_replaced=item.kind == RESULTS, is_chosen=is_chosen, keeps_record=keeps_record
        )
        present = context.store.get(task.key)
        if present and present.reason != OUTPUT_ONLY:
            return
        what = "the result of a task" if item.kind == RESULTS or artifacts else "the printed output of a task"
        entry = Deleted(
            task.text_id[:12],
            context.now_ms(),
            item.at_ms,
            reason,
            item.kind,
            item.project,
            what,
            task.spec.artifacts if artifacts else (),
            artifacts,
            item.size_bytes,
        )
        with suppress(OSError), naming(str(context.undo_dir), [entry]):
            _log.info("task %s was deleted early (%s)", task.text_id, reason)

    async def _thin_extra_files(self) -> None:
        """Drop the old versions of ``--with`` files.

        Each worker's last version stays, and those that ``retry`` and ``say`` are likely to send again.
        """
        context = self._context
        with suppress(OSError):  # The mirror was deleted meanwhile.
            for folder in context.mirrors.with_old_versions():
                with trio.move_on_after(THIN_WAIT_S):
                    while context.mirrors.holds(folder):  # noqa: ASYNC110 - only between quick runs of large files
                        await trio.sleep(THIN_POLL_S)
                last: dict[object, str] = {}
                for task in reversed(context.store.recent(0)):
                    mirror = context.extra_mirror_of(task) if task.key.side == REQUESTED else None
                    if mirror and mirror.folder == folder and task.spec.extra_files:
                        user = task.key if task.spec.agent else (task.worker, task.state == "done")
                        last[user] = task.spec.extra_files.commit
                # No wait lies between this look at what is in use and the deletion.
                needed = {*last.values(), *context.trees_in_use().get(folder, ())}
                await context.mirrors.drop_old_versions(context.isolated_git, folder, needed)

    async def read_deleted(self) -> None:
        """Prepare the line of ``status`` about the copies that were deleted early."""
        store, now_ms = str(self._context.undo_dir), self._context.now_ms()
        since_ms = max(seen_ms(store), now_ms - WARNED_D * DAY_MS)
        entries = await run_sync(list_deleted, store, since_ms)
        # Snapshots of calls that destroyed nothing reach their own limit on every busy day.
        early = [entry for entry in entries if entry.reason == OVER_BUDGET or (entry.reason == OVER_BOUND and entry.id)]
        self._unseen = [_deleted_sentence(early)] if early else []
        self._unseen += received_lines(self._context, since_ms, with_own=not early)

    def warnings(self) -> list[str]:
        """Return the lines for ``status``: one for each machine that deleted copies, and one about the budget."""
        excess = self.excess()
        return [line for line in (*self._unseen, excess and "; to free some: ".join(excess)) if line]

    def excess(self) -> tuple[str, str] | None:
        """Say why the budget does not hold, with the command that helps; None if it holds."""
        totals = self.totals
        if totals is None:
            return None
        counted_bytes = totals.used_bytes - totals.at_work_bytes if self._limits().budget_bytes else totals.sole_bytes
        if counted_bytes > totals.budget_bytes:
            limit = f"its budget of {size(totals.budget_bytes)}B"
        elif totals.used_bytes > max(totals.room_bytes, FEW_BYTES):
            limit = f"a disk with {size(totals.free_bytes)}B free has room for"
        else:
            return None
        found = f"HiveMesh stores {size(totals.used_bytes)}B that it may not delete yet, more than {limit}"
        return found, f"hivemesh self disk --free {totals.largest}" if totals.largest else "hivemesh self disk"


def _output_of_workspaces(items: Sequence[Item], now_ms: int) -> list[Item]:
    """Describe the copies that the workspaces among some items would leave."""
    outputs = []
    for item in items:
        with suppress(OSError):  # A task has taken it.
            if item.kind == WORKSPACES and (files := output_in(Path(item.key))):
                size_bytes = sum(path.lstat().st_size for path in files.values())
                outputs.append(Item(item.key, OUTPUT, item.project, size_bytes, now_ms, ONLY_COPY))
    return outputs


def _is_unused_since(item: Item) -> bool:
    try:
        return used_ms(os.stat(item.key)) == item.at_ms
    except FileNotFoundError:
        return False


def _deleted_sentence(entries: Sequence[Deleted]) -> str:
    largest = max(entries, key=lambda entry: (bool(entry.id and entry.files), entry.size_bytes))
    example = escaped_exactly(largest.files[0] if largest.files else largest.what)[-60:]
    place = f" in {escaped_exactly(largest.project)[:40]}" if largest.project else ""
    count = "1 old copy was" if len(entries) == 1 else f"{len(entries)} old copies were"
    return (
        f"{count} deleted for space ({size(sum(entry.size_bytes for entry in entries))}B), such as {example}{place}; "
        "all of them: hivemesh self disk --deleted"
    )
