"""Over real TCP, what is open outlasts a gap in which every packet is lost, and a faster path breaks nothing."""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.effort import soak_only
from tests.lan.internet import PORT
from tests.lan.lab import Lab, missing, open_slow_lab
from tests.process.nodes import Node, git, repository, until
from tests.process.terminals import enter, needs_tmux, new, open_terminal_network, wait_for
from tests.process.windows import open_windows

pytestmark = needs_tmux
ECHO_SERVER = """import socket
server = socket.create_server(("127.0.0.1", 7000))
print("listening", flush=True)
connection = server.accept()[0]
while data := connection.recv(4096):
    connection.sendall(data)
"""
ECHO_CLIENT = """import socket, sys
stream = socket.create_connection(("127.0.0.1", int(sys.argv[1]))).makefile("rw")
for line in sys.stdin:
    print(line, end="", file=stream, flush=True)
    print(stream.readline(), end="", flush=True)
"""


@contextmanager
def open_fleet(folder: Path, *, is_relayed: bool, delay_s: float) -> Iterator[tuple[Lab, Node, Node]]:
    if reason := missing():
        pytest.skip(reason)
    hosts = ("laptop", "mini", "vps") if is_relayed else ("laptop", "mini")
    with open_slow_lab(*hosts, delay_s=delay_s, bits_per_s=2e6) as lab, open_terminal_network(folder) as network:
        laptop, mini, *_ = nodes = [network.node(host) for host in hosts]
        if is_relayed:
            lab.run("mini", "ip", "route", "add", "unreachable", "10.98.0.1")
        mini.settings += '[terminals]\nallow = "mine"\n'
        for node in nodes:
            lab.write_etc(node.name, "hosts", "127.0.0.1 localhost\n")
            node.namespace = lab.namespace(node.name)
            node.up("--runs", "mine", listen=f":{PORT}")
        for node in nodes[:-1]:
            network.pair(nodes[-1], node)
        until("a link", lambda: laptop.peer(mini).get("link") == ("circuit" if is_relayed else "direct"))
        yield lab, laptop, mini


def forward(stack: ExitStack, lab: Lab, laptop: Node, mini: Node) -> subprocess.Popen[str]:
    """Return a program whose lines go through one forwarded connection and back."""
    terminal = new(laptop, "mini")
    (mini.user / "echo.py").write_text(ECHO_SERVER)
    enter(mini, terminal, f"{sys.executable} {mini.user}/echo.py")
    wait_for(mini, terminal, "listening")
    port = json.loads(laptop.begin("open", terminal, "--port", "7000", "--json").stdout.readline())["local_port"]
    words = lab.command("laptop", sys.executable, "-c", ECHO_CLIENT, str(port))
    client = stack.enter_context(subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    stack.callback(client.kill)
    print("before", file=client.stdin, flush=True)
    assert client.stdout.readline() == "before\n"
    return client


@pytest.mark.parametrize(("is_relayed", "gaps_s"), [(True, [30]), *soak_only((False, [240]), (True, [240]))], ids=str)
def test_a_port_a_put_a_run_and_a_terminal_outlast_gaps(tmp_path: Path, is_relayed: bool, gaps_s: list[int]):
    """A machine is away after 7.5 s, and TCP would give up after 30 s. A relayed link lies on two direct ones."""
    content = os.urandom(8_000_000)
    with ExitStack() as stack:
        lab, laptop, mini = stack.enter_context(open_fleet(tmp_path, is_relayed=is_relayed, delay_s=0.01))
        client = forward(stack, lab, laptop, mini)
        terminal = new(laptop, "mini")
        window = stack.enter_context(open_windows()).attach(laptop, terminal)
        folder = repository(laptop)
        (folder / "large").write_bytes(content)
        git(laptop, folder, "add", "large")
        run = laptop.begin("run", "mini", "--", "sha256sum", "large", cwd=folder)
        put = laptop.begin("terminal", "put", terminal, "large", cwd=folder)
        until("the tree arrives", lambda: list(mini.home.glob("tasks/*/repo/objects/pack/tmp_pack_*")))
        until("the file arrives", lambda: list(mini.home.glob("put/*/*")))
        for gap_s in gaps_s:
            assert run.poll() is put.poll() is None
            lab.change_line(loss=1)
            print(gap_s, file=client.stdin, flush=True)
            time.sleep(gap_s)
            if gap_s > 10:
                until("mini counts as away", lambda: laptop.peer(mini)["state"] != "live", max(0, 30 - gap_s))
            lab.change_line(loss=0)
            assert client.stdout.readline() == f"{gap_s}\n"
        lab.change_line(bits_per_s=50e6)
        assert Path(laptop.finish(put).out.strip()).read_bytes() == content
        ran = laptop.finish(run)
        assert ran.out == f"{hashlib.sha256(content).hexdigest()}  large\n"
        assert "trying again for up to five minutes" in ran.err
        enter(mini, terminal, "echo $((700+1))")
        window.wait("701")
        window.type(b"echo $((400+1))\r", "401")


def test_a_laptop_that_comes_home_leaves_its_slow_way_and_keeps_its_connections(tmp_path: Path):
    with ExitStack() as stack:
        lab, laptop, mini = stack.enter_context(open_fleet(tmp_path, is_relayed=False, delay_s=0.15))
        lab.add_switch("home")
        lab.plug("mini", "home", "192.168.7.2/24", "wifi", ipv6=False)
        client = forward(stack, lab, laptop, mini)
        until("its address is known", lambda: f"192.168.7.2:{PORT}" in laptop.peer(mini)["addresses"])
        assert laptop.peer(mini)["rtt_ms"] >= 300
        lab.plug("laptop", "home", "192.168.7.1/24", "wifi", ipv6=False)
        until("the link is local", lambda: "192.168.7." in str(laptop.ask("status")["links"]))
        print("after", file=client.stdin, flush=True)
        assert client.stdout.readline() == "after\n"
