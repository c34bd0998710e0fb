"""Processor time of one curriculum, by the size of the view: ``python -m tests.bench.bench_curriculum``."""

from __future__ import annotations

import statistics
import time

from hive.advice.curriculum import Sources, Work, build_curriculum
from tests.fakes.lessons import NOW_MS, by, view_of


def main() -> None:
    """Print the median of five runs; every unit of the project is a denial that could be told."""
    work, sources = Work("app"), Sources(lambda _: "ana", lambda _: "laptop", lambda _: False)
    for total, own in ((1000, 100), (50_000, 1000), (50_000, 10_000)):
        view = view_of(
            *(
                by("me", 0, 1 + n % 9, f"make t{n}", days=n % 80, scope=f"project:{'app' if n < own else n}")
                for n in range(total)
            )
        )
        times = []
        for _ in range(5):
            start = time.process_time()
            assert build_curriculum(view.lessons(scopes=work.scopes), work, sources, 5, NOW_MS).text
            times.append(time.process_time() - start)
        print(f"{total} units, {own} of the project: {statistics.median(times) * 1000:.0f} ms")


if __name__ == "__main__":
    main()
