"""A link as the overlay holds it, which the dial scheduler and the relay look at too."""

from __future__ import annotations

from dataclasses import dataclass

import trio

from mesh.base.clock import Now
from mesh.link.link import Link
from mesh.overlay.relay_routes import Route
from mesh.replica.sync import PeerSync


@dataclass(slots=True, eq=False)
class HeldLink:
    """A link that this node keeps.

    Attributes:
        via: The relays it goes through, the nearest first; empty for a direct link.
    """

    link: Link
    since: Now
    exchange: PeerSync
    via: Route = ()
    reduced: str = ""
    """Why the link carried control records only at the last check; empty if it carried everything."""
    probed: trio.Event | None = None
    """Set once it is known whether the link has survived the last change of network."""
    local_host: str = ""
    """This machine's IP address on the link, or on the one to its first relay."""
    lost_address: bool = False

    @property
    def is_direct(self) -> bool:
        """True if it is a direct link, not a circuit."""
        return not self.via

    @property
    def address(self) -> str | None:
        """The address this machine connected to; None if the peer connected, and for a circuit."""
        return self.link.remote if self.link.initiator and self.is_direct else None

    async def wait_settled(self) -> None:
        """Wait until channels can be opened on the link."""
        await self.exchange.settled.wait()
        if self.probed is not None:
            await self.probed.wait()
