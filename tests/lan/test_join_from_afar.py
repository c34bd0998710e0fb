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
