"""Addresses at which other machines can reach this node: those it listens on, and those it announces."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Sequence

import trio

from mesh.base.errors import Usage
from mesh.discovery.address_events import open_address_events
from mesh.discovery.interfaces import LocalAddress, choose_announced, read_addresses
from mesh.link.address import Address
from mesh.link.ticks import next_tick
from node.base.config.addresses import Endpoint, is_loopback
from node.base.system.processes import LINUX

LOOK_S = 5.0
"""Seconds between two checks of this machine's network addresses, unless the kernel reports a change earlier."""
NOTIFIED_FACTOR = 6
"""The checks are this many times rarer where Linux reports every change, since an idle node does little else."""
STATED_MAX = 4
"""Addresses that this machine announces; further ones, ranked lower, are left out."""
STATED_BYTES_MAX = 80
"""Bytes of an announced address; the node does not start if the setting ``advertise`` has a longer one."""

_log = logging.getLogger(__name__)


class Reachability:
    """Addresses that a node listens on and announces.

    Args:
        bound: Addresses the node listens on; ``0.0.0.0`` and ``::`` stand for all interfaces.
        advertise: Addresses from the settings to announce instead of the machine's own; may be empty.
        look: Function that reads this machine's network addresses.

    Raises:
        Usage: An address to announce is too long.
    """

    def __init__(
        self,
        bound: Sequence[Endpoint],
        advertise: Sequence[Endpoint | Address],
        look: Callable[[], list[LocalAddress]] = read_addresses,
    ) -> None:
        for endpoint in advertise:
            if len(str(endpoint).encode()) > STATED_BYTES_MAX:
                raise Usage(
                    f"the address {str(endpoint)[:40]}... is too long to be announced: "
                    f"at most {STATED_BYTES_MAX} bytes",
                    hint="advertise a shorter name, or the IP address",
                )
        self.bound = tuple(dict.fromkeys(bound))
        self._advertise = tuple(advertise)
        self._look = look
        self.mapped: Endpoint | None = None
        """The router's address that is forwarded to this node."""
        self.on_change: list[Callable[[], None]] = []
        try:
            self.local = look()
        except OSError as error:
            _log.warning("this machine's addresses cannot be read: %s", error)
            self.local = []
        self._own = choose_announced(self.local)

    @property
    def port(self) -> int:
        """Port used on all interfaces, if there is one; else that of the first address."""
        return next((endpoint.port for endpoint in self.bound if _is_any(endpoint.host)), self.bound[0].port)

    @property
    def listening(self) -> tuple[str, ...]:
        """Addresses the node listens on, as text."""
        return tuple(str(endpoint) for endpoint in self.bound)

    @property
    def loopback(self) -> bool:
        """True if the node can be reached only from this machine."""
        return all(is_loopback(endpoint.host) for endpoint in self.bound)

    @property
    def fixed(self) -> list[str] | None:
        """Addresses that are announced whatever the machine's own addresses are; None if they depend on those."""
        if self._advertise:
            return [str(endpoint) for endpoint in self._advertise]
        if any(_is_any(endpoint.host) for endpoint in self.bound):
            return None
        return [str(endpoint) for endpoint in self.bound]

    @property
    def host_names(self) -> tuple[str, ...]:
        """Names that are allowed in the Host header of HTTP requests, in lower case."""
        return tuple(endpoint.host.lower() for endpoint in self._advertise)

    @property
    def has_web_server(self) -> bool:
        """True if the node is announced behind a web server."""
        return any(isinstance(address, Address) for address in self._advertise)

    def addresses(self) -> tuple[str, ...]:
        """Return the addresses to announce, best first; at most STATED_MAX."""
        found = self.fixed or self._detected()
        if self.mapped:
            found.insert(1, str(self.mapped))  # Early enough for an invite.
        return tuple(dict.fromkeys(found))[:STATED_MAX]

    def _detected(self) -> list[str]:
        ports = [one.port for one in self.bound if _is_any(one.host)]
        everywhere = [Endpoint(host, port) for port in ports for host in self._own]
        single = [one for one in self.bound if one.host in self._own and not is_loopback(one.host)]
        # Each port comes once before any comes twice, since a network may let only one of them out.
        best = [one for one in everywhere if one.host == self._own[0]]
        return [str(one) for one in (*best, *single, *everywhere)]

    async def run_look(self, changed: Callable[[Collection[str]], None]) -> None:
        """Watch this machine's network addresses until cancelled.

        Args:
            changed: Called after each change, with the addresses that this machine no longer has.
        """
        announced = set(self._own)
        with open_address_events() as wait_event:
            is_notified = LINUX and wait_event is not trio.sleep_forever
            period_s = LOOK_S  # A change before this point was not reported.
            while True:
                with trio.move_on_at(next_tick(period_s)):
                    await wait_event()
                try:
                    local = await trio.to_thread.run_sync(self._look)
                except OSError:  # As when no file can be opened for a moment; the known addresses stay.
                    period_s = LOOK_S
                    continue
                if is_notified:
                    period_s = NOTIFIED_FACTOR * LOOK_S
                gone = {one.host for one in self.local} - {one.host for one in local}
                before, self._own, self.local = self._own, choose_announced(local), local
                # An interface loses its carrier first, and its address later.
                if self._own != before or not gone.isdisjoint(announced):
                    changed(gone)
                    for listener in self.on_change:
                        listener()
                announced = {*announced, *self._own} - gone


def _is_any(host: str) -> bool:
    return host in ("", "0.0.0.0", "::")
