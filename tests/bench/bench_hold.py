"""The cost of holds: ``python -m tests.bench.bench_hold``.

Prints what reading the holds adds to the start of a task, and how long after it is connected again a machine holds.
"""

from __future__ import annotations

import statistics
import tempfile
import time
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from mesh.base.db import Database
from mesh.base.names import NodeId, TaskId
from node.base.messages.hold import PROJECT, Hold, HoldEnd
from node.base.messages.tasks import TaskSpec
from node.tasks.state.holds import ENDED_MAX, put_holds
from node.tasks.state.store import SCHEMA, TaskStore, put_starting, put_tasks
from node.tasks.state.task import WORKED, Key, Task
from tests.features.limits.test_hold import mesh, up
from tests.process.limits.test_hold import held
from tests.process.nodes import open_network, until
from tests.process.terminals import ask

STARTS = 1_000
RETURNS = 3
_TASK = Task(
    Key(WORKED, NodeId(bytes(16)), TaskId(bytes(16)), 1),
    NodeId(bytes(16)),
    TaskSpec(1, (b"true",), "shop", None, None, 60),
    "starting",
    1,
)


def measure_start(folder: Path) -> None:
    """Write starts with and without the look at the holds, in turns, beside 20 holds of other projects and all ended
    ones that are kept.
    """
    with closing(Database(folder / "tasks.db", SCHEMA, durable=False)) as database:
        holds = [Hold(number.to_bytes(8), 1, PROJECT, f"other{number}", "", "laptop", 1) for number in range(20)]
        ends = [HoldEnd((100 + number).to_bytes(8), 1) for number in range(ENDED_MAX)]
        database.write_now(lambda connection: put_holds(connection, holds, ends, 1))
        took_ms: dict[bool, list[float]] = {True: [], False: []}
        for number in range(2 * STARTS):
            task, looks = (
                replace(_TASK, key=replace(_TASK.key, task=TaskId(number.to_bytes(16)))),
                bool(number // 100 % 2),
            )
            began = time.perf_counter()
            if looks:
                TaskStore(database).hold_on("shop")
            database.write_now(
                lambda connection, task=task, looks=looks: (
                    put_starting(connection, task) if looks else put_tasks(connection, [task])
                )
            )
            took_ms[looks].append(1000 * (time.perf_counter() - began))
    with_ms, without_ms = (statistics.median(took_ms[looks]) for looks in (True, False))
    print(
        f"a start costs {with_ms - without_ms:.3f} ms more with the holds ({with_ms:.3f} and {without_ms:.3f} ms, "
        "without the disk's sync)"
    )


def measure_return(folder: Path) -> None:
    """Set a hold while a machine is down, and time it from the start of that machine's node being complete."""
    with open_network(folder) as network:
        laptop, mini = mesh(network, "laptop", "mini")
        for _ in range(RETURNS):
            mini.end()
            ask(laptop, "hold.on")
            up(mini)
            began = time.perf_counter()
            until("mini holds", lambda: held(mini))
            print(f"a machine that was away holds {time.perf_counter() - began:.2f} s after its node is up")
            ask(laptop, "hold.off")
            until("mini is free", lambda: not held(mini))


def main() -> None:
    for measure in (measure_start, measure_return):
        with tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as name:
            measure(Path(name))


if __name__ == "__main__":
    main()
