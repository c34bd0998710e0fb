"""Finds the ignored files of a work tree that a task does not get."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from pathlib import Path

from trio.to_thread import run_sync

from node.base.git.command import Git, GitFailed, split_paths
from node.base.git.snapshot import LISTED_BYTES_MAX, SUBMODULE_DEPTH_MAX
from node.base.git.untracked import is_script_of_secrets, looks_secret
from node.tasks.state.artifact_patterns import from_top, matcher
from node.tasks.state.differences import Files
from node.tasks.state.ignored_files import Hashes, find_ignored
from node.tasks.state.left_output import parents

_SUBMODULE = "160000 "
_SETTINGS = re.compile(
    r"(\b|_)(env|envrc|settings|conf|config|local|secrets?|lock|db|sqlite3?)(\b|_)|^\.\w+rc$", re.IGNORECASE
)
SETTINGS_FORMATS = (".cfg", ".ini", ".toml", ".yml", ".yaml", ".json", ".properties", ".mk", ".tfvars")


async def list_ignored(git: Git, own_git: Git, top: Path, depth: int = 0) -> list[str]:
    """List the ignored files and folders of a repository and its submodules, without entering such a folder.

    Args:
        git: Works in that repository.
        own_git: Works in its submodules.
        top: Its top.
        depth: Number of repositories around it.

    Raises:
        GitFailed, Refused: Git cannot list them.
    """
    ignored = await list_files(git, top, "--others", "--exclude-standard", "--ignored", "--directory")
    if depth == SUBMODULE_DEPTH_MAX or not _has(top, ".gitmodules"):
        return ignored
    for entry in await list_files(git, top, "--stage"):
        path = entry.partition("\t")[2]
        if entry.startswith(_SUBMODULE) and _has(top / path, ".git"):
            with suppress(GitFailed):  # A snapshot leaves out a broken submodule too, and says so.
                ignored += [f"{path}/{inner}" for inner in await list_ignored(own_git, own_git, top / path, depth + 1)]
    return ignored


def _has(folder: Path, name: str) -> bool:
    return not os.path.islink(folder) and os.path.lexists(folder / name)


async def list_files(git: Git, top: Path, *options: str) -> list[str]:
    """Return the entries that ``git ls-files`` prints with some options."""
    listed = await git.run(["ls-files", "-z", *options], cwd=top, stdout_bytes_max=LISTED_BYTES_MAX)
    return split_paths(listed)


async def find_unsent(top: Path, listed: Collection[str], hashes: Hashes, sent: Collection[str]) -> Files:
    """Describe the listed files that may change a result, but for those at or below the paths of ``--with``."""
    if not listed or "." in sent:
        return {}
    names = set(sent)
    return await run_sync(find_ignored, top, listed, hashes, lambda path: not names.isdisjoint((path, *parents(path))))


def has_secret_name(path: str) -> bool:
    """Check whether an ignored file, or a folder above it, looks like a secret."""
    if is_script_of_secrets(os.path.basename(path)):  # Unless it is ignored, such a file is ordinary source code.
        return True
    return any(map(looks_secret, (path, *parents(path))))


def looks_like_settings(path: str) -> bool:
    """Check whether a path is named like settings, a lock file or a database."""
    return _SETTINGS.search(os.path.basename(path.removesuffix("/"))) is not None


def settings_first(path: str) -> tuple[bool, bool, int, str]:
    """Return the key that sorts paths by how likely they change a result."""
    return not looks_like_settings(path), not path.endswith(SETTINGS_FORMATS), path.removesuffix("/").count("/"), path


def artifact_test(unsent: Files, patterns: Sequence[str], start: bytes) -> Callable[[str], bool]:
    """Return a predicate for whether ``--artifact``, given in a folder, matches a file or a whole ignored folder."""
    if patterns:
        with suppress(ValueError):  # The run names an invalid pattern.
            matches = matcher(from_top(patterns, start))
            others = {file.root for path, file in unsent.items() if not matches(path.removesuffix("/"))}
            whole = {file.root for file in unsent.values()} - others
            return lambda path: path in whole or matches(path.removesuffix("/"))
    return lambda path: False
