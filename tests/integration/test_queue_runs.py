"""Runs of the queue with the real pytest, most on tiny suites."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.fakes.commands import PYTHONPATH
from tests.process.nodes import until
from tests.queue.durations import read_slow_tests
from tests.queue.result import Result
from tests.queue.run import Run

FAILS = "def test_fails(): assert False\n"


@pytest.fixture(autouse=True)
def _suite(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", PYTHONPATH)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    Path("pytest.ini").write_text("[pytest]\naddopts = -p xdist.plugin -p tests.queue.plugin\n")


def result_of(*arguments: str, limit_s: float = 100, hung_s: float = 100) -> Result:
    run = Run(arguments, Path("run"), limit_s, hung_s)
    until("pytest has ended", run.poll, 120)
    return run.result


def test_workers_take_the_files_in_their_order_and_stop_when_the_time_is_over():
    for name in "abcd":
        Path(f"test_{name}.py").write_text("def test(): pass\n")
    Path("test_late.py").write_text(
        "import pytest\n@pytest.fixture(scope='module')\ndef shared(): yield; open('closed', 'x').close()\n"
        "def test_one(shared, request): request.config.option.stop_at = 0\ndef test_two(shared): pass\n"
    )
    Path("conftest.py").write_text("def pytest_sessionfinish(session): session.exitstatus |= session.exitstatus > 0\n")
    files = ["test_c.py", "test_a.py", "test_d.py", "test_late.py", "test_b.py"]
    result = result_of("-p", "tests.conftest", "-n1", "--dist=loadfile", "--no-loadscope-reorder", *files)
    assert (list(result.files_s), result.complete_files()) == (files[:4], set(files[:3]))
    assert (result.passed, result.is_cut, result.problems, Path("closed").exists()) == (4, True, [], True)


def test_the_quick_run_and_the_rest_divide_the_tests_and_a_new_one_is_quick():
    root = Path(__file__).parents[2]
    slow_tests = read_slow_tests(root)
    room = ["--room=inbox", "--collect-only", "-q"]

    def collected(*flags: str) -> set[str]:
        environ = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": ""}
        output = subprocess.check_output([sys.executable, "-m", "pytest", *room, *flags], cwd=root, env=environ)
        return {line for line in output.decode().splitlines() if "::" in line}

    quick, rest, everything = collected(), collected("--full", "--rest"), collected("--full")
    assert (quick | rest, quick & rest) == (everything, set())
    assert quick == {test for test in everything if test.startswith("tests/unit/")} - slow_tests
    assert rest & slow_tests


def test_errors_in_fixtures_count_as_failed_tests():
    Path("test_a.py").write_text(
        "import pytest\n@pytest.fixture\ndef early(): 1 / 0\n@pytest.fixture\ndef late(): yield; 1 / 0\n"
        "def test_early(early): pass\ndef test_late(late): pass\ndef test_twice(late): assert False\n"
    )
    result = result_of("-n1", "--dist=loadfile")
    assert result.failed == [f"test_a.py::test_{name}" for name in ("early", "late", "twice")]
    assert "ZeroDivisionError" in result.tracebacks["test_a.py::test_early"]
    assert result.problems == [f"the teardown of test_a.py::test_{name} failed" for name in ("late", "twice")]
    assert result.complete_files() == {"test_a.py"}


@pytest.mark.parametrize(
    ("source", "arguments", "problem"),
    [
        ("import missing", "-n1", "cannot collect test_b.py"),
        ("import os\ndef test(): os._exit(1)", "-n1 --max-worker-restart=0", "a worker crashed"),
        ("import os\ndef test(): os._exit(1)", "", "pytest ended abnormally, with exit code 1"),
        ("import pytest\ndef test(): pytest.skip('why')", "-p tests.conftest --full", "an unlisted skip: why"),
    ],
    ids=["collection", "worker", "pytest", "skip"],
)
def test_a_failed_test_hides_no_problem(source: str, arguments: str, problem: str):
    Path("test_a.py").write_text(FAILS)
    Path("test_b.py").write_text(source)
    result = result_of(*arguments.split())
    assert (result.failed[0], result.problems) == ("test_a.py::test_fails", [problem])


def test_a_test_that_hangs_is_red_and_one_that_only_lacks_time_is_not():
    Path("test_a.py").write_text("import signal\ndef test(): signal.pause()\n")
    late = result_of(limit_s=1)
    assert (late.problems, late.is_cut, late.complete_files()) == ([], True, set())
    assert result_of(hung_s=2).problems in (["test_a.py::test hangs"], ["pytest hangs"])
