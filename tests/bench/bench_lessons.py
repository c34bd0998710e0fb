"""Time from a lesson on one node to advice on another, and the cost of storing decisions:
``python -m tests.bench.bench_lessons``.
"""

from __future__ import annotations

import shutil
import statistics
import tempfile
import time
from pathlib import Path

import psutil
import trio

from node.base.home.paths import find_home
from node.cli.client import call
from tests.fakes.records import FakeMesh
from tests.process.nodes import open_network
from tests.unit.hive.knowledge.test_curator import running, seen


def latency(folder: Path) -> None:
    with open_network(folder) as network:
        here, there = (find_home(str(node.home), {}) for node in network.mesh("laptop", "mini"))
        for pause_s in (1.2, 0.0):
            times = []
            for number in range(10):
                time.sleep(pause_s)
                command, start = {"tool": "Bash", "subject": f"make t{number}-{pause_s:.0f}"}, time.monotonic()
                call(here, "hive.teach", command | {"verdict": "deny"})
                while call(there, "hive.advise", command)["advice"] != "deny" and time.monotonic() < start + 5:
                    time.sleep(0.005)
                times.append(1000 * (time.monotonic() - start))
            print(
                f"advice on another node, {pause_s} s apart: median {statistics.median(times):.0f} ms, "
                f"longest {max(times):.0f} ms"
            )


def memory(folder: Path) -> None:
    """Start a real node on the database of ``storing``."""
    with open_network(folder) as network:
        node = network.node("full").up()
        assert node.process is not None
        print(f"node without lessons: {psutil.Process(node.process.pid).memory_info().rss / 1e6:.0f} MB")
        node.end()
        shutil.copy(folder / "hive.db", node.home / "hive.db")
        node.up().ask("doctor", "--accept-restore")
        time.sleep(3)
        node.end()
        node.up()
        time.sleep(3)
        size = psutil.Process(node.process.pid).memory_info().rss
        print(f"node with {node.ask('hive', 'status')['units']} of 10,000 lessons in use: {size / 1e6:.0f} MB")


async def storing(folder: Path) -> None:
    node, start = FakeMesh().node("a", "me"), time.process_time()

    def lap(what: str) -> None:
        nonlocal start
        print(f"{what}: {1000 * (time.process_time() - start):.0f} ms of CPU", flush=True)
        start = time.process_time()

    async with running(node, folder) as curator:
        await curator.observe([seen(number, f"make t{number}") for number in range(10_000)])
        await curator.publish_now()
        lap("10,000 decisions on as many topics")
        await curator.observe([seen(10_000)])
        await curator.publish_now()
        lap("one more, stored and published")
    async with running(node, folder):
        lap("start with 10,000 units")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        latency(Path(temporary))
        trio.run(storing, Path(temporary) / "store")
        memory(Path(temporary) / "store")
