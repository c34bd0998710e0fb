"""Finds HiveMesh's refs in the person's repositories, which lie outside the disk budget."""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.errors import MeshError
from node.base.git.command import Git
from node.base.projects.work_tree import TreeFinder, resolved
from node.machines.uninstall.repositories import search_repositories
from node.machines.uninstall.save import PREFIX
from node.tasks.state.result import REFS

_OF_TASK = re.compile(rf"{REFS}([a-z2-7]{{26}})(-\d+|-applied)?")
_OWN = f"--glob={REFS}*"
_OTHERS = (f"--exclude={REFS}*", "--all")


@dataclass(frozen=True, slots=True)
class PersonsRepository:
    """A repository of the person.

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
        feed = "".join(f"delete {ref} {self.refs[ref]}\n" for ref in refs).encode()
        await self._run("update-ref", "--no-deref", "--stdin", feed=feed)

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

    async def has_committed(self, name: str) -> bool:
        """Return whether one of the person's own commits has a file; raises as :meth:`Git.run` does."""
        return bool(await self._run("rev-list", "-1", "--full-history", *_OTHERS, "--", f":(literal){name}"))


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
            listed = await git.run(["for-each-ref", "--format=%(refname) %(objectname)", REFS], git_dir=Path(git_dir))
            refs = dict(line.split(" ") for line in os.fsdecode(listed).split("\n") if line)
            repositories.append(PersonsRepository(git, Path(git_dir), project, refs))
    return repositories
