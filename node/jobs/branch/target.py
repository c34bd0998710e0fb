"""The branch that a job is accepted into, and the work tree in which it is checked out."""

from __future__ import annotations

import os
import shlex
from dataclasses import dataclass
from pathlib import Path

from mesh.base.errors import Refused
from mesh.base.printable import escaped_exactly
from node.base.git.command import Git
from node.base.git.repository import Repository, find_repository, read_config
from node.jobs.branch.base import HEADS, Base, current_branch
from node.tasks.apply.new_branch import check_branch_name

_UNFINISHED = {
    "MERGE_HEAD": "merge",
    "CHERRY_PICK_HEAD": "cherry-pick",
    "REVERT_HEAD": "revert",
    "rebase-merge": "rebase",
    "rebase-apply": "rebase",
}


@dataclass(frozen=True, slots=True)
class Target:
    """A branch, or a detached HEAD.

    Attributes:
        branch: Empty for a detached HEAD.
        tip: Its commit; empty if it has none or does not exist yet.
        checkout: The work tree that has it checked out, or None.
    """

    branch: str
    tip: str
    checkout: Repository | None

    @property
    def ref(self) -> str:
        """The full name."""
        return HEADS + self.branch if self.branch else "HEAD"

    @property
    def name(self) -> str:
        """The name for a sentence."""
        return escaped_exactly(self.branch) or "HEAD"


async def find_target(git: Git, repository: Repository, base: Base, into: str) -> Target:
    """Find the branch that is named, else the one on which the job started; for a detached start, whatever is checked
    out now.

    Raises:
        Usage: The name is not valid for a branch.
        Refused: The branch is gone, or git is in the middle of something on it.
    """
    if into:
        await check_branch_name(git, repository.top, into)
    here = await current_branch(git, repository.top)
    branch = into or base.branch or here
    _check_not_rebased(repository, branch)
    checkout = repository if branch == here else await _checkout_of(git, repository.top, branch)
    if checkout is not None:
        for name, verb in _UNFINISHED.items():
            if (checkout.git_dir / name).exists():
                raise Refused(
                    f"a {verb} is not finished in {checkout.top}",
                    reason="busy",
                    hint="finish or abort it, then run the command again",
                )
        return Target(branch, checkout.head or "", checkout)
    tip = await branch_tip(git, repository.top, branch)
    if not tip and not into:
        raise Refused(
            f"the branch {escaped_exactly(branch)}, on which the job started, no longer exists",
            reason="branch",
            hint="name another one: add --into BRANCH",
        )
    return Target(branch, tip, None)


def check_tip(name: str, tip: str, wanted: str) -> None:
    """Refuse a branch that is not at the commit which ``--base`` names."""
    if not tip.startswith(wanted):
        raise Refused(
            f"{name} is at {tip[:12] or 'no commit'}, not at {wanted[:12]}; nothing was changed",
            reason="moved",
            hint="read its new commits, then name the newest",
        )


async def branch_tip(git: Git, top: Path, branch: str) -> str:
    """Return the commit of a branch; empty if there is none."""
    listed = await git.run(["for-each-ref", "--format=%(refname) %(objectname)", HEADS + branch], cwd=top)
    return dict(row.split(" ") for row in os.fsdecode(listed).split("\n") if row).get(HEADS + branch, "")


async def publishing_commands(git: Git, top: Path, base: Base, branch: str) -> list[str]:
    """Return the command lines that push a branch and open a pull request for it."""
    stated = dict(await read_config(git, top, r"^(remote\..*\.url|remote\.pushdefault|branch\..*\.remote)$"))
    remotes = [name[7:-4] for name in stated if name.startswith("remote.") and name.endswith(".url")]
    wanted = (stated.get("remote.pushdefault"), stated.get(f"branch.{base.branch}.remote"), "origin", *remotes)
    remote = next((name for name in wanted if name in remotes), "origin")
    request = ["gh", "pr", "create", *(("--base", base.branch) if base.branch else ()), "--head", branch, "--fill"]
    return [shlex.join(words) for words in (["git", "push", "-u", str(remote), branch], request)][
        : 1 if branch == base.branch else 2
    ]


def _check_not_rebased(repository: Repository, branch: str) -> None:
    """Refuse a branch that is being rebased; HEAD is detached meanwhile, and the end of the rebase would drop the
    merge.
    """
    common = repository.objects.parent
    for file in (*common.glob("rebase-*/head-name"), *common.glob("worktrees/*/rebase-*/head-name")):
        if os.fsdecode(file.read_bytes()).strip() == HEADS + branch:
            raise Refused(
                f"a rebase of {escaped_exactly(branch)} is not finished",
                reason="busy",
                hint="finish or abort it, then run the command again",
            )


async def _checkout_of(git: Git, top: Path, branch: str) -> Repository | None:
    for block in os.fsdecode(await git.run(["worktree", "list", "--porcelain", "-z"], cwd=top)).split("\0\0"):
        fields = dict(field.partition(" ")[::2] for field in block.split("\0"))
        if fields.get("branch") == HEADS + branch and "prunable" not in fields:
            return await find_repository(git, Path(fields["worktree"]))
    return None
