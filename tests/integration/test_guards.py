"""The lists of guards fit the source, and their removal tells a good test from a bad one."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.fakes.commands import PYTHONPATH, ROOT
from tests.support.guards.mutation import Outdated, begin_of, compile_without
from tests.support.guards.table import FOLDER, read_list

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
from house.door import Door
def test_refusal():
    with pytest.raises(PermissionError):
        Door.open("wrong", [])
def test_broken(): assert False
"""
USUAL_SOURCE = """
import os
class Refused(Exception): pass
class Locked(Refused): pass
_READ = os.O_RDONLY | os.O_NOFOLLOW
def _locked() -> Locked: return Locked()
def redact(text): return text.replace("secret", "*")
class Door:
    def open(self, key):
        if not key:
            raise Locked
        if key == "bent":  # untested
            raise Refused
        if (found := key.strip()) != "right":
            raise _locked()
        if len(found) > 5:
            raise ValueError
def show(lines, title):
    print(redact(title))  # untested
    return list(map(redact, lines)), redact(lines[0])
def read(path):
    os.stat(path, follow_symlinks=False)  # untested
    os.close(os.open(path, _READ))
def make(path):
    os.close(os.open(path + "1", os.O_CREAT | os.O_EXCL))  # untested
    return os.stat(path, follow_symlinks=False)
"""
USUAL_TESTS = """
import os, stat, pytest
from house.door import *
@pytest.mark.parametrize("key", ["", "bent", "left"])
def test_refusal(key):
    with pytest.raises(Refused):
        Door().open(key)
def test_redaction():
    assert show(["a secret"], "a secret") == (["a *"], "a *")
def test_link(tmp_path):
    link = tmp_path / "link"
    link.symlink_to(tmp_path)
    assert stat.S_ISLNK(make(str(link)).st_mode)
    with pytest.raises(OSError):
        read(link)
def test_broken():
    Door().open("bent")
"""
CONFTEST = """
from pathlib import Path
from tests.support.guards import table
table.FOLDER = Path(__file__).parent
table.PACKAGES = ("house",)
pytest_plugins = ["tests.support.guards.plugin"]
"""


def remove_guards(folder: Path, source: str, tests: str, listed: str) -> subprocess.CompletedProcess[str]:
    (folder / "house").mkdir()
    files = {"house/door.py": source, "test_door.py": tests, "conftest.py": CONFTEST, "a.toml": listed}
    for name, content in files.items():
        (folder / name).write_text(content)
    environ = os.environ | {"PYTHONPATH": PYTHONPATH, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-q", "--remove-guards"]
    return subprocess.run(command, cwd=folder, env=environ, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("name", sorted(path.stem for path in FOLDER.glob("*.toml")))
def test_each_listed_guard_is_in_the_source_and_has_its_test(name: str):
    outdated = []
    for guard in read_list(FOLDER / f"{name}.toml"):
        source = (ROOT / guard.file).read_text()
        try:
            if guard.spare:
                begin_of(guard, source)
                continue
            compile_without(guard, source, guard.file)
        except Outdated as error:
            outdated.append(f"{guard.place}: {guard.code}: {error}")
            continue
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
        f'[[guard]]\nplace = "house/door.py:Door.open"\n{code}\ntest = "test_door.py::{test}"\n'
        for code, test in entries
    )
    ended = remove_guards(tmp_path, SOURCE, TESTS, text)
    faults = [line.partition(": ")[2] for line in ended.stdout.splitlines() if line.startswith("    test_door.py")]
    assert faults == [
        "the test passes without the guard",
        "the test fails with the guard too",
        "the function has the code 3 times",
    ]
    assert "2 of 5 removed guards were noticed" in ended.stdout
    assert ended.returncode == 1
    assert (tmp_path / "house/door.py").read_text() == SOURCE


def test_the_usual_guards_are_found_in_the_source_and_each_needs_a_test(tmp_path: Path):
    spare = """[[guard]]
place = "house/door.py:Door.open"
code = "if not key"
spare = "The next line refuses it too."
"""
    ended = remove_guards(tmp_path, USUAL_SOURCE, USUAL_TESTS, spare)
    reported = [line.partition(": ")[2] for line in ended.stdout.splitlines() if line.startswith("house/door.py:")]
    assert reported == [line.strip() for line in USUAL_SOURCE.splitlines() if line.endswith("# untested")]
    assert "5 of 9 removed guards were noticed" in ended.stdout
