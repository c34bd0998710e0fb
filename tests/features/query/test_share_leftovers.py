"""What stays after the last link of a share: ``status`` names the port and the copy, and its command removes them."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from mesh.base.clock import read_clock
from query.server.address import is_served
from tests.features.fleet import open_network
from tests.features.query.test_links import typed
from tests.lan.fleet_life import printed
from tests.process.nodes import Node, Ran, git, repository, until
from tests.process.query.test_link_upkeep import index_kettle
from tests.process.terminals import ask
from tests.support.fakes.ports import free_port


@dataclass
class Share:
    """The project ``shop`` of ``laptop``, which ``vps`` serves."""

    laptop: Node
    vps: Node
    port: int

    def add_link(self, *options: str) -> Ran:
        url = f"https://127.0.0.1:{self.port}"
        words = ("share", "add", "shop", "--outsider", "--via", "vps", "--yes", "--self-signed", "--url", url)
        return self.laptop.run(*words, *options, cwd=self.laptop.user / "shop")

    def is_left(self) -> tuple[bool, bool]:
        """Tell whether the port is open, and whether the host has an index."""
        with socket.socket() as client:
            is_open = client.connect_ex(("127.0.0.1", self.port)) == 0
        return is_open, any(self.vps.home.rglob("shop.db"))


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("leftovers")) as network:
        laptop, vps = network.node("laptop").up(), network.node("vps").up()
        network.pair(laptop, vps, "--role", "relay")
        shop = repository(laptop)
        (shop / "README.md").write_text("# Shop\n\nPrices are whole cents.\n")
        git(laptop, shop, "add", "-A")
        git(laptop, shop, "commit", "-qm", "Describe the shop")
        yield [laptop, vps]


@pytest.fixture
def share(machines: list[Node]) -> Share:
    laptop, vps = machines
    return Share(laptop, vps, free_port())


def leftovers(node: Node) -> list[str]:
    return [warning for warning in ask(node, "status")["warnings"] if "to remove that" in warning]


def test_after_the_last_link_status_names_port_and_copy_with_a_command_that_works_there(share: Share):
    share.add_link("--label", "one")
    share.add_link("--label", "two")
    assert "to remove that" not in share.laptop.run("share", "remove", "one", "--outsider").err
    assert leftovers(share.laptop) == leftovers(share.vps) == []
    assert "to remove that" in share.laptop.run("share", "remove", "two", "--outsider").err
    assert share.is_left() == (True, True)

    [warning] = leftovers(share.vps)
    assert f"port {share.port} is open" in warning
    share.vps.run(*printed(warning, "share index unpublish .*"))
    until("both are gone", lambda: share.is_left() == (False, False))
    assert leftovers(share.vps) == []

    # The host has lost its copy, so a second share of the same commit must send it again.
    share.port = free_port()
    assert "older index" not in share.add_link("--label", "three").err
    assert [row["host_is_current"] for row in share.laptop.ask("share", "index", "status")] == [True]
    share.laptop.run("share", "remove", "three", "--outsider")
    [warning] = leftovers(share.laptop)
    assert f"port {share.port} is open" in warning
    share.laptop.run(*printed(warning, "share index unpublish .*"))
    until("both are gone", lambda: share.is_left() == (False, False))
    assert leftovers(share.laptop) == leftovers(share.vps) == []


def test_a_typed_removal_offers_it_and_enter_deletes_nothing(share: Share):
    for answer, is_left in (("", True), ("y", False)):
        share.add_link()
        typed(share.laptop, ["share", "remove", "shop", "--outsider"], ("permanently?", "y"), ("Remove that?", answer))
        until("it is as answered", lambda is_left=is_left: share.is_left() == (is_left, is_left))


def test_an_expired_link_is_named_too_and_the_printed_removal_works_on_the_host(
    share: Share, monkeypatch: pytest.MonkeyPatch
):
    share.add_link("--expires", "1m")
    now = read_clock()
    later = replace(now, wall_ms=now.wall_ms + 120_000, steady_s=now.steady_s + 120)
    monkeypatch.setattr("node.machines.query_server.leftovers.read_clock", lambda: later)
    assert [len(leftovers(node)) for node in (share.laptop, share.vps)] == [1, 1]
    share.vps.run("share", "remove", "shop", "--outsider", "--via", "vps", "--yes")
    until("both are gone", lambda: share.is_left() == (False, False))


def test_the_port_of_this_machine_is_named_too(tmp_path: Path):
    with open_network(tmp_path) as network:
        laptop = network.node("laptop").up()
        index_kettle(laptop)
        laptop.run("config", "set", "query.serve", f"127.0.0.1:{free_port()}")
        laptop.run("share", "add", "kettle", "--outsider", "--label", "one", "--yes")
        assert (leftovers(laptop), is_served(laptop.home)) == ([], True)
        laptop.run("share", "remove", "one", "--outsider")
        [warning] = leftovers(laptop)
        laptop.run(*printed(warning, "config set .*"))
        until("the server has ended", lambda: not is_served(laptop.home))
