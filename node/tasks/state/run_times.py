"""Time limits of the task code, in one object so that tests can shorten them."""

from __future__ import annotations

from dataclasses import dataclass

from mesh.base.ports import GAP_S


@dataclass(frozen=True, slots=True)
class RunTimes:
    """Time limits of the task code; only tests change the defaults.

    Attributes:
        reach_s: Time in which a foreground run must reach its worker.
        gap_s: Time for which it waits for its worker once it has begun to send its tree.
        detached_s: Longest time for which a detached task waits for its worker.
        term_s: Time between asking a task's processes to end and killing them.
        grace_s: Time after the main process has ended for the rest of its output and for processes that it left
            behind.
        retry_s: Longest pause between two attempts to reach a machine.
        ask_s: Time after which an unanswered approval request is refused.
        permission_s: Time after which an unanswered request of an agent is denied.
        refresh_s: Interval at which an open request is published again; a third of the record's life.
        git_s: Time limit of one git command.
        liveness_s: Interval at which the worker checks which requesters are reachable.
        abandoned_s: Time after which a command whose input is incomplete is cancelled, if nothing sends the rest.
        slack_s: Time an executor may take beyond its limits before it is asked to end again, and once more before
            it is killed.
        caller_lease_s: Time without a sign of the ``run`` that started a task, after which a full log no longer waits
            for it. It outlasts the restart of a node.
    """

    reach_s: float = 10.0
    gap_s: float = GAP_S
    detached_s: float = 7 * 86_400.0
    term_s: float = 10.0
    grace_s: float = 2.0
    retry_s: float = 2.0
    ask_s: float = 24 * 3600.0
    permission_s: float = 1800.0
    refresh_s: float = 300.0
    git_s: float = 300.0
    liveness_s: float = 5.0
    abandoned_s: float = 120.0
    slack_s: float = 60.0
    caller_lease_s: float = 30.0

    def wait_ms(self, *, is_detached: bool, typed_timeout_s: int | None = None) -> int:
        """Return the time for which a new task waits for its machine. A default running time does not shorten it."""
        if not is_detached:
            return int(self.reach_s * 1000)
        return int(min(self.detached_s, typed_timeout_s or self.detached_s) * 1000)
