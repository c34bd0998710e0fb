"""Real git repositories of a user with a home folder of their own, for the tests of checkouts."""

from __future__ import annotations

import os
import subprocess
from dataclasses import astuple, dataclass
from pathlib import Path

from node.base.projects.work_tree import WorkTree
from node.terminals.checkouts.private_repository import CheckoutGit
from node.terminals.checkouts.status import read_state

CLEAN = ("main", None, None, 0, 0, 0)


@dataclass(frozen=True)
class User:
    """A user whose home is a folder of the test."""

    home: Path

    @property
    def environ(self) -> dict[str, str]:
        """Their environment."""
        names = {
            f"GIT_{who}_{what}": "ana@example.invalid" for who in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")
        }
        return {"PATH": os.environ["PATH"], "HOME": str(self.home), **names}

    @property
    def canary(self) -> Path:
        """The file that a program named by a repository makes."""
        return self.home / "canary"

    def git(self, folder: Path, *words: str, check: bool = True) -> str:
        """Run git as the user."""
        command = ["git", "-c", "protocol.file.allow=always", *words]
        return subprocess.run(
            command, cwd=folder, env=self.environ, capture_output=True, text=True, errors="replace", check=check
        ).stdout.strip()

    def repository(self, name: str = "shop", *options: str, files: dict[str, str] | None = None) -> Path:
        """Make a repository with one commit."""
        folder = self.home / name
        folder.mkdir()
        self.git(folder, "init", "-q", "-b", "main", *options)
        self.commit(folder, {"a.txt": "one\n", "src/b.txt": "two\n"} | (files or {}))
        return folder

    def commit(self, folder: Path, files: dict[str, str]) -> str:
        """Write files and commit them; returns the commit."""
        write(folder, files)
        self.git(folder, "add", "-A")
        self.git(folder, "commit", "-q", "-m", "more")
        return self.git(folder, "rev-parse", "HEAD")

    def hostile_config(self) -> str:
        """Return settings that make the canary wherever git runs one of their programs."""
        program, hooks = self.home / "program", self.home / "hooks"
        program.write_text(f"#!/bin/sh\n: >'{self.canary}'\ncase $1 in filter) cat ;; *) exit 1 ;; esac\n")
        program.chmod(0o755)
        hooks.mkdir(exist_ok=True)
        for name in ("post-checkout", "post-index-change", "reference-transaction"):
            (hooks / name).unlink(missing_ok=True)
            (hooks / name).symlink_to(program)
        return (
            f'[core]\nfsmonitor = {program}\nhooksPath = {hooks}\npager = {program}\n[filter "x"]\n'
            f"clean = {program} filter\nsmudge = {program} filter\n"
        )

    def make_hostile(self, git_dir: Path) -> None:
        """Add those settings to a repository."""
        with (git_dir / "config").open("a") as file:
            file.write(self.hostile_config())

    async def state(self, tree: Path | WorkTree) -> tuple[object, ...]:
        """Read a checkout as the node does: branch, ahead, behind, changed, untracked, conflicts."""
        git = CheckoutGit(self.home / "private", self.environ, 60)
        return astuple(await read_state(git, tree if isinstance(tree, WorkTree) else WorkTree(str(tree)), 0))[:6]


def write(folder: Path, files: dict[str, str]) -> None:
    """Write files, and the folders that they need."""
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(text.encode())
