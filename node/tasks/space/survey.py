"""Lists all that a home stores as items of the disk budget.

A folder is walked once, and again only after it has changed. The trees of running tasks and of terminals are no items.
"""

from __future__ import annotations

import os
import stat
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

import trio
from trio.to_thread import run_sync

from mesh.base.names import NodeId, base32
from node.base.git.mirror import has_results
from node.base.home.files import PARTS
from node.base.storage.disk_budget import (
    DAY_MS,
    DEPENDENCIES,
    DISPOSABLE,
    FIXED,
    LARGE_BYTES,
    LOG,
    NEVER,
    ONLY_COPY,
    OTHER,
    OUTPUT,
    REPLACEABLE,
    REPOSITORIES,
    RESULTS,
    TASKS,
    TERMINALS,
    UNAPPLIED,
    WORKSPACES,
    WORKTREES,
    Item,
)
from node.base.system.cache import Usage, measure
from node.base.system.files import read_plain
from node.tasks.apply.apply import Results
from node.tasks.gc import has_only_copy
from node.tasks.state.context import TaskContext
from node.tasks.state.task import REQUESTED, WORKED, Task
from node.tasks.worker.left_work import stored_result, untaken_result
from node.tasks.worker.standalone import borrowed_mirrors
from node.tasks.worker.uncollected import MARK, is_kept
from node.tasks.worker.workspace.discard import DISCARDED, WORKSPACE_UNUSED_D
from node.tasks.worker.workspace.state import read_state
from node.undo.older_versions import rank_runs
from node.undo.store import list_copies
from node.undo.stored_items import copy_items, snapshot_items

UNUSED_D = 30
"""Days after which an unused repository or dependency cache is deleted."""
SESSION_UNUSED_D = 1
"""The same for the workspace of an agent's session, in case its end is never reported."""
_LABEL = "project"
"""File in a mirror with its project, which its own name does not show."""
_LABEL_BYTES_MAX = 1_024
_KINDS = {".git": REPOSITORIES, ".env": DEPENDENCIES, ".ws": WORKSPACES, DISCARDED: OUTPUT}
_NOT_OTHER = {"tasks", "repos", "results", "undo", "run"}
_TOP_NAMES = {name.partition("/")[0] for part in PARTS for name in part.names} - _NOT_OTHER
"""The rest of the data folder. One that ``--home`` names may also have files of the person."""


class _Measured(NamedTuple):
    """A folder as it was walked. ``caller`` and ``is_agents`` are those of a workspace."""

    stamp: tuple[int, ...]
    usage: Usage
    project: str = ""
    caller: str = ""
    is_agents: bool = False


def used_ms(status: os.stat_result) -> int:
    """Return the time at which a cache was last used."""
    return status.st_mtime_ns // 1_000_000


def find_task(context: TaskContext, folder: str) -> Task | None:
    """Read the task that a folder belongs to."""
    return next(iter(context.store.in_folder(os.path.basename(folder))), None)


class Survey:
    """Measures a home, and remembers the sizes. Only one call may run at a time."""

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        self._known: dict[str, _Measured] = {}
        self._seen: dict[str, _Measured] = {}
        self._tasks: dict[str, Usage] = {}
        self._tasks_newest_ns = 0
        self._unlabelled: set[Path] = set()
        self._other_sizes: dict[str, int] = {}
        self._other_day = 0

    async def list_items(self, *, by_call: bool = False, by_task: bool = False) -> list[Item]:
        """List the items.

        Args:
            by_call: Each call in the snapshots is an item; else they are fixed.
            by_task: So is each small task, and the rest of the home is measured anew.
        """
        context = self._context
        await self._label_mirrors()
        in_use = {*context.trees_in_use(), *filter(context.mirrors.holds, context.mirrors.folders())}
        in_use |= await self._mirrors_of_saved_work()
        live = {context.folder_of(task.key).name for task in self._live_tasks()}
        ended = frozenset(context.space.ended_callers)
        if by_task or self._other_day != context.now_ms() // DAY_MS:
            self._other_day = context.now_ms() // DAY_MS
            self._other_sizes = {}

        def walk() -> tuple[list[Item], dict[str, int]]:
            self._seen = {}
            items = [*self._caches(in_use, ended), *self._copies(), *self._others()]
            items += snapshot_items(str(context.undo_dir), by_call=by_call)
            task_sizes = self._task_sizes(live)
            self._known = self._seen
            return items, task_sizes

        # A folder on a disk that hangs must not keep the node from stopping.
        items, task_sizes = await run_sync(walk, abandon_on_cancel=True)
        small_bytes = 0
        for name, size_bytes in task_sizes.items():
            if by_task or size_bytes >= LARGE_BYTES:
                items.append(self._task_item(f"{context.folder}/{name}", size_bytes))
                await trio.lowlevel.checkpoint()
            else:
                small_bytes += size_bytes
        return [*items, Item(str(context.folder), TASKS, "", small_bytes, 0, FIXED)] if small_bytes else items

    async def running_bytes(self) -> int:
        """Measure the folders of the tasks that run here now."""
        folders = [self._context.folder_of(task.key) for task in self._context.store.live(WORKED)]
        here = [folder for folder in folders if folder.parent == self._context.folder]
        return await run_sync(lambda: sum(measure(folder).size_bytes for folder in here))

    async def ended_terminals(self) -> list[Item]:
        """Measure the terminals that have ended and were not removed. They do not count for the budget."""
        items = []
        for task in self._context.store.terminals(WORKED):
            if task.final and task.terminal:
                folders = {
                    TERMINALS: str(self._context.folder_of(task.key)),
                    WORKTREES: os.fsdecode(task.terminal.worktree),
                }
                project = task.terminal.project or task.spec.project
                for kind, folder in folders.items():
                    usage = await run_sync(measure, folder, abandon_on_cancel=True)
                    items.append(Item(folder, kind, project, usage.size_bytes, 0, UNAPPLIED, id=task.text_id))
        return list({item.key: item for item in items if item.size_bytes}.values())

    async def _mirrors_of_saved_work(self) -> set[Path]:
        """Find the mirrors that an unfetched or unclaimed result needs, or a repository saved before 0.6.0."""
        context = self._context
        mirrors: set[Path] = set()
        unclaimed = [context.folder_of(task.key) for task in context.store.with_result_for(partial(_is_gone, context))]

        def walk() -> list[Path]:
            for mark in (*context.undo_dir.glob(f"*/files/{MARK}"), *context.folder.glob(f"*/{MARK}")):
                with suppress(OSError):  # It was deleted meanwhile.
                    mirrors.update(borrowed_mirrors(mark.parent, context.mirrors.folder))
            untaken = [path.parent for path in context.folder.glob("*/result") if untaken_result(path.parent)]
            return [*untaken, *filter(stored_result, unclaimed)]

        for folder in await run_sync(walk, abandon_on_cancel=True):
            task = find_task(context, str(folder))
            if task and task.key.side == WORKED:
                mirrors.update(context.mirrors_needed_by(task))
        # Another person must not be able to fill the disk in this way. Leaving a fleet changes the own owner's id.
        others = {base32(member.owner) for member in context.directory.members()} - {base32(context.directory.me.owner)}
        return {mirror for mirror in mirrors if mirror.parent.name not in others}

    def _live_tasks(self) -> list[Task]:
        store = self._context.store
        return [*store.live(WORKED), *store.live(REQUESTED), *store.terminals(WORKED)]

    async def _label_mirrors(self) -> None:
        """Give each new mirror the project of a task that used it."""
        context = self._context
        unlabelled = {folder for folder in context.mirrors.folders(".git") if not (folder / _LABEL).exists()}
        if unlabelled <= self._unlabelled:
            return
        projects: dict[Path, str] = {}
        for task in context.store.recent(0):
            mirrors = [context.extra_mirror_of(task), context.mirror_of(task) if task.key.side == WORKED else None]
            projects |= {mirror.folder: task.spec.project for mirror in mirrors if mirror}
            if (extra := task.spec.extra_files) and extra.is_plain_folder:
                projects[context.private_repository(extra.source)] = task.spec.project
        # A mirror that is just being filled has no recorded task yet.
        self._unlabelled = {folder for folder in unlabelled - projects.keys() if not context.mirrors.holds(folder)}
        await run_sync(_write_labels, {folder: projects[folder] for folder in unlabelled & projects.keys()})

    def _remember(self, folder: str, stamp: tuple[int, ...], *, is_workspace: bool = False) -> _Measured:
        measured = self._known.get(folder)
        if measured is None or measured.stamp != stamp:
            trio.from_thread.check_cancelled()
            usage = measure(folder)
            # Only copies share files with each other.
            is_copy = folder.startswith(f"{self._context.undo_dir}/")
            measured = _Measured(stamp, usage if is_copy else Usage(usage.size_bytes, {}))
            if is_workspace and (state := read_state(Path(folder))):
                measured = measured._replace(project=state.project, caller=state.caller, is_agents=state.is_agents)
        self._seen[folder] = measured
        return measured

    def _caches(self, in_use: set[Path], ended: frozenset[str]) -> Iterator[Item]:
        mirrors = self._context.mirrors
        folders = [*mirrors.folders(), *mirrors.folders(DISCARDED)]
        labels = {folder: read_plain(folder / _LABEL, _LABEL_BYTES_MAX) for folder in mirrors.folders(".git")}
        projects = {_repository_of(folder): label.decode(errors="replace") for folder, label in labels.items() if label}
        used_repositories = set(map(_repository_of, in_use))
        for folder in folders:
            try:
                status = folder.stat()
            except FileNotFoundError:  # A task has taken it.
                continue
            kind, at_ms = _KINDS[folder.suffix], used_ms(status)
            stamp = (status.st_ino, status.st_mtime_ns, _modified_ns(folder / "objects" / "pack"))
            measured = self._remember(str(folder), stamp, is_workspace=kind in (WORKSPACES, OUTPUT))
            project = measured.project or projects.get(_repository_of(folder), "")
            item = Item(str(folder), kind, project, measured.usage.size_bytes, at_ms, REPLACEABLE)
            is_used = folder in in_use or (kind == DEPENDENCIES and _repository_of(folder) in used_repositories)
            if is_used or kind == OUTPUT or has_results(folder):
                yield item._replace(worth=FIXED)
            elif kind != WORKSPACES:
                yield item._replace(expires_ms=at_ms + UNUSED_D * DAY_MS)
            else:
                unused_d = SESSION_UNUSED_D if measured.caller else WORKSPACE_UNUSED_D
                expires_ms = 0 if measured.caller in ended else at_ms + unused_d * DAY_MS
                worth = DISPOSABLE if measured.is_agents else REPLACEABLE
                yield item._replace(worth=worth, expires_ms=expires_ms, part=measured.caller)

    def _copies(self) -> Iterator[Item]:
        """List the copies, newest first. A shared file counts for the newest, since that keeps it longest."""
        counted: set[int] = set()
        runs = Counter[str]()
        for copy in rank_runs(list_copies(str(self._context.undo_dir), with_routine=True), self._known):
            runs[copy.series] += 1
            usage = self._remember(copy.folder, (_modified_ns(copy.folder),)).usage
            yield from copy_items(copy, usage.count_new(counted), runs[copy.series])

    def _task_sizes(self, live: set[str]) -> dict[str, int]:
        """Measure the ended tasks, by their folders' names. A large file that they share counts for the newest."""
        usages, times_ns = {}, {}
        for name in os.listdir(self._context.folder):
            trio.from_thread.check_cancelled()
            with suppress(FileNotFoundError):
                status = os.lstat(folder := f"{self._context.folder}/{name}")
                if name in live or not stat.S_ISDIR(status.st_mode):
                    continue
                is_known = name in self._tasks and status.st_mtime_ns < self._tasks_newest_ns
                # Tasks can be many, so only the large files are remembered; a later task may link any of them.
                usages[name] = (
                    self._tasks[name] if is_known else measure(folder, lambda file: file.st_size >= LARGE_BYTES)
                )
                times_ns[name] = status.st_mtime_ns
        self._tasks = usages
        self._tasks_newest_ns = max([self._tasks_newest_ns, *times_ns.values()])
        counted: set[int] = set()
        return {name: usages[name].count_new(counted) for name in sorted(usages, key=lambda name: -times_ns[name])}

    def _task_item(self, folder: str, size_bytes: int) -> Item:
        context, task = self._context, find_task(self._context, folder)
        if task is None:
            return Item(folder, TASKS, "", size_bytes, 0, FIXED)
        item = Item(folder, TASKS, task.spec.project, size_bytes, task.ended_ms or 0, LOG, NEVER, id=task.text_id)
        if not task.final or task.spec.terminal is not None or task.spec.step is not None:
            return item._replace(worth=FIXED)
        if is_kept(Path(folder)) or _is_unapplied(context, task):
            return item._replace(kind=RESULTS, worth=UNAPPLIED)
        # Most plain runs leave a file, and their logs must push out no only copy.
        has_output = task.left and task.left.tree.largest and (task.spec.workspace or task.spec.agent)
        if has_output or (task.result and task.result.artifacts):
            item = item._replace(worth=ONLY_COPY)
        # The record of another person's task counts against their limits.
        return item if context.is_mine(task.key.requester) else item._replace(worth=FIXED)

    def _others(self) -> Iterator[Item]:
        """List the databases, indexes and the like; the folders among them are measured once a day."""
        data = self._context.folder.parent
        size_bytes = 0
        for name in os.listdir(data):
            if name.removesuffix("-wal").partition(".version-")[0] not in _TOP_NAMES:
                continue
            with suppress(OSError):
                if name not in self._other_sizes and (data / name).is_dir():
                    self._other_sizes[name] = measure(data / name).size_bytes
                size_bytes += self._other_sizes.get(name) or (data / name).lstat().st_blocks * 512
        yield Item(str(data), OTHER, "", size_bytes, 0, FIXED)


def _is_gone(context: TaskContext, requester: NodeId) -> bool:
    """Tell whether an own machine has left or was removed, perhaps with the results that it had fetched."""
    member = context.directory.member(requester)
    return member is None or (member.mine and not member.is_in)


def _is_unapplied(context: TaskContext, task: Task) -> bool:
    if task.key.side == WORKED:
        if task.fetched_ms and _is_gone(context, task.key.requester):
            return stored_result(context.folder_of(task.key)) is not None
        return bool(task.result_bytes) and not task.fetched_ms
    results = Results(context)
    return results.waits(task) or (has_only_copy(task) and not results.decided_ms(task))


def _repository_of(folder: Path) -> Path:
    """Return what the folders of a mirror and of its dependencies have in common."""
    return folder.with_name(folder.name.partition(".")[0].partition("-")[0])


def _modified_ns(path: str | Path) -> int:
    try:
        return os.lstat(path).st_mtime_ns
    except OSError:
        return 0


def _write_labels(projects: Mapping[Path, str]) -> None:
    for folder, project in projects.items():
        with suppress(OSError):  # Then it is listed without a project.
            before = folder.stat()
            (folder / _LABEL).write_bytes(project.encode(errors="replace"))
            os.utime(folder, ns=(before.st_atime_ns, before.st_mtime_ns))  # A label is no use.
