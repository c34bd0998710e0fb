"""Publishes this machine's presence record: soon after a change, else periodically.

Changes in quick succession are published together, and after a few in a row only now and then, so that a machine with
unstable links does not burden the whole mesh.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass

import trio

from mesh.base.clock import Now
from mesh.base.codec import encode
from mesh.base.errors import OurFault, Refused
from mesh.base.names import NodeId
from mesh.base.throttle import throttle
from mesh.overlay.dial_policy import TokenBucket
from mesh.records.kinds import PRESENCE
from mesh.records.presence import GATHER_S, LINKS_MAX, REVISION, LinkDamper, Presence, link_mark, period_s
from mesh.replica.replica import Replica

ADDRESS_BYTES_MAX = 80
"""The longest address in a presence record, in bytes; a longer one, such as a configured host name, is left out."""
PRESENCE_BURST = 3
"""Number of presence records that changes can trigger in a row; further ones follow at BURSTS_A_PERIOD."""
BURSTS_A_PERIOD = 4
"""Number of presence records that changes can trigger per period after the first PRESENCE_BURST; changes in between
are published together."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class LocalPresence:
    """Sources of the values in this machine's presence record.

    Attributes:
        addresses: Returns where this machine can be reached: at most four, ``host:port``.
        loopback: True if this node listens on loopback only; other machines' loopback
            addresses are then on the same host.
        load: Returns the number of tasks running here for others, and the number of slots.
    """

    name: Callable[[], str]
    software: str
    boot: bytes
    addresses: Callable[[], tuple[str, ...]]
    loopback: bool
    load: Callable[[], tuple[int, int]]


class PresencePublisher:
    """Publishes this machine's presence.

    Args:
        replica: This machine's copy of the records.
        place: Sources of the values to publish.
        since_s: Returns the machines with a link to this one, each with its start on the steady clock.
        read_clock: Reads both clocks.
        draw: Returns a random number in [0, 1).
    """

    def __init__(
        self,
        replica: Replica,
        place: LocalPresence,
        since_s: Callable[[], Mapping[NodeId, float]],
        read_clock: Callable[[], Now],
        draw: Callable[[], float],
    ) -> None:
        self._replica = replica
        self._me = replica.me.node
        self._place = place
        self._since_s = since_s
        self._read_clock = read_clock
        self._draw = draw
        self._flapping = LinkDamper()
        self.clusters: tuple[str, ...] = ()
        self._publish_now = trio.Event()

    def publish_soon(self) -> None:
        """Publish a presence soon, because this machine's name, addresses, load or links have changed."""
        self._publish_now.set()

    def ended(self, node: NodeId) -> None:
        """Record that the link to a machine ended."""
        self._flapping.ended(node, self._read_clock().steady_s)
        self._publish_now.set()

    async def run(self) -> None:
        """Publish presence records until cancelled."""
        period = period_s(len(self._replica.members_now.certificates))
        allowance = TokenBucket(PRESENCE_BURST, BURSTS_A_PERIOD / period, self._read_clock().steady_s)
        reported = ""
        while True:
            self._publish_now = trio.Event()
            presence, steady_in_s = self._presence()
            try:
                await self._replica.publish(PRESENCE, b"", encode(presence))
                reported = ""
            except (OurFault, Refused) as fault:
                # Refused: this machine was expelled. Log it once and go on, since its own user still needs the node.
                if fault.message != reported:
                    log.error("presence was not published: %s", fault.message)
                reported = fault.message
            if presence.period_s != period:
                period = presence.period_s
                allowance = TokenBucket(PRESENCE_BURST, BURSTS_A_PERIOD / period, self._read_clock().steady_s)
            changed = False
            with trio.move_on_after(min(steady_in_s, period * (0.9 + 0.1 * self._draw()))):
                await self._publish_now.wait()
                changed = True
            if changed or steady_in_s < period:
                await throttle(max(GATHER_S, allowance.wait_s(self._read_clock().steady_s)))
                allowance.take(self._read_clock().steady_s)

    def _presence(self) -> tuple[Presence, float]:
        """Build the presence to publish now; also returns in how many seconds the next omitted link counts
        as stable.
        """
        running, slots = self._place.load()
        now_s = self._read_clock().steady_s
        waits_s = {peer: self._flapping.wait_s(peer, since_s, now_s) for peer, since_s in self._since_s().items()}
        stated = sorted(peer for peer, wait_s in waits_s.items() if wait_s == 0)
        presence = Presence(
            self._place.boot,
            period_s(len(self._replica.members_now.certificates)),
            self._place.name(),
            self._place.software,
            tuple(a for a in self._place.addresses() if len(a.encode()) <= ADDRESS_BYTES_MAX)[:4],
            tuple(link_mark(self._me, peer) for peer in stated)[:LINKS_MAX],
            running,
            slots,
            REVISION,
            self.clusters,
        )
        return presence, min((wait_s for wait_s in waits_s.values() if wait_s > 0), default=float("inf"))
