"""The real shells with a project's programs before those of the user's start file."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from node.terminals.host.command import shell_with_path
from tests.support.fakes.trees import write

START = 'export PATH="/usr/bin:$PATH"; alias greet="echo own-alias"\n'


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_the_projects_programs_come_first_and_the_start_file_is_read(tmp_path: Path, shell: str):
    if not (program := shutil.which(shell)):
        pytest.skip(f"{shell} is not installed")
    write(tmp_path, dict.fromkeys((".bashrc", ".zshrc", ".config/fish/config.fish"), START))
    write(tmp_path, {"my bin/tac": "#!/bin/sh\necho of-the-project\n"})
    (tmp_path / "my bin/tac").chmod(0o755)
    # Without this folder, fish starts to read all manual pages in the background.
    (tmp_path / ".local/share/fish/generated_completions").mkdir(parents=True)
    done = subprocess.run(
        shell_with_path(program, [str(tmp_path / "my bin")], tmp_path / "scratch"),
        input="tac /dev/null; greet\n",
        env={"HOME": str(tmp_path), "PATH": "/usr/bin:/bin", "TERM": "dumb"},
        capture_output=True,
        text=True,
        start_new_session=True,
        timeout=60,
        check=False,
    )
    assert ("of-the-project" in done.stdout, "own-alias" in done.stdout) == (True, True), done.stderr
