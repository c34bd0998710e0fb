"""The part of sharding inside pytest: ``--shard`` chooses files, and ``--events`` tells the runner what happens.

PYTEST_DONT_REWRITE, since ``tests/conftest.py`` imports it before it is registered.
"""

from __future__ import annotations

import argparse
import json
import re
import zlib
from pathlib import Path

import pytest
from xdist.scheduler import LoadFileScheduling

SPREAD = (
    "tests/manual/test_manual.py",
    "tests/process/jobs/test_job_work_agents.py",
    "tests/process/machines/test_doctor.py",
    "tests/process/machines/test_doctor_fleet.py",
    "tests/process/terminals/test_move.py::test_a_fault_at_any_step",
    "tests/released/test_update.py",
)
"""Long files of independent tests. All workers take part in them, in spite of ``--dist loadfile``."""


def shard_of(file: str, count: int) -> int:
    """Return a file's shard, from 1. It depends on the path alone, so a new file moves no other."""
    return zlib.crc32(file.encode()) % count + 1


def _parse_shard(text: str) -> tuple[int, int]:
    match = re.fullmatch(r"(\d+)/(\d+)", text)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        raise argparse.ArgumentTypeError("expected K/N with K from 1 to N, such as 3/16")
    return int(match[1]), int(match[2])


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--shard", type=_parse_shard, metavar="K/N", help="only the K-th of N parts of the files")
    parser.addoption("--events", type=Path, metavar="FILE", help="append results and times to a file, as JSON lines")


def pytest_configure(config: pytest.Config) -> None:
    if config.option.events and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Events(config))


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out the files of other shards before they are imported."""
    if config.option.shard and collection_path.suffix == ".py":
        number, count = config.option.shard
        if shard_of(collection_path.relative_to(config.rootpath).as_posix(), count) != number:
            return True
    return None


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

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        record(self._config, report.outcome, test=report.nodeid, when=report.when, time_s=report.duration)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            record(self._config, "problem", text=f"cannot collect {report.nodeid}")

    def pytest_testnodedown(self, error: object) -> None:
        if error:
            record(self._config, "problem", text="a worker crashed")
        else:
            record(self._config, "worker_done")

    def pytest_unconfigure(self) -> None:
        record(self._config, "end")
