"""Runs shards of the tests that --full adds to the quick run, as CI does."""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from tests import once  # noqa: F401 (the shards inherit its folder)
from tests.shards.run import Run
from tests.shards.schedule import SHARDS, Report, Schedule, rotation

ROOT = Path(__file__).parents[2]


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.shards", description=__doc__)
    parser.add_argument("shards", nargs="*", type=int, metavar="K", help=f"from 1 to {SHARDS} (default: all)")
    parser.add_argument("--out", type=Path, default=ROOT / "build/shards", help="folder for logs and report.txt")
    parser.add_argument("--elapsed", type=float, metavar="S", help="keep CI's time limits, of which S seconds are used")
    options = parser.parse_args()
    if not all(1 <= number <= SHARDS for number in options.shards):
        parser.error(f"shards go from 1 to {SHARDS}")
    out, begun_s = options.out.absolute(), time.monotonic()
    out.mkdir(parents=True, exist_ok=True)
    os.chdir(ROOT)

    def start(name: str, arguments: Sequence[str], limit_s: float) -> Run:
        print(f"{time.strftime('%H:%M:%S')} {name}: pytest", *arguments, flush=True)
        return Run(arguments, out / name, limit_s)

    def elapsed_s() -> float:
        return 0 if options.elapsed is None else options.elapsed + time.monotonic() - begun_s

    def save(report: Report) -> None:
        (out / "report.txt").write_text(report.text() + "\n")

    # An exported tree has no commit.
    commit = subprocess.run(["git", "rev-parse", "--verify", "HEAD"], capture_output=True, text=True).stdout or "0"
    shards = list(dict.fromkeys(options.shards)) or rotation(commit)
    report = Schedule(start, elapsed_s, lambda: time.sleep(2), save).run(shards)
    print(report.text(files_max=20))
    return int(report.is_red)


if __name__ == "__main__":
    sys.exit(main())
