"""The cost of mail between two machines, without and with waiting messages:
``python -m tests.bench.bench_mail [WAITING]``.
"""

from __future__ import annotations

import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from tests.process.coordination import Fleet, open_fleet, operate
from tests.process.nodes import repository, until

WAITING = 10_000
ROUNDS = 25


def measure(fleet: Fleet, name: str) -> None:
    """Time the operations behind the tools, as a session calls them."""
    (laptop, mini), took_ms = fleet.nodes, defaultdict(list)
    sender, reader = fleet.session(laptop, laptop.user / "shop"), fleet.session(mini, mini.user / "shop", role=name)

    def timed(what: str, act: Callable[[], Any]) -> Any:
        began = time.perf_counter()
        found = act()
        took_ms[what].append(1000 * (time.perf_counter() - began))
        return found

    for _ in range(ROUNDS):
        id_ = timed("send until arrived", partial(sender.call, "mail.send", to=name, text="review the auth diff"))[
            "message"
        ]
        timed("read", partial(reader.call, "mail.read"))
        timed("take", partial(reader.call, "mail.take", message=id_))
        timed("ack", partial(reader.call, "mail.ack", message=id_))
        timed("read nothing", partial(reader.call, "mail.read"))
        timed("send to nobody", partial(sender.call, "mail.send", to="nobody", text="hello"))
    print(f"{name}: " + ", ".join(f"{what} {statistics.median(times):.1f} ms" for what, times in took_ms.items()))


def fill(fleet: Fleet, waiting: int) -> None:
    """Let messages wait on both machines, for sessions that are busy."""
    laptop, mini = fleet.nodes
    readers = [fleet.session(mini, mini.user / "shop").id for _ in range(-(-waiting // 500))]
    began = time.perf_counter()
    with ThreadPoolExecutor(16) as pool:
        *_, last = pool.map(
            lambda number: operate(laptop, "mail.send", to=readers[number // 500], text=f"message {number}"),
            range(waiting),
        )
    until("all have arrived", lambda: operate(laptop, "mail.show", message=last["message"])["state"] == "arrived", 600)
    print(f"{waiting} messages arrived in {time.perf_counter() - began:.1f} s")


def main(words: list[str]) -> None:
    """Print the figures."""
    with tempfile.TemporaryDirectory() as folder, open_fleet(Path(folder), "laptop", "mini") as fleet:
        for node in fleet.nodes:
            repository(node)
        measure(fleet, "empty")
        fill(fleet, int(words[0]) if words else WAITING)
        measure(fleet, "full")


if __name__ == "__main__":
    main(sys.argv[1:])
