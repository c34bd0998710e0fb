"""The time until a pause from another machine is in force, and that of a hand-over:
``python -m tests.bench.bench_interrupts [ROUNDS]``.
"""

from __future__ import annotations

import statistics
import sys
import tempfile
import time
from pathlib import Path

from tests.process.coordination import open_fleet, operate
from tests.process.nodes import repository


def main(words: list[str]) -> None:
    """Print the medians; the first round, which loads the code, is not counted."""
    took_ms: dict[str, list[float]] = {"pause": [], "resume": [], "handoff": []}
    with tempfile.TemporaryDirectory() as folder, open_fleet(Path(folder), "laptop", "mini") as fleet:
        laptop, mini = fleet.nodes
        shop, session = repository(laptop), fleet.session(mini, repository(mini))
        for number in range(1 + int(words[0] if words else 15)):
            (shop / "work.txt").write_text(str(number))
            for kind, times in took_ms.items():
                began = time.perf_counter()
                operate(
                    laptop,
                    "mail.send",
                    to=session.id,
                    kind=kind,
                    text=kind,
                    cwd=str(shop),
                    **({} if kind == "handoff" else {"wait_s": 30}),
                )
                times.append(1000 * (time.perf_counter() - began))
    pause, resume, handoff = (statistics.median(times[1:]) for times in took_ms.values())
    print(
        f"from another machine, until it is confirmed: pause {pause:.0f} ms, resume {resume:.0f} ms; "
        f"sending a hand-over with its tree {handoff:.0f} ms"
    )


if __name__ == "__main__":
    main(sys.argv[1:])
