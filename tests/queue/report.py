"""What a run of the queue means: whether it is red, what it leaves in the memory, and its last lines. No I/O."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from tests.queue.memory import FileRecord, Memory
from tests.queue.order import PROMISES, Queue
from tests.queue.result import Result, file_of

RERUNS_MAX = 3
"""With more failed tests than these, none is run again."""


@dataclass
class Report:
    """A run of the queue that began at ``begun_at``, in seconds since 1970."""

    queue: Queue
    result: Result
    begun_at: float
    flaky: list[str] = field(default_factory=list)

    @property
    def is_red(self) -> bool:
        return bool(self.result.failed or self.result.problems or not self.result.passed or self.unchecked_promises())

    def unchecked_promises(self) -> list[str]:
        """Return the files of promises that did not run to their end."""
        complete = self.result.complete_files()
        return [file for file in self.queue.files if file in PROMISES and file not in complete]

    def files_to_rerun(self) -> list[str]:
        """Return whole files: their tests share nodes, so an earlier test may have caused a failure."""
        if self.result.problems or len(self.result.failed) > RERUNS_MAX:
            return []
        return sorted(self.result.failed_files())

    def add_rerun(self, rerun: Result) -> None:
        """Excuse the failed tests whose whole file has passed now."""
        self.result.problems += rerun.problems
        if rerun.problems or rerun.is_cut or not rerun.passed:
            return
        passed_files = rerun.complete_files() - rerun.failed_files()
        self.flaky = [test for test in self.result.failed if file_of(test) in passed_files]
        self.result.failed = [test for test in self.result.failed if test not in self.flaky]

    def remember(self, memory: Memory) -> None:
        """Add the files that have passed or failed so far."""
        failed = self.result.failed_files()
        for file in self.result.complete_files() - failed:
            memory.files[file] = FileRecord(self.begun_at, self.result.files_s[file])
        # These go first next time, where a fault has a second chance to show, and a hang has the time for it.
        doubtful = {file_of(test) for test in (*self.flaky, *self.result.unfinished())}
        for file in failed | doubtful:
            memory.files[file] = replace(memory.of(file), has_failed=True)

    def text(self, memory: Memory, now: float, files_max: int | None = None) -> str:
        result = self.result
        lines = ["slowest files:"]
        lines += [f"{time_s:7.1f} s  {file}" for file, time_s in result.files_s.most_common(files_max)]
        lines += [f"UNFINISHED {test}" for test in result.unfinished()]
        for test in self.flaky:
            # The rerun's pass proves little: such a test may have found a race in the product.
            lines.append(f"FLAKY {test}")
            lines += [f"    {line}" for line in result.tracebacks[test].splitlines()]
        lines += [f"FAILED {test}" for test in result.failed]
        lines += [f"ERROR {problem}" for problem in result.problems]
        lines += [f"ERROR {file} checks a promise, and did not finish" for file in self.unchecked_promises()]
        minutes = (now - self.begun_at) / 60
        lines.append(f"ran {len(result.complete_files())} of {len(self.queue.files)} files in {minutes:.0f} min")
        lines.append(self._rooms_line())
        lines.append(self._oldest_line(memory, now))
        lines.append(f"{result.passed} passed, {len(result.failed)} failed")
        return "\n".join(lines)

    def _rooms_line(self) -> str:
        concerned = self.queue.concerned
        if not concerned:
            return "no room and no test of the queue has changed"
        subject = f"changed tests and rooms ({', '.join(self.queue.rooms) or 'none'})"
        missed = concerned - self.result.complete_files()
        if missed:
            return f"{subject}: {len(missed)} of {len(concerned)} files did NOT run"
        return f"{subject}: all {len(concerned)} files ran"

    def _oldest_line(self, memory: Memory, now: float) -> str:
        passes = [memory.of(file).passed_at for file in self.queue.files]
        known = [passed_at for passed_at in passes if passed_at]
        line = f"oldest pass: {(now - min(known)) / 3600:.1f} hours ago" if known else "oldest pass: none"
        if len(known) < len(passes):
            line += f"; {len(passes) - len(known)} files have no recorded pass"
        return line
