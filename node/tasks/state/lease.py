"""Leases: how long the machine at the other end may be unreachable before a task is ended, given up or retried.

Every contact renews a lease. Leases use a clock that also runs while the machine sleeps; otherwise a laptop that
slept would believe that it still holds a lease that expired hours ago.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Generic, TypeVar

from node.base.config.run_settings import RunSettings
from node.base.messages.tasks import TaskSpec, has_result
from node.tasks.state.task import Task

LEASE_S = 600
"""Lease of a task that continues while its requester is unreachable. Only after this time may another attempt replace
the task.
"""
LEASE_SLACK_S = 30
"""Time that a requester waits beyond the lease, so that the worker has ended its side by then."""
UNFETCHED_D_MAX = 90
"""Days for which a worker keeps a result that its requester does not fetch; then the result is deleted."""
DAY_MS = 86_400_000

Name = TypeVar("Name", bound=Hashable)


def partition_s(spec: TaskSpec, settings: RunSettings) -> int:
    """Return after how many seconds without its requester a task is ended on this worker; 0 if it continues.

    Args:
        spec: Task specification with the requester's setting.
        settings: Settings of this worker; the shorter of two times applies.
    """
    waits_s = [spec.partition_s, settings.partition_wait_s if settings.partition == "kill" else 0]
    return min((wait_s for wait_s in waits_s if wait_s), default=0)


def lease_is_over(spec: TaskSpec, unreachable_s: float) -> bool:
    """Return whether a requester may retry a task whose worker has been unreachable for this time."""
    return unreachable_s >= (spec.partition_s or LEASE_S) + LEASE_SLACK_S


def is_given_up(task: Task, keep_d: int, now_ms: int, unreachable_s: float = 0) -> bool:
    """Return whether an unreachable worker can no longer report how a task ended: its time limit has passed and its
    record was deleted.

    Args:
        task: Unfinished task at its requester.
        keep_d: Number of days for which ended tasks are kept.
        now_ms: Wall clock time.
        unreachable_s: Time since the last contact; a task that a brake kept waiting cannot have started before that.
    """
    if has_result(task.spec):
        keep_d = max(keep_d, UNFETCHED_D_MAX)
    since_ms = task.hops[-1].at_ms if task.hops else task.created_ms
    if task.state == "accepted" and task.reason:
        since_ms = max(since_ms, now_ms - int(unreachable_s * 1000))
    return now_ms >= since_ms + task.spec.wanted_s * 1000 + keep_d * DAY_MS


class LastSeen(Generic[Name]):
    """Time of the last contact with machines or tasks. One without an entry counts as seen when it is first asked
    about.
    """

    def __init__(self) -> None:
        self._at_s: dict[Name, float] = {}

    def seen(self, name: Name, now_s: float) -> None:
        """Record a contact.

        Args:
            name: Machine or task.
            now_s: Steady clock, which also runs while the machine sleeps.
        """
        self._at_s[name] = now_s

    def unreachable_s(self, name: Name, now_s: float) -> float:
        """Return the seconds since the last contact."""
        return max(0.0, now_s - self._at_s.setdefault(name, now_s))

    def forget(self, name: Name) -> None:
        """Delete an entry."""
        self._at_s.pop(name, None)

    def keep_only(self, names: set[Name]) -> None:
        """Delete all other entries."""
        self._at_s = {name: at_s for name, at_s in self._at_s.items() if name in names}
