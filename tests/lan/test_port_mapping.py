"""A machine at home asks its router, a real miniupnpd, to forward a port."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from tests.lan.internet import PORT, Host, Internet, Site, open_internet
from tests.process.nodes import until
from tests.process.terminals import ask

pytestmark = pytest.mark.skipif(not shutil.which("miniupnpd"), reason="needs miniupnpd")

WAIT_S = 180
CHAINS = """
table inet filter {
    chain miniupnpd { }
    chain prerouting_miniupnpd { }
    chain postrouting_miniupnpd { }
    chain prerouting { type nat hook prerouting priority -101; jump prerouting_miniupnpd; }
}
"""
CONFIG = """
ext_ifname=wan
listening_ip=lan
enable_natpmp=yes
secure_mode=yes
min_lifetime=2
uuid=00000000-0000-0000-0000-000000000001
"""


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Internet]:
    with open_internet(tmp_path_factory.mktemp("mapping")) as net:
        yield net


@pytest.fixture(scope="module")
def mini(net: Internet) -> Host:
    return net.host("mini", net.site("shop", "10.1.0")).up()


@pytest.fixture(scope="module")
def laptop(net: Internet) -> Host:
    return net.host("laptop", net.site("cafe", "10.5.0")).up()


def start_router(net: Internet, site: Site, *lines: str) -> subprocess.Popen[str]:
    file = net.folder / f"{site.name}.conf"
    file.write_text(CONFIG + "".join(f"{line}\n" for line in lines))
    net.lab.run(site.name, "nft", CHAINS)
    router = net.lab.start(site.name, "miniupnpd", "-d", "-f", str(file), "-P", f"{file}.pid")
    until("the router listens", lambda: net.lab.run(site.name, "ss", "-Hlun").stdout)
    return router


def forwards(site: Site, host: Host) -> bool:
    return host.address in site.lab.run(site.name, "nft", "list chain inet filter prerouting_miniupnpd").stdout


def wait_for(host: Host, words: str) -> Any:
    return until(words, lambda: words in str(found := ask(host, "status")["port_mapping"]) and found, WAIT_S)


def switch(host: Host, value: str) -> None:
    host.run("config", "set", "port_mapping", value)


def test_the_router_is_asked_only_if_the_setting_is_on(net: Internet, mini: Host, laptop: Host):
    start_router(net, home := net.site("home"))
    mini.move(home)
    until("it has moved", lambda: ask(mini, "status")["advertise"] == [f"{mini.address}:{PORT}"])
    assert mini.ask("status")["port_mapping"] is None
    assert not forwards(home, mini)
    switch(mini, "on")
    wait_for(mini, address := f"{home.address}:{PORT}")
    assert f"router    forwards {address} (" in mini.run("status").out
    assert f"forwards {address}" in mini.run("--json", "doctor", code=None).out
    net.pair(mini, laptop)
    mini.kill()
    wait_for(mini.up(), address)
    switch(mini, "off")
    until("the mapping is removed", lambda: not forwards(home, mini))
    assert address not in ask(mini, "status")["advertise"]


@pytest.mark.parametrize(
    ("number", "protocol", "dropped"),
    [(2, "PCP", "@th,64,8 0"), (3, "NAT-PMP", "@th,64,8 2"), (4, "UPnP", "")],
    ids=["PCP", "NAT-PMP", "UPnP"],
)
def test_each_protocol_follows_a_move_shares_the_router_and_ends_at_down(
    net: Internet, mini: Host, laptop: Host, number: int, protocol: str, dropped: str
):
    site = net.site(f"home{number}", f"192.168.{number}")
    site.rule("input", f"udp dport 5351 {dropped} drop")  # The first byte is the version.
    start_router(net, site, f"enable_upnp={'yes' if protocol == 'UPnP' else 'no'}")
    for host in (mini, laptop):
        switch(host, "on")
        host.move(site)
    found = [wait_for(host, f"{site.address}:") for host in (mini, laptop)]
    assert [one["protocol"] for one in found] == [protocol] * 2
    assert found[0]["address"] != found[1]["address"]
    assert net.lab.run("cafe", "curl", "-s", "--noproxy", "*", found[0]["address"]).stdout == "Not found\n"
    mini.run("down")
    mini.end(None)
    until("the mapping is removed", lambda: not forwards(site, mini))
    assert forwards(site, laptop)
    switch(laptop, "off")
    mini.up()


def test_a_renewal_finds_a_new_outer_address(net: Internet, mini: Host):
    site = net.site("home5", "192.168.5")
    site.rule("input", "udp dport 5351 @th,64,8 0 drop")
    router = start_router(net, site, "max_lifetime=4", "enable_upnp=no")
    switch(mini, "on")
    mini.move(site)
    wait_for(mini, f"{site.address}:")
    net.lab.stop(router)
    net.lab.readdress(site.name, "11.9.9.9/24", "wan")
    start_router(net, site, "enable_upnp=no")
    assert wait_for(mini, "11.9.9.9:")["address"] in ask(mini, "status")["advertise"]


def test_a_carriers_nat_is_named(net: Internet, mini: Host):
    site = net.site("home6", "192.168.6")
    net.lab.readdress(site.name, "100.64.0.2/24", "wan")
    start_router(net, site)
    switch(mini, "on")
    mini.move(site)
    wait_for(mini, "carrier's NAT")
    assert ask(mini, "status")["advertise"] == [f"{mini.address}:{PORT}"]
    assert not forwards(site, mini)
    (row,) = [row for row in ask(mini, "doctor") if "carrier's NAT" in row["found"]]
    assert (row["state"], "--role relay" in row["mend"]) == ("warn", True)
