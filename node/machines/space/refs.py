"""Finds HiveMesh's refs in the ref stores and the person's repositories, which lie outside the disk budget."""

from __future__ import annotations

import logging
import os
import re
import sys
from collections import defaultdict
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import trio
from trio.to_thread import run_sync

from mesh.base.errors import MeshError
from mesh.base.printable import escaped_exactly, first_few
from node.base.features import Node
from node.base.git.command import Git
from node.base.git.snapshot import SNAPSHOT_MESSAGE
from node.base.operations.checks import Check
from node.base.projects.work_tree import TreeFinder, resolved
from node.jobs.service.store import job_origins
from node.machines.uninstall.repositories import search_repositories
from node.machines.uninstall.save import PREFIX
from node.tasks.feature import TASKS
from node.tasks.state.ref_store import CLONE, change_refs, open_store, read_refs
from node.tasks.state.result import REFS
from node.tasks.state.store import task_origins

NAMED_MAX = 20
MOVE_S = 6 * 3_600.0
_MAY_SEARCH = sys.platform != "darwin"
"""On macOS, a look into some folders opens a dialog, so only a person's ``self disk`` searches there."""
_log = logging.getLogger(__name__)
_OF_TASK = re.compile(rf"{REFS}([a-z2-7]{{26}})(-\d+|-applied)?")
_OWN = f"--glob={REFS}*"
_OTHERS = (f"--exclude={REFS}*", "--all")


@dataclass(frozen=True, slots=True)
class PersonsRepository:
    """A repository of the person, or the ref store of one.

    Attributes:
        refs: The commits of HiveMesh's refs, by their names.
    """

    git: Git
    git_dir: Path
    project: str
    refs: dict[str, str]

    @property
    def top(self) -> Path:
        """The folder by which the person knows it."""
        return self.git_dir.parent if self.git_dir.name == ".git" else self.git_dir

    @property
    def is_store(self) -> bool:
        """Whether it is a ref store."""
        return (self.git_dir / CLONE).exists()

    async def _run(self, *args: str, feed: bytes = b"") -> bytes:
        return await self.git.run(list(args), git_dir=self.git_dir, feed=feed)

    async def measure(self, refs: Collection[str]) -> int:
        """Return about the space of the objects that only some refs keep; 0 before git 2.31, which cannot tell."""
        feed = "".join(f"{self.refs[ref]}\n" for ref in refs).encode()
        with suppress(MeshError, ValueError):
            return int(
                await self._run("rev-list", "--objects", "--disk-usage", "--stdin", "--not", *_OTHERS, feed=feed)
            )
        return 0

    def of_forgotten_tasks(self, recorded: Collection[str]) -> list[str]:
        """List the refs of the tasks that are not among the ``recorded`` ids."""
        return [ref for ref in self.refs if (named := _OF_TASK.fullmatch(ref)) and named[1] not in recorded]

    async def delete(self, refs: Iterable[str]) -> None:
        """Delete some refs, all or none; raises as :meth:`Git.run` does."""
        await change_refs(self.git, self.git_dir, (f"delete {ref} {self.refs[ref]}" for ref in refs))

    async def refs_with(self, name: str) -> list[str]:
        """List the refs whose own commits have a file; raises as :meth:`Git.run` does."""
        if not self.refs:
            return []
        if "\n" in name:  # Git's batch cannot ask for it, so every ref may have it.
            return list(self.refs)
        own, children = [], defaultdict[str, list[str]](list)
        for line in (await self._run("rev-list", "--parents", _OWN, "--not", *_OTHERS)).decode().splitlines():
            commit, *parents = line.split()
            own.append(commit)
            for parent in parents:
                children[parent].append(commit)
        feed = b"".join(os.fsencode(f"{commit}:{name}\n") for commit in own)
        answers = (await self._run("cat-file", "--batch-check=%(objecttype)", feed=feed)).split(b"\n")
        waiting = [commit for commit, answer in zip(own, answers, strict=False) if answer in (b"blob", b"tree")]
        holding = set(waiting)
        while waiting:
            later = [child for child in children[waiting.pop()] if child not in holding]
            holding.update(later)
            waiting += later
        return [ref for ref, commit in self.refs.items() if commit in holding]

    async def branches_with_snapshot(self) -> list[str]:
        """List the branches with the commit of a sent work tree; raises as :meth:`Git.run` does."""
        found = ("--author=snapshot@hivemesh.invalid", f"--grep={SNAPSHOT_MESSAGE.decode()}")
        commits = (await self._run("rev-list", "--branches", "--max-count=100", *found)).decode().split()
        if not commits:
            return []
        having = (f"--contains={commit}" for commit in commits)
        listed = await self._run("for-each-ref", "--format=%(refname:lstrip=2)", *having, "refs/heads")
        return os.fsdecode(listed).splitlines()

    async def has_committed(self, name: str) -> bool:
        """Return whether one of the person's own commits has a file; raises as :meth:`Git.run` does."""
        return bool(await self._run("rev-list", "-1", "--full-history", *_OTHERS, "--", f":(literal){name}"))


async def find_clones(node: Node, *, may_search: bool, cwd: str = "") -> list[PersonsRepository]:
    """Read the repositories of tasks and jobs; with ``may_search`` also the others in the user's home folder."""
    database, context = node.databases["tasks.db"], node.get(TASKS).context
    folders = {*database.read(task_origins).values(), *database.read(job_origins).values(), *filter(None, [cwd])}
    # A ref outlasts the record of its task. A folder of --home may be one of several, and looks for no others'.
    below = Path.home() if may_search and not node.home.one_folder else None
    repositories = await find_repositories(context.own_git, folders, below)
    return [one for one in repositories if not one.git_dir.is_relative_to(context.folder.parent)]


async def move_refs(node: Node, clones: Iterable[PersonsRepository]) -> None:
    """Move the refs that some clones still have into their stores."""
    for clone in clones:
        if clone.refs:
            try:
                await open_store(node.get(TASKS).context, clone.top)
            except MeshError as fault:
                _log.warning("the refs in %s were not moved: %s", clone.top, fault.message)


async def check_clones(node: Node) -> list[Check]:
    """Warn of each clone in which a push could publish a snapshot."""
    checks = []
    for clone in await find_clones(node, may_search=_MAY_SEARCH):
        with suppress(MeshError):
            if names := [*await clone.branches_with_snapshot(), *clone.refs]:
                found = (
                    f"in {clone.top}, pushing these refs could publish uncommitted files: {first_few(names, NAMED_MAX)}"
                )
                mend = "before a push, look for private files: git log --stat --author=snapshot@hivemesh NAME"
                checks.append(Check("branches", "warn", escaped_exactly(found), mend))
    return checks


async def run_moves(node: Node) -> None:
    """Move refs out of the clones now, and then regularly for a clone that appears later."""
    while True:
        await move_refs(node, await find_clones(node, may_search=_MAY_SEARCH))
        await trio.sleep(MOVE_S)


async def find_repositories(git: Git, folders: Iterable[str], below: Path | None) -> list[PersonsRepository]:
    """Read the repositories around some folders, and those ``below`` another; one that git cannot read is left out."""

    def locate() -> dict[str, str]:
        finder = TreeFinder()
        places = {*folders, *map(str, search_repositories(below, PREFIX) if below else ())}
        trees = (finder.nearest(resolved(place)) for place in sorted(places))
        return {tree.common_dir: tree.project() or "" for tree in trees if tree.git_dir}

    repositories = []
    for git_dir, project in (await run_sync(locate)).items():
        with suppress(MeshError):
            refs = await read_refs(git, Path(git_dir), REFS)
            repositories.append(PersonsRepository(git, Path(git_dir), project, refs))
    return repositories
