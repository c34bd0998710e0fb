"""The hooks and the signature that a job's own git leaves out, because it runs nothing of a repository at home."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from node.base.git.command import Git
from node.base.git.repository import Repository, read_config

_HOOKS = ("pre-commit", "commit-msg", "pre-merge-commit")


async def find_skipped(git: Git, repository: Repository) -> tuple[list[str], bool]:
    """Return the user's hooks that could have refused a commit, and whether git is set to sign commits."""
    # The last value is our own, which switches it off.
    signs = [value.lower() for _, value in await read_config(git, repository.top, r"^commit\.gpgsign$")][:-1]
    return await find_hooks(git, repository.top, _HOOKS), bool(signs) and signs[-1] not in ("false", "no", "off", "0")


async def find_hooks(git: Git, top: Path, names: Iterable[str]) -> list[str]:
    """Return those of some hooks that the user's own git would run in a work tree."""
    values = await git.run(["config", "-z", "--type=path", "--get-all", "core.hooksPath"], cwd=top)
    *paths, _our_own = values.removesuffix(b"\0").split(b"\0")
    if not paths:
        paths = [(await git.run(["rev-parse", "--git-common-dir"], cwd=top)).removesuffix(b"\n") + b"/hooks"]
    return [name for name in names if os.access(top / os.fsdecode(paths[-1]) / name, os.X_OK)]
