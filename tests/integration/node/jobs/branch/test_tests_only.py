"""With real runners, a new test is red on its step's start only if it fails there or cannot be built."""

from __future__ import annotations

import os
import pwd
import shlex
import shutil
import sys

import pytest

from node.jobs.steps.checks import is_not_found
from tests.integration.node.jobs.branch.test_control_run import GO, PYTEST, RUST, start

UNITTEST = f"{shlex.quote(sys.executable)} -m unittest"
CASE = "import unittest\n%s\nclass TestNew(unittest.TestCase):\n    def test_new(self): %s\n"
CARGO = "cargo test --offline"
MODULE = "pub fn sub() -> u8 { 1 }\n#[cfg(test)]\nmod tests {\n    #[test]\n    fn subs() { %s }\n}\n"
SUB = {"calc.py": "def add(a, b): return a + b\ndef sub(): return 1\n"}
CASES = [
    ("python", PYTEST, "test_new.py::test_new", {"test_new.py": "import calc\ndef test_new(): calc.sub()\n"}, True),
    ("python", PYTEST, "test_new.py::test_new", {"test_new.py": "from calc import sub\ndef test_new(): sub()\n"}, True),
    ("python", PYTEST, "test_new.py::test_new", {"test_new.py": "def test_new(): pass\n"}, False),
    ("python", PYTEST, "test_calc.py::test_days", {}, False),
    ("python", PYTEST, "test_absent.py", {}, False),
    ("python", f"{PYTEST} -k", "test_days", {}, False),
    ("python", UNITTEST, "test_new.TestNew.test_new", {"test_new.py": CASE % ("from calc import sub", "sub()")}, True),
    ("python", UNITTEST, "test_new.TestNew.test_new", {"test_new.py": CASE % ("import calc", "calc.sub()")}, True),
    ("python", UNITTEST, "test_new.TestNew.test_days", {"test_new.py": CASE % ("", "pass")}, False),
    ("python", UNITTEST, "test_absent.TestNew.test_new", {}, False),
    ("javascript", "node --test", "new.test.js", {"new.test.js": "require('./sub')\n", "sub.js": ""}, True),
    ("javascript", "node --test", "absent.test.js", {"sub.js": ""}, False),
    ("rust", CARGO, "subs", {"src/lib.rs": "mod new;\n" + RUST, "src/new.rs": MODULE % "super::sub();"}, True),
    ("rust", CARGO, "subs", {"src/lib.rs": "mod new;\n" + RUST, "src/new.rs": MODULE % ""}, False),
    ("rust", CARGO, "adds", {"src/lib.rs": RUST.replace("a + b", "a * b").replace(", 3)", ", 2)")}, True),
    ("rust", f"{CARGO} --test", "absent", {"src/lib.rs": "\n" + RUST}, False),
    ("go", "go test -run", "TestSub", {"sub_test.go": GO.replace("Add", "Sub"), "sub.go": "package calc\n"}, True),
    ("go", "go test -run", "TestSub", {"sub.go": "package calc\n"}, False),
]


@pytest.mark.parametrize("language", ["python", "javascript", "rust", "go"])
async def test_only_a_failure_or_a_missing_addition_is_red(tmp_path, monkeypatch, language):
    monkeypatch.setenv("RUSTUP_HOME", os.environ.get("RUSTUP_HOME", f"{pwd.getpwuid(os.getuid()).pw_dir}/.rustup"))
    job = await start(tmp_path, language)
    for _, runner, test, files, is_red in (one for one in CASES if one[0] == language):
        if language != "python" and not shutil.which(runner.split()[0]):
            pytest.skip(f"{runner.split()[0]} is not installed")
        found = await job.inspect(files | (SUB if language == "python" else {}), test=test)
        done = job.run(found.red, f"{runner} {test}")
        assert (done.returncode != 0 and not is_not_found(done.stdout[-4096:])) == is_red, (test, files, done.stdout)
