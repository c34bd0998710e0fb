"""Records what the tests cost: the processor time of each, with that of all the processes that it starts.

PYTEST_DONT_REWRITE, since ``tests/conftest.py`` imports it before it is registered.
"""

from __future__ import annotations

import ctypes
import os
import struct
from collections import Counter
from collections.abc import Generator
from pathlib import Path

import pytest

from tests.queue.runs import file_of

RECORD = "tests/times.txt"
HEAD = "# Written by `pytest --full --record-times`: seconds of processor time of a scene, or of a file's other tests."
SCENE_S = 2.0
"""Processor time from which a test is a scene, and has a line of its own."""
_PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
_SOFTWARE_EVENT, _TASK_CLOCK, _INHERIT, _CLOSE_ON_EXEC = 1, 1, 2, 8
_ATTRIBUTES_BYTES = 64


class ProcessorClock:
    """Counts the processor time of this thread and of all that it starts from now on. It needs Linux, and root.

    ``os.times`` knows only children that were waited for, and so misses nodes that still run, daemons and tmux.
    """

    def __init__(self) -> None:
        fields = struct.pack("=IIQ24xQ", _SOFTWARE_EVENT, _ATTRIBUTES_BYTES, _TASK_CLOCK, _INHERIT)
        attributes = ctypes.create_string_buffer(fields, _ATTRIBUTES_BYTES)
        libc = ctypes.CDLL(None, use_errno=True)
        self._counter = libc.syscall(_PERF_EVENT_OPEN[os.uname().machine], attributes, 0, -1, -1, _CLOSE_ON_EXEC)
        if self._counter < 0:
            raise OSError(ctypes.get_errno(), "perf_event_open failed")

    def read_s(self) -> float:
        return struct.unpack("=Q", os.read(self._counter, 8))[0] / 1e9


def read_times(root: Path) -> dict[str, float]:
    """Return the recorded seconds of each scene, and of each file's other tests."""
    record = root / RECORD
    lines = record.read_text().splitlines()[1:] if record.exists() else []
    return {name: float(time_s) for time_s, _, name in (line.partition(" ") for line in lines)}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--record-times", action="store_true", help=f"write the times of these test files to {RECORD}")


def pytest_configure(config: pytest.Config) -> None:
    if config.option.record_times:
        config.pluginmanager.register(_Recorder(config))


class _Recorder:
    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._clock = ProcessorClock()
        self._begun_s = 0.0
        self._times_s = Counter[str]()

    def pytest_runtest_logstart(self) -> None:
        self._begun_s = self._clock.read_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        # A worker sends the attributes of a report to the process that writes the record.
        report.with_children_s = self._clock.read_s() - self._begun_s
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "teardown":
            is_scene = report.with_children_s >= SCENE_S
            self._times_s[report.nodeid if is_scene else file_of(report.nodeid)] += report.with_children_s

    def pytest_sessionfinish(self) -> None:
        if hasattr(self._config, "workerinput"):
            return
        root = self._config.rootpath
        measured = set(map(file_of, self._times_s))
        times_s = {name: time_s for name, time_s in read_times(root).items() if file_of(name) not in measured}
        times_s.update(self._times_s)
        lines = [f"{time_s:.1f} {name}" for name, time_s in sorted(times_s.items()) if (root / file_of(name)).exists()]
        (root / RECORD).write_text("\n".join([HEAD, *lines]) + "\n")
