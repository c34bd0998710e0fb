"""When the node may log in with ssh again. Pure.

Servers ban a client that tries too often: fail2ban after 5 failed logins in 10 minutes, ``ufw limit`` at the sixth
connection in 30 seconds.
"""

from __future__ import annotations

from mesh.overlay.dial_policy import STEADY_LINK_S, TokenBucket

LOGINS_BURST = 3
"""Logins by one route that may follow each other at once."""
LOGIN_EVERY_S = 15.0
"""Time between further ones."""
PAUSE_S_MIN = 2.0
"""Pause after a machine was not reached, or its link ended early; it doubles each time."""
PAUSE_S_MAX = 300.0
"""Longest pause after a machine was not reached."""
REFUSED_S_MIN = 600.0
"""Pause after a refused login; it doubles each time. Nothing but ``machine connect`` makes it shorter than this."""
REFUSED_S_MAX = 6 * 3600.0
"""Longest pause after a refused login."""


class LoginSchedule:
    """The pauses between the logins by one route; times are those of a steady clock."""

    def __init__(self, now_s: float) -> None:
        self._logins = TokenBucket(LOGINS_BURST, 1 / LOGIN_EVERY_S, now_s)
        self._pause_s = 0.0
        self._due_s = self._earliest_s = now_s

    def wait_s(self, now_s: float) -> float:
        """Return the seconds until the next login; 0 for now."""
        return max(self._due_s - now_s, self._logins.wait_s(now_s))

    def begin(self, now_s: float) -> None:
        """Count a login."""
        self._logins.take(now_s)

    def ended(self, now_s: float, *, lived_s: float = 0.0, is_refused: bool = False) -> None:
        """Record the end of a login, whose link lived for ``lived_s``."""
        least_s, most_s = (REFUSED_S_MIN, REFUSED_S_MAX) if is_refused else (PAUSE_S_MIN, PAUSE_S_MAX)
        self._pause_s = 0.0 if lived_s >= STEADY_LINK_S else min(most_s, max(least_s, 2 * self._pause_s))
        self._due_s = now_s + self._pause_s
        self._earliest_s = now_s + (REFUSED_S_MIN if is_refused else 0.0)

    def hurry(self) -> None:
        """Shorten the pause, because a command needs the machine or the network has changed."""
        self._due_s = self._earliest_s
