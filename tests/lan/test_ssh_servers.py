"""``invite --ssh`` adds a rented server to a fleet that began at home, as a blind relay."""

from __future__ import annotations

import sys
from contextlib import closing
from pathlib import Path

from tests.lan.internet import PORT, open_internet
from tests.lan.ssh_logins import SshLogins
from tests.process.nodes import git, repository, until
from tests.support.fakes.service_managers import ServiceManagers

WAIT_S = 240
PLANTED = "marzipan-zeppelin"
CAPTURE = """
import socket, sys
packets = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
with open(sys.argv[1], "wb", buffering=0) as file:
    print(flush=True)
    while True:
        file.write(packets.recv(1 << 17))
"""


def test_a_relay_with_a_private_address_carries_the_fleet_and_reads_nothing(tmp_path: Path) -> None:
    with (
        open_internet(tmp_path) as net,
        closing(ServiceManagers(tmp_path / "systemd", linger="no", works=False)) as systemd,
    ):
        home, cloud = net.site("home"), net.site("cloud", "172.31.0")
        laptop, mini, vps = net.host("laptop", home), net.host("mini", home), net.host("vps", cloud)
        cloud.forward(vps, 22)
        cloud.forward(vps)
        net.lab.run("laptop", "ip", "route", "add", "unreachable", "172.31.0.0/24")  # Saves the wait for its port.
        ssh = SshLogins(laptop)
        ssh.serve(vps, path=f"{systemd.folder}:/usr/bin:/bin")
        ssh.alias("vps", f"HostName {cloud.address}")
        capture = net.lab.start("vps", sys.executable, "-c", CAPTURE, str(tmp_path / "packets"))
        assert capture.stdout is not None
        capture.stdout.readline()
        net.pair(laptop.up(), mini.up("--runs", "mine"))
        vps.up()

        said = laptop.run("invite", "--ssh", "vps", "--role", "relay", timeout_s=WAIT_S, **ssh.agent).err
        assert f"connected to vps at {cloud.address}:{PORT}" in said
        assert "vps does not start at boot: systemd does not manage" in said
        until("mini has dialled it", lambda: mini.link_to(vps) == "direct", WAIT_S)
        assert laptop.ask("machine", "connect") == laptop.ask("invite", "list") == []

        laptop.move(net.site("cafe", "10.5.0", random_ports=True))
        until("mini is reached through it", lambda: laptop.link_to(mini) == "circuit", WAIT_S)
        shop = repository(laptop, PLANTED)
        (shop / PLANTED).write_text(PLANTED)
        git(laptop, shop, "add", ".")
        assert laptop.run("run", "mini", "--", "cat", PLANTED, cwd=shop).out == PLANTED
        assert "worker" in laptop.run("run", "vps", "--", "true", cwd=shop, code=125).err
        laptop.run("fleet", "hold", "--reason", PLANTED)
        until("the hold has arrived", lambda: PLANTED in mini.run("fleet", "holds").out)

        assert PLANTED not in vps.run("fleet", "holds", code=None).out
        assert [path.name for path in (vps.home / "identity").glob("*.key")] == ["node.key"]
        packets = (tmp_path / "packets").read_bytes()
        assert b"GET /mesh" in packets
        assert PLANTED.encode() in mini.bytes_at_rest()
        assert PLANTED.encode() not in packets + vps.bytes_at_rest()
        assert "cannot read your sessions" in laptop.run("machine", "key", "promote", "vps", code=None).err
