"""The disk budget: decides which stored items are deleted. No I/O.

The node plans for all that it stores. A hook plans for its own copies, so this module imports nothing slow.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from itertools import groupby
from typing import NamedTuple

DAY_MS = 86_400_000
YOUNG_MS = DAY_MS
"""Age below which nothing irreplaceable is deleted, so that an agent cannot push out what it has just destroyed."""
DISK_PARTS = 10
"""By default the budget is one of so many parts of the disk."""
DEFAULT_BYTES_MIN = 1_000_000_000
"""The default budget on a small disk."""
LEFT_FREE_BYTES_MIN = 400_000_000
"""Free space that is left to the person even on a nearly full disk; twice what a new task needs."""
FEW_BYTES = 100_000_000
"""Size of the only copies up to which a full disk deletes none of them, since that would not help."""
LARGE_BYTES = 1 << 20
"""Size below which a copy is deleted last, and an ended task is not deleted early."""
IDLE_MS = 10 * 60_000
"""Time after its last run at which the workspace that a person works with counts as idle."""
NEVER = 1 << 62

REPOSITORIES, DEPENDENCIES, WORKSPACES = CACHES = "repositories", "dependencies", "workspaces"
TASKS, RESULTS, OTHER = "tasks", "results", "other"
OUTPUT, COPIES, REPLACED, SNAPSHOTS = "output", "copies", "replaced", "snapshots"
TERMINALS, WORKTREES = "terminals", "worktrees"
"""Kinds of items, by the words of ``self disk``."""
REMOVALS = {
    TERMINALS: ("ended terminals", "hivemesh terminal remove {}"),
    WORKTREES: ("work trees of ended terminals", "hivemesh terminal remove {} --worktree"),
    RESULTS: ("kept trees and unapplied results", "hivemesh self disk --free {}"),
}
"""The kinds that only a person deletes, each with its description and the command for an id."""

DISPOSABLE, REPLACEABLE, OLDER, LOG, ONLY_COPY, PROMISED, UNAPPLIED, FIXED = range(8)
"""The worth of an item; the lower one goes first.

``DISPOSABLE`` is an agent's workspace. ``OLDER`` is a file of which a later version was saved; its input may have
differed, so it is no cache. A saved build has that worth too. ``LOG`` is an ended task with what it printed.
``PROMISED`` is a copy from before there was a budget, which only its own bound deletes early.
Only a person deletes the ``UNAPPLIED``, and nobody the ``FIXED``, such as a database or a cache in use.
"""

EXPIRED, OVER_BOUND, OVER_BUDGET, CHOSEN, SUPERSEDED = "expired", "limit", "budget", "chosen", "replaced"
"""Reasons for a deletion."""
REASON_WORDS = {EXPIRED: "after its term", OVER_BOUND: "for a limit", OVER_BUDGET: "for space", CHOSEN: "by you"}


class Item(NamedTuple):
    """Something that can be deleted as a whole.

    Attributes:
        key: Its path.
        at_ms: When a copy was made, or a cache was last used.
        part: Its name within the path, if that has several items.
        id: The id by which a person knows it.
        runs: For the files of a run, the number of copies that its command has left, from this one on.
    """

    key: str
    kind: str
    project: str
    size_bytes: int
    at_ms: int
    worth: int
    expires_ms: int = NEVER
    part: str = ""
    id: str = ""
    runs: int = 0

    @property
    def is_only_copy(self) -> bool:
        """True if it has files that may exist nowhere else."""
        return self.worth in (OLDER, ONLY_COPY, PROMISED, UNAPPLIED)

    @property
    def is_cache(self) -> bool:
        """True if it can be made again."""
        return self.worth <= REPLACEABLE

    def is_young(self, now_ms: int) -> bool:
        """Return whether its first day protects it from every limit."""
        return (self.worth >= LOG or self.kind == COPIES) and now_ms - self.at_ms < YOUNG_MS


class Bound(NamedTuple):
    """A limit for some kinds, within the budget.

    Attributes:
        first: A kind that goes before the others.
        by_project: Only the project that has the most loses items, so that none pushes out a smaller one.
    """

    kinds: tuple[str, ...]
    bytes_max: int = NEVER
    count_max: int = NEVER
    first: str = ""
    by_project: bool = False

    def load(self, items: Sequence[Item]) -> float:
        """Return the part of the bound that some items fill."""
        return max(total_bytes(items) / max(self.bytes_max, 0.5), len(items) / self.count_max)


class Deletion(NamedTuple):
    """An item that is to be deleted, with the reason."""

    item: Item
    reason: str


def total_bytes(items: Iterable[Item]) -> int:
    """Add up the sizes of some items."""
    return sum(item.size_bytes for item in items)


def budget_for(setting: int, disk_bytes: int) -> int:
    """Return the budget for the setting ``disk.bytes_max``, of which 0 is the default."""
    return setting or max(DEFAULT_BYTES_MIN, disk_bytes // DISK_PARTS)


def room_for(used_bytes: int, free_bytes: int, disk_bytes: int) -> int:
    """Return the space that HiveMesh may take and still leave room for the person.

    It leaves a tenth of the disk. Where that is more than half of what would be free without HiveMesh, it leaves that
    half: else a well-filled disk would never have a cache.
    """
    available = used_bytes + free_bytes
    left_free = max(LEFT_FREE_BYTES_MIN, min(available // 2, disk_bytes // DISK_PARTS))
    return max(0, available - left_free)


def at_work(items: Sequence[Item], now_ms: int) -> list[Item]:
    """Return the last workspace of a person unless it is idle, with the caches of its project that are not either.

    Between two runs they count as the tree of a running task does. Else a budget that is full of copies would make
    every run a cold one, or a cache would push out an only copy.
    """
    recent = [item for item in items if item.worth == REPLACEABLE and 0 <= now_ms - item.at_ms < IDLE_MS]
    last = max((item for item in recent if item.kind == WORKSPACES), key=lambda item: item.at_ms, default=None)
    if last is None:
        return []
    return [last, *(item for item in recent if item.kind != WORKSPACES and item.project == last.project)]


def plan_deletions(
    items: Iterable[Item],
    now_ms: int,
    bounds: Iterable[Bound] = (),
    *,
    budget_bytes: int = NEVER,
    is_budget_set: bool = True,
    room_bytes: int = NEVER,
    spared: Collection[Item] = (),
    lent_bytes: int = 0,
) -> list[Deletion]:
    """Choose what has expired, then what exceeds its own bound, then what exceeds the budget or the room.

    What stays may still exceed them, since some items are never chosen. A budget that no person has set takes only
    caches. The ``spared`` items do not count for the budget. They may also exceed the room, by at most ``lent_bytes``.
    """
    left = sorted(items, key=lambda item: (item.worth, item.at_ms, item.key, item.part))
    plan = [Deletion(item, EXPIRED) for item in left if item.worth < UNAPPLIED and item.expires_ms <= now_ms]
    left = _without(left, plan)
    for bound in bounds:
        counted = [item for item in left if item.kind in bound.kinds and item.worth < UNAPPLIED]
        choose = _from_largest_project if bound.by_project else _beyond_bound
        plan += [Deletion(item, OVER_BOUND) for item in choose(counted, bound, now_ms)]
        left = _without(left, plan)

    counted = [item for item in left if item not in spared]
    worth_max = ONLY_COPY if is_budget_set else REPLACEABLE
    allowed = [item for item in counted if item.worth <= worth_max]
    for item in _choose(allowed, total_bytes(counted) - budget_bytes, now_ms):
        # A budget can wait until the first day of a large copy is over, so nothing else goes in its place.
        if item.is_cache or now_ms - item.at_ms >= YOUNG_MS:
            plan.append(Deletion(item, OVER_BUDGET))

    left = _without(left, plan)
    copies_bytes = total_bytes(item for item in left if item.worth == ONLY_COPY)
    worth_max = ONLY_COPY if copies_bytes > FEW_BYTES else LOG
    allowed = [item for item in left if item.worth <= worth_max and not item.is_young(now_ms)]
    excess_bytes = total_bytes(left) - room_bytes
    spared_bytes = total_bytes(item for item in left if item in spared)
    chosen = _choose([item for item in allowed if item not in spared], excess_bytes - spared_bytes, now_ms)
    if spared_bytes > lent_bytes or excess_bytes - total_bytes(chosen) > lent_bytes:
        chosen = _choose(allowed, excess_bytes, now_ms)
    return plan + [Deletion(item, OVER_BUDGET) for item in chosen]


def _choose(items: list[Item], excess_bytes: int, now_ms: int) -> list[Item]:
    """Choose the items of least worth that free some space. Besides caches, none is chosen that does not help."""
    chosen = []
    # What a frequent command has left goes first, so that it pushes out nothing else.
    ordered = sorted(items, key=lambda item: (item.is_young(now_ms), item.kind != OUTPUT, item.at_ms))
    ordered.sort(key=lambda item: (_rank(item), -max(item.runs, 1)))
    for (worth, is_small), of_rank in groupby(ordered, _rank):
        group = list(of_rank)
        helpful_bytes = excess_bytes // 2 if is_small else min(excess_bytes // 10, FEW_BYTES)
        if worth > REPLACEABLE and total_bytes(group) < helpful_bytes:
            continue
        for item in group:
            if excess_bytes > 0:
                chosen.append(item)
                excess_bytes -= item.size_bytes
    # The last one may free so much that earlier ones can stay.
    for item in sorted(chosen, key=lambda item: (-item.worth, item.size_bytes)):
        if not item.is_cache and item.kind != SNAPSHOTS and excess_bytes + item.size_bytes <= 0:
            chosen.remove(item)
            excess_bytes += item.size_bytes
    return chosen


def _rank(item: Item) -> tuple[int, bool]:
    """Return an item's worth, and whether it counts as a small copy.

    All snapshots do: they share their contents, so one frees its size only after the older ones have gone.
    """
    return item.worth, item.worth == ONLY_COPY and (item.size_bytes < LARGE_BYTES or item.kind == SNAPSHOTS)


def _without(items: list[Item], plan: list[Deletion]) -> list[Item]:
    chosen = {deletion.item for deletion in plan}
    return [item for item in items if item not in chosen]


def _beyond_bound(items: list[Item], bound: Bound, now_ms: int) -> list[Item]:
    chosen: list[Item] = []
    used_bytes = total_bytes(items)
    for item in sorted(items, key=lambda item: item.kind != bound.first):
        is_over = used_bytes > bound.bytes_max or len(items) - len(chosen) > bound.count_max
        if is_over and not item.is_young(now_ms):
            chosen.append(item)
            used_bytes -= item.size_bytes
    return chosen


def _from_largest_project(items: list[Item], bound: Bound, now_ms: int) -> list[Item]:
    left = sorted(items, key=lambda item: item.at_ms)
    projects: dict[str, list[Item]] = {}
    for item in left:
        projects.setdefault(item.project, []).append(item)
    chosen = []
    while bound.load(left) > 1:
        largest = max(projects.values(), key=bound.load)
        if largest[0].is_young(now_ms):
            break
        chosen.append(largest.pop(0))
        left.remove(chosen[-1])
    return chosen
