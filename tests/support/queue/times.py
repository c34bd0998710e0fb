"""The tests' budget, and the record of what they cost: processor time, with that of all the processes that they start.

PYTEST_DONT_REWRITE, since ``tests/conftest.py`` imports it before it is registered.
"""

from __future__ import annotations

import ast
import ctypes
import os
import struct
from collections import Counter
from collections.abc import Generator, Mapping
from pathlib import Path

import pytest

from tests.support.queue.runs import RUNS, file_of, folder_of

RECORD = "tests/times.txt"
HEAD = (
    "# Written by `pytest --record-times`: seconds of processor time of a test function, or of a file of quick tests."
)
SCENE_S = 2.0
"""Processor time from which a test is a scene."""
BUDGET_MINUTES = 60
CORES = 2
OVERHEAD_MINUTES = 4
"""The part of ``.ci/run`` that is no test: installs, checkers and collection."""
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
    record = root / RECORD
    lines = record.read_text().splitlines()[1:] if record.exists() else []
    return {name: float(time_s) for time_s, _, name in (line.partition(" ") for line in lines)}


def entry_of(test: str) -> str:
    """Return the name under which a test's time is recorded."""
    if folder_of(test) in RUNS["quick"]:
        return file_of(test)
    return test.partition("[")[0]


def list_entries(root: Path, file: str) -> set[str]:
    """List the names that the record has for a test file, if it is complete."""
    if not (root / file).exists():
        return set()
    if folder_of(file) in RUNS["quick"]:
        return {file}
    statements = ast.parse((root / file).read_bytes()).body
    names = [found.name for found in statements if isinstance(found, ast.FunctionDef | ast.AsyncFunctionDef)]
    return {f"{file}::{name}" for name in names if name.startswith("test")}


def minutes_of(times_s: Mapping[str, float]) -> float:
    """Estimate how long ``.ci/run`` takes."""
    return sum(times_s.values()) / CORES / 60 + OVERHEAD_MINUTES


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--record-times", action="store_true", help=f"write the times of these tests to {RECORD}")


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
            self._times_s[entry_of(report.nodeid)] += report.with_children_s

    def pytest_sessionfinish(self) -> None:
        if hasattr(self._config, "workerinput"):
            return
        root = self._config.rootpath
        times_s = read_times(root) | dict(self._times_s)
        entries = {entry for file in set(map(file_of, times_s)) for entry in list_entries(root, file)}
        lines = [f"{time_s:.2f} {name}" for name, time_s in sorted(times_s.items()) if name in entries]
        (root / RECORD).write_text("\n".join([HEAD, *lines]) + "\n")
