"""Whole nodes on one LAN, which find each other by multicast."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.lan.internet import PORT
from tests.lan.lab import Lab, open_lab
from tests.process.nodes import Network, Node, open_network, until
from tests.support.fakes.screens import Screen, choose, digits_of


class Machine(Node):
    """A machine on a host of the lab. Its node and its commands run there."""

    def __init__(self, network: Network, lab: Lab, name: str) -> None:
        super().__init__(network, name)
        self.namespace = lab.namespace(name)
        lab.write_etc(name, "hosts", "127.0.0.1 localhost\n")
        network.nodes.append(self)

    def up(self, *options: str, **others: Any) -> Machine:
        """Start the node on the default port, with discovery."""
        super().up(*options, listen=f":{PORT}", discovery=True, **others)
        return self

    def screen(self) -> Screen:
        """Begin ``pair`` here."""
        return Screen(self.words("--json", "machine", "pair"), self.environ)


@contextmanager
def open_lan(folder: Path, *hosts: str) -> Iterator[tuple[Lab, list[Machine]]]:
    """Make machines on one switch, with the addresses of :func:`open_lab`. Their nodes do not run yet."""
    with open_lab(*hosts) as lab, open_network(folder) as network:
        yield lab, [Machine(network, lab, host) for host in hosts]


def linked(one: Machine, other: Machine) -> bool:
    return one.sees(other) and other.sees(one)


def join(issuer: Machine, joiner: Machine) -> None:
    """Let a machine join by an invite without addresses: only multicast can lead from one to the other."""
    invite = issuer.ask("invite", "--trust", "--no-addresses")
    assert "10.99.0." not in invite["link"]
    assert joiner.ask("join", invite["link"])["via"] == issuer.name
    until("both sides show the link", lambda: linked(issuer, joiner))


def pair_by_digits(one: Machine, other: Machine) -> None:
    """Pair two running machines as their users would, and wait for the link."""
    with one.screen() as here, other.screen() as there:
        choose(here, other.name)
        choose(there, one.name)
        shown = digits_of(here, there)
        here.say(shown[1])
        there.say(shown[0])
        assert [screen.end()[0] for screen in (here, there)] == [0, 0], (here.seen, there.seen)
    until("they are linked", lambda: linked(one, other))
