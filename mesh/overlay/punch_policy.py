"""Rules for hole punching: which addresses may be tried, and how often. Pure.

The address is only the peer's claim, so these rules are all that protects whoever really has it.
"""

from __future__ import annotations

import ipaddress

from mesh.base.errors import Usage
from mesh.base.names import NodeId
from mesh.link.dial import parse_address
from mesh.overlay.dial_policy import dialable

PAUSES_S = (2.0, 15.0, 300.0, 3600.0)
"""The pause before each attempt to replace one circuit. The first lets an ordinary dial succeed."""
FAILURES_MAX = 12
"""Maximum number of failed attempts with one machine in FAILURES_S, whichever side asked and whatever the address."""
SAME_FAILURES_MAX = 4
"""Maximum number of those between the same two addresses, so that some are left for another network."""
FAILURES_S = 86_400.0
"""The time over which failed attempts are counted."""


def public_address_untrusted(text: str) -> tuple[str, int] | None:
    """Parse ``IP:PORT``; None for a host name, and for an address that is not on the public internet."""
    try:
        host, port = parse_address(text)
        found = ipaddress.ip_address(host)
    except (Usage, ValueError):
        return None
    if isinstance(found, ipaddress.IPv6Address) and (found.scope_id or found.ipv4_mapped or found.is_site_local):
        return None
    return (str(found), port) if found.is_global and dialable(text, loopback=False) else None


class PunchBudget:
    """Limits the attempts with each machine. It keeps counting after a circuit has ended."""

    def __init__(self) -> None:
        self._attempts: dict[NodeId, list[tuple[float, str, str]]] = {}

    def take(self, peer: NodeId, own: str, theirs: str, now_s: float) -> bool:
        """Count an attempt between two addresses as failed until :meth:`proved`; False if none is allowed now."""
        lately = self._attempts[peer] = [one for one in self._attempts.get(peer, ()) if now_s - one[0] < FAILURES_S]
        if len(lately) >= FAILURES_MAX or sum(one[1:] == (own, theirs) for one in lately) >= SAME_FAILURES_MAX:
            return False
        lately.append((now_s, own, theirs))
        return True

    def proved(self, peer: NodeId, theirs: str) -> None:
        """Forget the attempts at an address where a machine has proved its key."""
        if peer in self._attempts:
            self._attempts[peer] = [one for one in self._attempts[peer] if one[2] != theirs]
