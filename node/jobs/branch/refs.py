"""The refs of a job in the store of the user's repository.

Below ``refs/hivemesh/job/ID/``: ``base``, ``line``, ``keep/COMMIT`` for results and candidates, and the records of
:mod:`node.jobs.branch.accept`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

from node.base.git.command import GitFailed
from node.tasks.state.context import TaskContext
from node.tasks.state.ref_store import RefStore, open_store
from node.tasks.state.result import REFS, ref_of

_RESULT = re.compile(rf"{REFS}[a-z2-7]+(-\d+)?")


class JobRefs:
    """Reads and moves the refs of one job.

    Args:
        context: Shared dependencies of the task code.
        top: A work tree of the repository.
        job: Id of the job.
    """

    def __init__(self, context: TaskContext, top: Path, job: str) -> None:
        self._context = context
        self._top = top
        self.prefix = f"{REFS}job/{job}/"

    async def open(self) -> RefStore:
        """Open the store."""
        return await open_store(self._context, self._top)

    async def lend(self) -> None:
        """Make all commits of the job readable in the repository, from which ``git gc`` may have deleted them."""
        store = await self.open()
        await store.lend((await store.read(self.prefix)).values())

    async def read(self, start: str) -> dict[str, str]:
        """Return the commits of the ref with a full name, or of all refs below it."""
        return await (await self.open()).read(start)

    async def own(self, name: str) -> dict[str, str]:
        """Return the job's ref with a name, or those below it, by their names within the job."""
        return {ref.removeprefix(self.prefix): commit for ref, commit in (await self.read(self.prefix + name)).items()}

    async def change(self, orders: Iterable[str]) -> None:
        """Carry out orders of ``git update-ref --stdin``, all or none."""
        await (await self.open()).change(orders)

    async def keep(self, *commits: str) -> None:
        """Keep commits from ``git gc``."""
        await self.change(f"update {self.prefix}keep/{commit} {commit}" for commit in dict.fromkeys(commits))

    async def move_branch(self, old: str, new: str, base: str = "") -> bool:
        """Move the job's branch by compare-and-set; False if it is neither at ``old`` nor at ``new``."""
        orders = [f"update {self.prefix}line {new} {old}"]
        if base:
            orders.append(f"update {self.prefix}base {base}")
        try:
            await self.change(orders)
        except GitFailed:
            found = (await self.own("line")).get("line")
            if found == old:
                raise
            return found == new
        return True

    async def all(self, tasks: Iterable[str] = ()) -> dict[str, str]:
        """Return the commits of all refs of the job, of the results that it kept, and of some tasks, by their full
        names.
        """
        refs = await self.read(REFS.rstrip("/"))
        own = [ref for ref in refs if ref.startswith(self.prefix)]
        kept = {refs[ref] for ref in own if ref.startswith(f"{self.prefix}keep/")}
        results = {ref for ref, commit in refs.items() if commit in kept and _RESULT.fullmatch(ref)} | {
            ref_of(task, 1) for task in tasks
        }
        return {ref: refs[ref] for ref in (*own, *results, *(f"{ref}-left" for ref in results)) if ref in refs}
