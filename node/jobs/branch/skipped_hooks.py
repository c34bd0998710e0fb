"""The parts of ``git commit`` that ``job accept`` leaves out, because it runs nothing of a job's tree at home."""

from __future__ import annotations

import os

from node.base.git.command import Git
from node.base.git.repository import Repository, read_config

_HOOKS = ("pre-commit", "commit-msg", "pre-merge-commit")


async def find_skipped(git: Git, repository: Repository) -> tuple[list[str], bool]:
    """Return the user's hooks that could have refused a commit, and whether git is set to sign commits."""
    settings = await read_config(git, repository.top, r"^(core\.hookspath|commit\.gpgsign)$")
    # The last value of each is our own, which switches it off.
    paths = [value for name, value in settings if name == "core.hookspath"][:-1]
    signs = [value.lower() for name, value in settings if name == "commit.gpgsign"][:-1]
    return _hooks_in(repository, paths), bool(signs) and signs[-1] not in ("false", "no", "off", "0")


def _hooks_in(repository: Repository, paths: list[str]) -> list[str]:
    folder = repository.top / os.path.expanduser(paths[-1]) if paths else repository.objects.with_name("hooks")
    return [name for name in _HOOKS if os.access(folder / name, os.X_OK)]
