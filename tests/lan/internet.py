"""An internet of one's own: servers with public addresses, and homes and cafés behind NATs.

::

    with open_internet(tmp_path) as net:
        home, cafe = net.site("home"), net.site("cafe", "10.5.0", random_ports=True)
        vps, mini, laptop = net.host("vps").up(), net.host("mini", home).up(), net.host("laptop", home).up()
        net.pair(mini, laptop)
        laptop.move(cafe)

Every route ends at the lab's own backbone, which has no interface to the outside and drops what it cannot deliver.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from tests.lan.lab import Lab, missing, open_lab
from tests.process.nodes import FORKED_SCRIPTS, Network, Node, open_network, until
from tests.process.terminals import ask

PORT = 9847
BACKBONE = "backbone"
HURRIED = (str(Path(__file__).with_name("hurried.py")),)
"""As ``through`` of a node, this shortens its wait before a push."""
FORKED_SCRIPTS.update(HURRIED)
_ROUTER = """
table ip router {
    chain prerouting { type nat hook prerouting priority dstnat; }
    chain postrouting { type nat hook postrouting priority srcnat; oifname wan masquerade %s; }
    chain input { type filter hook input priority 0; iifname wan ct state { new, invalid } drop; }
    chain forward {
        type filter hook forward priority 0;
        ct state invalid drop
        ct status dnat accept
        iifname wan ct state new drop
    }
}
"""
_FIREWALL = """
table inet firewall {
    chain input { type filter hook input priority 0; iifname != lo meta l4proto tcp ct state new %s drop; }
}
"""


@dataclass
class Site:
    """A LAN behind a NAT without hairpin.

    Attributes:
        name: Of its switch, and of its router, a host of the lab with the interfaces ``wan`` and ``lan``.
        subnet: The first three numbers of its addresses; the router has ``.1``.
        address: The router's public address.
    """

    lab: Lab
    name: str
    subnet: str
    address: str
    leases: Iterator[int] = field(default_factory=lambda: itertools.count(21))

    def forward(self, host: Host, port: int = PORT, outer_port: int | None = None) -> None:
        """Forward a TCP port to the host's present address."""
        self.rule("prerouting", f"iifname wan tcp dport {outer_port or port} dnat to {host.address}:{port}")

    def rule(self, chain: str, rule: str) -> None:
        """Put a rule first in a chain of the router, as in ``rule("forward", "iifname lan tcp dport != 443 drop")``."""
        self.lab.run(self.name, "nft", f"insert rule ip router {chain} {rule}")


class Host(Node):
    """A machine on a host of the lab with the same name. Its node and its commands run there."""

    def __init__(self, net: Internet, name: str) -> None:
        super().__init__(net, name)
        self.lab = net.lab
        self.namespace = net.lab.namespace(name)
        self.address = ""
        self.environ = {key: value for key, value in self.environ.items() if not key.lower().endswith("_proxy")}

    def up(self, *options: str, listen: str = f":{PORT}", **others: Any) -> Host:
        """Start the node on the default port; it uses multicast only with ``discovery=True``."""
        super().up(*options, listen=listen, **others)
        return self

    def move(self, site: Site, number: int | None = None) -> None:
        """Take the host to a site, where it gets a new address or the one that ends in ``number``."""
        self.address = f"{site.subnet}.{number or next(site.leases)}"
        self.lab.move(self.name, site.name, f"{self.address}/24")
        self.lab.run(self.name, "ip", "route", "replace", "default", "via", f"{site.subnet}.1")

    def drop_inbound(self, *open_ports: int) -> None:
        """Drop TCP connections from outside, except to these ports."""
        self.lab.run(self.name, "nft", _FIREWALL % " ".join(f"tcp dport != {port}" for port in open_ports))

    def resolve(self, names: dict[str, str]) -> None:
        """Replace the names that this host knows, each with its address. Running processes see the change."""
        lines = [f"{address} {name}\n" for name, address in {"localhost": "127.0.0.1", **names}.items()]
        self.lab.write_etc(self.name, "hosts", "".join(lines))

    def link_to(self, other: Node) -> str | None:
        """Return ``direct`` or ``circuit`` if there is such a link to a live machine."""
        peer = self.peer(other)
        return peer["link"] if peer.get("state") == "live" and peer["link"] in ("direct", "circuit") else None


class Internet(Network):
    """Sites and hosts around one backbone. ``lab.run`` and ``lab.start`` run other programs on them."""

    def __init__(self, folder: Path, lab: Lab) -> None:
        super().__init__(folder)
        self.lab = lab
        self._uplinks = itertools.count(1)
        self._add_router(BACKBONE)
        for family in ("-4", "-6"):
            lab.run(BACKBONE, "ip", family, "route", "add", "blackhole", "default")

    def site(self, name: str, subnet: str = "192.168.1", *, random_ports: bool = False) -> Site:
        """Add a home or a café. Its router keeps source ports unless ``random_ports`` is set."""
        self._add_router(name)
        self.lab.add_switch(name)
        self.lab.plug(name, name, f"{subnet}.1/24", "lan", ipv6=False)
        self.lab.run(name, "nft", _ROUTER % ("fully-random" if random_ports else ""))
        return Site(self.lab, name, subnet, self._add_uplink(name, "wan"))

    def host(self, name: str, site: Site | None = None, *, ipv6_only: bool = False) -> Host:
        """Add a machine at a site, or else with a public address. Its node does not run yet."""
        self._add_host(name)
        host = Host(self, name)
        self.nodes.append(host)
        host.resolve({})
        if site is None:
            host.address = self._add_uplink(name, "eth0", ipv6=ipv6_only)
        else:
            host.address = f"{site.subnet}.{next(site.leases)}"
            self.lab.plug(name, site.name, f"{host.address}/24", ipv6=False)
            self.lab.run(name, "ip", "route", "add", "default", "via", f"{site.subnet}.1")
        return host

    def add_server(self, inviter: Host, site: Site, server: Host, *options: str) -> None:
        """Let a public machine join one at a site, through a port that is forwarded only meanwhile."""
        site.forward(inviter, outer_port=1)
        ask(server, "join", invite=inviter.invite(*options)["link"], address=f"{site.address}:1")
        until("the server is linked", lambda: inviter.sees(server) and inviter.peer(server)["addresses"])
        site.rule("prerouting", "tcp dport 1 drop")

    def _add_host(self, name: str) -> None:
        self.lab.add_host(name)
        # No name server is asked, and an IPv6 address can be used at once.
        self.lab.write_etc(name, "nsswitch.conf", "passwd: files\ngroup: files\nshadow: files\nhosts: files\n")
        self.lab.run(name, "sysctl", "net.ipv6.conf.default.accept_dad=0")

    def _add_router(self, name: str) -> None:
        self._add_host(name)
        self.lab.run(name, "sysctl", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")

    def _add_uplink(self, name: str, interface: str, *, ipv6: bool = False) -> str:
        """Connect a host to the backbone by a subnet of its own, and return its address."""
        number = next(self._uplinks)
        # The ranges for documentation would not count as public.
        prefix, bits = (f"2e00:{number}::", 64) if ipv6 else (f"11.0.{number}.", 24)
        line = f"line{number}"
        self.lab.add_switch(line)
        self.lab.plug(BACKBONE, line, f"{prefix}1/{bits}", line, ipv6=ipv6)
        self.lab.plug(name, line, f"{prefix}2/{bits}", interface, ipv6=ipv6)
        self.lab.run(name, "ip", "route", "add", "default", "via", f"{prefix}1")
        return f"{prefix}2"


@contextmanager
def open_internet(folder: Path) -> Iterator[Internet]:
    """Make an empty internet, or skip the test. It ends with the checks of :func:`open_network`."""
    if reason := missing():
        pytest.skip(reason)
    with open_lab() as lab, open_network(folder, lambda folder: Internet(folder, lab)) as net:
        yield net
