"""The history of jobs when it is full: ``python -m tests.bench.bench_history [ROWS]``."""

from __future__ import annotations

import statistics
import sys
import tempfile
import time
from contextlib import closing
from functools import partial
from pathlib import Path

from mesh.base.db import Connection, Database
from node.jobs.history import store
from node.jobs.history.estimate import SAMPLES_MAX, Remaining, Sample, estimate
from node.jobs.history.origin import Origin
from node.jobs.history.stats import summarize
from node.jobs.plan.profile import Choice
from node.jobs.state.actions import Record
from node.tasks.state.history_schema import SCHEMA


def _add(connection: Connection, numbers: range) -> None:
    for number in numbers:
        record = Record(
            id=str(number),
            step=f"s{number % 20}",
            outcome="merged",
            kind="SM"[number % 2],
            choice=Choice("claude"),
            took_s=number % 600,
        )
        store.add_row(connection, Origin(f"job{number // 20}", "repo", "shop", "/"), record, number)


def main(rows: int = store.ROWS_MAX) -> None:
    with tempfile.TemporaryDirectory() as folder, closing(Database(Path(folder, "tasks.db"), [SCHEMA])) as database:
        database.write_now(partial(_add, numbers=range(rows)))
        steps = [Remaining(str(number), "SM"[number % 2], [str(number - 1)]) for number in range(200)]

        def samples_of(kind: str) -> list[Sample]:
            return [
                Sample(*row)
                for row in database.read(partial(store.samples, repository="repo", kind=kind, count=SAMPLES_MAX))
            ]

        works = {
            "store a step": lambda turn: database.write_now(partial(_add, numbers=range(rows + turn, rows + turn + 1))),
            "time left of 200 steps": lambda _: estimate(steps, samples_of, 4),
            "job stats": lambda _: summarize(
                database.read(partial(store.rows_before, repository="repo", place=sys.maxsize, count=rows)),
                "agent",
                str,
            ),
        }
        for name, work in works.items():
            took = []
            for turn in range(5):
                start = time.perf_counter()
                work(turn)
                took.append(time.perf_counter() - start)
            print(f"history of {rows:,} rows, {name}: {1000 * statistics.median(took):.1f} ms")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
