"""Keeps the git state of the checkouts in which sessions and terminals work.

A checkout is read when a hook reports a tool that may have written, when HEAD or the index changes, when somebody looks at the
fleet, and at intervals while they do. Only its git folder is watched: recursive watches exhaust inotify on ``node_modules``.
"""

from __future__ import annotations

import logging
import math
import os
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace

import trio

from mesh.base.errors import MeshError
from node.gate.work_tree import TreeFinder, WorkTree, is_within, resolved
from node.messages.git import GitState
from node.system.inotify import FolderWatches

FOLDERS_MAX = 128
"""Folders of sessions and terminals whose git state is kept; further ones show none."""
READERS_MAX = 2
"""Checkouts that are read at the same time; further ones wait."""
READ_S = 2.0
"""Seconds for one git command of a reading."""
FAILURES_MAX = 3
"""Failed readings in a row after which a checkout shows no state, and is not tried again before the next cause."""
REST_S = 0.5
"""Shortest pause between two readings of a checkout; after a slow one it is twice its duration."""
LOOK_GAP_S = 1.0
"""Seconds after a look at the fleet in which a further one reads nothing."""
STAMP_S = 2.0
"""Seconds between two comparisons of the times of HEAD and the index, while somebody looks and inotify is missing."""
_SETTLE_S = 0.05
_SIGNS = ("HEAD", "HEAD.lock", "index", "FETCH_HEAD", "packed-refs")

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Checkout:
    tree: WorkTree
    state: GitState | None = None
    is_due: bool = True
    is_busy: bool = False
    failures: int = 0
    stamp: tuple[int, ...] = ()
    read: trio.Event = field(default_factory=trio.Event)


class GitMonitor:
    """The git state of folders, with one reader for each checkout.

    Args:
        read: Reads the state of a checkout.
        poll_s: Returns the seconds between two readings while somebody looks.
        skipped: Folder of the tasks, in which the node never runs git.
    """

    def __init__(self, read: Callable[[WorkTree], Awaitable[GitState]], poll_s: Callable[[], float], skipped: str) -> None:
        self._read = read
        self._poll_s = poll_s
        self._skipped = resolved(skipped)
        self._folders: dict[str, str] = {}
        self._checkouts: dict[str, _Checkout] = {}
        self._listeners: list[Callable[[], None]] = []
        self._wake = trio.Event()
        self._readers = trio.CapacityLimiter(READERS_MAX)
        self._looked_s = self._watched_until_s = -math.inf

    def state_of(self, folder: str) -> GitState | None:
        """Return the last state of the checkout around a followed folder."""
        checkout = self._checkouts.get(self._folders.get(folder, ""))
        return checkout.state if checkout else None

    def on_change(self, listener: Callable[[], None]) -> None:
        """Call a function whenever the state of a folder has changed."""
        self._listeners.append(listener)

    def follow(self, folders: Iterable[str]) -> None:
        """Replace the folders whose state is kept; the most important come first."""
        wanted = list(dict.fromkeys(folders))[:FOLDERS_MAX]
        self._assign({folder: self._folders[folder] if folder in self._folders else self._top_of(folder) for folder in wanted})

    def written(self, path: str) -> None:
        """Read the checkouts around a file or folder soon."""
        if self._folders.get(path) == "":
            self._assign(self._folders | {path: self._top_of(path)})
        real = resolved(path) if self._checkouts else ""
        self._mark(checkout for top, checkout in self._checkouts.items() if is_within(real, top))

    def look(self) -> list[trio.Event]:
        """Read all checkouts; returns an event for each reading that can begin at once."""
        if trio.current_time() < self._looked_s + LOOK_GAP_S:
            return []
        self._looked_s = trio.current_time()
        self._assign({folder: self._top_of(folder) for folder in self._folders})
        self._mark(self._checkouts.values())
        return [checkout.read for checkout in self._checkouts.values() if not checkout.is_busy and not checkout.failures]

    def watch(self, duration_s: float) -> None:
        """Read all checkouts at intervals, for some time from now."""
        self._watched_until_s = trio.current_time() + duration_s
        self._wake.set()

    def _top_of(self, folder: str) -> str:
        real = resolved(folder)
        if not real.startswith("/") or is_within(real, self._skipped) or not os.path.isdir(real):
            return ""
        tree = TreeFinder().nearest(real)
        return tree.top if tree.git_dir else ""

    def _assign(self, folders: dict[str, str]) -> None:
        if folders == self._folders:
            return
        before = {folder: self.state_of(folder) for folder in folders | self._folders}
        self._folders = folders
        self._checkouts = {top: self._checkouts.get(top) or _Checkout(WorkTree(top)) for top in folders.values() if top}
        self._wake.set()
        if any(self.state_of(folder) != state for folder, state in before.items()):
            self._tell()

    def _mark(self, checkouts: Iterable[_Checkout]) -> None:
        for checkout in checkouts:
            checkout.is_due = True
            self._wake.set()

    def _tell(self) -> None:
        for listener in self._listeners:
            listener()

    async def run(self) -> None:
        """Read the checkouts that are due, until cancelled. No timer runs while nobody looks."""
        while not self._checkouts:
            await self._wake.wait()
            self._wake = trio.Event()
        watches = FolderWatches()
        async with trio.open_nursery() as nursery:
            if watches.handle >= 0:
                nursery.start_soon(self._run_watches, watches)
            while True:
                deadline = self._poll(watches)
                self._wake = trio.Event()
                for folder in watches.watched.keys() - {checkout.tree.git_dir for checkout in self._checkouts.values()}:
                    watches.remove(folder)
                for checkout in self._checkouts.values():
                    if checkout.is_due and not checkout.is_busy:
                        checkout.is_busy = True
                        nursery.start_soon(self._refresh, checkout, watches)
                with trio.move_on_at(deadline):
                    await self._wake.wait()

    def _poll(self, watches: FolderWatches) -> float:
        """Mark what is due because somebody looks, and return the time at which to do so again."""
        now_s = trio.current_time()
        if now_s >= self._watched_until_s or not self._checkouts:
            return math.inf
        if now_s >= self._looked_s + self._poll_s():
            self.look()
        unwatched = [checkout for checkout in self._checkouts.values() if checkout.tree.git_dir not in watches.watched]
        self._mark(checkout for checkout in unwatched if checkout.stamp != _stamp(checkout.tree))
        return min(self._looked_s + self._poll_s(), now_s + STAMP_S if unwatched else math.inf)

    async def _run_watches(self, watches: FolderWatches) -> None:
        while True:
            await trio.lowlevel.wait_readable(watches.handle)
            await trio.sleep(_SETTLE_S)
            changed = {folder for folder, name, _ in watches.changes() if name in _SIGNS}
            self._mark(checkout for checkout in self._checkouts.values() if watches.overflowed or checkout.tree.git_dir in changed)
            watches.overflowed = False

    async def _refresh(self, checkout: _Checkout, watches: FolderWatches) -> None:
        state = before = checkout.state
        async with self._readers:
            started_s, checkout.tree = trio.current_time(), WorkTree(checkout.tree.top)
            watches.add(checkout.tree.git_dir)
            checkout.is_due, checkout.stamp = False, _stamp(checkout.tree)
            try:
                state, checkout.failures = await self._read(checkout.tree), 0
            except (MeshError, OSError) as error:
                _log.debug("the git state of a checkout cannot be read: %s", error)
                checkout.failures += 1
                checkout.is_due |= checkout.failures < FAILURES_MAX
                state = before if checkout.failures < FAILURES_MAX else None
        if before != (replace(state, at_ms=before.at_ms) if state and before else state):
            checkout.state = state
            self._tell()
        checkout.read.set()
        checkout.read = trio.Event()
        await trio.sleep(max(REST_S, 2 * (trio.current_time() - started_s)))
        checkout.is_busy = False
        self._wake.set()


def _stamp(tree: WorkTree) -> tuple[int, ...]:
    times = []
    for name in (*_SIGNS, "logs/HEAD"):
        with suppress(OSError, ValueError):
            times.append(os.stat(f"{tree.git_dir}/{name}").st_ctime_ns)
    return tuple(times)
