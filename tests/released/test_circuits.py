"""Circuits between machines behind NATs, with a released version at one end or as the relay."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.lan.internet import open_internet
from tests.process.nodes import until
from tests.released.installation import V0_1_0, V0_2_0, Installation


@pytest.mark.parametrize(("wheel", "old"), [(V0_1_0, "laptop"), (V0_2_0, "vps")], ids=["end", "relay"])
def test_with_a_released_machine_a_circuit_stays(tmp_path: Path, wheel: Path, old: str) -> None:
    with open_internet(tmp_path) as net:
        sites = {"vps": None, "mini": net.site("home"), "laptop": net.site("cafe", "10.5.0")}
        hosts = {name: net.host(name, site) for name, site in sites.items()}
        Installation(tmp_path / "installed", wheel).given_to(hosts[old])
        vps, mini, laptop = (host.up("--runs", "mine") for host in hosts.values())
        net.pair(vps, mini)
        net.pair(vps, laptop)
        until("a circuit", lambda: laptop.link_to(mini) == mini.link_to(laptop) == "circuit", 90)
        if old == "vps":
            mini.run("machine", "trust", "laptop", "--must-ask", "no")  # The released invite could give no trust.
            laptop.let_receive(mini)
            ran = laptop.run("run", "mini", "--no-tree", "--", "head", "-c", "1500000", "/dev/zero")
            assert len(ran.out) == 1_500_000
        assert mini.link_to(laptop) == "circuit"
