"""The cost of a job beside its steps: ``python -m tests.bench.bench_jobs [--steps N] [--sleep S] [--parallel N]
[--chain N]``.

Prints the time from the stored end of a step to the offer of the next, and the time of many sleeping steps on three
nodes.
"""

from __future__ import annotations

import argparse
import json
import math
import sqlite3
import statistics
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

from node.base.home.paths import find_home
from node.cli.client import call
from tests.process.jobs import Fleet, open_job_fleet

SLOTS = 8


def run(fleet: Fleet, steps: Sequence[dict[str, object]], parallel: int) -> dict[str, Any]:
    """Run a task file while a command follows it."""
    job = fleet.call("job.start", cwd=str(fleet.shop), plan={"steps": steps}, parallel=parallel)["job"]
    shown: Any = call(find_home(str(fleet.home.home), {}), "job.follow", {"job": job}, timeout_s=3_600)
    assert shown["state"] == "ready", shown["reason"]
    return dict(shown)


def measure_chain(fleet: Fleet, count: int) -> None:
    """Time the gaps between steps that each change a file, need the one before, and run on another machine."""
    steps = [
        {"name": f"s{at}", "run": f"echo {at} > {at}.txt", "on": "mini", "after": [f"s{at - 1}"] * bool(at)}
        for at in range(count)
    ]
    shown = run(fleet, steps, 1)
    fleet.home.lines("self", "events")
    with closing(sqlite3.connect(fleet.home.home / "journal.db")) as journal:
        rows = [
            (at_ms, event, json.loads(fields))
            for at_ms, event, fields in journal.execute("SELECT at_ms, event, fields FROM events")
        ]
    at_ms = {(event, fields.get("task")): at for at, event, fields in rows if event.startswith("task.")}
    done_ms = {
        fields["step"]: at
        for at, event, fields in rows
        if event == "job.step" and fields["job"] == shown["job"] and fields["state"] == "done"
    }
    pairs = list(zip(shown["steps"], shown["steps"][1:], strict=False))
    for name, gaps in (
        (
            "the stored end of a step (bound: 150 ms)",
            [at_ms["task.offered", after["task"]] - done_ms[before["step"]] for before, after in pairs],
        ),
        (
            "the end of its task, with inspection and merge",
            [at_ms["task.offered", after["task"]] - at_ms["task.done", before["task"]] for before, after in pairs],
        ),
    ):
        print(
            f"to the offer of the next step, from {name}: p50 {statistics.median(gaps):.0f} ms, "
            f"most {max(gaps)} ms of {len(gaps)}"
        )


def measure_many(fleet: Fleet, count: int, sleep_s: float, parallel: int) -> None:
    """Time independent steps against their sleep and as many plain runs, one after the other."""
    began = time.perf_counter()
    for _ in range(count):
        plain_run(fleet)
    plain_s, began = time.perf_counter() - began, time.perf_counter()
    shown = run(fleet, [{"name": f"s{at}", "run": f"sleep {sleep_s}"} for at in range(count)], parallel)
    took_s, ideal_s = time.perf_counter() - began, math.ceil(count / parallel) * sleep_s
    machines = len({step["name"] for step in shown["steps"]})
    print(
        f"{count} steps of {sleep_s:g} s, {parallel} at a time on {machines} machines: "
        f"{took_s:.1f} s, {took_s / ideal_s:.3f} times their {ideal_s:g} s of sleep"
    )
    print(f"  bound: 1.1 x {ideal_s:g} s + {plain_s:.1f} s for {count} plain runs = {1.1 * ideal_s + plain_s:.1f} s")


def plain_run(fleet: Fleet) -> None:
    call(
        find_home(str(fleet.home.home), {}),
        "run",
        {"node": "mini", "argv": ["true"], "cwd": str(fleet.shop), "tree": True, "yes": True},
        timeout_s=120,
    )


def main(words: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser()
    for name, default in (("steps", 200), ("sleep", 10.0), ("parallel", SLOTS), ("chain", 30)):
        parser.add_argument(f"--{name}", type=type(default), default=default)
    sizes = parser.parse_args(words)
    with (
        tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as name,
        open_job_fleet(Path(name), nodes=3, slots=SLOTS) as fleet,
    ):
        measure_chain(fleet, sizes.chain)
        measure_many(fleet, sizes.steps, sizes.sleep, sizes.parallel)


if __name__ == "__main__":
    main()
