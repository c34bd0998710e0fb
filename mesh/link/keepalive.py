"""Timing of a link: how much to send at once, and whether the peer is still there.

Both are pure; the caller passes the time.
"""

from __future__ import annotations

from enum import Enum

from mesh.base.clock import Now

HOLD_S = 0.010
"""Longest time that sending one payload should take, so that urgent messages do not wait longer."""
START_BYTES = 32 * 1024
BUDGET_BYTES_MIN = 4 * 1024
"""The smallest payload size that a slow connection is reduced to."""
BUDGET_BYTES_MAX = 192 * 1024
"""The largest payload size: three whole channel messages. On loopback, less costs more system calls,
and more leaves the caches."""

TICK_S = 1.0
"""Interval at which :meth:`Liveness.tick` is called."""
QUIET_S = 4.5
"""After this long without data in one of the directions, the side that connected sends a ping. Ping and answer show
both sides that the peer lives. With the tick this is a ping every 5 s, and 2.5 s are left for the answer."""
QUIET_FAR_S = 5.2
"""After this long without data from the peer, the side that accepted the connection sends a ping. It is longer than
the time between two pings of the other side, so that this side pings only if that one does not."""
SILENT_S = 7.5
"""After this long without data the peer counts as gone."""
LAG_S = 1.0
"""Tolerated delay of a tick. After a later one this machine slept or was busy, so missing data does
not count against the peer."""
JUMP_S = 15.0
"""By how much the wall clock and the steady clock may differ in the time between two ticks; beyond, the machine slept
or its clock was set."""
WRITE_S = 30.0
"""Time limit for sending a payload, or for receiving it completely; after that the peer counts as too slow."""


class PayloadBudget:
    """Adapts the size of payloads to the connection, so that sending one takes about HOLD_S.

    A fast network then carries bulk data in large payloads, and on a slow one a heartbeat never waits long. Only
    payloads of at least half the current size are measured. The system accepts data in bursts, so one quick payload
    proves little: the size grows by at most a quarter at a time, and shrinks by at most a half.
    """

    def __init__(self) -> None:
        self.bytes_max = START_BYTES

    def sent(self, payload_bytes: int, took_s: float) -> None:
        """Adapt the size of payloads to the time that sending the last one took.

        Args:
            payload_bytes: The payload's size.
            took_s: Time until the system accepted it.
        """
        if payload_bytes * 2 < self.bytes_max:
            return
        factor = min(1.25, max(0.5, HOLD_S / max(took_s, 1e-6)))
        self.bytes_max = min(BUDGET_BYTES_MAX, max(BUDGET_BYTES_MIN, int(self.bytes_max * factor)))


class LivenessAction(Enum):
    """The action that :meth:`Liveness.tick` requests."""

    REST = "rest"
    PING = "ping"
    SILENT = "silent"
    TOO_SLOW = "too slow"


class Liveness:
    """Detects that the peer of a link is gone. Any authenticated payload counts as a sign of life.

    A slow peer is tolerated: while parts of a payload arrive, it has up to WRITE_S to complete it. If this machine
    itself was late, the time starts again, with a ping.

    Args:
        now: The clock at the start.
        initiator: True if this side opened the connection.
    """

    def __init__(self, now: Now, *, initiator: bool = True) -> None:
        self._last_tick = now
        self._received_s = self._whole_s = now.steady_s
        self._initiator = initiator
        self._asked = False

    @property
    def left_s(self) -> float:
        """Time from the last tick until the peer counts as gone; the next tick should not be later."""
        return self._received_s + SILENT_S - self._last_tick.steady_s

    def tick(
        self,
        now: Now,
        *,
        received_ago_s: float | None,
        sent_ago_s: float = 0.0,
        arriving: bool = False,
        writing_s: float = 0.0,
    ) -> LivenessAction:
        """Check the peer; called every TICK_S.

        Args:
            now: The clock.
            received_ago_s: Age of the newest payload that arrived since the last tick; None if there is none.
            sent_ago_s: Age of the newest payload that was sent.
            arriving: True if bytes of an incomplete payload arrived since the last tick.
            writing_s: Time for which the payload being sent has been waiting; 0 if there is none.

        Returns:
            The action to take; PING after a late tick or a jump of a clock.
        """
        steady_s = now.steady_s - self._last_tick.steady_s
        wall_s = (now.wall_ms - self._last_tick.wall_ms) / 1000
        unsure = steady_s > TICK_S + LAG_S or abs(wall_s - steady_s) > JUMP_S
        self._last_tick = now
        age_s = 0.0 if unsure else received_ago_s
        if age_s is not None:
            self._received_s = self._whole_s = now.steady_s - age_s
            self._asked = False
        elif arriving and now.steady_s - self._whole_s < WRITE_S:
            self._received_s = now.steady_s
        return LivenessAction.PING if unsure else self._judge(now.steady_s - self._received_s, sent_ago_s, writing_s)

    def _judge(self, silence_s: float, sent_ago_s: float, writing_s: float) -> LivenessAction:
        if silence_s >= SILENT_S:
            return LivenessAction.SILENT
        if writing_s >= WRITE_S:
            return LivenessAction.TOO_SLOW
        quiet = max(silence_s, sent_ago_s) >= QUIET_S if self._initiator else silence_s >= QUIET_FAR_S
        if quiet and not self._asked:
            self._asked = True
            return LivenessAction.PING
        return LivenessAction.REST
