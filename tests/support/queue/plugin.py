"""Spreads long files over the workers. With ``--report``, writes each file's time and what may run again.

PYTEST_DONT_REWRITE, since ``tests/conftest.py`` imports it before it is registered.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Generator
from pathlib import Path

import pytest
from xdist.scheduler import LoadFileScheduling

from tests.support.queue.runs import file_of
from tests.support.queue.time_out import is_time_out

SPREAD = (
    "tests/manual/test_manual.py",
    "tests/process/jobs/test_job_work_agents.py",
    "tests/process/machines/test_doctor.py",
    "tests/process/machines/test_doctor_fleet.py",
    "tests/released/test_update.py",
)
"""Long files of independent tests. All workers take part in them, in spite of ``--dist loadfile``."""
PROMISES = (
    "tests/process/tasks/test_walk.py",
    "tests/process/web/rights/test_effects.py",
    "tests/process/web/rights/test_local_agents.py",
    "tests/process/web/rights/test_rows.py",
    "tests/process/tasks/test_installs_differential.py",
    "tests/process/tasks/test_crash_matrix.py",
    "tests/lan/test_fleet_life.py",
    "tests/lan/test_core_alone.py",
    "tests/released/test_released.py",
    "tests/released/test_update.py",
    "tests/released/test_other_revision.py",
)
"""The tests of promises that cross all rooms. They run again only after a time-out."""
RERUNS_MAX = 3
"""With more failed tests than these, none runs again."""
PROGRESS_S = 5
"""Tests that take this long are listed as they end, so that a run which is killed shows how far it came."""
HAS_PROBLEM = pytest.StashKey[bool]()
"""Set for a failure that no rerun excuses."""
_TIMED_OUT = "timed out"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--report", type=Path, metavar="FOLDER", help="write the progress, times and failures there")


def pytest_configure(config: pytest.Config) -> None:
    if config.option.report and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Report(config))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(call: pytest.CallInfo[None]) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if call.excinfo is not None and is_time_out(call.excinfo.value):
        report.user_properties.append((_TIMED_OUT, True))
    return report


class _Scheduling(LoadFileScheduling):
    def _split_scope(self, nodeid: str) -> str:
        return nodeid if nodeid.startswith(SPREAD) else super()._split_scope(nodeid)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log) -> LoadFileScheduling | None:
    return _Scheduling(config, log) if config.option.dist == "loadfile" else None


def _may_be_bad_luck(failure: pytest.TestReport) -> bool:
    # The checks for leaked secrets and tracebacks run in the teardown, and a crashed worker has no phase.
    if failure.when not in ("setup", "call"):
        return False
    # A race that loses work or passes a right shows once, and passes the second time.
    if file_of(failure.nodeid) in PROMISES:
        return _TIMED_OUT in dict(failure.user_properties)
    return True


class _Report:
    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._folder = config.invocation_params.dir / config.option.report
        self._times_s: Counter[str] = Counter()
        self._running_s: Counter[str] = Counter()
        self._begun_s = time.monotonic()
        self._failed: set[str] = set()
        self._folder.mkdir(parents=True, exist_ok=True)
        for name in ("progress.txt", "times.txt", "failures.txt", "rerun.txt"):
            (self._folder / name).write_text("")

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._times_s[file_of(report.nodeid)] += report.duration
        self._note_progress(report)
        if not report.failed:
            return
        self._failed.add(report.nodeid)
        if not _may_be_bad_luck(report):
            self._config.stash[HAS_PROBLEM] = True
        # At once, since a pytest that is killed prints no failure.
        with (self._folder / "failures.txt").open("a") as file:
            file.write(f"FAILED {report.nodeid}\n{report.longreprtext}\n\n")

    def _note_progress(self, report: pytest.TestReport) -> None:
        self._running_s[report.nodeid] += report.duration
        if report.when != "teardown":
            return
        time_s = self._running_s.pop(report.nodeid)
        if time_s < PROGRESS_S:
            return
        minute = (time.monotonic() - self._begun_s) / 60
        with (self._folder / "progress.txt").open("a") as file:
            file.write(f"minute {minute:4.1f}: {time_s:3.0f} s  {report.nodeid}\n")

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._config.stash[HAS_PROBLEM] = True

    def pytest_testnodedown(self, error: object) -> None:
        if error:
            self._config.stash[HAS_PROBLEM] = True

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, exitstatus: int) -> None:
        lines = [f"{time_s:7.1f} s  {file}\n" for file, time_s in self._times_s.most_common()]
        (self._folder / "times.txt").write_text("".join(lines))
        if exitstatus != pytest.ExitCode.TESTS_FAILED or HAS_PROBLEM in self._config.stash:
            return
        if len(self._failed) <= RERUNS_MAX:
            # Whole files: their tests share nodes, so an earlier test may have caused a failure.
            files = sorted(set(map(file_of, self._failed)))
            (self._folder / "rerun.txt").write_text("".join(f"{file}\n" for file in files))
