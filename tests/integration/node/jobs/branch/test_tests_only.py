"""With real runners, a new test is red on its step's start only if it fails there or cannot be built."""

from __future__ import annotations

import shlex
import shutil
import sys

import pytest

from node.jobs.steps.checks import is_not_found
from tests.integration.node.jobs.branch.test_control_run import RUST, start
from tests.support.fakes.trees import git

UNITTEST = f"{shlex.quote(sys.executable)} -m unittest"
CASE = "import unittest\n%s\nclass TestNew(unittest.TestCase):\n    def test_new(self): %s\n"
MODULE = "pub fn sub() -> u8 { 1 }\n#[cfg(test)]\nmod tests {\n    #[test]\n    fn subs() { %s }\n}\n"
SUB = {"calc.py": "def add(a, b): return a + b\ndef sub(): return 1\n"}
CASES = [
    ("python", UNITTEST, "test_new.TestNew.test_new", {"test_new.py": CASE % ("from calc import sub", "sub()")}, True),
    ("python", UNITTEST, "test_new.TestNew.test_new", {"test_new.py": CASE % ("import calc", "calc.sub()")}, True),
    ("python", UNITTEST, "test_new.TestNew.test_days", {"test_new.py": CASE % ("", "pass")}, False),
    ("python", UNITTEST, "test_absent.TestNew.test_new", {}, False),
    ("javascript", "node --test", "new.test.js", {"new.test.js": "require('./sub')\n", "sub.js": ""}, True),
    ("javascript", "node --test", "absent.test.js", {"sub.js": ""}, False),
]


@pytest.mark.parametrize("language", ["python", "javascript"])
async def test_only_a_failure_or_a_missing_addition_is_red(tmp_path, language):
    job = await start(tmp_path, language)
    for _, runner, test, files, is_red in (one for one in CASES if one[0] == language):
        if language != "python" and not shutil.which(runner.split()[0]):
            pytest.skip(f"{runner.split()[0]} is not installed")
        found = await job.inspect(files | (SUB if language == "python" else {}), test=test)
        done = job.run(found.red, f"{runner} {test}")
        assert (done.returncode != 0 and not is_not_found(done.stdout[-4096:])) == is_red, (test, files, done.stdout)


async def test_the_start_of_a_rust_step_gets_its_new_tests_and_none_of_its_code(tmp_path):
    job = await start(tmp_path, "rust")
    changed = RUST.replace("a + b", "a * b")
    assert (await job.inspect({"src/lib.rs": changed}, test="adds")).red == job.end

    files = {"src/lib.rs": "mod new;\n" + changed.replace(", 3)", ", 2)"), "src/new.rs": MODULE % "super::sub();"}
    red = (await job.inspect(files, test="subs")).red
    old, new = (git(job.top, "show", f"{red}:{path}") for path in files)
    assert [text in old for text in ("a + b", "a * b", "mod new;", ", 2)", ", 3)")] == [True, False, True, True, False]
    assert ("fn subs()" in new, "pub fn sub()" in new) == (True, False)


@pytest.mark.parametrize(
    ("output", "is_absent"),
    [
        ("error: no test target named `absent`", True),
        ("error[E0425]: cannot find function `sub` in module `super`", False),
        ("./sub_test.go:3:33: undefined: Sub\nFAIL\tcalc [build failed]", False),
        ("ERROR: file or directory not found: test_absent.py", True),
        ("1 deselected in 0.01s", True),
        ("ERROR collecting test_new.py\nERROR: not found: test_new.py::test_new\n1 error in 0.01s", False),
        ("ERROR: test_days (unittest.loader._FailedTest)\nAttributeError: 'New' has no attribute 'test_days'", True),
        ("ERROR: test_new (unittest.loader._FailedTest)\nImportError: cannot import name 'sub' from 'calc'", False),
    ],
)
def test_a_test_that_cannot_be_built_is_not_taken_for_an_absent_one(output, is_absent):
    assert is_not_found(output) == is_absent
