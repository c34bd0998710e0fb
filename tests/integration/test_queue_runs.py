"""Runs of the real pytest, most on tiny suites: what is quick, what it costs, and what CI may run again."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.fakes.commands import PYTHONPATH, ROOT
from tests.support.queue.durations import read_slow_tests
from tests.support.queue.plugin import PROMISES
from tests.support.queue.times import RECORD, read_times

FAILS = "def test_fails(): assert False\n"
TIMES_OUT = """
from tests.support.queue.time_out import TimedOut
def test_slow(): raise ExceptionGroup("", [TimedOut()])
"""
LEAKS = """
import pytest
@pytest.fixture
def late(): yield; 1 / 0
def test_late(late): pass
"""


def files_to_rerun(folder: Path, files: dict[str, str], *arguments: str) -> list[str]:
    for name, source in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(source)
    (folder / "pytest.ini").write_text(
        "[pytest]\naddopts = -p xdist.plugin -p tests.support.queue.plugin --report=out\n"
    )
    environ = os.environ | {"PYTHONPATH": PYTHONPATH, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "CI": "1"}
    command = [sys.executable, "-P", "-m", "pytest", *arguments, *files]
    ended = subprocess.run(command, cwd=folder, env=environ, capture_output=True, text=True, check=False)
    assert ended.returncode == 1, ended.stdout
    assert "FAILED test_a.py::test_fails\n" in (folder / "out/failures.txt").read_text()
    return (folder / "out/rerun.txt").read_text().split()


def test_a_failed_test_and_the_time_out_of_a_promise_run_again(tmp_path: Path):
    files = {"test_a.py": FAILS, "test_b.py": "def test(): pass", PROMISES[0]: TIMES_OUT}
    assert files_to_rerun(tmp_path, files, "-n1", "--dist=loadfile") == ["test_a.py", PROMISES[0]]
    assert {line.split()[-1] for line in (tmp_path / "out/times.txt").read_text().splitlines()} == set(files)


@pytest.mark.parametrize(
    ("name", "source", "arguments"),
    [
        (PROMISES[0], FAILS, ""),
        ("test_b.py", LEAKS, ""),
        ("test_b.py", "".join(f"def test_{number}(): assert False\n" for number in range(3)), ""),
        ("test_b.py", "import missing", "-n1"),
        ("test_b.py", "import os\ndef test(): os._exit(1)", "-n1 --max-worker-restart=0"),
        ("test_b.py", "import os\ndef test(): os._exit(1)", ""),
        ("test_b.py", "import pytest\ndef test(): pytest.skip('why')", "-p tests.conftest --full"),
    ],
    ids=["promise", "teardown", "four failures", "collection", "worker", "pytest", "skip"],
)
def test_no_rerun_excuses_a_problem(tmp_path: Path, name: str, source: str, arguments: str):
    assert files_to_rerun(tmp_path, {"test_a.py": FAILS, name: source}, *arguments.split()) == []


SPENDS = """
import pytest, subprocess, sys
SPIN = "import os, time\\nif os.fork(): os._exit(0)\\nwhile time.process_time() < 0.2: pass"
@pytest.mark.parametrize("round", [1, 2])
def test_orphan(round): subprocess.check_output([sys.executable, "-S", "-c", SPIN])
def test_other(): pass
"""


@pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="the processor's clock needs Linux and root")
def test_a_time_includes_orphans_and_all_parameters_and_leaves_the_other_lines(tmp_path: Path):
    file = "tests/process/test_a.py"
    (tmp_path / "tests/process").mkdir(parents=True)
    (tmp_path / file).write_text(SPENDS)
    (tmp_path / "pytest.ini").write_text("[pytest]\n")
    (tmp_path / RECORD).write_text(f"#\n9 {file}::test_deleted\n9 {file}::test_orphan\n7 {file}::test_other\n")
    environ = os.environ | {"PYTHONPATH": PYTHONPATH, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [
        sys.executable,
        "-P",
        "-m",
        "pytest",
        "-p",
        "tests.support.queue.times",
        "--record-times",
        "-k",
        "orphan",
    ]
    subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, check=True)

    times_s = read_times(tmp_path)
    assert 0.4 <= times_s.pop(f"{file}::test_orphan") < 9
    assert times_s == {f"{file}::test_other": 7}


def collected(*flags: str) -> set[str]:
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *flags]
    return {line for line in subprocess.check_output(command, cwd=ROOT, text=True).splitlines() if "::" in line}


def test_a_room_s_quick_run_has_all_its_unit_tests_and_else_the_recorded_ones_are_left_to_the_rest():
    everything, rest = (collected(*flags, "tests/unit/node/undo") for flags in ((), ("--full", "--rest")))
    assert rest
    assert rest == everything & read_slow_tests(ROOT)
    of_room = collected("--room=undo")
    assert everything <= of_room
    assert all(test.startswith("tests/unit/") for test in of_room)
