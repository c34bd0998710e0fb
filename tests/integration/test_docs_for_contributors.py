"""Each command on the pages for contributors is accepted, and finds its tests. None runs further than that."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.queue.rooms import PACKAGES

ROOT = Path(__file__).parents[2]
PAGES = (".github/CONTRIBUTING.md", "docs/internals/testing.md")
ONLY_PARSE = """
import argparse, runpy, sys
parse = argparse.ArgumentParser.parse_args
argparse.ArgumentParser.parse_args = lambda *args: (parse(*args), sys.exit(0))
module = sys.argv.pop(1)
runpy.run_module(module, run_name="__main__", alter_sys=True)
"""


def list_commands() -> list[str]:
    """List the commands in the code blocks and spans, without their variables, paths of programs and comments."""
    commands = set()
    for page in PAGES:
        text = (ROOT / page).read_text()
        blocks = re.findall(r"(?ms)^```\w*\n(.*?)^```", text)
        spans = re.findall(r"`([^`\n]+)`", text)
        for line in [*"".join(blocks).splitlines(), *spans]:
            for command in line.partition(" #")[0].split("&&"):
                bare = re.sub(r"^(\w+=\S+ )?(\.venv/bin/)?(python -m (?=pytest))?", "", command.strip())
                commands.add(bare)
    return sorted(commands)


def commands_of(*starts: str) -> list[str]:
    found = [command for command in list_commands() if command.startswith(starts)]
    assert found, starts
    return found


def run_python(*words: str) -> str:
    ran = subprocess.run([sys.executable, *words], cwd=ROOT, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout[-2000:] + ran.stderr[-2000:]
    return ran.stdout


def assert_collects(command: str) -> None:
    words = shlex.split(command)[1:]
    # Collecting would write these records anew, without any test's result.
    if "--record-durations" in words or "--snapshot-update" in words:
        assert "usage:" in run_python("-m", "pytest", *words, "--help")
        return
    # No test runs, so every snapshot counts as unused.
    collected = run_python("-m", "pytest", *words, "--collect-only", "-n0", "--snapshot-warn-unused")
    assert re.search(r"test_\w+\.py", collected)


@pytest.mark.parametrize("command", commands_of("pytest "))
def test_pytest_collects_tests(command: str):
    assert_collects(command)


@pytest.mark.parametrize("room", sorted({*PACKAGES, "docs"}))
def test_a_room_that_is_named_like_a_folder_has_its_tests(room: str):
    (command,) = [command for command in commands_of("pytest ") if "--room" in command]
    assert_collects(command.replace("jobs", room))


@pytest.mark.parametrize("command", commands_of("python -m tests"))
def test_a_module_accepts_its_options(command: str):
    module, *words = shlex.split(command)[2:]
    spec = find_spec(module)
    assert spec is not None
    if spec.submodule_search_locations:
        spec = find_spec(f"{module}.__main__")
    assert spec is not None
    assert spec.origin is not None
    source = Path(spec.origin).read_text()
    if "parse_args(" in source:
        run_python("-c", ONLY_PARSE, module, *words)
    else:
        assert not [word for word in words if word.startswith("-")]
        assert '__name__ == "__main__"' in source
        run_python("-c", f"import {spec.name}")


@pytest.mark.parametrize("command", commands_of("ruff ", "mypy", "lint-imports", ".ci/run -"))
def test_ci_runs_the_checker_or_knows_the_option(command: str):
    script = (ROOT / ".ci/run").read_text()
    if command.startswith(".ci/run"):
        assert f".ci/run {command.split()[1]} " in script
    else:
        assert f"  .venv/bin/{command}" in script
