"""A repository a person works in, and git as that person runs it."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

ENVIRON = {key: value for key, value in os.environ.items() if not key.startswith("GIT_")} | {
    "GIT_AUTHOR_NAME": "Ana",
    "GIT_AUTHOR_EMAIL": "ana@example.invalid",
    "GIT_COMMITTER_NAME": "Ana",
    "GIT_COMMITTER_EMAIL": "ana@example.invalid",
    "GIT_CONFIG_GLOBAL": os.devnull,
    "GIT_CONFIG_SYSTEM": os.devnull,
}


def git(folder: Path, *words: str, code: int = 0) -> str:
    """Run git and give what it prints, without the last line's end; it must exit with this code."""
    done = subprocess.run(["git", *words], cwd=folder, env=ENVIRON, capture_output=True, check=False)
    assert done.returncode == code, f"git {' '.join(words)}: {done.stderr.decode()}"
    return os.fsdecode(done.stdout).rstrip("\n")


def make_repository(folder: Path, files: dict[str, str]) -> Path:
    """Make a repository with one commit of these files."""
    folder.mkdir(parents=True)
    git(folder, "init", "-q", "-b", "main")
    write(folder, files)
    git(folder, "add", "-A")
    git(folder, "commit", "-q", "-m", "one")
    return folder


def write(folder: Path, files: dict[str, str]) -> None:
    """Write files below a folder."""
    for name, text in files.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
