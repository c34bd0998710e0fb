"""Reads the uncommitted changes of a checkout as a unified diff, without running a program that the checkout names."""

from __future__ import annotations

from node.checkouts.private_repository import CheckoutGit
from node.gate.work_tree import WorkTree

DIFF_BYTES_MAX = 1 << 20
"""Bytes of a diff that is shown; the rest is cut at the end of a line."""
UNTRACKED_MAX = 200
"""Untracked files in a diff; further ones are counted in a note."""
DIFF_S = 8.0
"""Time limit of one git command for a diff; then it is refused."""
DIFF_OPTIONS = ("--no-color", "--no-ext-diff", "--no-textconv")


def cut_diff(diff: bytes, *notes: str) -> dict[str, object]:
    """Return the start of a diff as JSON values."""
    is_cut = len(diff) > DIFF_BYTES_MAX
    shown = diff[: diff.rfind(b"\n", 0, DIFF_BYTES_MAX) + 1] if is_cut else diff
    return {"diff": shown.decode(errors="replace"), "cut": is_cut, "notes": list(notes)}


async def read_diff(git: CheckoutGit, tree: WorkTree) -> dict[str, object]:
    """Compare a checkout's files, untracked ones too, with HEAD.

    Raises:
        Refused, OurFault: Git cannot read it.
    """
    async with git.open_private(tree) as private:
        new = [name for name in await private.paths("ls-files", "-o", "-z", "--exclude-standard") if not name.endswith(b"/")]
        if new:
            await private.run("--literal-pathspecs", "add", "-N", "--pathspec-from-file=-", "--pathspec-file-nul", feed=b"\0".join(new[:UNTRACKED_MAX]))
        base = private.head or (await private.run("mktree")).decode().strip()
        diff = await private.run("-c", "core.quotePath=false", "diff", *DIFF_OPTIONS, "--ignore-submodules=all", base, "--")
    return cut_diff(diff, *[f"{len(new) - UNTRACKED_MAX} more untracked files are not shown"] * (len(new) > UNTRACKED_MAX))
