"""The command lines with which ``hivemesh`` starts itself."""

from __future__ import annotations

import subprocess

import pytest

from node import VERSION
from node.base.system.program import command_line, installed_command


@pytest.mark.parametrize("command", [command_line, installed_command])
def test_the_command_starts_this_version_from_anywhere(tmp_path, command):
    done = subprocess.run(
        [*command(), "--version"], cwd=tmp_path, env={}, capture_output=True, text=True, timeout=30, check=True
    )
    assert done.stdout == f"hivemesh {VERSION}\n"
