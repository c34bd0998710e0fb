"""A machine that only ssh reaches, behind a jump host and without port forwarding; it reaches nothing itself."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import pytest

from tests.lan.internet import Host, open_internet
from tests.lan.ssh_logins import SshLogins
from tests.process.nodes import repository, until

WAIT_S = 180


class Cluster(NamedTuple):
    laptop: Host
    jump: Host
    box: Host
    ssh: SshLogins

    def connect(self, alias: str = "login-node") -> None:
        self.laptop.run("machine", "connect", "box", f"ssh://{alias}", **self.ssh.agent)

    def failure(self, alias: str) -> str:
        return str(
            self.laptop.fault("machine", "connect", "box", f"ssh://{alias}", code=4, **self.ssh.agent)["message"]
        )

    def wait(self, state: str) -> None:
        until(f"the route is {state}", lambda: self.laptop.ask("machine", "connect")[0]["state"] == state, WAIT_S)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with open_internet(tmp_path_factory.mktemp("ssh")) as net:
        campus = net.site("campus", "172.31.0")
        laptop, jump, box = net.host("laptop", net.site("home")), net.host("jump", campus), net.host("box", campus)
        campus.forward(jump, 22)
        campus.forward(jump, 2222)
        net.lab.run("laptop", "ip", "route", "add", "unreachable", "172.31.0.0/24")  # Saves the wait for its port.
        ssh = SshLogins(laptop)
        ssh.serve(jump)
        ssh.serve(box, "AllowTcpForwarding no")
        ssh.alias("jump", f"HostName {campus.address}")
        ssh.alias(
            "login-*",
            f"HostName {box.address}",
            "ProxyJump jump",
            "ForwardAgent yes",
            "RequestTTY force",
            "RemoteCommand tmux",
            "SessionType none",
            "StdinNull yes",
            "RemoteForward 7000 localhost:7000",
            "ExitOnForwardFailure yes",
        )
        (box.user / ".bashrc").write_text('printf %s "$SSH_AUTH_SOCK" >>~/agents; echo hello >&2; printf "no end"\n')
        box.up("--runs", "mine")
        added = laptop.up().run("invite", "--ssh", "login-node", timeout_s=WAIT_S, **ssh.agent)
        assert "connected to box through ssh://login-node" in added.err
        laptop.run("machine", "trust", "box", "--receives", "yes")
        yield Cluster(laptop, jump, box, ssh)


def test_it_runs_tasks_also_after_restarts_and_learns_nothing_of_the_route(cluster: Cluster) -> None:
    laptop, box = cluster.laptop, cluster.box
    laptop.end()
    box.end()
    laptop.up()
    cluster.wait("failed")
    assert "ssh://login-node: hivemesh does not run there" in laptop.run("--json", "doctor", code=None).out
    box.up("--runs", "mine")
    cluster.wait("linked")
    assert len(laptop.run("run", "box", "--", "seq", "200000", cwd=repository(laptop)).out.split()) == 200_000
    for end in (laptop, box):
        assert "through ssh" in end.run("status").out
        assert "ssh" in end.run("machine", "list").out.split()
    assert laptop.fault("machine", "connect", "box", "me@login-node", code=2)["hint"].endswith(
        "box ssh://me@login-node"
    )
    assert (box.user / "agents").read_text() == ""
    assert b"login-node" not in box.bytes_at_rest()
    assert not any(b"login-node" in path.read_bytes() for path in laptop.home.glob("mesh.db*"))


def test_a_failed_login_names_its_cause_and_keeps_the_route(cluster: Cluster) -> None:
    laptop, ssh = cluster.laptop, cluster.ssh
    assert "no ssh agent" in laptop.fault("machine", "connect", "box", "ssh://login-node", code=4)["message"]
    ssh.alias("login-new", "UserKnownHostsFile /dev/null")
    assert "the host key is not known" in cluster.failure("login-new")
    assert "Connection refused" in cluster.failure("login-node:23")
    log = ssh.serve(cluster.jump, "PermitRootLogin yes", "AuthenticationMethods publickey,password", port=2222)
    ssh.alias("login-guarded", "ProxyJump jump:2222")
    for alias in ("jump:2222", "login-guarded"):
        assert "second factor" in cluster.failure(alias)
    assert "Failed" not in log.read_text(), "a password was tried"
    assert [row["address"] for row in laptop.ask("machine", "connect")] == ["ssh://login-node"]


def test_a_route_is_removed_and_added_again_with_the_path_of_a_terminal(cluster: Cluster) -> None:
    laptop, box = cluster.laptop, cluster.box
    laptop.run("machine", "connect", "box", "--remove")
    assert laptop.ask("machine", "connect") == []
    until("the link has ended", lambda: not box.link_to(laptop))
    (box.user / ".local/bin").rename(box.user / "venv")
    (box.user / ".profile").write_text("PATH=~/venv:$PATH\n")
    cluster.connect()
    cluster.wait("linked")
