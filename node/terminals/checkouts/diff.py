"""Reads the uncommitted changes of a checkout as a unified diff, without running a program that the checkout names."""

from __future__ import annotations

import os

from node.base.git.untracked import looks_secret
from node.base.projects.work_tree import WorkTree
from node.terminals.checkouts.ignored import without_ignored
from node.terminals.checkouts.private_repository import CheckoutGit

UNTRACKED_MAX = 200
"""Untracked files in a diff; further ones are counted in a note."""
DIFF_S = 8.0
"""Time limit of one git command for a diff; then it is refused."""
DIFF_OPTIONS = ("--no-color", "--no-ext-diff", "--no-textconv")


def cut_diff(diff: bytes, bytes_max: int) -> tuple[str, bool]:
    """Return the whole lines at the start of a diff that fit into ``bytes_max`` of UTF-8, and whether there
    are more.
    """
    valid = diff[: bytes_max + 1].decode(errors="replace").encode()
    is_cut = len(valid) > bytes_max
    return (valid[: valid.rfind(b"\n", 0, bytes_max) + 1] if is_cut else valid).decode(), is_cut


async def read_diff(git: CheckoutGit, tree: WorkTree, base: str, withheld: set[bytes]) -> tuple[bytes, int]:
    """Compare a checkout's files with a commit or HEAD; also untracked ones, unless they are named like secrets.

    Without ``base``, files that are about to become ignored are left out, and added to ``withheld``.

    Returns:
        The diff, and the number of untracked files that it leaves out.

    Raises:
        Refused, OurFault: Git cannot read it.
    """
    async with git.open_private(tree) as private:
        untracked = await private.paths("ls-files", "-o", "-z", "--exclude-standard")
        shown = [
            name
            for name in untracked[: 10 * UNTRACKED_MAX]
            if not name.endswith(b"/") and not looks_secret(os.fsdecode(name))
        ][:UNTRACKED_MAX]
        if shown:
            await private.run(
                "--literal-pathspecs",
                "add",
                "-N",
                "--pathspec-from-file=-",
                "--pathspec-file-nul",
                feed=b"\0".join(shown),
            )
        start = base or private.head or (await private.run("mktree")).decode().strip()

        async def read(renames: str) -> bytes:
            options = (*DIFF_OPTIONS, renames, "--ignore-submodules=all")
            return await private.run("-c", "core.quotePath=false", "diff", *options, start, "--")

        # The diff of a copy is what `apply` would take, so it stays whole.
        diff = await (read("-M") if base else without_ignored(private, read, withheld))
        return diff, len(untracked) - len(shown)
