"""The lists of guards fit the source, and their removal tells a good test from a bad one."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.fakes.commands import PYTHONPATH, ROOT
from tests.guards.mutation import Outdated, compile_without
from tests.guards.table import FOLDER, read_guards

SOURCE = """
class Door:
    @staticmethod
    def open(key, log):
        log.append(key)
        if key != "right":
            raise PermissionError
"""
TESTS = """
import pytest
from door import Door
def test_refusal():
    with pytest.raises(PermissionError):
        Door.open("wrong", [])
def test_broken(): assert False
"""
CONFTEST = """
from pathlib import Path
from tests.guards import table
table.FOLDER = Path(__file__).parent
pytest_plugins = ["tests.guards.plugin"]
"""


@pytest.mark.parametrize("name", sorted(path.stem for path in FOLDER.glob("*.toml")))
def test_each_listed_guard_is_in_the_source_and_has_its_test(name: str):
    outdated = []
    for guard in read_guards(name):
        try:
            compile_without(guard, (ROOT / guard.file).read_text(), guard.file)
        except Outdated as error:
            outdated.append(f"{guard.place}: {guard.code}: {error}")
        file, *_, function = guard.test.partition("[")[0].split("::")
        if f"def {function}(" not in (ROOT / file).read_text():
            outdated.append(f"there is no {guard.test}")
    assert not outdated


def test_only_a_test_that_fails_without_its_guard_and_passes_with_it_counts(tmp_path: Path):
    entries = [
        ('code = "if key"', "test_refusal"),
        ('code = "raise PermissionError"\ninstead = "return"', "test_refusal"),
        ('code = "log.append"', "test_refusal"),
        ('code = "if key"', "test_broken"),
        ('code = "key"', "test_refusal"),
    ]
    text = "".join(
        f'[[guard]]\nplace = "door.py:Door.open"\n{code}\ntest = "test_door.py::{test}"\n' for code, test in entries
    )
    for name, content in {"door.py": SOURCE, "test_door.py": TESTS, "conftest.py": CONFTEST, "a.toml": text}.items():
        (tmp_path / name).write_text(content)
    environ = os.environ | {"PYTHONPATH": PYTHONPATH, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-q", "--remove-guards"]
    ended = subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, check=False)
    faults = [line.partition(": ")[2] for line in ended.stdout.splitlines() if line.startswith("    test_door.py")]
    assert faults == [
        "the test passes without the guard",
        "the test fails with the guard too",
        "the function has the code 3 times",
    ]
    assert "2 of 5 removed guards were noticed" in ended.stdout
    assert ended.returncode == 1
    assert (tmp_path / "door.py").read_text() == SOURCE
