"""The command line that starts opencode 1 or 2 in a terminal."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from node.base.agents.opencode.terminal import PART
from node.base.agents.parts.terminal import Start


@pytest.mark.parametrize(("version", "options"), [("1.2.3", []), ("2.0.1", ["--standalone"])])
def test_only_version_2_is_kept_from_its_shared_server(tmp_path: Path, version: str, options: list[str]):
    program = tmp_path / "opencode"
    program.write_text(f'#!/bin/sh\n[ "$1" != --version ] || exec echo {version}\necho $OPENCODE_CONFIG_CONTENT "$@"\n')
    program.chmod(0o755)
    words = [*PART.prefix("", ()), str(program), *PART.arguments(Start(prompt="--first"))]
    assert subprocess.check_output(words, env={}, text=True).split() == [*options, "--prompt=--first"]
