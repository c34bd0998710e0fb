"""Two machines on networks that are unusual in one way each."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.lan.internet import PORT, Host, Internet, open_internet
from tests.process.nodes import until

RUNS = ("--runs", "mine")


@pytest.fixture
def net(tmp_path: Path) -> Iterator[Internet]:
    with open_internet(tmp_path) as made:
        yield made


def check_run(requester: Host, worker: Host) -> None:
    assert str(worker.home) in requester.run("run", worker.name, "--no-tree", "--", "pwd").out


def wait_connected(host: Host, other: Host, address: str) -> None:
    """Wait for a link to this address; one from before a move may still be listed."""
    command = ("ss", "-Htn", "state", "established", "dst", address)
    until("a new link", lambda: host.lab.run(host.name, *command).stdout and host.sees(other), 180)


def test_ipv6_only(net: Internet) -> None:
    laptop, mini = (net.host(name, ipv6_only=True).up(*RUNS) for name in ("laptop", "mini"))
    net.pair(laptop, mini)
    assert laptop.ask("invite")["addresses"][0] == f"[{laptop.address}]:{PORT}"
    check_run(laptop, mini)


def test_without_multicast_one_new_address_heals_and_two_need_connect(net: Internet) -> None:
    home = net.site("home")
    laptop, mini = hosts = [net.host(name, home) for name in ("laptop", "mini")]
    for host in hosts:
        net.lab.run(
            host.name, "nft", "table ip t { chain c { type filter hook input priority 0; udp dport 5353 drop; }; }"
        )
        host.up(discovery=True)
    net.pair(laptop, mini)
    mini.move(home)
    until("laptop has the new address", lambda: laptop.peer(mini).get("addresses") == [f"{mini.address}:{PORT}"])
    net.lab.part(["laptop"], ["mini"])
    for host in hosts:
        host.move(home)
    net.lab.heal()
    until("the link is gone", lambda: not laptop.sees(mini) and not mini.sees(laptop))
    laptop.run("machine", "connect", "mini", f"{mini.address}:{PORT}")
    until("they are linked", lambda: laptop.sees(mini) and mini.sees(laptop))


def test_the_same_docker_and_vpn_address_on_both(net: Internet) -> None:
    home = net.site("home")
    laptop, mini = hosts = [net.host(name, home) for name in ("laptop", "mini")]
    for host in hosts:
        for interface, address in (("docker0", "172.17.0.1/16"), ("wg0", "10.8.0.2/24")):
            net.lab.add_switch(switch := f"{host.name}-{interface}")
            net.lab.plug(host.name, switch, address, interface, ipv6=False)
        # Plugged in last, so that each machine first dials the address at which it reaches itself.
        net.lab.remove(host.name, "eth0")
        net.lab.plug(host.name, home.name, f"{host.address}/24", ipv6=False)
        host.up(*RUNS)
    wanted = [f"10.8.0.2:{PORT}", f"{laptop.address}:{PORT}"]
    until("docker0 is left out", lambda: laptop.ask("invite")["addresses"] == wanted)
    net.pair(laptop, mini)
    check_run(laptop, mini)


def test_a_forwarded_port_from_a_cafe_that_gives_out_minis_address_and_after_its_name_moved(net: Internet) -> None:
    home, cafe, new_home = (net.site(name) for name in ("home", "cafe", "new-home"))
    mini, laptop = net.host("mini", home), net.host("laptop", home).up()
    mini.up(*RUNS, "--advertise", f"home.example.org:{PORT}", "--advertise", f"{mini.address}:{PORT}")
    home.forward(mini)
    laptop.resolve({"home.example.org": home.address})
    net.pair(mini, laptop)
    until("laptop knows the name", lambda: laptop.peer(mini)["addresses"])

    laptop.move(cafe)
    assert laptop.address == mini.address
    wait_connected(laptop, mini, home.address)
    check_run(laptop, mini)

    mini.move(new_home)
    new_home.forward(mini)
    laptop.resolve({"home.example.org": new_home.address})
    wait_connected(laptop, mini, new_home.address)
    check_run(laptop, mini)
