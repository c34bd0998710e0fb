"""One pytest process with a time limit."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from tests.queue.result import Result

HUNG_S = 15 * 60
"""The time after which a test, or a pytest without any event, counts as hung."""


class Run:
    """A running pytest. Its output goes to ``STEM.log``: a pipe would be held open by any process left behind."""

    def __init__(self, arguments: Sequence[str], stem: Path, limit_s: float, hung_s: float = HUNG_S) -> None:
        self.result = Result()
        self.log = stem.with_suffix(".log")
        self._events_file = stem.with_suffix(".jsonl")
        self._events_file.write_text("")
        self._read_bytes = 0
        self._last_event_s = time.monotonic()
        self._end_s = time.monotonic() + limit_s
        self._hung_s = hung_s
        with self.log.open("w") as log:
            self._process = subprocess.Popen(
                [sys.executable, "-m", "pytest", "-q", f"--events={self._events_file}", *arguments],
                env=os.environ | {"CI": "1"},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def poll(self) -> bool:
        """Bring ``result`` up to date, and tell whether it is final. A pytest that is late or hung is killed."""
        # Before the events are read, so that none is missed of a process that ends meanwhile.
        code = self._process.poll()
        now_s = time.monotonic()
        self._read_events(now_s)
        if code is not None:
            self._check_exit(code)
            return True
        is_silent = now_s - self._last_event_s >= self._hung_s
        if now_s < self._end_s and not is_silent:
            return False
        self._kill()
        self.result.is_cut = True
        hung = [test for test, begun_s in self.result.running.items() if now_s - begun_s >= self._hung_s]
        self.result.problems += [f"{test} hangs" for test in hung]
        if is_silent and not hung:
            self.result.problems.append("pytest hangs")
        return True

    def _read_events(self, now_s: float) -> None:
        with self._events_file.open("rb") as file:
            file.seek(self._read_bytes)
            *lines, _unfinished = file.read().split(b"\n")
        for line in lines:
            self._read_bytes += len(line) + 1
            self._last_event_s = now_s
            self.result.add(json.loads(line), now_s)

    def _check_exit(self, code: int) -> None:
        if self.result.is_cut:
            # The code says nothing then: the snapshot plugin adds a failure for the tests that found no time.
            return
        expected = pytest.ExitCode.OK
        if self.result.failed or self.result.problems:
            expected = pytest.ExitCode.TESTS_FAILED
        if code != expected or not self.result.has_ended:
            self.result.problems.append(f"pytest ended abnormally, with exit code {code}")

    def _kill(self) -> None:
        parent = psutil.Process(self._process.pid)
        for process in (parent, *parent.children(recursive=True)):
            with suppress(psutil.Error):
                process.kill()
        self._process.wait()
