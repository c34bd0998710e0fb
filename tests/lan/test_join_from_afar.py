"""A laptop in a café joins a fleet at home through its blind relay, and then works with the machine there."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from mesh.records.invite import read_link_untrusted
from tests.fakes.windows import open_window
from tests.features.inbox.test_inbox import ALLOWED
from tests.lan.internet import PORT, Host, open_internet
from tests.process.nodes import git, repository, until
from tests.process.prompts import Session, name_answerers, reply
from tests.process.terminals import needs_tmux, new, power_off

Fleet = tuple[Host, Host, Host, dict]


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_internet(tmp_path_factory.mktemp("afar")) as net:
        # Random ports keep the two relayed.
        home, cafe = net.site("home"), net.site("cafe", "10.5.0", random_ports=True)
        mini, vps = net.host("mini", home).up("--runs", "mine"), net.host("vps").up()
        laptop = net.host("laptop", cafe).up("--api", "127.0.0.1:9876")
        net.add_server(mini, home, vps, "--role", "relay")
        invite = mini.invite()
        assert laptop.ask("join", invite["link"])["via"] == "mini"
        until("they are relayed", lambda: laptop.link_to(mini) == mini.link_to(laptop) == "circuit")
        name_answerers(mini, laptop)
        try:
            yield laptop, mini, vps, invite
        finally:
            power_off(mini)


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


@needs_tmux
def test_new_fleet_and_attach_are_relayed(fleet: Fleet) -> None:
    laptop, mini, _, _ = fleet
    mini.run("machine", "trust", "--terminals", "mine", "--yes")
    terminal = new(laptop, "mini", "--agent", "shell")
    until("it is listed", lambda: terminal in [row["terminal"] for row in laptop.ask("fleet", "--all")])
    with open_window(
        laptop.words("terminal", "attach", terminal), laptop.environ | {"TERM": "xterm-256color"}
    ) as window:
        window.type_until("\x15echo sum-$((40 + 2))\r", "sum-42")


def test_a_prompt_shows_in_the_inbox_and_the_dashboard_and_is_allowed(fleet: Fleet) -> None:
    laptop, mini, _, _ = fleet
    session = Session(mini, repository(mini))
    hook = session.prompt(command="make deploy")
    item = session.item(laptop)
    assert "$ make deploy" in laptop.run("inbox").out

    def fetch(path: str, *options: str) -> str:
        return laptop.lab.run("laptop", "curl", "-f", "--noproxy", "*", f"http://127.0.0.1:9876{path}", *options).stdout

    url, _, code = laptop.ask("dashboard")["url"].partition("#code=")
    assert url == "http://127.0.0.1:9876/"
    assert "<html" in fetch("/")
    token = json.loads(fetch("/api/login", "--json", json.dumps({"code": code})))["token"]
    assert "make deploy" in fetch("/api/inbox", "--oauth2-bearer", token)
    laptop.run("allow", item["id"])
    assert reply(hook) == ALLOWED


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
