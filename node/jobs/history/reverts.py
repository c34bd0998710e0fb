"""Finds out from a repository's history if a merged step was taken back."""

from __future__ import annotations

import os
import re
from collections.abc import Awaitable, Callable
from pathlib import Path

from node.base.git.command import Git, GitFailed

REVERTS_MAX = 20
"""Latest reverts since a step that are examined."""
PATHS_MAX = 200
"""Files of a step that are compared; a step with more is found only by the message of ``git revert``."""
SEARCHED_MAX = 500
"""Latest commits of a branch among which the copy of a step's commit is looked for."""
_IDENTITY = "--format=%H %at %ae %B"
_REVERTS = re.compile(rb"^This reverts commit ([0-9a-f]{40,64})\b", re.MULTILINE)


async def is_reverted(git: Git, folder: Path, commit: str, until_ms: int) -> bool:
    """Tell if the checked-out branch had a step's commit at a time, and had undone it by ``git revert`` or by hand.

    Raises:
        GitFailed, Refused, OSError: The repository or the commit cannot be read.
    """

    async def run(*args: str) -> bytes:
        return await git.run(
            list(args), cwd=folder, env={"GIT_LITERAL_PATHSPECS": "1"}, config={"log.showSignature": "false"}
        )

    async def has(revision: str) -> bool:
        try:
            await run("merge-base", "--is-ancestor", commit, revision)
        except GitFailed:
            return False
        return True

    async def changed(new: str, *paths: str) -> list[str]:
        return os.fsdecode(
            await run("diff-tree", "-r", "-z", "--name-only", "--no-renames", f"{commit}^", new, "--", *paths)
        ).split("\0")[:-1]

    tip = (
        (await run("rev-list", "-1", "--first-parent", f"--min-age={until_ms // 1000}", "HEAD", "--")).decode().strip()
    )
    if tip and not await has(tip):
        commit = await _find_copy(run, commit, tip)
    if not tip or not commit:
        return False
    if 0 < len(paths := await changed(commit)) <= PATHS_MAX and not await changed(tip, *paths):
        return True
    messages = await run(
        "rev-list", f"-{REVERTS_MAX}", "--format=%B", "--grep=^This reverts commit", f"{commit}..{tip}", "--"
    )
    for undone in map(bytes.decode, _REVERTS.findall(messages)):
        if await has(undone) and not await has(f"{undone}^"):  # The commit itself, or the merge that brought it.
            return True
    return False


async def _find_copy(run: Callable[..., Awaitable[bytes]], commit: str, tip: str) -> str:
    """Find a commit by its author, time and message: ``accept`` makes the steps anew if the job began on uncommitted
    work.
    """
    wanted = (await run("log", "-1", "-z", _IDENTITY, commit, "--")).rstrip(b"\0").partition(b" ")[2]
    entries = (await run("log", f"-{SEARCHED_MAX}", "-z", _IDENTITY, tip, f"^{commit}", "--")).split(b"\0")
    return next(
        (id_.decode() for id_, _, identity in (entry.partition(b" ") for entry in entries) if identity == wanted), ""
    )
