"""Puts the work of a task, a terminal or a moved session on a new branch of the user's repository.

The work began on a snapshot, which has untracked files, hidden edits, decrypted files and the files of submodules. So
its commits are made again on a commit of the user, in a scratch repository, and only the new ones are copied.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from mesh.base.errors import Refused, Usage
from mesh.base.printable import escaped_exactly
from node.base.git.bare import make_bare, quoted
from node.base.git.command import Git, GitFailed, last_line
from node.base.git.repository import Repository
from node.tasks.apply.commits import Commits, Delivery
from node.tasks.apply.objects import Objects, open_scratch
from node.tasks.apply.plan import name_some
from node.tasks.apply.sent_secrets import SentSecrets
from node.tasks.requester.received_objects import copy_missing
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task


@dataclass(frozen=True, slots=True)
class OwnCommits:
    """Commits with only the changes that some work made.

    Attributes:
        base: The user's commit on which they are; empty for none.
        tip: The last one; ``base`` if there are none.
        held: Files whose changes they lack.
    """

    base: str
    tip: str
    held: list[str]


async def build_commits(
    context: TaskContext, repository: Repository, source: Path, since: str, end: str, tasks: Iterable[Task] = ()
) -> OwnCommits:
    """Write the commits of some work into the user's repository; no ref moves.

    Args:
        context: Shared dependencies of the task code.
        repository: The user's repository.
        source: Bare repository that has the work.
        since: The snapshot on which the work began.
        end: Its last commit.
        tasks: Those that did the work, which may have got further private files.

    Raises:
        Refused: Git cannot make the commits.
    """
    git = context.own_git
    try:
        async with open_scratch(context) as scratch:
            repo = scratch / "repo"
            make_bare(repo, sha256=repository.sha256, alternates=[source / "objects", repository.objects])
            objects = Objects(context, scratch, repo / "objects", sha256=repository.sha256)
            changed = await objects.changed_paths(since, end)
            start = await _users_commit(git, repository, source, since)
            if await objects.run("rev-list", "--max-count=1", since, f"^{end}"):
                # A moved session commits beside its snapshot, so its commits lack what it left uncommitted.
                bases = [await _users_commit(git, repository, source, end)]
                changed &= await objects.changed_paths(bases[0] or await objects.empty_tree(), end)
            else:
                # What the work builds on may have been committed since.
                bases = [start, repository.head or ""]
            secrets = SentSecrets(context, repository, objects, scratch)
            await secrets.add_trees({since: start or repository.head or ""})
            for task in tasks:
                await secrets.add_task(task)
            commits = Commits(git, objects, repository, secrets)
            tries = [
                await _build_on(commits, Delivery(since, end, base), changed)
                for base in dict.fromkeys(filter(None, bases)) or [""]
            ]
            built = min(tries, key=lambda one: len(one.held))
            if built.tip != built.base:
                new = [built.tip, "--not", *filter(None, [built.base])]
                await copy_missing(context.isolated_git, git, repo, repository.top, new)
            return built
    except GitFailed as failed:
        raise Refused(
            f"git cannot make the commits: {last_line(failed.text)}",
            reason="git",
            hint="that needs git 2.38, and the commit on which the work began",
        ) from failed


async def _users_commit(git: Git, repository: Repository, source: Path, commit: str) -> str:
    """Return a commit, or its nearest first ancestor, that is in the user's history; empty if none is."""
    own = ["--branches", "--tags", "--remotes", *filter(None, [repository.head])]
    listed = await git.run(
        ["rev-list", "--first-parent", "--parents", commit, "--not", *own, "--"],
        cwd=repository.top,
        env={"GIT_ALTERNATE_OBJECT_DIRECTORIES": os.fsdecode(quoted(source / "objects"))},
    )
    if not listed:
        return commit
    parents = listed.decode().splitlines()[-1].split()[1:]
    return parents[0] if parents else ""


async def _build_on(commits: Commits, delivery: Delivery, changed: set[str]) -> OwnCommits:
    trees = await commits.trees(delivery)
    if trees.conflicts:
        return OwnCommits(delivery.tip, delivery.tip, sorted(changed))
    return OwnCommits(delivery.tip, await commits.write(delivery, trees), sorted(changed & trees.held.keys()))


async def check_branch_name(git: Git, top: Path, name: str) -> None:
    """Raise Usage if a name is not valid for a branch."""
    try:
        is_valid = (
            name.isprintable()
            and os.fsdecode(await git.run(["check-ref-format", "--branch", name], cwd=top)) == f"{name}\n"
        )
    except GitFailed:
        is_valid = False
    if not is_valid or name == "@":
        raise Usage(f"{escaped_exactly(name[:80])} is not a valid branch name")


async def create_branch(git: Git, repository: Repository, name: str, commit: str) -> None:
    """Create a branch; an existing one is never changed.

    Raises:
        Refused: The branch exists or cannot be created.
    """
    try:
        await git.run(["update-ref", f"refs/heads/{name}", commit, len(commit) * "0"], cwd=repository.top)
    except GitFailed as failed:
        why = "a branch with that name exists" if "already exists" in failed.text else last_line(failed.text)
        raise Refused(f"the branch cannot be created: {why}", reason="branch", hint="choose another name") from None


async def own_branch(git: Git, repository: Repository, work: str, commit: str) -> str:
    """Put a commit on ``hivemesh/ID`` and return the name; later commits of the same work get ``-2`` and so on."""
    stem = f"hivemesh/{work}"
    args = ["for-each-ref", "--format=%(refname:lstrip=2) %(objectname)", f"refs/heads/{stem}*"]
    listed = await git.run(args, cwd=repository.top)
    tips = dict(os.fsdecode(line).split(" ") for line in listed.splitlines())
    names = [stem, *(f"{stem}-{number}" for number in range(2, len(tips) + 2))]
    name = next(name for name in names if tips.get(name) in (None, commit))
    if name not in tips:
        await create_branch(git, repository, name, commit)
    return name


def held_back(paths: list[str]) -> str:
    """Name the files whose changes are in no commit, and say why."""
    return (
        f"the changes of {name_some(tuple(map(os.fsencode, paths)))} are held back: they build on uncommitted work, "
        "may contain a secret from a private file, or are in a submodule or under a git filter"
    )
