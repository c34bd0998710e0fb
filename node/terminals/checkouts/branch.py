"""Chooses the branch of a new work tree as ``git switch`` does: a local one, else a remote's, else a new one."""

from __future__ import annotations

import os
import re
import shlex
from dataclasses import dataclass

from mesh.base.errors import Refused, Usage
from node.base.messages.git import BRANCH_BYTES_MAX
from node.base.projects.work_tree import WorkTree
from node.terminals.checkouts.private_repository import CheckoutGit


@dataclass(frozen=True, slots=True)
class Branch:
    """The local branch that a work tree gets.

    Attributes:
        words: The last arguments of ``git worktree add``.
        done: What is done, in words for the user.
    """

    name: str
    words: tuple[str, ...]
    done: str


async def choose_branch(git: CheckoutGit, source: WorkTree, typed: str, start: str) -> Branch:
    """Find what a name means, without fetching; ``REMOTE/NAME`` is read as by ``git switch --track``.

    Raises:
        Usage: The name or the start is invalid, or several remotes have the branch.
        Refused: The branch is checked out elsewhere.
    """
    await _check_name(git, source, typed)
    if local := await _local(git, source, typed):
        if start:
            raise Usage(
                f"the branch {typed} exists, so it cannot begin at --from",
                hint="leave out --from, or choose another name",
            )
        return local
    if start:
        return await _new(git, source, typed, start)
    remotes = (await git.run(source.top, "remote")).split()
    if having := [one for one in remotes if await _exists(git, source, f"refs/remotes/{one}/{typed}")]:
        chosen = having[0] if len(having) == 1 else await git.ask(source.top, "config", "checkout.defaultRemote")
        if chosen not in having:
            raise Usage(
                f"several remotes have a branch {typed}: {', '.join(having)}",
                hint=f"name one: --worktree {shlex.quote(f'{having[0]}/{typed}')}",
            )
        return _tracking(chosen, typed)
    named = typed.removeprefix("refs/").removeprefix("remotes/")
    remote = max((one for one in remotes if named.startswith(f"{one}/")), key=len, default="")
    if remote and await _exists(git, source, f"refs/remotes/{named}"):
        return await _of_remote(git, source, remote, named.removeprefix(f"{remote}/"))
    # Other remotes are often named after a person, as new branches are too.
    if remote == "origin":
        raise Usage(
            f"this repository does not know {named}",
            hint="run git fetch origin first; for a new branch of that name, add --from HEAD",
        )
    return await _new(git, source, typed, "")


async def _check_name(git: CheckoutGit, source: WorkTree, name: str) -> None:
    ref = f"refs/heads/{name}"
    is_plain = (
        name.isprintable() and len(name.encode()) <= BRANCH_BYTES_MAX and name[:1] != "-" and name not in ("HEAD", "@")
    )
    if not is_plain or await git.ask(source.top, "check-ref-format", "--normalize", ref) != ref:
        raise Usage(f"{name[:80]!r} is not a valid name for a branch", hint="use a name such as fix/login")


async def _exists(git: CheckoutGit, source: WorkTree, ref: str) -> bool:
    return bool(await git.ask(source.top, "show-ref", "--verify", ref))


async def _local(git: CheckoutGit, source: WorkTree, name: str) -> Branch | None:
    ref, fields = f"refs/heads/{name}", "--format=%(refname)%00%(upstream:short)%00%(upstream:track)%00%(worktreepath)"
    for line in (await git.run(source.top, "for-each-ref", fields, ref)).split("\n"):
        if not line.startswith(f"{ref}\0"):
            continue
        _, upstream, distance, place = line.split("\0")
        if place and place != source.common_dir:
            hint = (
                "open a terminal in that folder, or choose another branch"
                if os.path.isdir(place)  # noqa: ASYNC240
                else "that folder is gone; to release the branch: git worktree prune"
            )
            raise Refused(f"the branch {name} is checked out in {place}", reason="checked_out", hint=hint)
        tracks = f", which tracks {upstream} {distance}".rstrip() if upstream else ""
        return Branch(name, (name,), f"checked out the branch {name}{tracks}")
    return None


def _tracking(remote: str, name: str) -> Branch:
    words = ("--track", "-b", name, f"refs/remotes/{remote}/{name}")
    return Branch(name, words, f"checked out {remote}/{name} as the branch {name}, which tracks it")


async def _of_remote(git: CheckoutGit, source: WorkTree, remote: str, name: str) -> Branch:
    """Return the local branch for that of a remote; one of the same name with other work must not stand in for it."""
    await _check_name(git, source, name)
    local, ref = await _local(git, source, name), f"refs/remotes/{remote}/{name}"
    if local is None:
        return _tracking(remote, name)
    upstream = await git.run(source.top, "for-each-ref", "--format=%(upstream)", f"refs/heads/{name}")
    if upstream != ref and await git.run(source.top, "rev-list", "-1", ref, "--not", f"refs/heads/{name}", "--"):
        raise Usage(
            f"there is a local branch {name} that does not track {remote}/{name} and lacks its commits",
            hint="choose another name: " + shlex.join(["--worktree", f"{remote}-{name}", "--from", f"{remote}/{name}"]),
        )
    return local


async def _new(git: CheckoutGit, source: WorkTree, name: str, start: str) -> Branch:
    begin, verify = start or "HEAD", ("rev-parse", "--verify", "-q")
    commit = (
        await git.ask(source.top, *verify, "--end-of-options", f"{begin}^{{commit}}") if begin.isprintable() else ""
    )
    if not re.fullmatch(r"[0-9a-f]+", commit):
        if start:
            raise Usage(
                f"--from {start[:80]!r} names no commit in this repository", hint="see git log and git branch -a"
            )
        raise Usage("this checkout has no commit at which a branch could begin", hint="commit something first")
    # Given a ref, git sets the upstream as the user's settings say.
    ref = await git.ask(source.top, *verify, "--symbolic-full-name", "--end-of-options", begin)
    words = ("-b", name, ref if ref.startswith("refs/") else commit)
    return Branch(name, words, f"made the new branch {name} from {start or source.branch() or begin} ({commit[:8]})")
