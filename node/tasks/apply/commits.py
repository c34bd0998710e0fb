"""The one way into the user's history: the commits of a job, task or session, without what was only sent along.

The work's own commits are taken if the target has their start. Otherwise that start holds uncommitted files, or a
history that was rewritten since, and each step is made again on top of the branch. A change that cannot be told apart
from uncommitted work, that only the user's git can store, or that has something of a private file, is *held back*: it
goes into the work tree only.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Collection
from dataclasses import dataclass, replace
from pathlib import Path

from mesh.base.errors import Refused
from node.base.git.command import Git, GitFailed, split_paths
from node.base.git.repository import Repository
from node.tasks.apply.objects import GITLINK, Entry, Objects, Signature, conflict_paths, index_info
from node.tasks.apply.sent_secrets import Leaks, SentSecrets

ROUNDS_MAX = 4
"""Times that further files are held back; if conflicts remain, they are reported."""
HELD_MESSAGE = "Message omitted: it may contain a secret from a private file"


@dataclass(frozen=True, slots=True)
class Delivery:
    """The part of some work that the target does not have yet.

    Attributes:
        since: The commit of the work up to which the target has it; at first the snapshot.
        end: The work's last commit.
        tip: The commit that the steps go on top of; empty for none.
        staged: The tree of the index of the branch's work tree; empty if it is not checked out.
    """

    since: str
    end: str
    tip: str
    staged: str = ""


@dataclass(frozen=True, slots=True)
class Trees:
    """The trees of a branch and of its index after a delivery.

    Attributes:
        held: Files whose changes are held back, with their versions at ``Delivery.since``.
        transient: The same for files that only steps in between change, so that no diff of the work shows them.
        conflicts: Files that cannot be merged although others are held back; the trees are then of no use.
        leaks: What the work's own commits have of private files, or None. With any, they are never taken as they are.
    """

    before: str
    after: str
    staged: str
    held: dict[str, Entry | None]
    transient: dict[str, Entry | None]
    conflicts: tuple[str, ...] = ()
    leaks: Leaks | None = None


class Commits:
    """Works out the commits of a delivery; no ref moves.

    Args:
        git: Runs git with the user's own configuration.
        objects: The repository's objects.
        repository: The user's repository.
        secrets: The private files that the work had.
    """

    def __init__(self, git: Git, objects: Objects, repository: Repository, secrets: SentSecrets) -> None:
        self._secrets = secrets
        self._git = git
        self._objects = objects
        self._repository = repository

    async def trees(self, delivery: Delivery) -> Trees:
        """Merge a delivery with its branch and index, and hold back what they conflict with or must not have."""
        leaks = await self._secrets.search(delivery.since, delivery.end, delivery.tip)
        if not (leaks.paths or leaks.messages):
            return await self._merge(delivery, set())
        # The commits that are made again decide, since their merge takes a hidden edit out of a changed file.
        private: set[str] = set()
        while True:
            trees = replace(await self._merge(delivery, private), leaks=leaks)
            found = await self._secrets.search(delivery.tip, await self._replay(delivery, trees), delivery.tip)
            if found.paths <= private:
                return trees
            private |= found.paths

    async def _merge(self, delivery: Delivery, private: set[str]) -> Trees:
        objects = self._objects
        start, end = [(await objects.read_commit(commit)).tree for commit in (delivery.since, delivery.end)]
        before = (await objects.read_commit(delivery.tip)).tree if delivery.tip else await objects.empty_tree()
        log = await objects.run(
            "log", "-m", "--format=", "--name-only", "--no-renames", "-z", delivery.end, f"^{delivery.since}"
        )
        changed = await objects.changed_paths(start, end)
        touched = changed.union(os.fsdecode(log).split("\0")) - {""}
        originals = await objects.files(start)
        held = private | await self.not_storable(touched, before)
        if attributes := {path for path in changed if os.path.basename(path) == ".gitattributes"}:
            # Committed without the files that it concerns, a changed filter would let git store them in clear text.
            feed = os.fsencode("".join(f"{path}\0" for path in touched.union(originals)))
            if await objects.filters(start, feed) != await objects.filters(end, feed):
                held |= attributes | await self.not_storable(touched, end)
        for _ in range(ROUNDS_MAX):
            versions = {path: originals.get(path) for path in sorted(held)}
            after, conflicts = await objects.merge(
                start, before, await objects.with_files(end, versions) if held else end
            )
            staged = after
            if delivery.staged and not conflicts:
                staged, conflicts = await objects.merge(before, delivery.staged, after)
            found = set(conflict_paths(conflicts))
            # Of a renamed file, both names are held back or neither.
            for pair in (
                (*await objects.renames(start, end), *await objects.renames(start, before)) if found or held else ()
            ):
                found.update(() if (found | held).isdisjoint(pair) else pair)
            if (found & touched) <= held:
                break
            held |= found & touched
        transient = {path: originals.get(path) for path in touched - changed}
        return Trees(before, after, staged, versions, transient, tuple(conflict_paths(conflicts)))

    async def write(self, delivery: Delivery, trees: Trees) -> str:
        """Write the commits, and return the last one; the branch's own if it has all changes."""
        if trees.after == trees.before:
            return delivery.tip
        if delivery.since == delivery.tip and not (trees.held or trees.transient or trees.leaks):
            return delivery.end
        return await self._replay(delivery, trees)

    async def write_merge(self, delivery: Delivery, trees: Trees, message: str, signature: Signature) -> str:
        """Do as :meth:`write`, and merge the commits into the branch."""
        if trees.after == trees.before:
            return delivery.tip
        is_whole = not (trees.held or trees.leaks)
        if is_whole and await is_ancestor(self._git, self._repository.top, delivery.since, delivery.tip):
            side = delivery.end
        else:
            side = await self._replay(delivery, trees)
        return await self._objects.write_commit(trees.after, [delivery.tip, side], message, signature)

    async def as_written(self, steps: Delivery, tip: str) -> str:
        """Return steps on the commit on which they were written, for a merge into ``tip``; empty if that has not this
        commit, or they cannot be told from uncommitted work.
        """
        top = self._repository.top
        if await is_ancestor(self._git, top, steps.since, tip):
            steps = Delivery(steps.since, steps.end, steps.since)
        elif not steps.tip or not await is_ancestor(self._git, top, steps.tip, tip):
            return ""
        trees = await self.trees(steps)
        if trees.held or trees.conflicts or trees.leaks:
            return ""
        return steps.end if steps.since == steps.tip else await self._replay(steps, trees)

    async def _replay(self, delivery: Delivery, trees: Trees) -> str:
        held_messages = trees.leaks.messages if trees.leaks else ()
        return await replay(self._objects, delivery, trees.before, trees.held | trees.transient, held_messages)

    async def not_storable(self, paths: set[str], tree: str) -> set[str]:
        """Find the paths that only the user's own git can commit: those in submodules, and those that a filter such as
        LFS converts. Both the user's work tree and a tree of theirs count, since they may be on different branches.
        """
        top = self._repository.top
        staged = split_paths(await self._git.run(["ls-files", "-s", "-z"], cwd=top))
        links = [row.partition("\t")[2] for row in staged if row.startswith(GITLINK)]
        links += [path for path, entry in (await self._objects.files(tree)).items() if entry.mode == GITLINK]
        modules = tuple(f"{path}/" for path in links)
        found = {path for path in paths if f"{path}/".startswith(modules)}
        drivers = {"lfs", *(name.split(".", 1)[1].rpartition(".")[0] for name in self._repository.filters)}
        feed = os.fsencode("".join(f"{path}\0" for path in paths - found))
        output = await self._git.run(["check-attr", "-z", "--stdin", "filter"], cwd=top, feed=feed)
        fields = split_paths(output + await self._objects.filters(tree, feed))
        return found | {path for path, value in zip(fields[0::3], fields[2::3], strict=True) if value in drivers}


async def replay(
    objects: Objects,
    delivery: Delivery,
    before: str,
    unchanged: dict[str, Entry | None],
    held_messages: Collection[str] = (),
) -> str:
    """Make each step again on top of the branch, whose tree is ``before``; one that conflicts by itself becomes part of
    the next. The commits in ``held_messages`` lose their messages.
    """
    last, last_tree = delivery.tip, before
    start = (await objects.read_commit(delivery.since)).tree
    steps = await objects.run("rev-list", "--reverse", "--first-parent", delivery.end, f"^{delivery.since}")
    for commit in steps.decode().split():
        step = await objects.read_commit(commit)
        wanted = await objects.with_files(step.tree, unchanged) if unchanged else step.tree
        tree, conflicts = await objects.merge(start, before, wanted)
        if not conflicts and tree != last_tree:
            message = HELD_MESSAGE if commit in held_messages else step.message
            last = await objects.write_commit(tree, filter(None, [last]), message, step.signature)
            last_tree = tree
    return last


async def is_ancestor(git: Git, top: Path, commit: str, tip: str) -> bool:
    """Return whether a commit is in the history of another one; False if that one is empty."""
    try:
        return bool(tip) and await git.run(["merge-base", "--is-ancestor", commit, tip], cwd=top) == b""
    except GitFailed as failed:
        if failed.code != 1:
            raise
        return False


async def staged_tree(git: Git, checkout: Repository, scratch: Path) -> str:
    """Write the index of a work tree as a tree.

    Raises:
        Refused: The index has conflicts, or another git has locked it.
    """
    lock = checkout.index.with_name(f"{checkout.index.name}.lock")
    if os.path.lexists(lock):  # noqa: ASYNC240
        raise Refused(
            f"another git process is changing {checkout.top}",
            reason="busy",
            hint=f"run the command again; if no git runs, delete {lock}",
        )
    copy = scratch / "staged"
    if checkout.index.exists():
        shutil.copy2(checkout.index, copy)
    try:
        return (
            (
                await git.run(
                    ["write-tree", "--missing-ok"],
                    cwd=checkout.top,
                    env={"GIT_INDEX_FILE": str(copy)},
                    config=checkout.filters,
                )
            )
            .decode()
            .strip()
        )
    except GitFailed as failed:
        if "unmerged" not in failed.text:
            raise
        raise Refused(
            f"files in {checkout.top} have conflicts that are not resolved", reason="busy", hint="see git status"
        ) from None


async def update_index(git: Git, checkout: Repository, files: dict[str, Entry | None]) -> None:
    """Change entries of a work tree's index; the others, and the marks that hide local changes, stay as they are."""
    if not files:
        return

    async def run(*args: str, feed: bytes = b"") -> bytes:
        return await git.run(list(args), cwd=checkout.top, config=checkout.filters, feed=feed)

    tags = {
        row[2:]: row[:1] for row in os.fsdecode(await run("ls-files", "-v", "-z")).split("\0") if files.get(row[2:])
    }
    await run(
        "update-index", "-z", "--index-info", feed=index_info(files, Entry("0", "0" * (64 if checkout.sha256 else 40)))
    )
    for option, marks in (("--skip-worktree", "Ss"), ("--assume-unchanged", "hs")):
        if paths := [path for path, tag in tags.items() if tag in marks]:
            await run("update-index", option, "-z", "--stdin", feed=os.fsencode("".join(f"{path}\0" for path in paths)))
    await run("update-index", "-q", "--ignore-submodules", "--refresh")
