"""``phone`` in a café whose LAN has the addresses of a tailnet, with a tunnel between laptop and phone."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.lan.lab import Lab, open_lab
from tests.process.nodes import Node, open_network, until
from tests.process.prompts import Session, reply, verb
from tests.support.fakes.phones import Visitor

LAN, VPN = "100.64.0", "10.77.0"
ENDS = {"laptop": (1, 2), "phone": (2, 1)}


@pytest.fixture
def lab() -> Iterator[Lab]:
    if not Path("/dev/net/tun").exists():
        pytest.skip("a tunnel needs /dev/net/tun")
    with open_lab("laptop", "phone", "neighbour", network=LAN) as lab:
        yield lab


@pytest.fixture
def laptop(lab: Lab, tmp_path: Path) -> Iterator[Node]:
    with open_network(tmp_path) as network:
        node = network.node("laptop")
        node.prefix = lab.command("laptop")
        yield node.up()


def tunnel(lab: Lab, host: str, name: str = "vpn0") -> subprocess.Popen[str]:
    own, other = ENDS[host]
    process = lab.start(
        host,
        sys.executable,
        "-I",
        str(Path(__file__).with_name("tunnel.py")),
        name,
        f"{VPN}.{own}/24",
        f"{LAN}.{other}",
    )
    assert process.stdout is not None
    assert process.stdout.readline() == "ready\n"
    return process


def listening(lab: Lab) -> list[str]:
    return [line.split()[3] for line in lab.run("laptop", "ss", "-Hltn", "sport = 9877").stdout.splitlines()]


def allow_a_prompt(laptop: Node, phone: Visitor) -> None:
    session = Session(laptop, laptop.user)
    hook, item = session.prompt(command="make"), session.item(laptop)
    assert phone.ask(f"/api/inbox/{item['id']}", {"answer": "allow", "digest": item["digest"]})[0] == 200
    assert reply(hook) == {"behavior": "allow"}


def test_a_plain_lan_is_refused_and_the_vpns_address_is_not_served_on_it(lab: Lab, laptop: Node) -> None:
    refusal = laptop.fault("dashboard", "phone", code=5)
    assert (refusal["reason"], "Tailscale" in refusal["hint"], listening(lab)) == ("no_private_network", True, [])
    for host in ENDS:
        tunnel(lab, host)
    url = verb(laptop, "dashboard.phone")["url"]
    assert url.startswith(f"http://{VPN}.1:9877/#code=")
    assert listening(lab) == [f"{VPN}.1%vpn0:9877"]

    lab.run("neighbour", "ip", "route", "add", f"{VPN}.1", "via", f"{LAN}.1")
    other = lab.start(
        "laptop",
        sys.executable,
        "-Ic",
        f"import socket, time; one = socket.create_server(('{VPN}.1', 9000)); print(flush=True); time.sleep(600)",
    )
    assert other.stdout is not None
    other.stdout.readline()
    assert Visitor(f"http://{VPN}.1:9000", namespace=lab.namespace("neighbour")).is_served(), (
        "a socket that is bound only to the address"
    )
    assert not Visitor(url, namespace=lab.namespace("neighbour")).is_served()
    assert not Visitor(f"http://{LAN}.1:9877", namespace=lab.namespace("neighbour")).is_served()

    phone = Visitor(url, namespace=lab.namespace("phone")).login()
    allow_a_prompt(laptop, phone)
    lab.readdress("phone", f"{VPN}.3/24", "vpn0")
    assert phone.ask("/api/inbox")[1]["error"]["reason"] == "other_address"
    assert verb(laptop, "dashboard.phone.revoke", device="phone")["revoked"][0]["address"] == f"{VPN}.2"
    until("the listener closes with the last device", lambda: not listening(lab))
