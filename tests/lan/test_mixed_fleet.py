"""This and the released versions join and stay in a fleet with NATs, a blind relay behind nginx, and hole punching."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.agents import needs
from tests.lan.internet import PORT, Host, open_internet
from tests.lan.test_port_443 import NAME, NGINX, URL
from tests.lan.test_situations import RUNS, check_run
from tests.process.nodes import until
from tests.released.installation import V0_1_0, V0_2_0, Installation, chosen, version_of

pytestmark = needs("nginx")
WAIT_S = 180
"""A relay that has opened many circuits refuses more for up to a minute."""
CERTIFY = (
    "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert -subj /CN=test "
    f"-addext subjectAltName=DNS:{NAME}"
)


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Host, Host, Host]]:
    with open_internet(folder := tmp_path_factory.mktemp("released")) as net:
        home = net.site("home")
        mini, laptop = net.host("mini", home).up(*RUNS), net.host("laptop", net.site("cafe", "10.5.0")).up(*RUNS)
        vps = net.host("vps")
        (folder / "nginx.conf").write_text(NGINX.replace("NODE", "127.0.0.1"))
        net.lab.run("vps", "env", "-C", str(folder), *CERTIFY.split())
        net.lab.start("vps", "env", "-C", str(folder), "nginx", "-p", str(folder), "-c", "nginx.conf")
        vps.up("--advertise", URL, "--advertise", f"{vps.address}:{PORT}")
        net.add_server(mini, home, vps, "--role", "relay")
        laptop.ask("join", mini.ask("invite", "--trust")["link"])
        until("the hole is punched", lambda: laptop.sees(mini) and mini.sees(laptop), WAIT_S)
        yield laptop, mini, vps


def test_a_machine_with_only_port_443_joins_through_the_relays_url(fleet: tuple[Host, Host, Host]) -> None:
    _, mini, vps = fleet
    hotel = mini.network.site("hotel", "10.7.0")
    hotel.rule("forward", "iifname lan tcp dport != 443 drop")
    desk = mini.network.host("desk", hotel)
    desk.resolve({NAME: vps.address})
    desk.environ["SSL_CERT_FILE"] = str(mini.network.folder / "cert")
    invite = mini.invite()
    assert invite["addresses"] == [f"{mini.address}:{PORT}", URL, f"{vps.address}:{PORT}"]
    desk.up().ask("join", invite["link"])
    until("it has its links", lambda: desk.sees(vps) and desk.link_to(mini) == mini.link_to(desk) == "circuit")
    check_run(desk, mini)
    desk.end()


@pytest.mark.parametrize("wheel", chosen(V0_1_0, V0_2_0), ids=version_of)
def test_a_released_machine_joins_through_the_relay_and_stays(
    fleet: tuple[Host, Host, Host], wheel: Path, tmp_path: Path
) -> None:
    laptop, mini, vps = fleet
    net, name = mini.network, "v" + version_of(wheel).replace(".", "")
    site = net.site(f"at-{name}", "10.6.0")
    # Only to save time: these versions wait 10 s for each address that does not answer.
    site.rule("forward", f"ip daddr {mini.address} reject")
    old = net.host(name, site)
    Installation(tmp_path / "program", wheel).given_to(old).up(*RUNS)
    invite = mini.run("invite", "--trust")
    assert old.ask("join", invite.out.strip())["via"] == "mini"
    old.run("machine", "connect", "vps", f"{vps.address}:{PORT}")  # These versions keep no address from the invite.

    def is_relayed() -> bool:
        return all(old.link_to(other) == other.link_to(old) == "circuit" for other in (laptop, mini))

    until("it has its circuits", is_relayed, WAIT_S)
    old.end()
    old.up(*RUNS)
    until("it is back by itself", is_relayed, WAIT_S)
    assert old.peer(vps)["addresses"] == [URL, f"{vps.address}:{PORT}"]
    old.end()
