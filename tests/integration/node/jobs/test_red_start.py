"""Jobs whose check fails before they begin. The engine's checks run the real runners on real files."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest

from node.jobs.delivery.texts import status_of
from node.jobs.plan.failure_list import FailureList, listing_command, read_failures_untrusted
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.plan.profile import Profile
from tests.sim.jobs import Reply, World
from tests.support.fakes.agents import PLACES

FIVE = """\
import pytest
@pytest.mark.parametrize("word", ["a - b", "c d", "e", "f", "g", "good"])
def test_word(word):
    import logging; logging.error("logged")
    assert word in open("words").read().split()
def test_other():
    assert "other" in open("words").read()
"""
UNITTEST = "import unittest\nclass T(unittest.TestCase):\n    def test_same(self):\n        assert {}\n"
VITEST = "test('one', () => expect(1).toBe(2)); test('two', () => expect(1).toBe({}))\n"
PYTEST = {"test_a.py": FIVE, "words": "good other"}
SPEC = {"a.test.js": VITEST.format(1), "package.json": '{"scripts": {"test": "vitest run --globals"}}'}
has_vitest = pytest.mark.skipif(not shutil.which("vitest", path=PLACES), reason="needs Vitest")


def run(folder: Path, command: str, files: dict[str, str]) -> Reply:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    environ = {
        "PATH": f"{os.path.dirname(sys.executable)}:{PLACES}",
        "HOME": str(folder),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    done = subprocess.run(
        ["sh", "-c", command], cwd=folder, env=environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    return Reply(outcome="failed" if done.returncode else "ok", tail=done.stdout)


@pytest.mark.parametrize(
    ("check", "base", "count", "fault"),
    [
        pytest.param("python -m pytest", PYTEST, 5, {"words": "e other"}, id="another parameter"),
        pytest.param(
            "python -m unittest",
            {"test_a.py": UNITTEST.format(False), "test_b.py": UNITTEST.format(True)},
            1,
            {"test_a.py": UNITTEST.format(True), "test_b.py": UNITTEST.format(False)},
            id="a unittest of the same name",
        ),
        pytest.param("ruff check --select F .", {"a.py": "import os\n"}, 1, {"a.py": "import os, re\n"}, id="ruff"),
    ],
)
def test_a_tolerated_start_merges_good_work_and_no_new_failure(tmp_path, check, base, count, fault):
    good = StepPlan("good", "write it", owns=("good.txt",), test="check")
    bad = StepPlan("bad", "write it", owns=tuple(fault), test="check", after=("good",), max_retries=0)
    world = World(Plan(goal="a goal", steps=(good, bad)), profile=Profile(check=check), base=base, approves=False)
    run_once = cache(lambda command, files: run(tmp_path, command, dict(files)))
    world.commands[""] = lambda call: run_once(call.action.command, frozenset(call.tree.items()))
    world.agents["bad"] = lambda call: Reply(files=fault)

    world.run().answer("tolerate").run()

    assert len(world.job.red_start.failures.names) == count
    assert world.states == {"good": "done", "bad": "needs_human"}
    assert world.job.steps["bad"].failure.kind == "check"
    assert world.tree == base | {"good.txt": "by good"}
    assert world.order("finish").run().job.state == "ready"
    assert status_of(world.job, 1)[0] == "pending"


@pytest.mark.parametrize(
    ("check", "files"),
    [
        ("pytest -q -x", PYTEST),
        ("pytest -q -rN", PYTEST),
        ("pytest -q", PYTEST | {"test_b.py": "import nothing_such"}),
        ("pytest -q && false", PYTEST),
        ("pytest -q && ruff check --select F .", PYTEST | {"b.py": "import os\n"}),
        pytest.param("vitest run --globals --bail 1", SPEC, marks=has_vitest),
    ],
)
def test_a_run_that_may_hide_a_failure_has_no_list(tmp_path, check, files):
    ran = run(tmp_path, listing_command(check), files)
    assert (ran.outcome, read_failures_untrusted(ran.tail)) == ("failed", None)


def test_the_same_test_in_another_folder_is_another_failure(tmp_path):
    command = listing_command("(cd a && python -m unittest 2>&1) && (cd 'b' && python -m unittest)")

    def ran(first: bool, second: bool) -> Reply:
        return run(tmp_path, command, {"a/test_a.py": UNITTEST.format(first), "b/test_a.py": UNITTEST.format(second)})

    before = read_failures_untrusted(ran(False, True).tail)
    assert before.covers(read_failures_untrusted(ran(False, True).tail))
    assert not before.covers(read_failures_untrusted(ran(True, False).tail))
    assert ran(True, True).outcome == "ok"


@pytest.mark.parametrize(
    "check",
    [
        "make test",
        "tox",
        "npm test --workspaces",
        "pytest | tee log",
        "pytest; ruff check",
        "pytest || true",
        "pytest $(cat list)",
        "python -m unittest -f",
    ],
)
def test_a_check_whose_commands_cannot_all_be_seen_is_not_rewritten(check):
    assert listing_command(check) == ""


@pytest.mark.parametrize(
    ("script", "posttest", "is_whole"),
    [("vitest run", "true", True), ("vitest run && vitest run", "true", False), ("vitest run", "exit 2", False)],
)
def test_npm_has_a_list_only_if_its_script_is_one_runner_and_its_posttest_passes(tmp_path, script, posttest, is_whole):
    output = f"\n> test\n> {script}\n\n FAIL  a.test.js > one\n      Tests  1 failed | 1 passed (2)\n"
    npm = f'npm() {{ if [ "$1" = test ]; then cat output; return 1; fi; {posttest}; }}; '
    found = read_failures_untrusted(run(tmp_path, npm + listing_command("npm test"), {"output": output}).tail)
    assert (found and found.names) == (("a.test.js > one",) if is_whole else None)


def test_a_further_error_of_mypy_is_not_covered_by_the_same_one_before(tmp_path):
    def failures(*lines: int) -> FailureList | None:
        errors = "".join(f"a.py:{line}: error: Incompatible types in assignment  [assignment]\n" for line in lines)
        output = f"{errors}Found {len(lines)} errors in 1 file (checked 1 source file)\n"
        command = "mypy() { cat output; return 1; }; " + listing_command("mypy a.py")
        return read_failures_untrusted(run(tmp_path, command, {"output": output}).tail)

    before = failures(1, 2)
    assert (before.covers(failures(5, 6)), before.covers(failures(1, 2, 3))) == (True, False)
