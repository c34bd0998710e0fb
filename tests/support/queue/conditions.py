"""With ``--record-conditions``, writes what each test costs and which conditions of the source it reaches.

PYTEST_DONT_REWRITE, since ``tests/conftest.py`` imports it before it is registered.
"""

from __future__ import annotations

import base64
import json
import mmap
import zlib
from collections.abc import Generator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.queue.probes import FOLDER, MARKS, MARKS_BYTES
from tests.support.queue.runs import file_of
from tests.support.queue.times import ProcessorClock

RECORDS = FOLDER / "records"
"""A file for each test file, with a line for each of its tests."""
_DIGITS = bytes.maketrans(b"\0\1", b"01")


@dataclass
class Reach:
    """A test, or the fixtures that a file's tests share, which then has the file's name."""

    name: str
    time_s: float = 0.0
    conditions: int = 0
    """A set of the table's rows, as bits."""
    has_failed: bool = False

    def encode(self) -> str:
        packed = base64.b64encode(zlib.compress(self.conditions.to_bytes(MARKS_BYTES // 8), 1)).decode()
        return json.dumps([self.name, round(self.time_s, 3), packed, self.has_failed])


def read_reaches() -> list[Reach]:
    reaches = []
    for record in sorted(RECORDS.iterdir()):
        for line in record.read_text().splitlines():
            name, time_s, packed, has_failed = json.loads(line)
            reaches.append(Reach(name, time_s, int.from_bytes(zlib.decompress(base64.b64decode(packed))), has_failed))
    return reaches


def _record_of(test: str) -> Path:
    return RECORDS / file_of(test).replace("/", "-")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--record-conditions", action="store_true", help="after `python -m tests.support.queue.probes`")


def pytest_configure(config: pytest.Config) -> None:
    if not config.option.record_conditions:
        return
    if config.option.numprocesses or not MARKS.exists():
        raise pytest.UsageError(
            "--record-conditions needs `python -m tests.support.queue.probes` first, and a run without -n"
        )
    config.pluginmanager.register(_Recorder())


class _Recorder:
    def __init__(self) -> None:
        RECORDS.mkdir(exist_ok=True)
        with MARKS.open("r+b") as file:
            self._marks = mmap.mmap(file.fileno(), MARKS_BYTES)
        self._clock = ProcessorClock()
        self._read_s = 0.0
        self._test = Reach("")
        self._shared = Reach("")
        self._finished: list[Reach] = []

    def _add_to(self, reach: Reach) -> None:
        """Give it what was spent and reached since the last call."""
        marks = self._marks[:]
        self._marks[:] = bytes(MARKS_BYTES)
        reach.conditions |= int(marks[::-1].translate(_DIGITS), 2)
        now_s = self._clock.read_s()
        reach.time_s += now_s - self._read_s
        self._read_s = now_s

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None, bool, bool]:
        self._add_to(Reach(""))
        self._test = Reach(item.nodeid)
        result = yield
        self._add_to(self._test)
        self._finished.append(self._test)
        if nextitem is None or nextitem.path != item.path:
            self._write(file_of(item.nodeid))
        return result

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[object]) -> Generator[None, object, object]:
        if fixturedef.scope == "function":
            return (yield)
        # The first test of a file would be judged by what all of them need.
        self._add_to(self._test)
        try:
            return (yield)
        finally:
            self._add_to(self._shared)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._test.has_failed |= report.failed

    def _write(self, file: str) -> None:
        """Replace the lines of the tests that ran, and keep the others."""
        self._shared.name = file
        record = _record_of(file)
        lines = {json.loads(line)[0]: line for line in (record.read_text().splitlines() if record.exists() else [])}
        lines.update({reach.name: reach.encode() for reach in (self._shared, *self._finished)})
        record.write_text("".join(f"{line}\n" for line in lines.values()))
        self._shared, self._finished = Reach(""), []
