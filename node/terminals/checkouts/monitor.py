"""Keeps the git state of the checkouts in which sessions and terminals work.

A checkout is read when a hook reports a tool that may have written, when HEAD or the index changes, when somebody looks
at the fleet, and at intervals while they do. Only its git folder is watched: recursive watches exhaust inotify on
``node_modules``. Folders are examined in a thread, since one may be on a network disk that hangs.
"""

from __future__ import annotations

import logging
import math
import os
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace

import trio

from mesh.base.errors import MeshError
from mesh.base.throttle import throttle
from node.base.messages.git import GitState
from node.base.projects.work_tree import WorkTree, is_within, resolved
from node.base.system.inotify import FolderWatches
from node.base.wakeup import Wakeup

FOLDERS_MAX = 128
"""Folders of sessions and terminals whose git state is kept; further ones show none."""
READERS_MAX = 2
"""Checkouts that are read at the same time; further ones wait."""
FAILURES_MAX = 3
"""Failed readings in a row after which a checkout shows no state, and is not tried again before the next cause."""
REST_S = 0.25
"""Shortest pause between two readings of a checkout, unless somebody waits for the second."""
REST_FACTOR, UNSEEN_REST_FACTOR = 2, 20
"""Pause after a reading, in multiples of its duration: after a look or during a watch, and else."""
UNSEEN_REST_S_MAX = 1.0
"""Longest pause that the second factor adds, so that the first look after an edit finds it."""
LOOK_GAP_S = 0.5
"""Seconds after the beginning of a look in which a further one shares its readings."""
QUICK_S = 0.25
"""Longest duration of a checkout's last reading with which a look waits for the next one."""
STAMP_S = 2.0
"""Seconds between two comparisons of the times of HEAD and the index, while somebody watches and inotify is missing."""
WRITTEN_MAX = 256
"""Written paths that wait to be assigned to checkouts; with more, all checkouts are read."""
_SETTLE_S = 0.05
_SIGNS = ("HEAD", "HEAD.lock", "index", "FETCH_HEAD", "packed-refs")

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Checkout:
    """A checkout and the course of its readings.

    Attributes:
        is_asked: It is due because of a look.
        looks: Number of the last look before its last finished reading began.
    """

    tree: WorkTree
    state: GitState | None = None
    is_due: bool = True
    is_asked: bool = False
    is_busy: bool = False
    failures: int = 0
    looks: int = 0
    stamp: tuple[int, ...] = ()
    took_s: float = 0.0
    ended_s: float = -math.inf

    def ready_s(self, *, is_watched: bool) -> float:
        """Return the time from which it may be read again."""
        rest_s = REST_FACTOR * self.took_s
        if self.is_asked:
            return self.ended_s + rest_s
        return self.ended_s + max(
            REST_S, rest_s, 0 if is_watched else min(UNSEEN_REST_S_MAX, UNSEEN_REST_FACTOR * self.took_s)
        )


class GitMonitor:
    """The git state of folders, with one reader for each checkout.

    Args:
        find: Returns the checkout around a folder, or None; called in a worker thread.
        read: Reads the state of a checkout.
        poll_s: Returns the seconds between two readings while somebody watches.
        on_change: Called whenever the state of a folder may have changed.
    """

    def __init__(
        self,
        find: Callable[[str], WorkTree | None],
        read: Callable[[WorkTree], Awaitable[GitState]],
        poll_s: Callable[[], float],
        on_change: Callable[[], None],
    ) -> None:
        self._find = find
        self._read = read
        self._poll_s = poll_s
        self._on_change = on_change
        self._folders: dict[str, str] = {}
        self._checkouts: dict[str, _Checkout] = {}
        self._unknown: set[str] = set()
        self._written: set[str] = set()
        self._looks = self._looks_taken = 0
        self._wake, self._progress = Wakeup(), Wakeup()
        self._readers = trio.CapacityLimiter(READERS_MAX)
        self._looked_s = self._watched_until_s = -math.inf

    def state_of(self, folder: str) -> GitState | None:
        """Return the last state of the checkout around a followed folder."""
        checkout = self._checkouts.get(self._folders.get(folder, ""))
        return checkout.state if checkout else None

    def follow(self, folders: Iterable[str]) -> None:
        """Replace the folders whose state is kept; the most important come first."""
        wanted = list(dict.fromkeys(folders))[:FOLDERS_MAX]
        if list(self._folders) != wanted:
            self._unknown = {folder for folder in wanted if folder in self._unknown or folder not in self._folders}
            self._folders = {folder: self._folders.get(folder, "") for folder in wanted}
            self._checkouts = {top: self._checkouts[top] for top in self._folders.values() if top}
            self._wake.set()

    def written(self, path: str) -> None:
        """Read the checkouts around a file or folder soon."""
        if self._folders and len(self._written) <= WRITTEN_MAX:
            self._written.add(path)
            self._wake.set()

    async def look(self, awaited: Collection[str]) -> None:
        """Read all checkouts, and wait for those of some folders if they were quick last time; the caller limits the
        time.
        """
        number = self._looks if trio.current_time() < self._looked_s + LOOK_GAP_S else self._begin_look()

        def is_missing(folder: str) -> bool:
            checkout = self._checkouts.get(self._folders.get(folder, ""))
            return checkout is not None and checkout.looks < number and checkout.took_s <= QUICK_S

        while self._looks_taken < number or any(map(is_missing, awaited)):
            await self._progress.wait()

    def watch(self, duration_s: float) -> None:
        """Read all checkouts at intervals, for some time from now; at once if nobody watched."""
        if trio.current_time() >= self._watched_until_s:
            self._begin_look()
        self._watched_until_s = trio.current_time() + duration_s
        self._wake.set()

    def _begin_look(self) -> int:
        self._looks, self._looked_s = self._looks + 1, trio.current_time()
        self._wake.set()
        return self._looks

    async def run(self) -> None:
        """Read the checkouts that are due, until cancelled. No timer runs while nobody watches and nothing
        is written.
        """
        watches: FolderWatches | None = None
        for checkout in self._checkouts.values():
            checkout.is_due, checkout.is_busy = checkout.is_due or checkout.is_busy, False
        async with trio.open_nursery() as nursery:
            while True:
                await self._examine()
                if watches is None and self._checkouts:
                    watches = FolderWatches()
                    nursery.start_soon(self._run_watches, watches)
                with trio.move_on_at(
                    math.inf if watches is None else min(await self._poll(watches), self._start_due(nursery, watches))
                ):
                    await self._wake.wait()

    async def _examine(self) -> None:
        """Find the checkouts of new folders, and of all after a look, and mark those that are due."""
        looks, written, self._written = self._looks, self._written, set()
        is_look = looks > self._looks_taken
        folders = {
            folder
            for folder, top in self._folders.items()
            if is_look or folder in self._unknown or (not top and folder in written)
        }
        self._unknown = set()
        if folders or written:
            trees, paths = await trio.to_thread.run_sync(
                lambda: ({folder: self._find(folder) for folder in folders}, list(map(resolved, written))),
                abandon_on_cancel=True,
            )
            self._assign(trees)
            for top, checkout in self._checkouts.items():
                checkout.is_due |= is_look or len(paths) > WRITTEN_MAX or any(is_within(path, top) for path in paths)
                checkout.is_asked |= is_look
        self._looks_taken = looks
        self._progress.set()

    def _assign(self, trees: dict[str, WorkTree | None]) -> None:
        before = dict(self._folders)
        for folder, tree in trees.items():
            if folder in self._folders:
                self._folders[folder] = tree.top if tree else ""
                if tree:
                    self._checkouts.setdefault(tree.top, _Checkout(tree)).tree = tree
        self._checkouts = {top: self._checkouts[top] for top in self._folders.values() if top}
        if self._folders != before:
            self._on_change()

    async def _poll(self, watches: FolderWatches) -> float:
        """Mark what is due because somebody watches, and return the time at which to do so again."""
        now_s = trio.current_time()
        if now_s >= self._watched_until_s or not self._checkouts:
            return math.inf
        if now_s >= self._looked_s + self._poll_s():
            self._begin_look()
        unwatched = [one for one in self._checkouts.values() if one.tree.git_dir not in watches.watched]
        for checkout in unwatched:
            if not checkout.is_busy and checkout.stamp != await trio.to_thread.run_sync(
                _stamp, checkout.tree, abandon_on_cancel=True
            ):
                checkout.is_due = True
        return min(self._looked_s + self._poll_s(), now_s + STAMP_S if unwatched else math.inf)

    def _start_due(self, nursery: trio.Nursery, watches: FolderWatches) -> float:
        """Start the readings that are due and have rested, and return the time at which the next one has."""
        for folder in watches.watched.keys() - {checkout.tree.git_dir for checkout in self._checkouts.values()}:
            watches.remove(folder)
        now_s, next_s = trio.current_time(), math.inf
        for checkout in self._checkouts.values():
            if checkout.is_due and not checkout.is_busy:
                ready_s = checkout.ready_s(is_watched=now_s < self._watched_until_s)
                if ready_s <= now_s:
                    checkout.is_busy = True
                    nursery.start_soon(self._refresh, checkout, watches)
                else:
                    next_s = min(next_s, ready_s)
        return next_s

    async def _run_watches(self, watches: FolderWatches) -> None:
        while watches.handle >= 0:
            await trio.lowlevel.wait_readable(watches.handle)
            await throttle(_SETTLE_S)
            changed = {folder for folder, name, _ in watches.changes() if name in _SIGNS}
            for checkout in self._checkouts.values():
                if watches.overflowed or checkout.tree.git_dir in changed:
                    checkout.is_due = True
                    self._wake.set()
            watches.overflowed = False

    async def _refresh(self, checkout: _Checkout, watches: FolderWatches) -> None:
        state = before = checkout.state
        async with self._readers:
            started_s, looks, checkout.is_due, checkout.is_asked = trio.current_time(), self._looks_taken, False, False
            checkout.stamp = await trio.to_thread.run_sync(_stamp, checkout.tree, abandon_on_cancel=True)
            if checkout.stamp and self._checkouts.get(checkout.tree.top) is checkout:
                watches.add(checkout.tree.git_dir)
            try:
                state, checkout.failures = await self._read(checkout.tree), 0
            except (MeshError, OSError) as error:
                _log.debug("the git state of a checkout cannot be read: %s", error)
                checkout.failures += 1
                checkout.is_due |= checkout.failures < FAILURES_MAX
                state = before if checkout.failures < FAILURES_MAX else None
        checkout.ended_s = trio.current_time()
        checkout.took_s, checkout.looks, checkout.is_busy = checkout.ended_s - started_s, looks, False
        if before != (replace(state, at_ms=before.at_ms) if state and before else state):
            checkout.state = state
            self._on_change()
        self._progress.set()
        self._wake.set()


def _stamp(tree: WorkTree) -> tuple[int, ...]:
    times = []
    for name in (*_SIGNS, "logs/HEAD"):
        with suppress(OSError, ValueError):
            times.append(os.stat(f"{tree.git_dir}/{name}").st_ctime_ns)
    return tuple(times)
