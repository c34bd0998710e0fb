"""Reads the uncommitted changes of a checkout as a unified diff, without running a program that the checkout names.

Files that git now ignores and no longer tracks, such as a key committed by mistake, are withheld.
"""

from __future__ import annotations

import os
import re
from collections.abc import Awaitable, Callable, Iterable
from itertools import islice
from pathlib import Path

import trio

from node.base.git.command import GitFailed
from node.base.projects.work_tree import WorkTree
from node.tasks.requester.files.find_private import is_private_file
from node.terminals.checkouts.private_repository import CheckoutGit, PrivateRepository

_FILE_START = re.compile(rb"^(?=diff --git )", re.MULTILINE)
_RENAME = re.compile(rb"\nrename from (.+)\nrename to (.+)")

UNTRACKED_MAX = 200
"""Untracked files in a diff; further ones are counted in a note."""
DIFF_S = 8.0
"""Time limit of one git command for a diff; then it is refused."""
DIFF_OPTIONS = ("--no-color", "--no-ext-diff", "--no-textconv")


async def without_ignored(
    private: PrivateRepository, read: Callable[[str], Awaitable[bytes]], withheld: set[bytes]
) -> bytes:
    """Return the rest of a patch, and add to ``withheld``. ``read`` makes it, given git's option for renames."""
    for renames in ("-M", "--no-renames"):
        files = await trio.to_thread.run_sync(_split, await read(renames))
        ignored = await _ignored(private, {path for old, new, _ in files for path in (old, new)})
        # The rename of .env to .env.example would show the removed values.
        if not any(old in ignored and new not in ignored for old, new, _ in files):
            break
    withheld.update(ignored)
    return b"".join(text for _, new, text in files if new not in ignored)


def _split(patch: bytes) -> list[tuple[bytes, bytes, bytes]]:
    """List the old path, the new path and the text of each file."""
    files = []
    for text in filter(None, _FILE_START.split(patch)):
        if renamed := _RENAME.search(text):
            files.append((_unquoted(renamed[1]), _unquoted(renamed[2]), text))
        else:
            both = text.partition(b"\n")[0].removeprefix(b"diff --git ")
            path = _unquoted(both[: len(both) // 2]).removeprefix(b"a/")
            files.append((path, path, text))
    return files


def _unquoted(path: bytes) -> bytes:
    return path[1:-1].decode("unicode_escape").encode("latin-1") if path.startswith(b'"') else path


async def _ignored(private: PrivateRepository, paths: set[bytes]) -> set[bytes]:
    if not paths:
        return set()
    asked = await trio.to_thread.run_sync(lambda: {path: _to_ask(private.tree.top, path) for path in paths})
    matched = await _check(private, asked.values(), "--no-index")
    if "core.sparsecheckout" in private.config:  # Only the index has the rules that are not checked out.
        matched |= await _check(private, asked.values())
    if not matched:
        return set()
    tracked = await private.paths("ls-files", "-z", "--cached", "--ignored", "--exclude-standard")
    return {path for path in paths if asked[path] in matched}.difference(tracked)


async def _check(private: PrivateRepository, paths: Iterable[bytes], *options: str) -> set[bytes]:
    try:
        output = await private.run("check-ignore", *options, "-z", "--stdin", feed=b"\0".join(paths))
    except GitFailed as failed:
        if failed.code != 1:
            raise
        return set()
    return set(output.split(b"\0"))


def _to_ask(top: str, path: bytes) -> bytes:
    """Git refuses a path behind a link, so the link stands for it. It takes a leading colon for an option."""
    links = [folder for folder in Path(os.fsdecode(path)).parents[:-1] if os.path.islink(top / folder)]
    return b"./" + (os.fsencode(links[-1]) if links else path)


def cut_diff(diff: bytes, bytes_max: int) -> tuple[str, bool]:
    """Return the whole lines at the start of a diff that fit into ``bytes_max`` of UTF-8, and whether there
    are more.
    """
    valid = diff[: bytes_max + 1].decode(errors="replace").encode()
    is_cut = len(valid) > bytes_max
    return (valid[: valid.rfind(b"\n", 0, bytes_max) + 1] if is_cut else valid).decode(), is_cut


async def read_diff(git: CheckoutGit, tree: WorkTree, base: str, withheld: set[bytes]) -> tuple[bytes, int]:
    """Compare a checkout's files with a commit or HEAD; also untracked ones, unless they are private.

    Without ``base``, files that are about to become ignored are left out, and added to ``withheld``.

    Returns:
        The diff, and the number of untracked files that it leaves out.

    Raises:
        Refused, OurFault: Git cannot read it.
    """
    async with git.open_private(tree) as private:
        untracked = await private.paths("ls-files", "-o", "-z", "--exclude-standard")
        files = [name for name in untracked[: 10 * UNTRACKED_MAX] if not name.endswith(b"/")]
        shown = await trio.to_thread.run_sync(_without_private, tree.top, files)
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


def _without_private(top: str, names: list[bytes]) -> list[bytes]:
    """Return the first files that the diff may show. It blocks."""
    public = (name for name in names if not is_private_file(top, os.fsdecode(name)))
    return list(islice(public, UNTRACKED_MAX))
