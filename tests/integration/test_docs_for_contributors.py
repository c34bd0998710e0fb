"""The modules and checkers on the pages for contributors accept their commands. None runs further than that."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PAGES = (".github/CONTRIBUTING.md", "docs/internals/testing.md")
ONLY_PARSE = """
import argparse, contextlib, runpy, shlex, sys
class Parsed(BaseException): pass
def stop(*args, parse=argparse.ArgumentParser.parse_args):
    parse(*args)
    raise Parsed
argparse.ArgumentParser.parse_args = stop
module, *lines = sys.argv[1:]
for line in lines:
    sys.argv[1:] = shlex.split(line)
    with contextlib.suppress(Parsed):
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


def test_the_long_runs_can_be_collected():
    """No other run of CI loads their files."""
    # No test runs, so every snapshot counts as unused.
    collected = run_python("-m", "pytest", "--soak", "tests/soak", "--collect-only", "--snapshot-warn-unused")
    assert re.search(r"test_\w+\.py", collected)


@pytest.mark.parametrize("module", sorted({command.split()[2] for command in commands_of("python -m tests")}))
def test_a_module_accepts_its_options(module: str):
    commands = [shlex.split(command) for command in commands_of("python -m tests")]
    options = [words[3:] for words in commands if words[2] == module]
    spec = find_spec(module)
    assert spec is not None
    if spec.submodule_search_locations:
        spec = find_spec(f"{module}.__main__")
    assert spec is not None
    assert spec.origin is not None
    source = Path(spec.origin).read_text()
    if "parse_args(" in source:
        run_python("-c", ONLY_PARSE, module, *map(shlex.join, options))
    else:
        assert not [word for words in options for word in words if word.startswith("-")]
        assert '__name__ == "__main__"' in source
        run_python("-c", f"import {spec.name}")


@pytest.mark.parametrize("command", commands_of("ruff ", "mypy", "lint-imports", ".ci/run -"))
def test_ci_runs_the_checker_or_knows_the_option(command: str):
    script = (ROOT / ".ci/run").read_text()
    if command.startswith(".ci/run"):
        assert f".ci/run {command.split()[1]} " in script
    else:
        assert f"  .venv/bin/{command}" in script
