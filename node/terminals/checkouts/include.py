"""Copies the ignored files that ``.worktreeinclude`` lists into a new work tree.

The file is Claude Code's (code.claude.com/docs/en/worktrees): it stands at the top of the checkout, has the syntax of
``.gitignore``, and only files that match it and that git ignores are copied.
"""

from __future__ import annotations

import os
import stat
from pathlib import Path

import trio

from mesh.base.text import as_utf8
from node.base.messages.extra_files import some_paths
from node.base.projects.work_tree import WorkTree
from node.base.system.files import opened_folder, read_plain
from node.tasks.worker.carry import copy_whole
from node.terminals.checkouts.private_repository import CheckoutGit

INCLUDE_FILE = ".worktreeinclude"
PATTERNS_BYTES_MAX = 256 << 10
"""Bytes of `.worktreeinclude`; with a longer one no file is copied, and a note says so."""
INCLUDED_FILES_MAX = 50_000
"""Files that `.worktreeinclude` may select; with more none is copied, and a note says so."""
INCLUDED_BYTES_MAX = 2_000_000_000
"""Total size of those files; above it none is copied, and a note says so."""
_UNTRACKED = ("ls-files", "--others", "-z")


async def copy_included(git: CheckoutGit, source: WorkTree, target: Path) -> tuple[list[str], list[str]]:
    """Copy the listed files of a checkout that a new work tree lacks; returns their names, and notes for the user.

    Raises:
        GitFailed, Refused, OurFault: Git cannot list them.
    """
    path = os.path.join(source.top, INCLUDE_FILE)
    if not os.path.lexists(path):  # noqa: ASYNC240 - one look
        return [], []
    data = read_plain(path, PATTERNS_BYTES_MAX + 1, follow=True)
    if data is None or len(data) > PATTERNS_BYTES_MAX:
        return [], [f"{INCLUDE_FILE} is no readable file of at most {PATTERNS_BYTES_MAX >> 10} KiB; nothing is copied"]
    names = await list_included(git, source, data)
    if not names:
        return [], [f"{INCLUDE_FILE} matches no ignored file"]
    if len(names) > INCLUDED_FILES_MAX:
        return [], [f"{INCLUDE_FILE} selects more than {INCLUDED_FILES_MAX} files, so none is copied"]
    return await trio.to_thread.run_sync(_copy, Path(source.top), names, target)


async def list_included(git: CheckoutGit, source: WorkTree, patterns: bytes) -> list[str]:
    """List the ignored files of a checkout that the content of such a file selects."""
    async with git.open_private(source) as private:
        copy = private.folder / "include"
        copy.write_bytes(b"\n".join(as_utf8(patterns).splitlines()))
        selected = await private.paths(*_UNTRACKED, "--ignored", f"--exclude-from={copy}")
        not_ignored = set(await private.paths(*_UNTRACKED, "--exclude-standard"))
    return [os.fsdecode(name) for name in selected if name not in not_ignored]


def _copy(source: Path, names: list[str], target: Path) -> tuple[list[str], list[str]]:
    sizes: dict[str, int] = {}
    left_out: dict[str, list[str]] = {}
    for name in names:
        try:
            status = os.lstat(source / name)
        except FileNotFoundError:
            continue
        if stat.S_ISREG(status.st_mode):
            sizes[name] = status.st_size
        else:
            left_out.setdefault("a link or a repository", []).append(name)
    if sum(sizes.values()) > INCLUDED_BYTES_MAX:
        return [], [f"{INCLUDE_FILE} selects more than {INCLUDED_BYTES_MAX // 10**9} GB, so nothing is copied"]
    copied = []
    with opened_folder(target) as tree:
        for name in sizes:
            try:
                copy_whole(source / name, tree, name, INCLUDED_BYTES_MAX)
            except FileExistsError:
                continue  # The branch tracks it, or `tasks.carry` has brought it.
            except OSError as error:
                left_out.setdefault(error.strerror or str(error), []).append(name)
            else:
                copied.append(name)
    notes = [f"not copied ({why}): {some_paths(paths)}" for why, paths in left_out.items()]
    if copied:
        notes.insert(0, f"copied by {INCLUDE_FILE}: {some_paths(copied)}")
    return copied, notes
