"""Time and memory of the views of a full journal: ``python -m tests.bench.bench_review [ROWS]``."""

import os
import subprocess
import sys
import tempfile
import time
from itertools import islice
from pathlib import Path

from node.base.journal.journal import ROWS_MAX
from tests.fakes.journals import history, write_journal
from tests.process.nodes import Node, open_network
from tests.process.prompts import verb


def node_use(node: Node) -> tuple[float, int]:
    """Return the node's CPU seconds and its peak memory in MB."""
    folder = Path(f"/proc/{node.process.pid}")
    ticks = sum(map(int, (folder / "stat").read_text().rpartition(")")[2].split()[11:13]))
    status = dict(line.split(":", 1) for line in (folder / "status").read_text().splitlines())
    return ticks / os.sysconf("SC_CLK_TCK"), int(status.get("VmHWM", status["VmRSS"]).split()[0]) // 1024


def measure(node: Node, line: str) -> None:
    """Run a command, and ask the node for its peers meanwhile."""
    began_s, before_s, slowest_s = time.monotonic(), node_use(node)[0], 0.0
    with subprocess.Popen(node.words("-q", *line.split()), env=node.environ, stdout=subprocess.DEVNULL) as command:
        while not (ended := os.wait4(command.pid, os.WNOHANG))[0]:
            asked_s = time.monotonic()
            verb(node, "peers")
            slowest_s = max(slowest_s, time.monotonic() - asked_s)
            time.sleep(0.1)
    (_, status, use), (node_s, node_mb) = ended, node_use(node)
    assert status == 0, line
    print(
        f"{line:<36}{time.monotonic() - began_s:6.1f} s; command {use.ru_utime + use.ru_stime:.1f} CPU s, "
        f"{use.ru_maxrss // 1024} MB; "
        f"node {node_s - before_s:.1f} CPU s, {node_mb} MB, slowest answer {1000 * slowest_s:.0f} ms",
        flush=True,
    )


def main(rows: int = ROWS_MAX) -> None:
    """Fill a journal with the rows of 80 days about 5,000 different calls, and run each view."""
    with tempfile.TemporaryDirectory() as folder, open_network(Path(folder)) as network:
        node, span_ms, count = network.node("laptop"), 80 * 86_400_000, round(rows / 1.7)
        node.up()
        node.end()
        write_journal(
            node.home / "journal.db",
            islice(history(count, int(1000 * time.time()) - span_ms, span_ms // count, calls=5000), rows),
        )
        node.up()
        lesson = node.ask("hive", "learn", "--deny", "Bash", "make part7", "--project", "acme")["lesson"]
        views = (
            "gate decisions --json --since 1d",
            "gate decisions --project other",
            "gate decisions --json",
            "stats impact",
            "gate insights",
        )
        for line in (*views, f"hive forget --yes {lesson}"):
            measure(node, line)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
