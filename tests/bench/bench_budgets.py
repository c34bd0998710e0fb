"""The hook's time without and with limits, and the time until a limit that is reached on one machine stops a call on
another.
"""

from __future__ import annotations

import statistics
import sys
import tempfile
import time
from pathlib import Path

from tests.process.budgets import Spender, rules
from tests.process.nodes import open_network, repository, until


def _time_calls(title: str, one: Spender, rounds: int) -> None:
    took_ms = []
    for _ in range(rounds + 1):
        one.spend(1)
        started = time.perf_counter()
        verdict = one.call()[0]
        took_ms.append(1000 * (time.perf_counter() - started))
    print(f"{title:22} p50 {statistics.median(took_ms[1:]):6.1f} ms  max {max(took_ms[1:]):6.1f} ms  verdict {verdict}")


def main(rounds: int = 50) -> None:
    with tempfile.TemporaryDirectory() as folder, open_network(Path(folder)) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        here, there = (Spender(node, repository(node)).spend(1) for node in (laptop, mini))
        network.pair(laptop.up(), mini.up())
        _time_calls("no limit", here, rounds)
        with rules(
            laptop,
            "limit usd=5 per=session then=stop",
            "limit usd=50 per=day then=stop",
            "limit tokens=100m per=week then=ask",
        ):
            _time_calls("three limits", here, rounds)
        took_s = []
        for number in range(1, 6):
            with rules(mini, f"limit tokens={number}m per=day then=stop"):
                until("a call passes", lambda: there.call()[0] == "none")
                started = time.perf_counter()
                here.spend(1_000_000)
                until("a call is stopped", lambda: there.call()[0] == "end_turn")
                took_s.append(time.perf_counter() - started)
        print(f"{'to the other machine':22} p50 {statistics.median(took_s):6.2f} s   max {max(took_s):6.2f} s")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
