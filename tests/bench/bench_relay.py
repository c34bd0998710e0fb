"""Through one's own relay against direct: bulk output, and a key's echo beside an upload. Then the time that two
machines behind NATs stay relayed.

``python -m tests.bench.bench_relay``. Whole nodes in network namespaces; needs root. The slow lines are a switch in
user space, on which a round trip takes 20 ms directly and 40 ms through the relay.
"""

from __future__ import annotations

import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from tests.bench.bench_terminals import KEYS, Screen
from tests.lan.internet import PORT, open_internet
from tests.lan.lab import Lab, missing, open_lab, open_slow_lab
from tests.process.nodes import Network, Node, open_network, until

HOSTS = ("laptop", "mini", "vps")
SUBNET = "10.98.0"
ECHOES = 20
RUN = ("run", "mini", "--no-tree")


def bulk_mb_s(laptop: Node, size_bytes: int) -> float:
    """Time a command's output from its first byte to its last."""
    command = laptop.begin(*RUN, "--", "head", "-c", str(size_bytes), "/dev/zero")
    assert command.stdout is not None
    assert command.stdout.read(1)
    began = time.perf_counter()
    assert len(command.stdout.read(size_bytes - 1)) == size_bytes - 1
    took_s = time.perf_counter() - began
    laptop.finish(command)
    return size_bytes / took_s / 1e6


def echoes_ms(laptop: Node) -> tuple[float, float]:
    """Return the median echo of a key on an idle link, and beside an upload."""
    with ExitStack() as stack:
        screen = Screen(stack, laptop.words(*RUN, "-t", "--", "sh", "-c", "echo $((6 * 7))go; cat"), laptop.environ)
        screen.wait("42go")
        idle = statistics.median(screen.echo_ms(KEYS[turn % 3]) for turn in range(ECHOES))
        words = laptop.words(*RUN, "-i", "--", "sh", "-c", "head -c 1000000 >/dev/null; echo; cat >/dev/null")
        zeros = stack.enter_context(Path("/dev/zero").open("rb"))
        upload = stack.enter_context(
            subprocess.Popen(words, env=laptop.environ, stdin=zeros, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        )
        stack.callback(upload.kill)
        assert upload.stdout is not None
        assert upload.stdout.readline()
        busy = statistics.median(screen.echo_ms(KEYS[turn % 3]) for turn in range(ECHOES))
        assert upload.poll() is None, "the upload ended early"
        for task in laptop.ask("tasks"):
            if task["ended_at"] is None:
                laptop.run("cancel", task["task"])
    return idle, busy


def compare(title: str, lab: Lab, network: Network, size_bytes: int) -> None:
    """Measure with a direct link, then take the route away and measure again."""
    laptop, mini, vps = nodes = [network.node(host) for host in HOSTS]
    for node in nodes:
        node.namespace = lab.namespace(node.name)
        node.up("--runs", "mine", listen=f":{PORT}")
    network.pair(laptop, vps, "--role", "relay")
    network.pair(laptop, mini)
    print(title)
    rates = []
    for kind in ("direct", "circuit"):
        if kind == "circuit":
            mini.end()
            lab.run("mini", "ip", "route", "add", "unreachable", f"{SUBNET}.1")
            mini.up("--runs", "mine", listen=f":{PORT}")
            until("a circuit", lambda: laptop.peer(mini)["link"] == "circuit")
        rates.append(bulk_mb_s(laptop, size_bytes))
        idle, busy = echoes_ms(laptop)
        print(
            f"  {kind:8}{rates[-1]:6.1f} MB/s ({rates[0] / rates[-1]:.2f} of the time); "
            f"echo {idle:.0f} ms, beside an upload {busy:.0f} ms ({busy / idle:.1f})",
            flush=True,
        )


def until_direct(folder: Path) -> None:
    """Time from the start of a node until it has met the other one, and from there until their link is direct."""
    with open_internet(folder) as net:
        vps = net.host("vps").up()
        mini, laptop = net.host("mini", net.site("home")).up(), net.host("laptop", net.site("cafe", "10.5.0")).up()
        net.pair(vps, mini)
        net.pair(vps, laptop)
        times = [time.perf_counter()]
        for kinds in (("circuit", "direct"), ("direct",)):
            while laptop.link_to(mini) not in kinds:
                assert time.perf_counter() < times[0] + 30, "no direct link"
                time.sleep(0.01)
            times.append(time.perf_counter())
    joined, met, direct = times
    print(f"NATs that keep ports: circuit {met - joined:.1f} s after joining, direct {direct - met:.2f} s later")


def main() -> None:
    if reason := missing():
        print(f"relayed against direct: not measured, {reason}")
        return
    for title, opened, size_bytes in (
        ("10 Mb/s", open_slow_lab(*HOSTS, delay_s=0.010, bits_per_s=10e6, network=SUBNET), 2 << 20),
        (
            "100 Mb/s",
            open_slow_lab(*HOSTS, delay_s=0.010, bits_per_s=1e8, queue_bytes=1 << 19, network=SUBNET),
            16 << 20,
        ),
        ("no delay and no limit but the processors", open_lab(*HOSTS, network=SUBNET), 64 << 20),
    ):
        with tempfile.TemporaryDirectory() as folder, opened as lab, open_network(Path(folder)) as network:
            compare(title, lab, network, size_bytes)
    with tempfile.TemporaryDirectory() as folder:
        until_direct(Path(folder))


if __name__ == "__main__":
    main()
