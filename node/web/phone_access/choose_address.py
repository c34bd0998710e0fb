"""Chooses where phones and colleagues reach this node: on a VPN, or anywhere with a certificate, but never in clear on
a LAN.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from mesh.base.errors import Refused
from node.web.phone_access.interfaces import Interface

WAYS = "start a VPN such as Tailscale or WireGuard, or set phone.certificate and phone.key; see: hivemesh help phone"


@dataclass(frozen=True, slots=True)
class Place:
    """The place of the outer listener.

    Attributes:
        host: Name or address in links.
        interface: The only interface from which connections are taken; None for all.
        network: The only network from which they are taken, such as ``192.168.1.0/24``; empty for all.
    """

    host: str
    port: int
    tls: bool
    interface: Interface | None
    network: str = ""

    @property
    def authority(self) -> str:
        """Host and port as a browser sends them in ``Host``."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return host if self.port == (443 if self.tls else 80) else f"{host}:{self.port}"

    @property
    def url(self) -> str:
        """Address of the page."""
        return f"{'https' if self.tls else 'http'}://{self.authority}/"

    @property
    def addresses(self) -> tuple[str, ...]:
        """The addresses to listen on; an empty one stands for all."""
        return ("",) if self.interface is None else self.interface.addresses if self.tls else (self.host,)


def choose_interface(interfaces: Sequence[Interface], certified: str) -> str:
    """Choose the value of ``phone.interface`` when it is first needed.

    It is chosen once and saved, so that the listener never moves to another VPN, such as an employer's, by itself.

    Args:
        interfaces: Those that are up.
        certified: Host name of the certificate; empty without one.

    Returns:
        The name; empty for all interfaces.

    Raises:
        Refused: There is neither a certificate nor exactly one VPN to choose.
    """
    vpns = [one.name for one in interfaces if one.kind == "vpn" or (one.kind == "tap" and one.name.startswith("zt"))]
    tailnet = next((name for name in vpns if name.startswith("tailscale")), "")
    if certified:
        return tailnet if certified.endswith(".ts.net") else ""
    if tailnet or len(vpns) == 1:
        return tailnet or vpns[0]
    if vpns:
        hint = f"name the one that the other side is in: hivemesh config set phone.interface {vpns[0]}"
        raise Refused(f"several VPNs are up: {', '.join(vpns)}", reason="no_private_network", hint=hint)
    raise Refused(
        "this machine is on no VPN, and on a plain LAN others could read the token",
        reason="no_private_network",
        hint=WAYS,
    )


def choose_place(interfaces: Sequence[Interface], name: str, certified: str, port: int) -> Place:
    """Find the place that the settings describe.

    Args:
        interfaces: Those that are up.
        name: The setting ``phone.interface``.
        certified: Host name of the certificate; empty without one.
        port: The setting ``phone.port``.

    Raises:
        Refused: The interface is not up, or connections to it would not be encrypted.
    """
    interface = next((one for one in interfaces if one.name == name), None)
    if name and interface is None:
        hint = "start the VPN, or name another: hivemesh config set phone.interface NAME"
        raise Refused(f"the interface {name} is not up", reason="interface_down", hint=hint)
    if certified:
        return Place(certified, port, True, interface)
    if interface is None or interface.kind == "other":
        start = f"{name} is no VPN" if name else "no VPN is chosen"
        raise Refused(
            f"{start}, and on a plain LAN others could read the token", reason="no_private_network", hint=WAYS
        )
    return Place(interface.addresses[0], port, False, interface)
