"""How ``invite --ssh`` decides what a machine lacks."""

from __future__ import annotations

import subprocess
import tomllib
from pathlib import Path

import pytest

from node import VERSION
from node.base.system.wheel import Wheel
from node.cli.commands.machine.invite_ssh import SCRIPT, choose_installation

WHEEL = Wheel("hivemesh.whl", b"", "this build")


@pytest.mark.parametrize(
    ("found", "how"),
    [
        ({}, "install"),
        ({"version": f"hivemesh {VERSION}"}, ""),
        ({"version": f"hivemesh {VERSION}", "build": "this build"}, ""),
        ({"version": f"hivemesh {VERSION}", "build": "another build"}, "install"),
        ({"version": "hivemesh 0.0.9", "build": "another build"}, "install"),
        ({"version": "hivemesh 0.0.9"}, "update"),
        ({"version": "hivemesh 99.0", "build": "another build"}, ""),
    ],
)
def test_only_a_missing_or_older_version_is_installed(found: dict[str, str], how: str) -> None:
    assert choose_installation(found, WHEEL) == how


def test_the_script_looks_for_the_python_that_the_package_requires() -> None:
    project = tomllib.loads((Path(__file__).parents[6] / "pyproject.toml").read_text())["project"]
    assert project["requires-python"] == ">=3.11"
    script = SCRIPT.read_text()
    assert "sys.version_info < (3, 11)" in script
    assert "--python '>=3.11'" in script


@pytest.mark.parametrize(
    ("pip", "uv", "tried", "works"),
    [(0, 0, "pip", True), (1, 0, "pip uv", True), (1, 1, "pip uv", False), (1, None, "pip", False)],
)
def test_uv_is_tried_if_pip_fails(pip: int, uv: int | None, tried: str, works: bool) -> None:
    programs = f'python() {{ [ "$3" = --version ] && return; echo pip; return {pip}; }}\n'
    programs += "" if uv is None else f"uv() {{ echo uv; return {uv}; }}\n"
    script = f"{programs}{SCRIPT.read_text()}\nPATH=/nonexistent; install_wheel python hivemesh.whl 2>&1"
    ran = subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=False)
    assert (ran.stdout.split(), ran.returncode == 0) == (tried.split(), works)
