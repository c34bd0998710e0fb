"""The schedule of ``run --parts``: decides which machine takes which part, and when. It does no I/O."""

from __future__ import annotations

import heapq
from dataclasses import dataclass, field
from statistics import fmean

from node.base.messages.auto_setup import NO_INSTALLER
from node.base.messages.place import NO_FOLDER
from node.tasks.state.env_values import ENV_LOST
from node.tasks.state.task import Task

WAIT_S_MAX = 3.0
"""Time for which a part may wait on one machine, as for a slot or an approval, while another machine has no work."""
OVERDUE_FACTOR = 2.0
"""A part that takes this many times as long as its machine's earlier ones may hang, so nothing is left to its lane."""
_BEFORE_COMMAND = ("unreachable", "setup", "checkout", ENV_LOST, NO_FOLDER, NO_INSTALLER)
"""Reasons of failed tasks that prove that the command did not run. An internal error proves nothing."""


@dataclass(eq=False, slots=True)
class Lane:
    """A machine's place for one part at a time; a machine that is named twice has two.

    Attributes:
        machine: Lanes of one machine have the same value.
        is_reachable: The machine is connected; with a part, that part's task is heard of.
        is_retired: It takes no more parts.
        is_passed_over: Its last part waited there and was withdrawn. It takes parts only if no other lane can.
        part: Number of its part, from 0.
        dealt_s: Time at which it got that part.
        waits_since_s: Time since which that part has been waiting to start; None if it does not wait.
        took_s: Times that its earlier parts took, with their way there and back.
    """

    machine: object
    is_reachable: bool = True
    is_retired: bool = False
    is_passed_over: bool = False
    part: int | None = None
    dealt_s: float = 0.0
    waits_since_s: float | None = None
    took_s: list[float] = field(default_factory=list)

    @property
    def is_usable(self) -> bool:
        """True if it works on a part, or could take one."""
        return self.is_reachable and not self.is_retired


def has_not_run(task: Task) -> bool:
    """Check that a task's command never ran and never will, so that its part may go to another machine.

    Only a final state proves that. A task that was offered to a silent machine may be running there. A cancellation
    becomes final only when the worker has recorded it, and the worker then refuses an offer that arrives later.
    """
    if task.started_ms is not None:
        return False
    return task.state in ("refused", "cancelled") or (task.state == "failed" and task.reason in _BEFORE_COMMAND)


class Schedule:
    """The parts that wait, and the lanes that take them.

    Args:
        count: Number of parts.

    Attributes:
        waiting: Heap of the parts that no lane has.
        is_stopped: No further part is dealt.
    """

    def __init__(self, count: int) -> None:
        self.lanes: list[Lane] = []
        self.waiting = list(range(count))
        self.is_stopped = False

    @property
    def needs_lanes(self) -> bool:
        """True while parts are left to deal."""
        return bool(self.waiting) and not self.is_stopped

    @property
    def is_over(self) -> bool:
        """True if no part runs, and no other can start."""
        if any(lane.part is not None for lane in self.lanes):
            return False
        return not self.needs_lanes or all(lane.is_retired for lane in self.lanes)

    @property
    def is_stalled(self) -> bool:
        """True, after :meth:`deal`, if only a machine that comes back could bring the run forward."""
        return not any(lane.part is not None and lane.is_reachable for lane in self.lanes)

    def deal(self, now_s: float) -> list[Lane]:
        """Give the next parts to free lanes, the fastest first; returns these lanes."""
        dealt = []
        has_better = any(lane.is_usable and not lane.is_passed_over for lane in self.lanes)
        for lane in sorted(self._free(), key=lambda lane: fmean(lane.took_s or [0.0])):
            if not self.needs_lanes:
                break
            if (lane.is_passed_over and has_better) or self._others_end_sooner(lane, now_s):
                continue
            lane.part = heapq.heappop(self.waiting)
            lane.dealt_s = now_s
            lane.waits_since_s = None
            lane.is_passed_over = False
            dealt.append(lane)
        return dealt

    def withdraw(self, now_s: float) -> list[Lane]:
        """Choose the lanes whose waiting parts are to be asked back, because another machine has nothing to do."""
        if self.waiting or self.is_stopped:
            return []
        idle = [lane for lane in self._free() if not lane.is_passed_over]
        promised = sum(lane.part is not None and lane.is_passed_over and lane.is_reachable for lane in self.lanes)
        chosen: list[Lane] = []
        for lane in self.lanes:
            if lane.part is None or lane.waits_since_s is None or lane.is_passed_over or not lane.is_reachable:
                continue
            # Not for a lane of the same machine: the part would start in the very slot that this lane has left.
            takers = sum(other.machine != lane.machine for other in idle)
            if now_s - lane.waits_since_s >= WAIT_S_MAX and takers > promised + len(chosen):
                lane.is_passed_over = True
                chosen.append(lane)
        return chosen

    def finish(self, lane: Lane, took_s: float | None) -> None:
        """End a lane's part for good; ``took_s`` is None if its time says nothing about the next one."""
        lane.part = None
        lane.is_passed_over = False
        if took_s is not None:
            lane.took_s.append(took_s)

    def give_back(self, lane: Lane) -> None:
        """Let a lane's part wait again; the caller has proof that it did not run."""
        assert lane.part is not None
        heapq.heappush(self.waiting, lane.part)
        lane.part = None

    def _free(self) -> list[Lane]:
        return [lane for lane in self.lanes if lane.part is None and lane.is_usable]

    def _others_end_sooner(self, lane: Lane, now_s: float) -> bool:
        """Check whether the working lanes would end all waiting parts before this one ends a single part.

        Else a slow machine could take the last part just before a fast one is free, and the run would wait for it.
        """
        if not lane.took_s:
            return False
        end_s = now_s + fmean(lane.took_s)
        parts = 0
        for other in self.lanes:
            if other.part is None or not other.is_usable or not other.took_s or other.waits_since_s is not None:
                continue
            usual_s = max(fmean(other.took_s), 0.001)
            if now_s - other.dealt_s < OVERDUE_FACTOR * usual_s:
                free_s = max(now_s, other.dealt_s + usual_s)
                parts += max(0, int((end_s - free_s) / usual_s))
        return parts >= len(self.waiting)
