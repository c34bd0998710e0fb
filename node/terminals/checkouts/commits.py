"""Finds the commits that a session has made in its checkout."""

from __future__ import annotations

from dataclasses import dataclass

from node.terminals.checkouts.diff import DIFF_OPTIONS
from node.terminals.checkouts.private_repository import CheckoutGit, PrivateRepository

SEARCHED_MAX = 1_000
"""Newest commits of a checkout among which those of a session are looked for."""


@dataclass(frozen=True, slots=True)
class Commit:
    """One commit; ``committer`` is an e-mail address."""

    id: str
    committer: str
    subject: str


async def commits_after(private: PrivateRepository, *limits: str, feed: bytes = b"") -> list[Commit]:
    """List the commits of HEAD within limits of ``git log``, newest first."""
    if not private.head:
        return []
    options = ("-z", "--topo-order", f"--max-count={SEARCHED_MAX}", "--format=%H%n%ce%n%s")
    listed = await private.run("log", *options, *limits, private.head, "--", feed=feed)
    entries = (entry.split("\n", 2) for entry in listed.decode(errors="replace").split("\0"))
    return [Commit(*fields) for fields in entries if len(fields) == 3]


async def commits_since(git: CheckoutGit, private: PrivateRepository, since_ms: int) -> list[Commit]:
    """List the commits of HEAD since a time, newest first, without other people's that came from a remote."""
    since = f"--max-age={since_ms // 1000}"
    commits = await commits_after(private, since)
    own_address = await git.ask(private.tree.top, "config", "--get", "user.email")
    if not commits or not own_address:
        return commits
    remote_tips = await git.ask(private.tree.top, "rev-parse", "--not", "--remotes")
    unpushed = set(await commits_after(private, since, "--ignore-missing", "--stdin", feed=remote_tips.encode()))
    return [commit for commit in commits if commit in unpushed or commit.committer == own_address]


async def read_patch(private: PrivateRepository, commit: Commit, renames: str) -> bytes:
    """Return a commit's changes; for a merge, those against its first parent."""
    options = ("-1", "-p", renames, "-m", "--first-parent", "--format=", *DIFF_OPTIONS)
    return await private.run("-c", "core.quotePath=false", "log", *options, commit.id, "--")
