"""Troubles between machines: each is made to happen, ``doctor`` names it, and its advice ends it."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process.nodes import Network, Node, until
from tests.process.troubles import open_clinic, patient, soon_gone, soon_named, up


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with open_clinic(tmp_path) as found:
        yield found


def fleet(network: Network) -> tuple[Node, Node]:
    """Make two linked machines."""
    laptop, mini = patient(network, "laptop"), patient(network, "mini")
    up(laptop, mini)
    network.pair(laptop, mini)
    await_addresses(laptop, mini)
    return laptop, mini


def await_addresses(*nodes: Node) -> None:
    """Wait for the presences, which follow a link; without one a machine has no address to fail at."""
    until("all addresses are known", lambda: all(peer["addresses"] for node in nodes for peer in node.peers()))


def test_doctor_names_a_copied_home(network: Network):
    laptop, mini = fleet(network)
    mini.end()
    copy = patient(network, "copy")
    shutil.copytree(mini.home, copy.home, ignore=shutil.ignore_patterns("run", "config.toml"), dirs_exist_ok=True)
    up(mini)
    until("they are linked again", lambda: laptop.sees(mini))
    up(copy)
    assert "hivemesh machine leave" in soon_named(copy, "clone", "duplicate identity")["mend"]
    said = copy.run("machine", "leave", "--yes").err
    assert "machine remove" not in said + (copy.home / "log/node.log").read_text()
    assert said.endswith(" join -\n")
    soon_gone(copy, "clone")
    assert copy.id != mini.id
    copy.run("join", "-", stdin=laptop.ask("invite")["link"] + "\n")
    until("both are members", lambda: laptop.sees(mini) and len(laptop.ask("status")["links"]) == 2)
