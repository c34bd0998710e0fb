"""Troubles of the network: each is made to happen between namespaces, ``doctor`` names it, and its advice ends it."""

from __future__ import annotations

import sys
from pathlib import Path

from node.base.home.paths import CONTROL_ADDRESS_BYTES_MAX
from tests.lan.lab import Lab, open_lab
from tests.process.nodes import Network, Node, until
from tests.process.troubles import open_clinic, patient, rows_of_node, soon_gone, soon_named, start


def on_host(network: Network, lab: Lab, name: str) -> Node:
    node = patient(network, name, listen=":9847", discovery=True)
    node.namespace = lab.namespace(name)
    lab.write_etc(name, "hosts", "127.0.0.1 localhost\n")
    return node


def up(node: Node) -> Node:
    return node.up(listen=":9847", discovery=True)


def drop(lab: Lab, host: str, protocol: str, port: int) -> None:
    lab.run(
        host,
        "nft",
        f"add table inet wall; add chain inet wall in {{ type filter hook input priority 0; }}; "
        f"add rule inet wall in {protocol} dport {port} drop",
    )


def test_a_firewall_and_a_network_without_multicast(tmp_path: Path):
    with open_lab("laptop", "mini") as lab, open_clinic(tmp_path) as network:
        laptop, mini = on_host(network, lab, "laptop"), on_host(network, lab, "mini")
        network.pair(up(laptop), up(mini))
        laptop.end()
        for host in ("laptop", "mini"):
            drop(lab, host, "tcp", 9847)
        drop(lab, "laptop", "udp", 5353)
        up(laptop)
        assert "TCP port 9847" in soon_named(laptop, "firewall", "mini is not reached")["mend"]
        assert "UDP port 5353" in soon_named(laptop, "multicast", "does not come through")["mend"]
        lab.run("mini", "nft", "insert rule inet wall in tcp dport 9847 accept")
        lab.run("laptop", "nft", "insert rule inet wall in udp dport 5353 accept")
        soon_gone(laptop, "firewall", "multicast", "unreachable")


def test_a_node_without_the_default_http_port_runs_and_doctor_says_who_has_it(tmp_path: Path):
    # The length of a home's path decides where its socket is, so both paths of this home must be long.
    (folder := tmp_path / ("x" * CONTROL_ADDRESS_BYTES_MAX)).mkdir()
    with open_lab("mini") as lab, open_clinic(folder) as network:
        mini = on_host(network, lab, "mini")
        # Only the platform's own folders have a default port; links lead from them to the home of the test.
        for place in (".config", ".local/share"):
            (mini.user / place).mkdir(parents=True)
            (mini.user / place / "hivemesh").symlink_to(mini.home)
        mini.words = lambda *words: lab.command("mini", *mini.program, *words)
        holder = lab.start(
            "mini",
            sys.executable,
            "-uc",
            "import socket, time; held = socket.create_server(('127.0.0.1', 9876)); print(); time.sleep(600)",
        )
        holder.stdout.readline()
        start(mini)
        assert "hivemesh config set api.listen 127.0.0.1:PORT" in soon_named(mini, "http", f"pid {holder.pid}")["mend"]
        for words in (("config", "set", "api.listen", "127.0.0.1:9877"), ("down",), ("up", "-d")):
            mini.run(*words)
        soon_gone(mini, "http")


def test_a_node_that_starts_before_the_network_links_without_a_restart(tmp_path: Path):
    with open_lab("laptop", "mini") as lab, open_clinic(tmp_path) as network:
        laptop, mini = on_host(network, lab, "laptop"), on_host(network, lab, "mini")
        network.pair(up(laptop), up(mini))
        mini.end()
        lab.add_host("early", loopback=False)
        mini.namespace = lab.namespace("early")
        lab.write_etc("early", "hosts", "127.0.0.1 localhost\n")
        up(mini)
        until("it has been without a network for 5 s", lambda: mini.ask("status")["node"]["uptime_s"] >= 5)
        assert any("no network interface is up" in row["found"] for row in rows_of_node(mini))
        lab.run("early", "ip", "link", "set", "lo", "up")
        lab.plug("early", "lan", "10.99.0.9/24")
        until("they are linked", lambda: laptop.sees(mini), 30)
