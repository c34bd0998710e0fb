"""The cost of roles: ``python -m tests.bench.bench_roles [SESSIONS]``.

Prints how long the node takes to prove a caller and to list the agents, and when another machine knows a new binding.
"""

from __future__ import annotations

import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from tests.process.coordination import open_fleet
from tests.process.nodes import repository

SESSIONS = 20
CALLS = 100


def timed_ms(work: Callable[[], object]) -> float:
    """Time one call."""
    began = time.perf_counter()
    work()
    return 1000 * (time.perf_counter() - began)


def main(count: int = SESSIONS) -> None:
    """Print the figures, with some sessions on each of two machines."""
    with tempfile.TemporaryDirectory() as folder, open_fleet(Path(folder), "laptop", "mini") as fleet:
        folders = [(node, repository(node)) for node in fleet.nodes]
        *_, session = (
            fleet.session(node, shop, role=f"{node.name}-{number}") for node, shop in folders for number in range(count)
        )
        for verb in ("role.show", "role.agents", "role.list"):
            took_ms = sorted(timed_ms(partial(session.call, verb)) for _ in range(CALLS))
            print(
                f"{verb} among {2 * count} sessions: median {statistics.median(took_ms):.1f} ms, "
                f"longest {took_ms[-1]:.1f} ms"
            )
        spread_ms = [
            timed_ms(
                lambda role=f"next-{number}": (session.call("role.bind", role=role), fleet.wait_known(session, role))
            )
            for number in range(10)
        ]
        print(
            f"a binding is listed on the other machine after {statistics.median(spread_ms):.0f} ms (looked for every "
            "30 ms)"
        )


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
