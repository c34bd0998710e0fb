"""A git that is newer than the system's. ``.ci/run`` installs conda-forge's beside PATH."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest


def use_newest_git(monkeypatch: pytest.MonkeyPatch) -> None:
    """Put it first on this test's PATH, or skip the test."""
    program = shutil.which(os.environ.get("HIVEMESH_NEWEST_GIT", "git"))
    version = subprocess.run([program, "version"], capture_output=True, text=True, check=True).stdout if program else ""
    if not program or [int(number) for number in re.findall(r"\d+", version)[:2]] < [2, 48]:
        pytest.skip("HIVEMESH_NEWEST_GIT names no Git 2.48 or newer")
    monkeypatch.setenv("PATH", f"{Path(program).parent}:{os.environ['PATH']}")
