"""The cost of idle nodes of this checkout, beside those of others: ``python -m tests.bench.bench_idle [CHECKOUT ...]``.

Each checkout gets a fleet of nodes that are all linked to each other. The fleets are measured at the same time, so that
other load on the machine affects all of them. Needs root.
"""

from __future__ import annotations

import argparse
import os
import statistics
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path

from mesh.overlay.peer_selection import FULL_MESH_MAX
from tests.bench.bench_fleet import CALM_S, NearNode, asked, carried_bytes, cpu_s, pid_of, resident_mb
from tests.lan.lab import missing, open_lab
from tests.process.nodes import ROOT, Network, until
from tests.process.prompts import Session, reply

CALLS = 20
WHAT = (
    "% of a core",
    "wake-ups/s",
    "B/s both ways",
    "MB/h written",
    "MB resident",
    "kB written for a tool call elsewhere",
)


def start_fleet(stack: ExitStack, checkout: Path, nodes: int) -> list[NearNode]:
    """Start a fleet with the code of a checkout; returns its nodes once all are linked."""
    hosts = [f"h{number}" for number in range(nodes)]
    lab = stack.enter_context(open_lab(*hosts))
    network = stack.enter_context(
        closing(Network(Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hivemesh-bench-")))))
    )
    for number, host in enumerate(hosts, start=1):
        node = NearNode(network, host)
        node.prefix = lab.command(host)
        node.environ["PYTHONPATH"] = str(checkout)
        network.nodes.append(node)
        node.up(listen=f"10.99.0.{number}:9847")
        if number > 1:
            asked(node, "join", {"invite": network.nodes[0].ask("invite", "--trust")["link"], "leave_current": False})
    until(
        "all are linked",
        lambda: all(sum(p["link"] == "direct" for p in n.peers()) == nodes - 1 for n in network.nodes),
        300,
    )
    return network.nodes


def wakes(pid: int) -> int:
    """Count how often the threads of a process waited for something."""
    lines = [
        line for task in Path(f"/proc/{pid}/task").iterdir() for line in (task / "status").read_text().splitlines()
    ]
    return sum(int(line.split()[1]) for line in lines if line.startswith("voluntary_ctxt_switches"))


def written_bytes(pid: int) -> int:
    """Read how much a process has caused to be written to a disk."""
    return int(Path(f"/proc/{pid}/io").read_text().split("\nwrite_bytes:")[1].split()[0])


def bystander_kb(nodes: list[NearNode]) -> float:
    """Return what one machine writes for each tool call of a session on another."""
    session = Session(nodes[0], nodes[0].user)
    reply(session.hook("UserPromptSubmit"))
    time.sleep(2)
    before = written_bytes(pid_of(nodes[1]))
    for number in range(CALLS):
        for event in ("PreToolUse", "PostToolUse"):
            reply(session.hook(event, command=f"make part{number}"))
            time.sleep(0.5)
    assert nodes[1].ask("fleet")
    return (written_bytes(pid_of(nodes[1])) - before) / CALLS / 1000


def counted(pids: list[int]) -> list[float]:
    """Read the counters behind the rates of WHAT, as means of the nodes."""
    counters = (lambda pid: 100 * cpu_s(pid), wakes, carried_bytes, lambda pid: written_bytes(pid) * 3600 / 1e6)
    return [statistics.mean(map(counter, pids)) for counter in counters]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("checkouts", nargs="*", type=Path)
    parser.add_argument("--nodes", type=int, default=9, choices=range(2, FULL_MESH_MAX + 1))
    parser.add_argument("--seconds", type=float, default=60)
    options = parser.parse_args()
    if reason := missing():
        print(f"idle nodes: not measured, {reason}")
        return
    with ExitStack() as stack:
        started = {
            checkout: start_fleet(stack, checkout, options.nodes)
            for checkout in (ROOT, *map(Path.resolve, options.checkouts))
        }
        fleets = {checkout: list(map(pid_of, nodes)) for checkout, nodes in started.items()}
        time.sleep(CALM_S)
        before = {checkout: counted(pids) for checkout, pids in fleets.items()}
        time.sleep(options.seconds)
        rates = {
            c: [(b - a) / options.seconds for a, b in zip(before[c], counted(pids), strict=True)]
            for c, pids in fleets.items()
        }
        for checkout, pids in fleets.items():
            rates[checkout].append(statistics.mean(map(resident_mb, pids)))
            rates[checkout].append(bystander_kb(started[checkout]))
    print(
        f"an idle node with {options.nodes - 1} links, mean of {options.nodes}; "
        f"load {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores"
    )
    for checkout, found in rates.items():
        shown = [
            f"{rate:.2f} {what} ({rates[ROOT][at] / (rate or 1):.2f})"
            for at, (rate, what) in enumerate(zip(found, WHAT, strict=True))
        ]
        print(f"  {checkout}: {', '.join(shown)}")
    print("  in parentheses: this checkout's value divided by the one shown")


if __name__ == "__main__":
    main()
