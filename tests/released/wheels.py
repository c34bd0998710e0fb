"""The wheels of the released versions. Each is built from its commit when a test first needs it."""

from __future__ import annotations

import fcntl
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
CACHE = ROOT / "build" / "released"
COMMITS = {
    "0.1.0": "b149e15",
    "0.2.0": "dfb5d32",
    "0.3.0": "0b9b91ee",
    "0.4.0": "42d8782a",
    "0.5.0": "589d4d6b",
    "0.6.0": "351da7fc",
    "0.7.0": "9bab8b5c",
    "0.8.0": "f605a7eb",
    "0.9.0": "60164962",
    "0.10.0": "82ac8479",
}
RELEASED = [CACHE / commit / f"hivemesh-{version}-py3-none-any.whl" for version, commit in COMMITS.items()]
"""Where the wheels belong, oldest first. Pass one to :func:`built` before reading it."""


def built(wheel: Path) -> Path:
    """Build a release's wheel unless it is in the cache. Skips the test in a checkout without that commit."""
    if wheel not in RELEASED or wheel.exists():
        return wheel
    commit = wheel.parent.name
    wheel.parent.mkdir(parents=True, exist_ok=True)
    with (wheel.parent / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not wheel.exists():
            _build(commit, wheel)
    return wheel


def _build(commit: str, wheel: Path) -> None:
    # The tests have a home of their own, so git lacks the configuration that trusts a checkout of another user.
    git = ["git", "-c", f"safe.directory={ROOT}", "-C", str(ROOT)]
    if subprocess.run([*git, "cat-file", "-e", f"{commit}^{{commit}}"], capture_output=True, check=False).returncode:
        pytest.skip(f"this checkout lacks the history with the release {commit}: git fetch --unshallow")
    archive = subprocess.check_output([*git, "archive", commit, ":(exclude)tests"])
    with tempfile.TemporaryDirectory() as source, tempfile.TemporaryDirectory(dir=wheel.parent) as output:
        subprocess.run(["tar", "-x", "-C", source], input=archive, check=True)
        build = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", output]
        subprocess.run(build, cwd=source, check=True, capture_output=True)
        os.rename(Path(output, wheel.name), wheel)


if __name__ == "__main__":
    print(built(RELEASED[list(COMMITS).index(sys.argv[1])]))
