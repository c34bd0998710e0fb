"""The lease of a link that can outlast a gap: proof that the peer has not given up its channels yet.

After a gap, the kernel still delivers requests that their sender has long reported as failed. They must not take
effect. A machine reports no failure until SILENT_S after the last payload that it received. So the answer to a PING
proves that it has reported none until SILENT_S after that PING was sent. What arrives later waits for a new proof.

Once a machine has sent a KEEP, it therefore passes on the messages of channels only within SILENT_S of sending a PING
that was answered. Later ones are dropped at a SUSPEND.
"""

from __future__ import annotations

from mesh.link.keepalive import QUIET_S, SILENT_S


class Lease:
    """Pure. All times are on the steady clock, which includes sleep."""

    def __init__(self, now_s: float) -> None:
        self._proved_s = now_s
        self._ping: int | None = None
        self._pinged_s = now_s

    def holds(self, now_s: float) -> bool:
        """Return whether the peer's messages may take effect now."""
        return now_s - self._proved_s < SILENT_S

    def needs_ping(self, now_s: float) -> bool:
        """Return whether it is time to renew the lease."""
        return self._ping is None and now_s - self._proved_s >= QUIET_S

    def pinged(self, number: int, now_s: float) -> None:
        """Record a PING, unless an earlier one is unanswered."""
        if self._ping is None:
            self._ping = number
            self._pinged_s = now_s

    def ponged(self, number: int) -> None:
        """Record a PONG, which counts for earlier PINGs too."""
        if self._ping is not None and number >= self._ping:
            self._ping = None
            self._proved_s = self._pinged_s
