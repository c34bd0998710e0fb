"""The loop of ``run --watch``. It runs in the node, so that the last run is cancelled however its command ends.

Files are compared by ``lstat``. Linux's notifications only make the next comparison come sooner.
"""

from __future__ import annotations

import os
import shlex
import stat
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

import trio

from mesh.base.errors import MeshError, Refused, Usage
from node.base.git.command import Git, GitFailed, split_paths
from node.base.git.repository import Repository
from node.base.git.snapshot import SUBMODULE_DEPTH_MAX, explain
from node.base.operations.call import Call
from node.base.operations.questions import Question
from node.base.system.inotify import FolderWatches
from node.tasks.gc import delete_early, has_only_copy
from node.tasks.handlers import TaskHandlers
from node.tasks.requester.files.extra_files import git_for
from node.tasks.requester.files.extra_listing import Listing
from node.tasks.requester.request import RunRequest
from node.tasks.requester.tracker import CANCEL_WAIT_S
from node.tasks.service import Tasks
from node.tasks.several.parts import PartsFollower
from node.tasks.several.plan import Plan, start_plan
from node.tasks.state.context import TaskContext
from node.tasks.state.ignored_files import OF_EDITOR
from node.tasks.state.ref_store import open_store
from node.tasks.state.result import REFS
from node.tasks.state.task import Key, Task

SETTLE_S = 0.05
"""Pause before a comparison, in which an editor can finish saving."""
POLL_S, NOTIFIED_POLL_S = 0.3, 2.0
"""Shortest time between two comparisons, without and with notifications. Large trees are compared less often."""
FOLDERS_MAX = 20_000
"""Folders with notifications, which all programs of a user share; with more, the tree is polled."""

SUPERSEDED_REF = f"{REFS}superseded"
"""Its reflog has the changes of deleted runs, until git lets them expire."""

NAMED_MAX = 3
"""Changed files that an event names; the others are counted."""


class TreeWatcher:
    """Watches the files that a task would get.

    Args:
        context: Shared dependencies of the task code.
        repository: The work tree.
        names: Paths of ``--with``, from its top.
    """

    def __init__(self, context: TaskContext, repository: Repository, names: Sequence[str]) -> None:
        self._own_git, self._git = context.own_git, git_for(context, repository)
        self._top = repository.top
        self._names = names
        self._watches = FolderWatches()
        self._stamps: dict[str, int] = {}
        self._scan_s = 0.0
        self._is_complete = self._watches.handle >= 0

    async def wait(self) -> list[str]:
        """Wait until files differ from the last scan, and return their paths; raises Refused."""
        while True:
            if self._is_complete and not self._watches.limit:
                with trio.move_on_after(max(NOTIFIED_POLL_S, 30 * self._scan_s)):
                    await trio.lowlevel.wait_readable(self._watches.handle)
                await trio.sleep(SETTLE_S)
            else:
                await trio.sleep(max(POLL_S, 3 * self._scan_s))
            if changed := await self.scan():
                return changed
            await trio.sleep(3 * self._scan_s)  # An ignored file, such as a log, may be written all the time.

    async def scan(self) -> list[str]:
        """Record the state of all files, and return the paths that differ from the scan before; raises Refused."""
        began_s = trio.current_time()
        list(self._watches.changes())
        stamps: dict[str, int] = {}
        listing = Listing(self._top)
        try:
            await self._add_repository(self._git, "", stamps, 0)
            for name in self._names:
                with suppress(OSError):  # Its files count as deleted, and the run says what is wrong.
                    await listing.add(self._own_git, name)
        except GitFailed as failed:
            raise explain(failed) from failed
        stamps |= {path: _stamp(found) for path, found in listing.files.items()}
        changed = await trio.to_thread.run_sync(self._take, stamps)
        self._scan_s = trio.current_time() - began_s
        return changed

    async def _add_repository(self, git: Git, prefix: str, stamps: dict[str, int], depth: int) -> None:
        listed = await git.run(["ls-files", "-z", "-c", "-o", "--exclude-standard"], cwd=self._top / prefix)
        paths = (prefix + path.rstrip("/") for path in split_paths(listed))
        for inner in await trio.to_thread.run_sync(self._add_files, paths, stamps):
            if depth < SUBMODULE_DEPTH_MAX:
                with suppress(GitFailed):  # A snapshot leaves out a broken submodule too, and says so.
                    await self._add_repository(self._own_git, f"{inner}/", stamps, depth + 1)

    def _add_files(self, paths: Iterable[str], stamps: dict[str, int]) -> list[str]:
        """Add the files among some paths, and return the repositories among them."""
        top, repositories = str(self._top), []
        for path in paths:
            try:
                found = os.lstat(f"{top}/{path}")
            except OSError:
                continue
            if not stat.S_ISDIR(found.st_mode):
                stamps[path] = _stamp(found)
            elif os.path.exists(f"{top}/{path}/.git"):
                repositories.append(path)
        return repositories

    def _take(self, stamps: dict[str, int]) -> list[str]:
        changed = {path for path, _ in stamps.items() ^ self._stamps.items()}
        self._stamps = stamps
        if changed:
            folders = {"", *(path.rpartition("/")[0] for path in changed)}
            has_room = len(self._watches.watched) + len(folders) <= FOLDERS_MAX
            if has_room:
                for folder in folders:
                    self._watches.add(f"{self._top}/{folder}")
            self._is_complete &= has_room
        return sorted(path for path in changed if not OF_EDITOR.fullmatch(path.rpartition("/")[2]))


def _stamp(found: os.stat_result) -> int:
    return hash((found.st_mtime_ns, found.st_ctime_ns, found.st_size, found.st_ino, found.st_mode))


class SupersededRuns:
    """The earlier runs of one command. For each part, the last task that started stays.

    That task shows which files its worker has, so that nobody is asked about them again.
    """

    def __init__(self, tasks: Tasks, call: Call) -> None:
        self._tasks = tasks
        self._call = call
        self._kept: dict[int, Key] = {}
        self._due: list[Key] = []
        self._with_own_files: list[Key] = []
        """Earlier runs that wrote a file which no later one has written again."""

    def add(self, keys: Sequence[Key]) -> None:
        """Take the tasks of a run that is over."""
        self._due += self._with_own_files
        self._with_own_files.clear()
        for number, key in enumerate(keys):
            task = self._tasks.context.store.get(key)
            if task is None or task.started_ms is None:
                self._due.append(key)
                continue
            if number in self._kept:
                self._due.append(self._kept[number])
            self._kept[number] = key

    async def discard(self) -> None:
        """Delete the others. One that cannot be deleted now stays, like any task, for ``tasks.keep_d`` days."""
        while self._due:
            task = self._tasks.context.store.get(self._due.pop(0))
            # An applied result is needed for `apply --undo`.
            if task is None or not task.final or self._tasks.results.applied_in(task):
                continue
            try:
                if not has_only_copy(task) or await self._is_replaced(task):
                    await self._discard(task)
                elif task.result and task.result.is_kept:
                    self._with_own_files.append(task.key)
            except (MeshError, OSError) as error:
                await self._call.note(f"an earlier run was not deleted: {error}")

    async def _is_replaced(self, task: Task) -> bool:
        """Check that the last run on a task's machine has changed each file of its kept result again, as at home."""
        context = self._tasks.context
        if not (task.result and task.result.is_kept and task.result.ref):
            return False
        for key in list(self._kept.values()):
            last = context.store.get(key)
            if last and last.worker == task.worker and last.result and last.result.tip:
                return await self._changed_paths(task) <= await self._changed_paths(last)
        return False

    async def _changed_paths(self, task: Task) -> set[object]:
        results = self._tasks.results
        return {change["path"] for change in await results.changes(await results.join(task))}

    async def _discard(self, task: Task) -> None:
        context, result = self._tasks.context, task.result
        if result is not None and result.ref:
            store = await open_store(context, Path(os.fsdecode(task.origin)), context.own_git_of(task))
            if not result.is_kept:
                save = ["update-ref", "--no-deref", "--create-reflog", "-m", task.text_id, SUPERSEDED_REF, result.tip]
                await context.isolated_git.run(save, git_dir=store.git_dir)
                command = shlex.join(["git", "-C", str(store.git_dir), "reflog", SUPERSEDED_REF])
                await self._call.note(f"the files that earlier runs changed are in: {command}")
            await store.change([f"delete {result.ref} {result.tip}"])
        if task.state != "refused":
            with trio.move_on_after(CANCEL_WAIT_S), suppress(MeshError):
                await self._tasks.tracker.send_cancel(task, forget=True)
        await delete_early(context, task, is_replaced=result is not None and result.is_kept)


async def run_watch(commands: TaskHandlers, call: Call, plan: Plan) -> NoReturn:
    """Run a plan now and after each change, until cancelled.

    Raises:
        Usage, Refused: The first run cannot start, or a later one needs a yes.
    """
    context = commands.tasks.context
    repository, names = await commands.tasks.submitter.sources_of(plan.requests)
    if repository is None:
        raise Usage("--watch needs files, and this directory is not in a git repository", hint="add --with .")
    watcher, superseded = TreeWatcher(context, repository, names), SupersededRuns(commands.tasks, call)
    await watcher.scan()
    follower = await start_plan(commands, call, plan)
    plan = replace(plan, requests=[_repeated(one) for one in plan.requests])
    while True:
        await _follow_until_change(call, follower, watcher, superseded)
        superseded.add(follower.keys)
        follower = await _start_again(commands, call, plan, watcher)


def _repeated(request: RunRequest) -> RunRequest:
    """Return the request for later runs. An answer to a question counts only for the files that it was about."""
    answers = replace(request.answers, given={}, agreed=(), asks=False)
    return replace(request, answers=answers, asks_again=False, workspace="warm")


async def _follow_until_change(
    call: Call, follower: PartsFollower, watcher: TreeWatcher, superseded: SupersededRuns
) -> None:
    async def follow() -> None:
        await call.event({"kind": "ended", "tasks": await follower.follow()})

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(follow)
            nursery.start_soon(superseded.discard)
            await _wait_for_change(call, watcher)
            was_running = follower.is_running
            # The next run waits for this one's end, since it needs the same workspace and ports.
            await follower.cancel()
    except BaseException:
        with trio.CancelScope(shield=True):
            await follower.cancel()
        raise
    if was_running:
        await watcher.scan()  # What was saved meanwhile goes with the next run, and must not cancel it.


async def _start_again(commands: TaskHandlers, call: Call, plan: Plan, watcher: TreeWatcher) -> PartsFollower:
    """Start the next run. A tree that cannot be sent, as in the middle of a checkout, waits for the next change."""
    while True:
        try:
            return await start_plan(commands, call, plan)
        except (Refused, Usage) as error:
            if isinstance(error, Question):
                raise
            await call.event({"kind": "not_started", "message": error.message, "hint": error.hint})
        await _wait_for_change(call, watcher)


async def _wait_for_change(call: Call, watcher: TreeWatcher) -> None:
    paths = await watcher.wait()
    await call.event({"kind": "changed", "paths": paths[:NAMED_MAX], "count": len(paths)})
