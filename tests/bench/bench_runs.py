"""Runs beside ssh: how fast much output comes, and what a queue costs a task beyond its own time.

Each pair is timed in turn, as in ``bench_commands``. Alone: ``python -m tests.bench.bench_runs``.
"""

from __future__ import annotations

import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from mesh.base.errors import MeshError
from node.base.home.paths import find_home
from node.cli.client import call
from tests.bench.bench_commands import ask, binary, node, pair, ssh

BULK_BYTES = 64 << 20
BULK_ROUNDS = 5
TASKS = 50
SLOTS = 4
TASK_S = 0.2


def bulk(run: list[str], beside: list[str]) -> None:
    """Print how fast much output comes over a run, and over ssh. Both read what every sandbox has."""
    words = ["head", "-c", str(BULK_BYTES), "/dev/zero"]
    ours, theirs, ratio = pair([*run, *words], [*beside, *words], BULK_ROUNDS, cwd="/")
    rate, other = BULK_BYTES / ours / 1000, BULK_BYTES / theirs / 1000
    print(
        f"  {BULK_BYTES >> 20} MiB of output: run {rate:.0f} MB/s, ssh {other:.0f} MB/s, "
        f"ratio of the rates {1 / ratio:.2f}"
    )


def queue(home: Path, name: str) -> None:
    """Print what one of many queued tasks costs beyond the time its command takes, from the first asked to the last
    whole here.
    """
    place = find_home(str(home), {})
    wanted = {"node": name, "argv": ["sleep", str(TASK_S)], "cwd": None, "tree": False, "detach": True, "yes": True}
    began = time.perf_counter()
    tasks = [str(call(place, "run", wanted)["task"]) for _ in range(TASKS)]  # type: ignore[index]
    asked_s = time.perf_counter() - began
    left = set(tasks)
    while left:
        try:
            found = call(place, "tasks", {"all": False})
        except MeshError:
            continue
        assert isinstance(found, list)
        left -= {task["task"] for task in found if task["ended_at"] is not None}
        time.sleep(0.1)
    spent_s = time.perf_counter() - began
    ideal_s = TASKS * TASK_S / SLOTS
    mine = [task for task in found if task["task"] in tasks]
    assert all(task["state"] == "done" for task in mine)
    print(
        f"  {TASKS} tasks of {TASK_S} s on {SLOTS} slots: {spent_s:.2f} s, ideal {ideal_s:.2f} s, "
        f"ratio {spent_s / ideal_s:.2f};"
        f" {(spent_s - ideal_s) / TASKS * 1000:.0f} ms a task; "
        f"asking took {asked_s / TASKS * 1000:.0f} ms each"
    )


def main() -> None:
    print("\nruns beside ssh, medians, and the median of the ratios pair by pair")
    with tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as text:
        folder = Path(text)
        one, other = folder / "one", folder / "other"
        with node(one), node(other, "--runs", "mine"):
            ask(other, "config", "set", "tasks.slots", str(SLOTS))
            ask(other, "join", str(ask(one, "invite", "--trust")["link"]))  # type: ignore[index]
            while not (peers := ask(one, "machine", "list")) or not peers[0]["link"]:  # type: ignore[index]
                time.sleep(0.05)
            name = str(peers[0]["node"])  # type: ignore[index]
            run = [*binary(), "--home", str(one), "run", name, "--"]
            ours = statistics.median(_timed([*run, "true"]) for _ in range(5)) * 1000
            with ssh(folder) as commands:
                if commands is None:
                    print(f"  run -- true {ours:.0f} ms; no sshd here, so there is nothing to compare with")
                else:
                    for kind, command in zip(("a connection of its own", "a shared connection"), commands, strict=True):
                        a, b, ratio = pair([*run, "true"], command, cwd="/")
                        print(f"  run -- true {a:.0f} ms, ssh with {kind} {b:.0f} ms, ratio {ratio:.2f}")
                    bulk(run, commands[1][:-1])
            queue(one, name)


def _timed(command: list[str]) -> float:
    began = time.perf_counter()
    subprocess.run(command, check=True, capture_output=True, cwd="/")
    return time.perf_counter() - began


if __name__ == "__main__":
    main()
