"""A laptop leaves home, and no machine is public: commands say why mini is not reached, and the link comes back."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from tests.lan.internet import PORT, open_internet
from tests.process.nodes import until
from tests.process.troubles import soon_named

WAIT_S = 120
ECHO = ("run", "mini", "--no-tree", "--", "echo", "hi")


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SimpleNamespace]:
    with open_internet(tmp_path_factory.mktemp("away")) as net:
        home, cafe = net.site("home"), net.site("cafe", "10.5.0")
        mini, laptop = net.host("mini", home).up("--runs", "mine"), net.host("laptop", home).up()
        net.pair(mini, laptop)
        until("laptop knows where mini is", lambda: laptop.peer(mini)["addresses"])
        yield SimpleNamespace(net=net, home=home, cafe=cafe, mini=mini, laptop=laptop)


def test_a_forwarded_port_that_failed_at_home_is_used_from_a_cafe(world: SimpleNamespace):
    laptop, mini, name = world.laptop, world.mini, f"home.example.org:{PORT}"
    laptop.resolve({"home.example.org": world.home.address})
    world.home.forward(mini)
    mini.run("config", "set", "advertise", f"{name},{mini.address}:{PORT}")
    mini.end()
    mini.up("--runs", "mine")
    until("laptop knows the name", lambda: name in laptop.peer(mini)["addresses"], WAIT_S)
    mini.end()
    until(
        "the name is paused",
        lambda: f"{name} of mini is not tried: it has failed" in laptop.run("machine", "list").err,
        WAIT_S,
    )
    world.net.lab.pull("laptop")
    mini.up("--runs", "mine")
    laptop.move(world.cafe)
    world.net.lab.replug("laptop")
    assert laptop.run(*ECHO).out == "hi\n"
    assert [link["address"] for link in laptop.ask("status")["links"]] in ([name], [f"{world.home.address}:{PORT}"])


def test_a_web_server_and_an_address_of_both_machines_are_not_taken_for_a_wrong_clock(world: SimpleNamespace):
    laptop, mini, lab = world.laptop, world.mini, world.net.lab
    mini.end()
    server = lab.start("mini", sys.executable, "-um", "http.server", str(PORT), "--directory", str(mini.user))
    server.stdout.readline()
    laptop.move(world.home)
    assert "websockets" in soon_named(laptop, "unreachable", "is a web server", "404")["mend"]
    lab.run("laptop", "ip", "address", "add", f"{mini.address}/32", "dev", "eth0")
    assert "machine connect mini" in soon_named(laptop, "unreachable", f"has its address {mini.address} too")["mend"]
