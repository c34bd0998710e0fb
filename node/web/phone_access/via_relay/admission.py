"""Decides which port a member gets on a relay, and which connections that port takes. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from ipaddress import ip_network

from mesh.base.recent import put_newest
from mesh.overlay.dial_policy import TokenBucket

PORTS_MAX = 8
"""Ports, and so members, of one relay; a further member is refused."""
CONNECTIONS_MAX = 64
"""Open connections of one port; a further one is closed."""
CONNECTIONS_EACH_MAX = 24
"""Those from one IPv4 address or IPv6 /64 network. A browser opens up to six."""
RATE_MAX = 16
RATE_EACH_MAX = 4
"""New connections a second, in all and from one address, after a burst of twice as many as may be open."""
SOURCES_MAX = 1_024
"""Addresses whose rate is remembered; a further one replaces the least recent."""


def ports_for(member: str, wanted: int, assigned: Mapping[str, int], first: int) -> list[int]:
    """List the ports to try for a member.

    A member never gets the port of another, even while that one is asleep: a browser would hand it the other's token.
    """
    of_others = {port for one, port in assigned.items() if one != member}
    free = [port for port in range(first, min(first + PORTS_MAX, 65_536)) if port not in of_others]
    if wanted:
        return [wanted] if wanted in free else []
    return sorted(free, key=lambda port: port != assigned.get(member))


def _source(address: str) -> str:
    return str(ip_network((address, 64), strict=False)) if ":" in address else address


class Admission:
    """Counts the connections of one port."""

    def __init__(self, now_s: float) -> None:
        self._open = Counter[str]()
        self._rate = TokenBucket(2 * CONNECTIONS_MAX, RATE_MAX, now_s)
        self._rates: dict[str, TokenBucket] = {}

    def enter(self, address: str, now_s: float) -> bool:
        """Count a new connection; False if it must be closed."""
        source = _source(address)
        if self._open.total() >= CONNECTIONS_MAX or self._open[source] >= CONNECTIONS_EACH_MAX:
            return False
        rate = self._rates.get(source) or TokenBucket(2 * CONNECTIONS_EACH_MAX, RATE_EACH_MAX, now_s)
        put_newest(self._rates, source, rate, SOURCES_MAX)
        # In this order, so that one address cannot use up the rate of all.
        if not (rate.take(now_s) and self._rate.take(now_s)):
            return False
        self._open[source] += 1
        return True

    def leave(self, address: str) -> None:
        """Count the end of a connection."""
        self._open -= Counter([_source(address)])
