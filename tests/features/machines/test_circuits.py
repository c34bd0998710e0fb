"""Circuits: two machines that cannot be dialled work together through another person's machine."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from node.sessions.sample import write_sample
from tests.features.fleet import open_network
from tests.process.nodes import Network, Node, until

NOWHERE = "127.0.0.1:1"


@dataclass
class Line:
    """Ana's laptop and tower reach each other only through Ben's machine."""

    network: Network
    laptop: Node
    between: Node
    tower: Node


def start_line(network: Network) -> Line:
    laptop, between, tower = (network.node(name) for name in ("laptop", "between", "tower"))
    write_sample(laptop.user / ".claude", laptop.user / ".codex", int(time.time() * 1000))
    for node in (laptop, between, tower):
        node.up(wait=False)
    for node in (laptop, between, tower):
        node.facts = node.first_line()
    network.pair(laptop, between, "--for", "ben")
    network.pair(laptop, tower)
    until("all are linked", lambda: between.sees(laptop, tower) and tower.sees(between))
    # They listen on other ports from now on and tell a false one, so that only what they dial themselves is
    # reached.
    for node in (laptop, tower):
        node.end()
    for node in (laptop, tower):
        node.up("--advertise", NOWHERE, "--runs", "mine", wait=False)
    for node in (laptop, tower):
        node.facts = node.first_line()
    until("both dialled the one between", lambda: between.sees(laptop, tower))
    until("a circuit stands", lambda: circuit(laptop, tower) and circuit(tower, laptop), 40)
    return Line(network, laptop, between, tower)


@pytest.fixture(scope="module")
def line(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Line]:
    with open_network(tmp_path_factory.mktemp("line")) as network:
        yield start_line(network)


def circuit(at: Node, other: Node) -> bool:
    return at.peer(other).get("link") == "circuit"


def test_status_and_peers_say_through_whom(line: Line) -> None:
    (link,) = [link for link in line.laptop.ask("status")["links"] if link["name"] == "tower"]
    assert (link["kind"], link["via"], link["address"]) == ("circuit", "between", None)
    assert "laptop via between" in line.tower.run("status").out
    assert line.laptop.peer("tower")["state"] == "live"
    assert {link["kind"] for link in line.between.ask("status")["links"]} == {"direct"}
