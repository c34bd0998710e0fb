"""Runs the tests that the quick run leaves out, the most urgent first. docs/internals/testing.md has the rules."""

from __future__ import annotations

import argparse
import math
import os
import signal
import sys
import textwrap
import time
from collections.abc import Callable
from pathlib import Path

from tests import once  # noqa: F401 (every pytest of the run inherits its folder)
from tests.queue import changes, memory
from tests.queue.durations import read_slow_tests
from tests.queue.order import SHARDS, Queue, make_queue, shard_of
from tests.queue.report import Report
from tests.queue.result import file_of
from tests.queue.rooms import ROOT
from tests.queue.run import Run
from tests.queue.runs import RUNS, list_files

WORKERS = 4
"""More than cores, since many tests wait for other processes."""
RERUN_WORKERS = 2
FINISH_S = 3 * 60
"""Time that the last tests have to end."""
RERUN_S = 20 * 60
"""Further time for running the files of failed tests again."""


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.queue", description=__doc__)
    parser.add_argument(
        "--limit",
        type=float,
        default=math.inf,
        metavar="S",
        help=f"end within S seconds, unless a file is rerun; no test begins in the last {FINISH_S}",
    )
    parser.add_argument("--all-releases", action="store_true", help="test against every released version")
    parser.add_argument(
        "--agents", choices=("older", "newest"), help="passed on to pytest, which installs these versions"
    )
    parser.add_argument("--since", metavar="COMMIT", help="what differs from it has changed (default: last green run)")
    parser.add_argument(
        "--shards",
        nargs="+",
        type=int,
        choices=range(1, SHARDS + 1),
        metavar="K",
        help=f"only these parts, of {SHARDS}",
    )
    parser.add_argument("--list", action="store_true", help="print the files in their order, and run nothing")
    parser.add_argument("--memory", type=Path, default=memory.default_path(), help="the file with the earlier passes")
    parser.add_argument("--out", type=Path, default=ROOT / "build/queue", help="folder for logs and report.txt")
    options = parser.parse_args()
    if options.since and not changes.find_commit(ROOT, options.since):
        parser.error(f"there is no commit {options.since}")
    if not options.limit > FINISH_S:
        parser.error(f"the limit must be over {FINISH_S} s, in which no test begins")
    return options


def plan(options: argparse.Namespace, remembered: memory.Memory, commit: str) -> Queue:
    slow_files = {file_of(test) for test in read_slow_tests(ROOT)}
    files = list_files(RUNS["full"]) + [file for file in list_files(RUNS["quick"]) if file in slow_files]
    if options.shards:
        files = [file for file in files if shard_of(file) in options.shards]
    base = changes.find_commit(ROOT, options.since or remembered.commit) or changes.recent_base(ROOT)
    return make_queue(files, changes.changed_paths(ROOT, base), remembered, commit)


def follow(run: Run, save: Callable[[], None]) -> None:
    """Wait for a pytest, name each failed test at once, and save the memory whenever a file is complete."""
    begun_s = time.monotonic()
    named = 0
    saved = 0
    is_over = False
    while not is_over:
        time.sleep(1)
        is_over = run.poll()
        for test in run.result.failed[named:]:
            print(f"after {(time.monotonic() - begun_s) / 60:.1f} min: FAILED {test}")
            print(textwrap.indent(run.result.tracebacks[test], "    "), flush=True)
        named = len(run.result.failed)
        complete = len(run.result.complete_files())
        if complete > saved:
            save()
            saved = complete
    print(run.log.read_text(errors="replace"), flush=True)


def main() -> int:
    options = parse_options()
    remembered = memory.load(options.memory)
    commit = changes.find_commit(ROOT, "HEAD")
    queue = plan(options, remembered, commit)
    if options.list:
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # The reader may be `head`.
        print("\n".join(queue.files))
        return 0
    out = options.out.absolute()
    out.mkdir(parents=True, exist_ok=True)
    memory_file = options.memory.absolute()
    os.chdir(ROOT)
    print(f"{len(queue.files)} files; changed rooms: {', '.join(queue.rooms) or 'none'}; logs in {out}", flush=True)

    # Ctrl-C also reaches pytest, which ends its nodes. This process stays to report that.
    signal.signal(signal.SIGINT, lambda *_: None)
    begun_at = time.time()
    end_at = begun_at + options.limit
    flags = ["--full", "--rest", "--dist=loadfile"]
    if options.all_releases:
        flags.append("--all-releases")
    if options.agents:
        flags.append(f"--agents={options.agents}")
    arguments = [*flags, f"-n{WORKERS}", f"--stop-at={end_at - FINISH_S}"]
    run = Run([*arguments, *queue.files], out / "queue", options.limit)
    report = Report(queue, run.result, begun_at)

    def save() -> None:
        report.remember(remembered)
        memory.save(memory_file, remembered)

    follow(run, save)
    if files := report.files_to_rerun():
        rerun = Run([*flags, f"-n{RERUN_WORKERS}", *files], out / "rerun", end_at + RERUN_S - time.time())
        follow(rerun, lambda: None)
        report.add_rerun(rerun.result)
    # After a red run, or a part of the queue, the same rooms still count as changed.
    if not report.is_red and not options.shards:
        remembered.commit = commit
    save()
    (out / "report.txt").write_text(report.text(remembered, time.time()) + "\n")
    print(report.text(remembered, time.time(), files_max=20))
    return int(report.is_red)


if __name__ == "__main__":
    sys.exit(main())
