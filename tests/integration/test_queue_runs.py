"""Runs of the real pytest, most on tiny suites: what is quick, and what CI may run again."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.fakes.commands import PYTHONPATH, ROOT
from tests.fakes.trees import git, make_repository
from tests.queue.deadline import RECENT_S
from tests.queue.durations import read_slow_tests
from tests.queue.plugin import PROMISES

FAILS = "def test_fails(): assert False\n"
TIMES_OUT = """
from tests.queue.time_out import TimedOut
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
    (folder / "pytest.ini").write_text("[pytest]\naddopts = -p xdist.plugin -p tests.queue.plugin --report=out\n")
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


@pytest.mark.parametrize(("left_s", "not_finished"), [(0, ["test_old.py"]), (600, [])])
def test_a_deadline_leaves_out_no_promise_and_no_new_test(tmp_path: Path, left_s: int, not_finished: list[str]):
    source = "def test(): pass"
    top = make_repository(tmp_path / "top", {"pytest.ini": "[pytest]\n", "test_old.py": source, PROMISES[0]: source})
    (top / "test_very_new.py").write_text(source)
    environ = os.environ | {"PYTHONPATH": PYTHONPATH, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    git(top, "add", "-A")
    commit = ["git", "-c", "user.name=Ana", "-c", "user.email=ana@example.com", "commit", "-qm", "Add a test"]
    later = f"@{int(time.time()) + 2 * RECENT_S} +0000"
    subprocess.run(commit, cwd=top, env=environ | {"GIT_COMMITTER_DATE": later}, check=True)

    options = ["-v", "-p", "tests.queue.deadline", f"--deadline={int(time.time()) + left_s}"]
    out = subprocess.check_output([sys.executable, "-P", "-m", "pytest", *options], cwd=top, env=environ, text=True)
    passed = re.findall(r"(\S+)::test PASSED", out)
    assert set(passed[:2]) == {PROMISES[0], "test_very_new.py"}
    assert re.findall(r"NOT FINISHED (\S+)", out) == not_finished
    assert passed[2:] + not_finished == ["test_old.py"]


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
