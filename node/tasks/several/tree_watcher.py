"""Notices that a file of a work tree was saved. It decides only when to run; each run takes a whole new snapshot.

Files are compared by ``lstat``. Linux's notifications only make the next comparison come sooner.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable, Sequence
from contextlib import suppress

import trio

from node.base.git.command import Git, GitFailed, split_paths
from node.base.git.repository import Repository
from node.base.git.snapshot import SUBMODULE_DEPTH_MAX, explain
from node.base.system.inotify import FolderWatches
from node.tasks.requester.extra_files import git_for
from node.tasks.requester.extra_listing import Listing
from node.tasks.state.context import TaskContext
from node.tasks.state.ignored_files import OF_EDITOR

SETTLE_S = 0.05
"""Pause before a comparison, in which an editor can finish saving."""
POLL_S, NOTIFIED_POLL_S = 0.3, 2.0
"""Shortest time between two comparisons, without and with notifications. Large trees are compared less often."""
FOLDERS_MAX = 20_000
"""Folders with notifications, which all programs of a user share; with more, the tree is polled."""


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
