"""A fleet of 40 real nodes on loopback: what an idle node costs as the fleet grows, and whether the fleet still works.

``python -m tests.bench.bench_real_fleet [--sizes 10 40]``. Linux only. It reports processor time, bytes and counts,
which depend little on the machine's load. Bytes are TCP's payload as ``ss`` shows it, without packet headers.
"""

from __future__ import annotations

import argparse
import os
import re
import statistics
import subprocess
import tempfile
import time
from dataclasses import replace
from pathlib import Path

from mesh.base.clock import read_clock
from mesh.base.names import node_id
from mesh.replica.join_credentials import decide_move
from tests.bench.bench_big_fleet import certify
from tests.bench.bench_fleet import cpu_s, pid_of, resident_mb
from tests.process.nodes import Network, Node
from tests.support.fakes.ports import free_port

SIZES = (10, 40)
CALM_S = 30.0
IDLE_S = 60.0
DEADLINE_S = 480.0


def sent_bytes(pids: list[int]) -> dict[str, int]:
    """The bytes sent so far on each TCP connection of some processes."""
    shown = subprocess.run(["ss", "-HOtinp"], capture_output=True, text=True, check=True).stdout
    found = (re.search(r"(\S+:\d+ +\S+:\d+) .*pid=(\d+),.*bytes_sent:(\d+)", line) for line in shown.splitlines())
    return {" ".join(one[1].split()): int(one[3]) for one in found if one and int(one[2]) in pids}


def until_level(nodes: list[Node]) -> None:
    """Wait until each of these nodes calls exactly the others live; asks rarely, since an answer costs
    processor time.
    """
    names, end_s = {node.name for node in nodes}, time.monotonic() + DEADLINE_S
    for node in nodes:
        while {peer["name"] for peer in node.peers() if peer["state"] == "live"} != names - {node.name}:
            assert time.monotonic() < end_s, f"{node.name} is not level; is the machine too busy?"
            time.sleep(2)


def start(network: Network, size: int) -> None:
    """Start machines that are members already, all at once; each knows the address of the first and of the one before
    it.
    """
    goods, keys = certify(size, read_clock())
    known = [(node_id(key.public), f"127.0.0.1:{free_port()}") for key in keys]
    for number, key in enumerate(keys):
        node, addresses = network.node(f"m{number}"), {known[0], known[number - 1]} - {known[number]}
        node.home.mkdir(mode=0o700)
        (node.home / "config.toml").write_text(f'name = "{node.name}"\n{node.settings}')
        own = goods.keys if number == 0 else {"node": key, "owner": goods.keys["owner"]}
        decide_move(node.home, replace(goods, keys=own, addresses=tuple(addresses)), read_clock().wall_ms)
        node.up("--runs", "mine", listen=known[number][1], wait=False)
    until_level(network.nodes)
    print(
        f"  {size:3} nodes: all call all live after "
        f"{statistics.mean(cpu_s(pid_of(node)) for node in network.nodes):.1f} s of processor time each",
        flush=True,
    )


def measure(nodes: list[Node], idle_s: float) -> None:
    pids = [pid_of(node) for node in nodes]
    cpu_before, sent_before, began_s = sum(map(cpu_s, pids)), sent_bytes(pids), time.monotonic()
    time.sleep(idle_s)
    cpu, sent, took_s = sum(map(cpu_s, pids)) - cpu_before, sent_bytes(pids), time.monotonic() - began_s
    rate = sum(count - sent_before.get(ends, 0) for ends, count in sent.items()) / took_s / len(nodes)
    links = [sum(peer["link"] == "direct" for peer in node.peers()) for node in nodes]
    memory = [resident_mb(pid) for pid in pids]
    handles = max(len(os.listdir(f"/proc/{pid}/fd")) for pid in pids)
    print(
        f"  {len(nodes):3} nodes: links {statistics.mean(links):.1f}, at most {max(links)}; "
        f"{len(sent_before.keys() - sent.keys()) // 2} ended; "
        f"{100 * cpu / took_s / len(nodes):.2f} % of a core; sends {rate:.0f} B/s; "
        f"memory {statistics.median(memory):.1f} MB, "
        f"at most {max(memory):.1f}; at most {handles} descriptors; load {os.getloadavg()[0]:.1f}",
        flush=True,
    )


def use(nodes: list[Node]) -> None:
    """Run a task on a machine without a link, ask all machines, and kill a quarter of them."""
    here = nodes[-1]
    far = next((peer["name"] for peer in here.peers() if peer["link"] != "direct"), nodes[0].name)
    ran = here.run("run", far, "--", "echo", "there", code=None, timeout_s=DEADLINE_S)
    print(f"  a task on {far}: exit {ran.code}, {ran.out.strip() or ran.err.strip()}", flush=True)
    for words in (("status",), ("fleet",), ("fleet", "report")):
        before = cpu_s(pid_of(here))
        ran = here.run(*words, code=None, timeout_s=DEADLINE_S)
        links = sum(peer["link"] == "direct" for peer in here.peers())
        print(
            f"  {' '.join(words)}: exit {ran.code}, {cpu_s(pid_of(here)) - before:.2f} s of the node's processor "
            f"time, then {links} links",
            flush=True,
        )
    killed = nodes[::4]
    rest = [node for node in nodes if node not in killed]
    for node in killed:
        node.kill()
    until_level(rest)
    print(f"  {len(killed)} killed, the founder among them: each of the other {len(rest)} calls exactly the rest live")


def main(words: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("--sizes", type=int, nargs="+", default=SIZES)
    parser.add_argument("--idle", type=float, default=IDLE_S, metavar="S", help="seconds measured at each size")
    options = parser.parse_args(words)
    print("an idle node in a fleet of real nodes", flush=True)
    for size in options.sizes:
        with tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as text:
            network = Network(Path(text))
            try:
                start(network, size)
                time.sleep(CALM_S)
                measure(network.nodes, options.idle)
                use(network.nodes)
            finally:
                network.close()
                print(f"  tracebacks in the logs: {len(network.tracebacks())}", flush=True)


if __name__ == "__main__":
    main()
