"""Keeps slow tests out of the quick run, by a record of their processor times. A test without a record always runs.

PYTEST_DONT_REWRITE, since ``tests/conftest.py`` imports it before it is registered.
"""

from __future__ import annotations

import os
import time
from collections.abc import Generator
from pathlib import Path

import pytest

RECORD = "tests/durations.txt"
HEAD = (
    "# Written by `pytest --record-durations`: seconds of processor time, and the test that the quick run leaves out."
)
SLOW_S = 0.012
"""Processor time from which a test is recorded."""


def read_slow_tests(root: Path) -> set[str]:
    record = root / RECORD
    if not record.exists():
        return set()
    lines = record.read_text().splitlines()
    return {line.partition(" ")[2] for line in lines if line != HEAD}


def _processor_s() -> float:
    """Unlike the time on the clock, this hardly depends on what else the machine does."""
    times = os.times()
    return time.process_time() + times.children_user + times.children_system


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--record-durations", action="store_true", help=f"run all of tests/unit, and write {RECORD}")


def pytest_configure(config: pytest.Config) -> None:
    if config.option.record_durations:
        config.pluginmanager.register(_Recorder(config))


class _Recorder:
    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._begun_s = 0.0
        self._times_s: dict[str, float] = {}

    def pytest_runtest_logstart(self) -> None:
        self._begun_s = _processor_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        # A worker sends the attributes of a report to the process that writes the record.
        report.processor_s = _processor_s() - self._begun_s
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "teardown":
            self._times_s[report.nodeid] = report.processor_s

    def pytest_sessionfinish(self) -> None:
        if hasattr(self._config, "workerinput"):
            return
        lines = [f"{time_s:.2f} {test}" for test, time_s in sorted(self._times_s.items()) if time_s >= SLOW_S]
        (self._config.rootpath / RECORD).write_text("\n".join([HEAD, *lines]) + "\n")
