"""A suite that waits for 60 s, on one machine and split over four: ``python -m tests.bench.bench_split``."""

from __future__ import annotations

import tempfile
import time
from pathlib import Path

from tests.process.nodes import open_network, repository

SUITE = "for test in $(seq ${HIVEMESH_SHARD_INDEX:-1} ${HIVEMESH_SHARD_COUNT:-1} 60); do sleep 1; echo $test; done"


def main() -> None:
    """Print both times and their ratio."""
    with tempfile.TemporaryDirectory() as folder, open_network(Path(folder)) as network:
        laptop, *workers = network.mesh("laptop", "one", "two", "three", "four")
        for worker in workers:
            worker.ask("config", "set", "tasks.sandbox", "auto")
        top = repository(laptop)
        laptop.run("run", "any", "--all", "--warm", "--", "true", cwd=top)
        (top / "suite.sh").write_text(SUITE)
        times_s = []
        for machines in (["one"], ["any", "--all", "--split"]):
            began_s = time.monotonic()
            command = laptop.begin("run", *machines, "--warm", "--", "sh", "suite.sh", cwd=top)
            lines = laptop.finish(command, timeout_s=300).out.splitlines()
            times_s.append(time.monotonic() - began_s)
            assert sorted(int(line.split()[-1]) for line in lines) == list(range(1, 61))
        one_s, four_s = times_s
        print(f"one machine {one_s:.1f} s, four machines {four_s:.1f} s, ratio {four_s / one_s:.3f}")


if __name__ == "__main__":
    main()
