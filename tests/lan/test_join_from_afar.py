"""A laptop in a café joins a fleet at home through its blind relay, and then works with the machine there."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from mesh.records.invite import read_link_untrusted
from tests.lan.internet import PORT, Host, open_internet
from tests.process.nodes import git, repository, until

Fleet = tuple[Host, Host, Host, dict]


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_internet(tmp_path_factory.mktemp("afar")) as net:
        # Random ports keep the two relayed.
        home, cafe = net.site("home"), net.site("cafe", "10.5.0", random_ports=True)
        mini, vps = net.host("mini", home).up("--runs", "mine"), net.host("vps").up()
        laptop = net.host("laptop", cafe).up()
        net.add_server(mini, home, vps, "--role", "relay")
        invite = mini.invite()
        assert laptop.ask("join", invite["link"])["via"] == "mini"
        until("they are relayed", lambda: laptop.link_to(mini) == mini.link_to(laptop) == "circuit")
        yield laptop, mini, vps, invite


def test_the_invite_names_the_relay_which_never_has_its_secret(fleet: Fleet) -> None:
    _, mini, vps, invite = fleet
    assert invite["addresses"] == [f"{mini.address}:{PORT}", f"{vps.address}:{PORT}"]
    assert invite["forwarders"] == [{"name": "vps", "address": f"{vps.address}:{PORT}"}]
    assert read_link_untrusted(invite["link"]).seed not in vps.bytes_at_rest()
    assert "from another network it joins through vps" in mini.run("invite").err
    for option in ("--code", "--no-addresses"):
        assert mini.ask("invite", option)["forwarders"] == []


def test_run_and_query_are_relayed(fleet: Fleet) -> None:
    laptop, mini, _, _ = fleet
    assert laptop.run("run", "mini", "--", "cat", "a.txt", cwd=repository(laptop)).out == "one\n"
    vault = repository(mini, "vault")
    (vault / "README.md").write_text("# Prices\n\nPrices are kept in cents.\n")
    git(mini, vault, "add", "-A")
    git(mini, vault, "commit", "-qm", "prices")
    mini.run("share", "index", "build", cwd=vault)
    assert "in cents" in laptop.run("share", "index", "ask", "vault", "prices", "--machine", "mini").out


def test_an_invite_outlasts_restarts_and_ends_when_revoked(fleet: Fleet) -> None:
    _, mini, vps, _ = fleet
    kept, revoked = mini.ask("invite", "--for", "ben"), mini.ask("invite")
    mini.run("invite", "revoke", revoked["id"])
    desk = mini.network.host("desk", mini.network.site("office", "10.6.0")).up()
    for restarted in ([vps], [vps, mini]):
        for host in restarted:
            host.end()
        for host in restarted:
            host.up()
        until("mini is linked", lambda: mini.sees(vps))
        until("mini answers", lambda: "was revoked" in desk.run("join", revoked["link"], code=None).err)
    desk.ask("join", kept["link"])
    until("another person's machine has its links", lambda: desk.sees(vps) and desk.link_to(mini))
    vps.run("config", "set", "relay", "false")
    assert mini.ask("invite")["forwarders"] == []


def test_a_relay_between_two_private_networks_forwards_a_join(fleet: Fleet) -> None:
    net = fleet[0].network
    floor, cellar = net.site("floor", "10.7.0"), net.site("cellar", "10.8.0")
    pc, bridge, tower = net.host("pc", floor).up(), net.host("bridge", floor), net.host("tower", cellar).up()
    net.lab.plug("bridge", "cellar", "10.8.0.250/24", "eth1", ipv6=False)
    bridge.up().ask("join", pc.ask("invite", "--role", "relay")["link"])
    until("the relay is linked", lambda: pc.sees(bridge) and pc.peer(bridge)["addresses"])
    tower.ask("join", pc.ask("invite", "--trust")["link"])
    until("they are relayed", lambda: tower.link_to(pc) == "circuit")
    assert [link["via"] for link in tower.ask("status")["links"] if link["name"] == "pc"] == ["bridge"]
    assert {link["kind"] for link in bridge.ask("status")["links"]} == {"direct"}
    tower.end()
    until("no second relay is advised", lambda: "bridge does not lead to it" in pc.run("machine", "list").err)
