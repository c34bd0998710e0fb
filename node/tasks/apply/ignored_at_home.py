"""Finds the user's ignored files that git would replace, without a word, when it merges or picks a result."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from unicodedata import normalize

from trio.to_thread import run_sync

from mesh.base.errors import Refused
from node.base.git.command import Git
from node.base.git.repository import Repository
from node.tasks.apply.plan import name_some
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import folders_of
from node.tasks.state.set_aside import keep_only_copies
from node.undo.loss import Loss

_BATCH = 100


async def find_endangered(git: Git, repository: Repository, commit: str) -> tuple[bytes, ...]:
    """List the paths of a commit, or of one before it that HEAD lacks, at or below which the user has ignored files."""
    top = repository.top
    commits = await git.run(["rev-list", commit, "--not", *filter(None, [repository.head]), "--"], cwd=top)
    args = ["diff-tree", "--stdin", "-r", "-m", "--root", "-z", "--name-only", "--no-commit-id", "--diff-filter=d"]
    written = set((await git.run(args, cwd=top, feed=commits)).split(b"\0"))
    written.difference_update((await git.run(["ls-files", "-z"], cwd=top)).split(b"\0"))
    return await ignored_among(git, repository, written)


async def ignored_among(git: Git, repository: Repository, paths: Iterable[bytes]) -> tuple[bytes, ...]:
    """List those of some paths at or below which the user has ignored files."""
    top = repository.top
    taken = await run_sync(_taken_places, top, list(map(os.fsdecode, paths)))
    found: set[bytes] = set()
    for at in range(0, len(taken), _BATCH):
        # The disk may ignore the case of names.
        specs = [f":(literal,icase){path}" for path in taken[at : at + _BATCH]]
        found.update((await git.run(["ls-files", "-zoi", "--exclude-standard", "--", *specs], cwd=top)).split(b"\0"))
    ignored = {normalize("NFC", os.fsdecode(path)).lower() for path in found}
    ignored |= folders_of(ignored)
    return tuple(sorted({os.fsencode(path) for path in taken if normalize("NFC", path).lower() in ignored}))


def _taken_places(top: Path, paths: Sequence[str]) -> list[str]:
    """List the paths that exist, and the files and links in the place of their folders."""
    above = [path for path in folders_of(paths) if os.path.islink(top / path) or os.path.isfile(top / path)]
    return above + [path for path in paths if os.path.lexists(top / path)]


async def move_away_hint(git: Git, repository: Repository, commit: str) -> str:
    """Return the hint that must take the place of any git command for a commit; empty if none is needed."""
    files = await find_endangered(git, repository, commit)
    return move_away(files) if files else ""


def move_away(files: tuple[bytes, ...]) -> str:
    """Return the hint about ignored files that are in the way of a change."""
    return f"first: move your ignored {name_some(files)} away, which git would replace; then repeat this command"


async def save_endangered(context: TaskContext, repository: Repository, commit: str) -> str:
    """Save those files before a commit goes on a branch, and return the warning; empty if there are none."""
    files = await find_endangered(context.own_git, repository, commit)
    if not files:
        return ""
    loss = Loss([f"{repository.top}/{os.fsdecode(path)}" for path in files], ignored=())
    try:
        copy = await keep_only_copies(context.undo_dir, loss, "a branch that would replace ignored files")
    except Refused:  # The branch itself replaces nothing.
        copy = None
    saved = f"; saved for 14 days: hivemesh undo {copy.id}" if copy else "; it could not be saved"
    return f"a merge of this branch replaces your ignored {name_some(files)}, so move that away first{saved}"
