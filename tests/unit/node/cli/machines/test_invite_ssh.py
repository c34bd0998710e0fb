"""How ``invite --ssh`` decides what a machine lacks."""

from __future__ import annotations

import tomllib
from pathlib import Path

import pytest

from node import VERSION
from node.base.system.wheel import Wheel
from node.cli.machines.invite_ssh import SCRIPT, choose_installation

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
    project = tomllib.loads((Path(__file__).parents[5] / "pyproject.toml").read_text())["project"]
    assert project["requires-python"] == ">=3.11"
    script = SCRIPT.read_text()
    assert "sys.version_info < (3, 11)" in script
    assert "--python '>=3.11'" in script
