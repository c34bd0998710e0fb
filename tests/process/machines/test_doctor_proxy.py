"""``doctor`` on a machine with an HTTP proxy."""

from __future__ import annotations

import socket
from pathlib import Path

from node.base.home.paths import find_home
from node.base.home.service_proxy import store_proxy
from tests.process.nodes import open_network
from tests.process.troubles import named, rows_of_node


def test_the_stored_proxy_is_named_while_it_does_not_answer(tmp_path: Path):
    with open_network(tmp_path) as network, socket.socket() as proxy:
        proxy.bind(("127.0.0.1", 0))
        address, mini = f"127.0.0.1:{proxy.getsockname()[1]}", network.node("mini")
        mini.environ = {name: value for name, value in mini.environ.items() if not name.lower().endswith("_proxy")}
        store_proxy(find_home(str(mini.home), {}), {"http_proxy": f"http://ana:open-sesame@{address}"})
        mini.up()
        assert "open-sesame" not in str(named(mini, "proxy", f"{address} in http_proxy does not answer"))
        proxy.listen()
        assert f"tasks use the proxy {address}" in [row["found"] for row in rows_of_node(mini)]
