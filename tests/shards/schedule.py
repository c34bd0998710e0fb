"""The rules of a CI run: when a shard begins, which tests run again, and what is red."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from tests.shards.run import Result, Run

SHARDS = 16
WORKERS = 4
BUSY_MAX = 2
"""The next shard begins when no more workers than these are busy, so that a long file leaves no core idle."""
RERUNS_MAX = 3
LAST_SHARD_S, LAST_RERUN_S = 60 * 60, 82 * 60
"""The latest starts."""
SHARD_LIMIT_S, RERUN_LIMIT_S = 40 * 60, 10 * 60
"""The time after which a process counts as hung. On two slow cores, the longest shards need over 20 minutes."""
END_S = 85 * 60


def rotation(commit: str) -> list[int]:
    """List all shards from one that the commit decides, so that a slow machine does not always miss the same."""
    return [(int(commit, 16) + step) % SHARDS + 1 for step in range(SHARDS)]


@dataclass
class Report:
    """The state of a run. A test moves from ``failed`` to ``flaky`` when it passes alone."""

    not_begun: list[int]
    shards: dict[int, Result] = field(default_factory=dict)
    failed: list[str] = field(default_factory=list)
    flaky: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)

    @property
    def is_red(self) -> bool:
        return bool(self.failed or self.problems)

    def text(self, files_max: int | None = None) -> str:
        files_s = sum((result.files_s for result in self.shards.values()), Counter())
        lines = ["slowest files:", *(f"{time_s:7.1f} s  {file}" for file, time_s in files_s.most_common(files_max))]
        for number, result in sorted(self.shards.items()):
            counts = f"{result.passed} passed, {len(result.failed)} failed"
            lines.append(f"shard {number}/{SHARDS}: {result.time_s:.0f} s, {counts}")
        if self.not_begun:
            lines.append(f"shards not begun: {' '.join(map(str, self.not_begun))}")
        lines += [f"FLAKY {test}" for test in self.flaky]
        lines += [f"FAILED {test}" for test in self.failed]
        lines += [f"ERROR {problem}" for problem in self.problems]
        return "\n".join(lines)


@dataclass
class Schedule:
    """Runs shards, and then their failed tests.

    Attributes:
        start: Starts pytest, given a name for its files, its arguments and its time limit.
        elapsed_s: The time that counts against the latest starts.
        pause: Waits a moment.
        save: Gets the report after each shard and at the end.
    """

    start: Callable[[str, Sequence[str], float], Run]
    elapsed_s: Callable[[], float]
    pause: Callable[[], object]
    save: Callable[[Report], object]

    def run(self, shards: Sequence[int]) -> Report:
        report = Report(list(shards))
        self._run_shards(report)
        if len(report.failed) <= RERUNS_MAX:
            self._rerun(report)
        self.save(report)
        return report

    def _limit_s(self, usual_s: float) -> float:
        return min(usual_s, END_S - self.elapsed_s())

    def _run_shards(self, report: Report) -> None:
        running: dict[int, Run] = {}
        while True:
            busy = sum(WORKERS - run.workers_done() for run in running.values())
            if report.not_begun and busy <= BUSY_MAX and self.elapsed_s() <= LAST_SHARD_S:
                number = report.not_begun.pop(0)
                arguments = [f"-n{WORKERS}", "--dist=loadfile", "--full", "--rest", f"--shard={number}/{SHARDS}"]
                running[number] = self.start(f"shard-{number}", arguments, self._limit_s(SHARD_LIMIT_S))
            if not running:
                return
            self.pause()
            for number, run in list(running.items()):
                if result := run.poll():
                    del running[number]
                    report.shards[number] = result
                    report.failed += result.failed
                    report.problems += [f"shard {number}: {problem}" for problem in result.problems]
                    self.save(report)

    def _rerun(self, report: Report) -> None:
        for number, test in enumerate(list(report.failed), 1):
            if self.elapsed_s() > LAST_RERUN_S:
                report.problems.append("no time was left to run failed tests again")
                return
            run = self.start(f"rerun-{number}", ["--full", test], self._limit_s(RERUN_LIMIT_S))
            while not (result := run.poll()):
                self.pause()
            if result.passed and not result.failed and not result.problems:
                report.failed.remove(test)
                report.flaky.append(test)
