"""Rebases a job's branch onto a base branch that has moved, as objects only. Equal files give equal commits."""

from __future__ import annotations

from pathlib import Path

from node.base.git.repository import Repository, find_repository
from node.base.git.snapshot import take_snapshot
from node.jobs.branch.branch import JobBranch
from node.jobs.branch.inspection import listed
from node.jobs.branch.target import Target, find_target
from node.jobs.state.update import Update
from node.tasks.apply.objects import Entry, Objects, Signature, conflict_paths, open_scratch
from node.tasks.requester.files.clone_answer import load_answer
from node.tasks.requester.received_objects import copy_missing


async def rebase(job_branch: JobBranch, line: str) -> Update | None:
    """Rebase the part of a job's branch that was not accepted; None if that leaves nothing new to check.

    Raises:
        Refused: The base branch is gone, or git is in the middle of something on it.
        GitFailed, OSError: The repository cannot be read or written.
    """
    git, base = job_branch.context.own_git, job_branch.base
    if base.branch and not await job_branch.moved():
        return None
    repository = await find_repository(git, Path(base.top))
    if repository is None:
        return None
    target = await find_target(git, repository, base, "")
    if target.tip in ("", base.head):
        return None
    async with job_branch.open_objects() as objects:
        order = await job_branch.commits(objects, line)
        order = order[order.index(await job_branch.last_accepted(order, target.tip)) :]
        if len(order) == 1:
            return None
        onto = await _new_base(job_branch, objects, repository, target, order)
        update = await _replay(objects, order, target.tip, onto)
    if update is not None:
        await job_branch.refs.keep(update.commit)
        # Where these steps began, so that ``accept`` can merge them as they were tested.
        head = base.head if order[0] == base.commit else ""
        await job_branch.refs.change([f"update {job_branch.refs.prefix}rebased/{line}/{order[0]}-{head} {line}"])
    return update


async def _new_base(
    job_branch: JobBranch, objects: Objects, repository: Repository, target: Target, order: tuple[str, ...]
) -> str:
    """Write the branch's commit with the files that were uncommitted at the job's start, as they are now.

    Other uncommitted files stay out: nobody has agreed to send them, and they may be half written.
    """
    base = job_branch.base
    head = base.head or await objects.empty_tree()
    files: dict[str, Entry | None] = {}
    if dirty := {one.path for one in await objects.changes(head, base.commit)}:
        old = await objects.files(order[0])
        uncommitted = dirty - {one.path for one in await objects.changes(head, target.tip)}
        if target.checkout is not None:
            present = await objects.files(await _snapshot(job_branch, target.checkout, ""))
            files = {path: present.get(path) for path in dirty}
            # An agent that resolved a conflict in these would commit the user's uncommitted work.
            uncommitted &= {one.path for one in await objects.changes(order[0], order[-1])}
        files |= {path: old.get(path) for path in uncommitted}
    tip = await _snapshot(job_branch, repository, target.tip)
    tree = await objects.with_files(tip, files)
    parents = [tip]
    if tip != target.tip:  # The snapshot has resolved submodules or a shallow history, and is dated now.
        parents = (await objects.run("rev-parse", f"{tip}^@")).decode().split()
    elif tree == (await objects.read_commit(tip)).tree:
        return tip
    signature = Signature(base.user_name, base.user_email, base.at_s)
    return await objects.write_commit(tree, parents, "Uncommitted work", signature)


async def _snapshot(job_branch: JobBranch, repository: Repository, ref: str) -> str:
    context = job_branch.context
    async with open_scratch(context) as scratch:
        declined = load_answer(context.store, repository).withheld
        snapshot = await take_snapshot(
            context.own_git, repository, scratch / "sent", yes=True, ref=ref, declined=declined
        )
        commit = snapshot.commit
        if commit not in (ref, repository.head):
            revisions = [commit, "--not", f"{commit}^@"]
            await copy_missing(context.isolated_git, context.own_git, scratch / "sent", repository.top, revisions)
    return commit


async def _replay(objects: Objects, order: tuple[str, ...], head: str, onto: str) -> Update | None:
    """Make each commit after the first of ``order`` again, without its changes to files in conflict."""
    old, *steps = [await objects.read_commit(one) for one in order]
    ours = (await objects.read_commit(onto)).tree
    merged, conflicts = await objects.merge(old.tree, ours, steps[-1].tree)
    if not conflicts and merged in (ours, steps[-1].tree):
        return None
    start, last_tree = onto, ours
    for step in steps:
        tree, paths = await objects.merge(old.tree, ours, step.tree)
        if paths:
            before = await objects.files(last_tree)
            tree = await objects.with_files(tree, {one: before.get(one) for one in (*paths, *conflict_paths(paths))})
        if tree != last_tree:
            start, last_tree = await objects.write_commit(tree, [start], step.message, step.signature), tree
    commit = start
    if conflicts:
        commit = await objects.write_commit(merged, [start], "The job's changes in conflict", steps[-1].signature)
    return Update(order[-1], head, onto, start, commit, listed(conflict_paths(conflicts)))
