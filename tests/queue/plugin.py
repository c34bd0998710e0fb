"""The part of the queue inside pytest: ``--stop-at`` ends a run, and ``--events`` tells the runner what happens.

PYTEST_DONT_REWRITE, since ``tests/conftest.py`` imports it before it is registered.
"""

from __future__ import annotations

import json
import math
from collections import Counter
from collections.abc import Generator, Iterable, Sequence
from pathlib import Path
from time import time  # Bound here, since a test that replaces `time.time` must not end the run.

import pytest
from xdist.scheduler import LoadFileScheduling

from tests.queue.order import PROMISES
from tests.queue.result import file_of
from tests.queue.time_out import is_time_out

SPREAD = (
    "tests/manual/test_manual.py",
    "tests/process/jobs/test_job_work_agents.py",
    "tests/process/machines/test_doctor.py",
    "tests/process/machines/test_doctor_fleet.py",
    "tests/process/terminals/test_move.py::test_a_fault_at_any_step",
    "tests/released/test_update.py",
)
"""Long files of independent tests. All workers take part in them, in spite of ``--dist loadfile``."""
TRACEBACK_CHARS_MAX = 3000
OUT_OF_TIME = "no time is left for further tests"
_TIMED_OUT = "timed out"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--events", type=Path, metavar="FILE", help="append results and times to a file, as JSON lines")
    parser.addoption("--stop-at", type=float, default=math.inf, metavar="S", help="begin no test after this Unix time")


def pytest_configure(config: pytest.Config) -> None:
    if config.option.events and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Events(config))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    # Before the teardown, so that pytest closes the fixtures that the next test would have shared.
    if call.when != "teardown" and time() > item.config.option.stop_at:
        item.session.shouldstop = OUT_OF_TIME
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


def record(config: pytest.Config, event: str, **fields: object) -> None:
    """Append an event to the file of ``--events``. A ``problem`` is a failure that no rerun excuses."""
    if config.option.events:
        with (config.invocation_params.dir / config.option.events).open("a") as file:
            file.write(json.dumps({"event": event, **fields}) + "\n")


class _Events:
    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._is_cut = False

    def _record_collected(self, tests: Iterable[str]) -> None:
        record(self._config, "collected", files=Counter(map(file_of, tests)))

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self._record_collected(item.nodeid for item in session.items)

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids: Sequence[str]) -> None:
        self._record_collected(ids)

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        record(self._config, "begun", test=nodeid)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        text = report.longreprtext[-TRACEBACK_CHARS_MAX:] if report.failed else ""
        record(self._config, report.outcome, test=report.nodeid, when=report.when, time_s=report.duration, text=text)
        # The checks for leaked secrets and tracebacks run when a file's nodes end. What they find is never luck.
        if report.failed and report.when == "teardown":
            record(self._config, "problem", text=f"the teardown of {report.nodeid} failed")
        # A race that loses work or passes a right shows once, and passes the second time.
        elif report.failed and file_of(report.nodeid) in PROMISES and _TIMED_OUT not in dict(report.user_properties):
            record(self._config, "problem", text=f"{report.nodeid} saw a broken promise")

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        record(self._config, "ended", test=nodeid)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            record(self._config, "problem", text=f"cannot collect {report.nodeid}")

    def pytest_testnodedown(self, error: object) -> None:
        if error:
            record(self._config, "problem", text="a worker crashed")

    def pytest_keyboard_interrupt(self, excinfo: pytest.ExceptionInfo[BaseException]) -> None:
        self._is_cut = str(excinfo.value) == OUT_OF_TIME
        if not self._is_cut:
            record(self._config, "problem", text="pytest was interrupted")

    def pytest_unconfigure(self) -> None:
        record(self._config, "end", is_cut=self._is_cut)
