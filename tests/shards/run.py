"""One pytest process with a time limit, and its result."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import psutil


@dataclass
class Result:
    """The outcome of a pytest process. ``failed`` has ids of tests, and ``problems`` all other reasons to be red."""

    time_s: float = 0
    passed: int = 0
    failed: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    files_s: Counter[str] = field(default_factory=Counter)


class Run:
    """A running pytest. Its output goes to ``STEM.log``: a pipe would be held open by any process left behind."""

    def __init__(self, arguments: Sequence[str], stem: Path, limit_s: float) -> None:
        self._log, self._events_file = stem.with_suffix(".log"), stem.with_suffix(".jsonl")
        self._begun_s, self._limit_s = time.monotonic(), limit_s
        self._events_file.write_text("")
        with self._log.open("w") as log:
            self._process = subprocess.Popen(
                [sys.executable, "-m", "pytest", "-q", f"--events={self._events_file}", *arguments],
                env=os.environ | {"CI": "1"},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def _events(self) -> list[dict]:
        *whole, _unfinished = self._events_file.read_text().split("\n")
        return [json.loads(line) for line in whole]

    def workers_done(self) -> int:
        return sum(event["event"] == "worker_done" for event in self._events())

    def poll(self) -> Result | None:
        """Return None while it runs within its limit. Otherwise end it, print its output and return its result."""
        code, result = self._process.poll(), Result(time.monotonic() - self._begun_s)
        if code is None:
            if result.time_s < self._limit_s:
                return None
            self._kill()
        print(self._log.read_text(errors="replace"), flush=True)
        events = self._events()
        for event in events:
            if "test" in event:
                result.files_s[event["test"].partition("::")[0]] += event["time_s"]
            match event:
                case {"event": "passed", "when": "call"}:
                    result.passed += 1
                case {"event": "failed", "test": test} if test not in result.failed:
                    result.failed.append(test)
                case {"event": "problem", "text": text}:
                    result.problems.append(text)
        expected_code = 1 if result.failed or result.problems else 0
        if code is None:
            result.problems.append(f"pytest was killed after {self._limit_s:.0f} s")
        elif code != expected_code or {"event": "end"} not in events:
            result.problems.append(f"pytest ended abnormally, with exit code {code}")
        return result

    def _kill(self) -> None:
        pytest = psutil.Process(self._process.pid)
        for process in (pytest, *pytest.children(recursive=True)):
            with suppress(psutil.Error):
                process.kill()
        self._process.wait()
