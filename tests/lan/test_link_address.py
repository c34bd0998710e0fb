"""Outsiders' links when their machine gets another address."""

from __future__ import annotations

import re
from pathlib import Path

from tests.lan.internet import open_internet
from tests.process.nodes import until
from tests.process.query.test_link_upkeep import ADD, index_kettle, typed, warnings
from tests.process.windows import open_windows


def test_dead_links_are_reported_and_only_a_person_moves_the_server(tmp_path: Path):
    with open_internet(tmp_path) as net, open_windows() as windows:
        home = net.site("home")
        mini = net.host("mini", home).up()
        net.host("partner", home)
        index_kettle(mini)

        def move(number: int) -> str:
            net.lab.readdress("mini", f"{home.subnet}.{number}/24")
            until("status warns", lambda: "no longer has the address" in warnings(mini))
            return f"{home.subnet}.{number}"

        def serve_at(address: str) -> None:
            screen = typed(windows, mini, *ADD, answer=(f"Serve them at {address}:8787?", "y")).screen("-J")
            link = re.search(rf"(https://{address}:8787)/p/kettle\S+token=(\S+)", screen)
            assert link, screen
            curl = ("curl", "-sk", "--noproxy", "*", f"{link[1]}/v1/grant", "--oauth2-bearer", link[2])
            assert "kettle" in net.lab.run("partner", *curl).stdout

        serve_at(mini.address)
        assert mini.ask("config", "get", "query.host")["value"] == ""
        first = mini.ask("share", "list", "--outsider")[0]["grant"]

        mini.ask("config", "set", "query.host", mini.address)  # As 0.5.0 left it.
        address = move(152)
        typed(windows, mini, *ADD, "--yes").wait("does not answer")
        assert mini.ask("config", "get", "query.serve")["value"] == f"{mini.address}:8787"
        serve_at(address)
        assert first in warnings(mini)
        assert "tokens still work there" in warnings(mini)
        mini.ask("share", "rotate", first)
        assert first not in warnings(mini)

        mini.ask("config", "set", "query.host", address)
        address = move(153)
        mini.ask("config", "set", "query.serve", "0.0.0.0:8787")
        assert mini.ask(*ADD)["serve_at"] == f"https://{address}:8787"

        serve_at(move(154))
        assert mini.ask("config", "get", "query.serve")["value"] == "0.0.0.0:8787"
