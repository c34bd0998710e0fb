"""Network interfaces with their kind, by which a VPN is told from a LAN.

The address says nothing: a café or a carrier may hand out the same range as a tailnet.
"""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import ip_address
from typing import Literal

from mesh.discovery.interfaces import read_addresses
from node.base.home.paths import read_note

ADDRESSES_MAX = 4
"""Addresses of one interface that are listened on; further ones are left out."""
_IFF_TUN = 1
_VPN_DEVICES = {"DEVTYPE=wireguard", "DEVTYPE=ovpn", "DEVTYPE=ovpn-dco"}
_TRANSLATORS = ("clat", "v4-", "nat64", "nat46", "tayga", "teredo")
"""Names of tun interfaces whose programs pass packets on without encrypting them."""

Kind = Literal["vpn", "tap", "other"]


@dataclass(frozen=True, slots=True)
class Interface:
    """An interface that is up and has an address.

    Attributes:
        index: Its number, which changes when a VPN creates it anew.
        kind: ``tap`` may belong to a VPN, but also to a virtual machine or a container.
        addresses: Without link-local ones; IPv4 first.
    """

    name: str
    index: int
    kind: Kind
    addresses: tuple[str, ...]


def read_kind(name: str, index: int, sys_dir: str = "/sys/class/net") -> Kind:
    """Ask Linux for the kind of an interface; ``other`` on any other system."""
    folder = f"{sys_dir}/{name}"
    # /sys may be that of another namespace.
    if read_note(f"{folder}/ifindex").strip() != str(index) or name.startswith(_TRANSLATORS):
        return "other"
    if _VPN_DEVICES.intersection(read_note(f"{folder}/uevent").split()):
        return "vpn"
    flags = read_note(f"{folder}/tun_flags").strip()
    return "other" if not flags else "vpn" if int(flags, 16) & _IFF_TUN else "tap"


def read_interfaces() -> list[Interface]:
    """List the interfaces that can be listened on.

    Raises:
        OSError: The system refused.
    """
    found: dict[tuple[str, int], list[str]] = {}
    for local in sorted(read_addresses(), key=lambda local: ":" in local.host):
        if local.running and not ip_address(local.host).is_link_local:
            found.setdefault((local.interface, local.index), []).append(local.host)
    return [
        Interface(name, index, read_kind(name, index), tuple(hosts[:ADDRESSES_MAX]))
        for (name, index), hosts in found.items()
    ]
