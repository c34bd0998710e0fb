"""Fifty unequal tasks for ``any``, beside GNU parallel over ssh: ``python -m tests.bench.bench_pool [MEAN_S]``.

Six workers have two slots each. The tasks sleep, 20 seconds on average. A loop sends them with ``run any --detach``,
and one ``wait`` takes all ids. Needs sshd and GNU parallel.
"""

from __future__ import annotations

import os
import random
import shlex
import subprocess
import sys
import tempfile
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from tests.bench.bench_commands import ssh
from tests.process.nodes import open_network, repository

TASKS, WORKERS, SLOTS = 50, 6, 2


@dataclass(frozen=True)
class Ran:
    """A task's worker, and its times on the wall clock."""

    worker: str
    sent_s: float
    began_s: float
    ended_s: float


def longest_idle_s(tasks: list[Ran], worker: str) -> float:
    """Return the longest time for which a worker had a free slot while one and the same task waited."""
    own = [task for task in tasks if task.worker == worker]
    moments = sorted({0.0, *(task.began_s for task in own), *(task.ended_s for task in own)})
    longest_s = 0.0
    for start_s, end_s in zip(moments, [*moments[1:], time.time()], strict=True):
        if sum(task.began_s <= start_s < task.ended_s for task in own) < SLOTS:
            overlaps = (min(end_s, task.began_s) - max(start_s, task.sent_s) for task in tasks)
            longest_s = max(longest_s, *overlaps)
    return longest_s


def with_hivemesh(folder: Path, lengths_s: list[float]) -> float:
    """Run the batch, print how it spread, and return its time."""
    with open_network(folder) as network:
        laptop, *workers = network.mesh("laptop", *(f"w{number}" for number in range(WORKERS)))
        for worker in workers:
            worker.ask("config", "set", "tasks.slots", str(SLOTS))
        top, sent_s, ids = repository(laptop), [], []
        began_s = time.monotonic()
        for number, length_s in enumerate(lengths_s):
            note = f"date +%s.%N >> {folder}/times-{number}"
            words = laptop.words("run", "any", "--detach", "--", "sh", "-c", f"{note}; sleep {length_s}; {note}")
            sent = subprocess.run(words, cwd=top, env=laptop.environ, capture_output=True, text=True, check=True)
            ids.append(sent.stdout.strip())
            sent_s.append(time.time())
        sending_s = time.monotonic() - began_s
        laptop.finish(laptop.begin("wait", *ids), timeout_s=900)
        took_s = time.monotonic() - began_s
        rows = {row["task"]: row for row in laptop.ask("task", "list")}
    tasks = []
    for number, id_ in enumerate(ids):
        task_began_s, task_ended_s = map(float, (folder / f"times-{number}").read_text().split())
        tasks.append(Ran(rows[id_]["name"], sent_s[number], task_began_s, task_ended_s))
    idle_s = max(longest_idle_s(tasks, worker.name) for worker in workers)
    moves = Counter(len(row["moved_from"]) for row in rows.values())
    print(f"HiveMesh {took_s:.1f} s, sending {sending_s:.1f} s; tasks by number of moves {sorted(moves.items())}")
    print(f"the longest time with a free slot while a task waited {idle_s:.2f} s")
    return took_s


def with_parallel(folder: Path, lengths_s: list[float]) -> float:
    """Return the time of the batch with GNU parallel, which sends no files."""
    with ssh(folder) as commands:
        assert commands is not None, "there is no sshd"
        *client, host, _ = commands[0]
        words = ["parallel", "--will-cite"]
        for number in range(WORKERS):  # Equal logins would count as one.
            words += ["--sshlogin", f"{SLOTS}/{shlex.join(client)} -o ConnectTimeout={60 + number} {host}"]
        began_s = time.monotonic()
        words += ["sleep", ":::", *map(str, lengths_s)]
        subprocess.run(words, env={**os.environ, "HOME": str(folder)}, stdin=subprocess.DEVNULL, check=True)
        return time.monotonic() - began_s


def main(mean_s: float) -> None:
    """Print the times and their ratio."""
    lengths = random.Random(7)
    lengths_s = [round(mean_s * lengths.uniform(0.25, 1.75), 2) for _ in range(TASKS)]
    with tempfile.TemporaryDirectory() as ours, tempfile.TemporaryDirectory() as theirs:
        ours_s = with_hivemesh(Path(ours), lengths_s)
        theirs_s = with_parallel(Path(theirs), lengths_s)
    print(f"GNU parallel {theirs_s:.1f} s, ratio {ours_s / theirs_s:.2f}; load {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main(float(sys.argv[1]) if sys.argv[1:] else 20.0)
