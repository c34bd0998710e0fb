"""Shards of tiny suites, run by the real pytest."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.fakes.commands import PYTHONPATH
from tests.process.nodes import until
from tests.shards.run import Result, Run

FAILS = "def test_fails(): assert False\n"


@pytest.fixture(autouse=True)
def _suite(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", PYTHONPATH)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    Path("pytest.ini").write_text("[pytest]\naddopts = -p xdist.plugin -p tests.shards.plugin\n")


def result_of(*arguments: str, limit_s: float = 100) -> Result:
    return until("pytest has ended", Run(arguments, Path("run"), limit_s).poll, 120)


def test_each_file_is_imported_and_run_by_one_shard():
    files = [f"test_{letter}.py" for letter in "abcdefgh"]
    for file in files:
        Path(file).write_text("open(f'{__name__}.imported', 'x').close()\ndef test(): pass\n")
    one, two = result_of("--shard=1/2"), result_of("--shard=2/2")
    assert sorted([*one.files_s, *two.files_s]) == files
    assert (one.passed + two.passed, one.problems, two.problems) == (8, [], [])


def test_errors_in_fixtures_count_as_failed_tests():
    Path("test_a.py").write_text(
        "import pytest\n@pytest.fixture\ndef early(): 1 / 0\n@pytest.fixture\ndef late(): yield; 1 / 0\n"
        "def test_early(early): pass\ndef test_late(late): pass\ndef test_twice(late): assert False\n"
    )
    run = Run(["-n1", "--dist=loadfile"], Path("run"), 100)
    result = until("pytest has ended", run.poll, 120)
    assert result.failed == [f"test_a.py::test_{name}" for name in ("early", "late", "twice")]
    assert (result.problems, run.workers_done()) == ([], 1)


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


def test_a_run_that_hangs_is_killed():
    Path("test_a.py").write_text("import signal\ndef test(): signal.pause()\n")
    assert result_of(limit_s=1).problems == ["pytest was killed after 1 s"]
