"""Rules for connecting: back-off per machine and address, a limit for incoming connections, and which of two links is
kept.

Back-off is exponential with full jitter, and is reset only after a link has lived for a minute. An address
where no machine proved its key is tried less and less often, whoever announced it and for whichever machine.
So a false announcement cannot direct many machines at a victim. ``mesh.overlay.peer_selection`` chooses
among the machines that are due.
"""

from __future__ import annotations

import ipaddress
from dataclasses import dataclass, field
from functools import lru_cache

from mesh.base.names import NodeId
from mesh.link.address import endpoint_of

BACKOFF_S_MIN = 0.5
"""Upper limit of the random pause after the first failure to reach a machine; it doubles with each further failure."""
BACKOFF_S_MAX = 60.0
"""The greatest value that the limit in BACKOFF_S_MIN can reach by doubling, while attempts to reach a member keep
failing."""
STEADY_LINK_S = 60.0
"""A link that lived this long resets the back-off; a shorter one counts as a failure."""
SIGHTING_S_MIN = 5.0
"""The shortest time between two attempts that are made at once because a machine was seen on the local network."""
SIGHTED_FAILURES_MAX = 3
"""After this many failures, a new announcement of an address no longer triggers an attempt."""
ADDRESS_BACKOFF_S_MIN = 2.0
"""Upper limit of the random pause after the first attempt at an address where no machine proved its key. The pause
applies to the address, whichever machine it was published for."""
ADDRESS_BACKOFF_S_MAX = 3600.0
"""The greatest value that the limit in ADDRESS_BACKOFF_S_MIN can reach by doubling, while no machine proves its key
at the address."""
UNPROVED_A_S_MAX = 1.0
"""Maximum number of connections per second to addresses where no key was ever proved."""
UNPROVED_BURST = 8
"""Maximum number of connections to addresses where no key was ever proved that can be made at once after a pause."""
ADDRESSES_KEPT_MAX = 512
"""Maximum number of machines or addresses whose failures are remembered; beyond that, the one due first is
forgotten and starts again."""
YOUNG_LINK_S = 5.0
"""If two machines connect to each other while both links are younger than this, a common rule
decides which link is kept."""
PAUSED = "it has failed lately, and is tried again after a pause"
NOT_YOURS = "it is public and another person's, so only `hivemesh machine connect` tries it"
ONLY_THERE = "it has no meaning outside that machine or its own network"
MOVED = "this machine slept, or its network changed"
"""Reason for the end of a link that does not count as a failure of the peer."""


@dataclass(slots=True)
class _Tries:
    failures: int = 0
    next_at_s: float = 0.0
    sighted_at_s: float = field(default=-1e9)


class BackoffSchedule:
    """Back-off per machine or address: decides when each may be tried next.

    Args:
        backoff_s_min: Upper limit of the first pause; it doubles with each failure.
        backoff_s_max: The greatest upper limit.
        kept_max: Most entries; beyond that, the one that is due first is forgotten.
    """

    def __init__(
        self,
        *,
        backoff_s_min: float = BACKOFF_S_MIN,
        backoff_s_max: float = BACKOFF_S_MAX,
        kept_max: int = ADDRESSES_KEPT_MAX,
    ) -> None:
        self._tries: dict[object, _Tries] = {}
        self._backoff_s_min = backoff_s_min
        self._backoff_s_max = backoff_s_max
        self._kept_max = kept_max

    def may_dial(self, what: object, now_s: float) -> bool:
        """Return whether this machine or address may be tried now."""
        tries = self._tries.get(what)
        return tries is None or now_s >= tries.next_at_s

    def failed(self, what: object, now_s: float, draw: float) -> float:
        """Record a failed attempt, and compute the pause before the next one.

        Args:
            what: A node id or an address.
            now_s: Steady clock.
            draw: A number in [0, 1), from the node's randomness.

        Returns:
            Seconds until it may be tried again: full jitter below a doubling ceiling.
        """
        if what not in self._tries and len(self._tries) >= self._kept_max:
            del self._tries[min(self._tries, key=lambda key: self._tries[key].next_at_s)]
        tries = self._tries.setdefault(what, _Tries())
        ceiling = min(self._backoff_s_max, self._backoff_s_min * 2.0**tries.failures)
        tries.failures = min(tries.failures + 1, 30)
        pause = self._backoff_s_min / 2 + draw * ceiling
        tries.next_at_s = now_s + pause
        return pause

    def pause(self, what: object, until_s: float) -> None:
        """Set the time of the next attempt, without making later pauses longer."""
        if what not in self._tries:
            self.failed(what, until_s, 0.0)
        self._tries[what].next_at_s = until_s

    def sighted(self, what: object, now_s: float) -> None:
        """Allow an attempt at once for a machine that was just seen, at most every SIGHTING_S_MIN."""
        tries = self._tries.get(what)
        if tries is not None and now_s - tries.sighted_at_s >= SIGHTING_S_MIN:
            tries.sighted_at_s = now_s
            tries.next_at_s = now_s

    def announced(self, what: object, now_s: float) -> None:
        """Allow an attempt at once for an address that was just announced, unless it has failed too often."""
        tries = self._tries.get(what)
        if tries is not None and tries.failures < SIGHTED_FAILURES_MAX:
            self.sighted(what, now_s)

    def proved(self, what: object) -> None:
        """Forget the failures of an address where a machine has proved its key."""
        self._tries.pop(what, None)

    def reset(self) -> None:
        """Forget all failures, because they happened on another network."""
        self._tries.clear()

    def lived(self, what: object, lived_s: float, now_s: float, draw: float) -> None:
        """Record the end of a link: a long one resets the back-off, a short one counts as a failure."""
        if lived_s >= STEADY_LINK_S:
            self._tries.pop(what, None)
        else:
            self.failed(what, now_s, draw)


class TokenBucket:
    """Token bucket: allows some actions at once, then a fixed number per second.

    Args:
        burst: Number of actions allowed at once, and at the start.
        a_second: Number of actions per second allowed after that.
        now_s: Steady clock.
    """

    def __init__(self, burst: float, a_second: float, now_s: float) -> None:
        self._burst = self._left = burst
        self._a_second = a_second
        self._at_s = now_s

    def wait_s(self, now_s: float) -> float:
        """Return the seconds until the next action is allowed; 0 for now."""
        self._left = min(self._burst, self._left + max(0.0, now_s - self._at_s) * self._a_second)
        self._at_s = now_s
        # Tolerate rounding errors that are smaller than the clock's resolution.
        return 0.0 if self._left >= 1 - 1e-9 else (1 - self._left) / self._a_second

    def take(self, now_s: float) -> bool:
        """Use up one action; False if none is allowed now."""
        allowed = self.wait_s(now_s) == 0
        if allowed:
            self._left -= 1
        return allowed


@lru_cache(maxsize=1024)
def dialable(address: str, *, loopback: bool, public: bool = True) -> bool:
    """Return whether an address given by another machine may be connected to.

    Never one with a different meaning on this machine.

    Args:
        address: ``host:port`` or a URL. A name is allowed here; the addresses it resolves to are checked again.
        loopback: True if this node listens on loopback only, so that others' loopback addresses are on this host.
        public: True if that machine may direct this one to addresses on the public internet.
    """
    host = endpoint_of(address).rpartition(":")[0].strip("[]").split("%")[0].rstrip(".").lower()
    try:
        found = ipaddress.ip_address(host)
    except ValueError:
        label = host.rpartition(".")[2]
        if label == "localhost":
            return loopback
        # If the last label starts with a digit, it is not a name but a number in a notation that only resolvers accept
        # (127.1, 0x7f.1).
        return bool(label) and not label[0].isdigit()
    if isinstance(found, ipaddress.IPv6Address) and found.ipv4_mapped is not None:
        found = found.ipv4_mapped
    if found.is_loopback:
        return loopback
    if found.is_multicast or found.is_unspecified or found.is_link_local or found.is_reserved:
        return False
    return public or not found.is_global


@dataclass(frozen=True, slots=True)
class LinkFacts:
    """The properties of a link that decide which of two links to one machine is kept."""

    boot: bytes
    dialled_by_me: bool
    age_s: float
    direct: bool = True


def newer_wins(me: NodeId, peer: NodeId, held: LinkFacts, fresh: LinkFacts) -> bool:
    """Decide whether a new authenticated link replaces the existing one to the same machine.

    A circuit never replaces a direct link to the same boot of a machine, and a direct link replaces a circuit at once.
    A machine that reconnects after a change of its address replaces its old link at once. If both machines connected to
    each other at the same moment, they would close each other's link. Then both keep the one opened by the smaller id.

    Returns:
        True if the new link is kept.
    """
    if held.direct != fresh.direct and held.boot == fresh.boot:
        return fresh.direct
    crossed = held.age_s < YOUNG_LINK_S and held.dialled_by_me != fresh.dialled_by_me and held.boot == fresh.boot
    if not crossed:
        return True
    return fresh.dialled_by_me == (me < peer)
