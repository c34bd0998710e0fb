"""Time that the quota brake adds to the start of a task.

``python -m tests.bench.bench_quota``. A login that is braked, among the readings of MACHINES machines.
"""

from __future__ import annotations

import tempfile
import timeit
from dataclasses import replace
from typing import Any

from mesh.base.clock import read_clock
from node.limits.quota.logins import Logins
from node.limits.quota.readings import Reading, with_readings
from node.limits.quota.state_file import QuotaFile
from node.limits.quota.tracker import QuotaSettings, QuotaTracker

MACHINES = 10
ROUNDS = 1_000


def main() -> None:
    """Print the time of one question to the brake, without and with readings."""
    with tempfile.TemporaryDirectory() as home:
        unused: Any = None
        file, logins, now = (
            QuotaFile(f"{home}/quota.json"),
            Logins(b"key", b"me", {"HOME": home}, lambda _: ()),
            read_clock(),
        )
        tracker = QuotaTracker(
            file, logins, unused, unused, unused, lambda: QuotaSettings({"5h": 90, "7d": 95}, 1000, "ask"), read_clock
        )
        reading = Reading(logins.of_tasks("claude"), "claude", "5h", 91, now.wall_ms, now.wall_ms + 3_600_000)
        for machines in (0, MACHINES):
            arrived = [
                (bytes([at]), replace(reading, window=window)) for at in range(machines) for window in ("5h", "7d")
            ]
            file.state = replace(file.state, known=with_readings((), arrived, now, 1000))
            print(
                f"readings of {machines} machines: "
                f"{timeit.timeit(lambda: tracker.why_wait('claude'), number=ROUNDS) / ROUNDS * 1000:.3f} ms"
            )


if __name__ == "__main__":
    main()
