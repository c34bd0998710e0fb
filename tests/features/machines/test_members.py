"""Machines that leave, are expelled or are forgotten."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from mesh.base.errors import MeshError
from node.base.home.paths import find_home
from node.cli.client import call
from tests.features.fleet import open_network
from tests.process.nodes import Network, Node, until


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    with open_network(tmp_path_factory.mktemp("members")) as found:
        yield found


def state(here: Node, there: Node) -> str:
    return str(here.peer(there).get("state"))


def status(node: Node) -> dict[str, Any]:
    """What ``status`` says, asked over the socket itself; empty while nothing answers."""
    with suppress(MeshError):
        return dict(call(find_home(str(node.home), {}), "status", timeout_s=10))
    return {}


def test_a_machine_leaves_and_the_others_see_it_gone_at_once(network: Network) -> None:
    host, guest = network.mesh("home", "mover")
    before = guest.ask("machine", "key", "show")
    assert guest.fault("machine", "leave", code=5)["reason"] == "needs_yes"
    assert guest.ask("machine", "leave", "--yes")["told"] == 1
    until("it is gone", lambda: state(host, guest) == "gone" and host.peer(guest)["link"] is None)
    after = until(
        "it is alone", lambda: [i for i in [guest.ask("machine", "key", "show")] if i["mesh"] != before["mesh"]]
    )[0]
    assert after["node"] != before["node"]
    assert guest.peers() == []
    assert status(host)["mesh"]["members"] == 1
    assert "left this mesh" in host.fault("machine", "connect", "mover", "127.0.0.1:1", code=2)["message"]
