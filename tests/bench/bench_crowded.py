"""A cancel, an answer and a search, idle and beside full queues: ``python -m tests.bench.bench_crowded``.

Three real nodes on loopback. Each of two workers has as many unfinished tasks of the laptop as it takes. The times are
those of whole commands.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from node.tasks.worker.capacity import WAITING_MAX
from tests.process.coordination import operate
from tests.process.nodes import Node, open_network, repository, until
from tests.process.prompts import Session, name_answerers, reply

ROUNDS = 9


def send(laptop: Node, worker: Node, state: str) -> str:
    """Send a task that sleeps, and wait until it has a state."""
    task = operate(laptop, "run", node=worker.name, argv=["sleep", "900"], detach=True)["task"]
    until(f"it is {state}", lambda: operate(laptop, "task", task=task)["state"] == state)
    return str(task)


def measure(laptop: Node, worker: Node, session: Session) -> dict[str, float]:
    """Return the median time of each command in ms."""
    times_ms: dict[str, list[float]] = {"cancel": [], "answer": [], "search": []}

    def timed(name: str, *words: str) -> str:
        began_s = time.monotonic()
        ran = subprocess.run(laptop.words(*words), env=laptop.environ, capture_output=True, text=True, check=False)
        times_ms[name].append(1000 * (time.monotonic() - began_s))
        return ran.stdout + ran.stderr

    for number in range(ROUNDS):
        assert "is cancelled" in timed("cancel", "task", "cancel", send(laptop, worker, "accepted"))
        hook = session.prompt(command=f"make {number} {time.time()}")
        timed("answer", "allow", session.item(laptop)["id"])
        assert reply(hook) == {"behavior": "allow"}
        session.wait_empty(laptop)
        assert worker.name not in timed("search", "session", "search", "nothing")
    return {name: statistics.median(times) for name, times in times_ms.items()}


def main() -> None:
    """Print the times and their ratios."""
    with tempfile.TemporaryDirectory() as folder, open_network(Path(folder)) as network:
        laptop, *workers = network.mesh("laptop", "mini", "tower")
        name_answerers(workers[0], laptop)
        session = Session(workers[0], repository(workers[0]))
        for worker in workers:
            worker.ask("config", "set", "tasks.slots", "1")
            send(laptop, worker, "running")
        idle = measure(laptop, workers[0], session)
        for worker in (*workers * (WAITING_MAX - 2), workers[1]):  # The task that is cancelled is mini's last.
            send(laptop, worker, "accepted")
        crowded = measure(laptop, workers[0], session)
        newest_first = [row["task"] for row in laptop.ask("task", "list")]
        laptop.run("task", "cancel", *newest_first, timeout_s=300)
        laptop.run("wait", *newest_first[-2:], code=None)
    for name, idle_ms in idle.items():
        print(f"{name}: idle {idle_ms:.0f} ms, crowded {crowded[name]:.0f} ms, ratio {crowded[name] / idle_ms:.2f}")
    print(f"load {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
