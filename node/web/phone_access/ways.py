"""The two ways for phones that need no VPN, and the words in which a person agrees to each. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network, ip_interface

from mesh.base.errors import Refused
from mesh.discovery.interfaces import LocalAddress, is_bridge
from node.machines.certificates.renewal import Subject
from node.machines.certificates.wording import describe_order

_PRIVATE = tuple(map(IPv4Network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))
_TUNNELS = ("utun", "tun", "tap", "wg", "ppp", "ipsec", "zt")


@dataclass(frozen=True, slots=True)
class RelayWay(Subject):
    """Through the relay with the id ``relay``; the public port is 0 until that has chosen one."""

    relay: str
    port: int = 0

    def has_address_of(self, other: RelayWay) -> bool:
        """Return whether phones of the other way keep working with this one."""
        return (self.relay, self.host) == (other.relay, other.host)

    def describe(self, name: str) -> list[str]:
        """Say what this way is, its risk, and what the authority learns; ``name`` is the relay's."""
        return [
            f"The phone connects from anywhere through your relay {name}, at {self.host}.",
            f"Whoever controls {name} could get a certificate too, and so gain all the phone's rights, including "
            "reading your sessions and, if you allow it, writing to agents. "
            "This phone can therefore never allow a dangerous call, such as a force push.",
            describe_order("This machine", self.authority),
        ]


@dataclass(frozen=True, slots=True)
class LanWay:
    """On one private network, such as ``192.168.1.0/24``, at this machine's address there."""

    interface: str
    host: str
    network: str
    port: int = 0

    def has_address_of(self, other: LanWay) -> bool:
        """Return whether phones of the other way keep working with this one."""
        return self.host == other.host

    def describe(self) -> list[str]:
        """Say what this way is, its risk, and what it lacks."""
        return [
            f"The phone connects on this network only ({self.network} on {self.interface}).",
            "Its browser will warn once, because this machine signs its own certificate. "
            "Continue there only if the fingerprint matches, or someone on this network could gain the phone's rights.",
            "The page cannot be installed as an app, and the browser cannot notify you.",
        ]


def private_networks(addresses: Sequence[LocalAddress]) -> list[LanWay]:
    """List this machine's private IPv4 networks."""
    found = []
    for local in addresses:
        network = ip_interface(f"{local.host}/{local.prefix_bits}").network
        if local.running and isinstance(network, IPv4Network) and any(map(network.subnet_of, _PRIVATE)):
            found.append(LanWay(local.interface, local.host, str(network)))
    return found


def choose_lan(networks: Sequence[LanWay], interface: str, before: LanWay | None) -> LanWay:
    """Choose the network of an interface; without one, the earlier choice or the likeliest home network.

    Raises:
        Refused: There is none.
    """
    if interface:
        fitting = [one for one in networks if one.interface == interface]
    else:
        fitting = [one for one in networks if not is_bridge(one.interface) and not one.interface.startswith(_TUNNELS)]
    if not fitting:
        names = ", ".join(dict.fromkeys(one.interface for one in networks))
        raise Refused(
            f"{interface[:80] or 'this machine'} is on no private IPv4 network",
            reason="no_private_network",
            hint=f"name one of these after --lan: {names}" if names else "see: hivemesh help phone",
        )
    return min(fitting, key=lambda one: (not (before and one.has_address_of(before)), not one.host.startswith("192.")))
