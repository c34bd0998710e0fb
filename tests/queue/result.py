"""The state of a pytest process, as its events tell it. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any


def file_of(test: str) -> str:
    return test.partition("::")[0]


@dataclass
class Result:
    """What a pytest process has done so far.

    Attributes:
        failed: Ids of tests.
        tracebacks: The end of each failed test's traceback. A pytest that is killed prints none.
        problems: All other reasons to be red.
        running: The tests that have begun and not ended, each with the time of its start.
        tests_left: By file, the number of collected tests that have not ended.
        is_cut: Time ran out before the last test.
        has_ended: pytest has reached its regular end.
    """

    passed: int = 0
    failed: list[str] = field(default_factory=list)
    tracebacks: dict[str, str] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    files_s: Counter[str] = field(default_factory=Counter)
    running: dict[str, float] = field(default_factory=dict)
    tests_left: dict[str, int] = field(default_factory=dict)
    is_cut: bool = False
    has_ended: bool = False

    def add(self, event: Mapping[str, Any], now_s: float) -> None:
        if "time_s" in event:
            self.files_s[file_of(event["test"])] += event["time_s"]
        match event:
            case {"event": "collected", "files": files}:
                # Each worker reports the same, and one that replaces a crashed worker does so late.
                self.tests_left = files | self.tests_left
            case {"event": "begun", "test": test}:
                self.running[test] = now_s
            case {"event": "ended", "test": test}:
                self.running.pop(test, None)
                self.tests_left[file_of(test)] -= 1
            case {"event": "passed", "when": "call"}:
                self.passed += 1
            case {"event": "failed", "test": test, "text": text} if test not in self.failed:
                self.failed.append(test)
                self.tracebacks[test] = text
            case {"event": "problem", "text": text}:
                self.problems.append(text)
            case {"event": "end", "is_cut": is_cut}:
                self.has_ended = True
                self.is_cut = is_cut

    def complete_files(self) -> set[str]:
        """Return the files whose tests have all ended."""
        return {file for file, count in self.tests_left.items() if count == 0}

    def unfinished(self) -> list[str]:
        """Return the tests that were running when pytest was killed."""
        return list(self.running) if self.is_cut else []

    def failed_files(self) -> set[str]:
        return {file_of(test) for test in self.failed}
