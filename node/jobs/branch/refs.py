"""The refs of a job in the user's repository; they are all that a job stores there besides objects.

Below ``refs/hivemesh/job/ID/``: ``base``, ``line``, ``keep/COMMIT`` for results and candidates, and the records of
:mod:`node.jobs.branch.accept`.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from pathlib import Path

from node.base.git.command import Git, GitFailed
from node.tasks.apply.objects import DURABLE
from node.tasks.state.result import REFS, ref_of

_RESULT = re.compile(rf"{REFS}[a-z2-7]+(-\d+)?")
_CONFIG = {**DURABLE, "core.filesRefLockTimeout": "5000", "core.packedRefsTimeout": "5000"}


class JobRefs:
    """Reads and moves the refs of one job.

    Args:
        git: Runs git with the user's own configuration, and without hooks.
        top: A work tree of the repository.
        job: Id of the job.
    """

    def __init__(self, git: Git, top: Path, job: str) -> None:
        self._git = git
        self._top = top
        self.prefix = f"{REFS}job/{job}/"

    async def read(self, start: str) -> dict[str, str]:
        """Return the commits of the ref with a full name, or of all refs below it."""
        listed = await self._git.run(["for-each-ref", "--format=%(refname) %(objectname)", start], cwd=self._top)
        return {
            name: commit for name, _, commit in (row.rpartition(" ") for row in os.fsdecode(listed).split("\n") if row)
        }

    async def own(self, name: str) -> dict[str, str]:
        """Return the job's ref with a name, or those below it, by their names within the job."""
        return {ref.removeprefix(self.prefix): commit for ref, commit in (await self.read(self.prefix + name)).items()}

    async def change(self, orders: Iterable[str], why: str = "hivemesh job") -> None:
        """Carry out orders of ``git update-ref --stdin``, all or none; ``why`` goes into the log of a branch."""
        feed = os.fsencode("".join(f"{order}\n" for order in ("start", *orders, "commit")))
        await self._git.run(
            ["update-ref", "--no-deref", "-m", why, "--stdin"], cwd=self._top, config=_CONFIG, feed=feed
        )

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
