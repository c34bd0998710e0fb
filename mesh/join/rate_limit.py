"""Rate limit for attempts at short codes: per source address and in total, so that guessing a code is hopeless.

Source: docs/internals/decisions/0013-codes.md.
"""

from __future__ import annotations

from mesh.base.recent import RateLimit
from mesh.link.upgrade import network_of

WINDOW_S = 60.0
"""The time over which attempts at codes are counted."""
EACH_MAX = 5
"""Maximum number of attempts per minute from one IPv4 address or one IPv6 /64; further ones are refused."""
ALL_MAX = 20
"""Maximum number of attempts per minute from all addresses together. The limit per address comes first, so that a
single attacker cannot use them up."""
SOURCES_MAX = 256
"""Maximum number of addresses that are remembered; beyond that, the one without an attempt for longest is forgotten."""


class AttemptLimit:
    """Counts attempts at codes. Pure; a node has one."""

    def __init__(self) -> None:
        self._all = RateLimit(ALL_MAX, WINDOW_S, 1)
        self._each = RateLimit(EACH_MAX, WINDOW_S, SOURCES_MAX)

    def admit(self, remote: str, now_s: float) -> bool:
        """Count one attempt; False, uncounted, if there were too many.

        Args:
            remote: The peer's address and port, as text.
            now_s: Steady clock.
        """
        if not self._all.has_room(None, now_s):
            return False
        return self._each.take(source_of(remote), now_s) and self._all.take(None, now_s)


def source_of(remote: str) -> str:
    """Return the source to which attempts at short codes are counted: an IPv4 address, or the /64 network of an IPv6
    address.
    """
    host = remote.rpartition(":")[0].strip("[]")
    return network_of(host) or host
