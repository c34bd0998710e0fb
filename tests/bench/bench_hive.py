"""The view of 50 000 units of 200 owners: ``python -m tests.bench.bench_hive``. Times are of the processor, best of
three.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable

from hive.advice.advise import advise
from hive.knowledge.lessons import Contribution
from hive.unit import decode_unit_untrusted, encode_unit
from tests.fakes.lessons import NOW_MS, by, view_of

OWNERS = ["me", *(f"p{number}" for number in range(199))]
UNITS_EACH = 250
LINE = "cd web && make t1 | tail -5; pytest -q tests/d0/test_a.py"


def units(topics: int) -> list[Contribution]:
    """Make every owner's units; a fifth have a wildcard, and all of those start with the same program."""
    draw = random.Random(1)
    numbers = [(OWNERS[number // UNITS_EACH], number % topics) for number in range(len(OWNERS) * UNITS_EACH)]
    return [
        by(
            name,
            draw.randrange(20),
            draw.randrange(5),
            f"make t{n}" if n % 5 else f"pytest tests/d{n}/*",
            days=draw.random() * 60,
        )
        for name, n in numbers
    ]


def cpu_ms(work: Callable[[], object], runs: int = 3) -> float:
    times = []
    for _ in range(runs):
        started = time.process_time()
        work()
        times.append(1000 * (time.process_time() - started))
    return min(times)


def measure(topics: int) -> None:
    parts, view = units(topics), view_of(**dict.fromkeys(OWNERS[1:], "normal"))
    cold = cpu_ms(lambda: (view.replace(parts), advise(view, "Bash", LINE, "app")))
    change = cpu_ms(lambda: [(view.put(part), view.lesson(part.key)) for part in parts[::250]]) / 200
    advice = cpu_ms(lambda: advise(view, "Bash", LINE, "app"))
    print(f"{topics:7} {cold:22.0f} {change:20.3f} {advice:7.1f} {cpu_ms(view.lessons):12.0f}")


def main() -> None:
    print("lessons  cold, to first advice  change and new score  advice  list of all  (ms)")
    for topics in (250, 5000, 50_000):
        measure(topics)
    bodies = [encode_unit(part.unit) for part in units(5000)]
    decoding = cpu_ms(lambda: [decode_unit_untrusted(body, NOW_MS).topic.key for body in bodies], 1)
    print(f"before the view: decoding and validating all units {decoding:.0f} ms")


if __name__ == "__main__":
    main()
