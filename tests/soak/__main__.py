"""Real nodes under steady work, to find leaks: ``python -m tests.soak``. Exits with 1 if it finds one.

It keeps eight nodes busy for two hours. It fails if work fails, if a log has an unexplained line, or if in the second
hour a node gains 5 % of memory, descriptors, processes or more than two threads.
"""

from __future__ import annotations

import argparse
import signal
import sys
import tempfile
from pathlib import Path

from tests.soak.run import soak


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.soak", description=__doc__)
    parser.add_argument(
        "--minutes", type=float, default=120, help="time of work in all, of which the first half is the warm-up"
    )
    parser.add_argument("--nodes", type=int, default=8, choices=range(3, 13))
    parser.add_argument("--pace", type=float, default=1, help="2 is twice as much work in the same time")
    parser.add_argument(
        "--folder", type=Path, help="a new folder for homes, logs, samples.jsonl and report.txt; it is kept"
    )
    options = parser.parse_args()
    if options.folder and options.folder.exists():
        parser.error(f"{options.folder} exists; name a new folder")
    folder = (options.folder or Path(tempfile.mkdtemp(prefix="hivemesh-soak-"))).resolve()
    folder.mkdir(parents=True, exist_ok=True)
    print(f"samples: {folder / 'samples.jsonl'}", flush=True)
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    report = soak(
        folder, nodes=options.nodes, warm_up_s=30 * options.minutes, work_s=30 * options.minutes, pace=options.pace
    )
    (folder / "report.txt").write_text(report.text() + "\n")
    print(report.text())
    return 1 if report.faults() else 0


if __name__ == "__main__":
    sys.exit(main())
