"""Asks git what has changed."""

from __future__ import annotations

import subprocess
from pathlib import Path

RECENT_S = 3 * 3600
"""Without a known commit to compare with, the commits of this time before the newest one count as the change."""


def _git(top: Path, *words: str) -> str:
    """Return git's output; empty if it fails, as in an exported tree."""
    done = subprocess.run(["git", *words], cwd=top, capture_output=True, text=True, check=False)
    return done.stdout.strip() if done.returncode == 0 else ""


def find_commit(top: Path, name: str) -> str:
    """Return the id of a commit; empty if the repository lacks it."""
    return _git(top, "rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{commit}}")


def recent_base(top: Path) -> str:
    """Return the commit before the recent ones. A shallow clone may have only HEAD."""
    newest_s = int(_git(top, "log", "-1", "--format=%ct") or 0)
    return _git(top, "rev-list", "-1", f"--min-age={newest_s - RECENT_S}", "HEAD") or find_commit(top, "HEAD")


def changed_paths(top: Path, base: str) -> list[str]:
    """List the paths in which the work tree differs from a commit, and the untracked ones."""
    tracked = _git(top, "diff", "--name-only", "--no-renames", "-z", base, "--")
    untracked = _git(top, "ls-files", "--others", "--exclude-standard", "-z")
    return [path for path in f"{tracked}\0{untracked}".split("\0") if path]
