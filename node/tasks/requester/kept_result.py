"""Kept results: the changes of a typed ``run``, which stay in the task's directory and get no ref.

A ref would keep the person's untracked files in their repository, from where ``git push --mirror`` sends them. But
without one, ``git gc`` may delete objects that the task's repository ``back`` only borrows. So ``back`` gets its own
copy of those that ``diff`` and ``apply`` read; git reads no folder that the task left unchanged.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

import trio

from node.base.git.bare import read_alternates
from node.base.git.command import Git
from node.base.git.unpack import TAKE_CONFIG
from node.tasks.requester.received_objects import LISTED_BYTES_MAX
from node.tasks.state.result import COUNT_MAX

_WITHOUT_OBJECT = (b"000000", b"160000")
"""Modes of a missing file and of a submodule."""


async def pin_objects(git: Git, back: Path, sent: str, tip: str, received: Collection[bytes]) -> None:
    """Make a result's changes readable without the user's repository.

    Args:
        git: Runs git without anybody's configuration.
        back: Repository of the result, beside the snapshot's ``sent``.
        sent: Commit that the worker was sent.
        tip: Checked commit that it returned.
        received: The objects in the pack of ``back``.

    Raises:
        GitFailed, OSError: Git or the disk failed.
    """
    args = ["diff-tree", "--stdin", "--always", "--format=commit %H %T", "-r", "-t", "--raw", "--no-abbrev"]
    feed = f"{sent}\n{tip} {sent}\n".encode()
    listed = await git.run(args, git_dir=back, feed=feed, stdout_bytes_max=LISTED_BYTES_MAX)
    of_snapshot, _, of_task = listed.partition(b"\ncommit ")
    needed = {*_ids_in(b"commit " + of_task), *_ids_in(of_snapshot.partition(b"\n")[0])}.difference(received)
    # Staged files are loose objects that only the index protects. `apply --branch` needs them too.
    unpinned = await trio.to_thread.run_sync(_link_loose, back, needed | _ids_in(of_snapshot))
    if packed := needed & unpinned:
        args = ["pack-objects", "--delta-base-offset", "-q", str(back / "objects" / "pack" / "pack")]
        await git.run(args, git_dir=back, config=TAKE_CONFIG, feed=b"".join(name + b"\n" for name in packed))


def _ids_in(listed: bytes) -> set[bytes]:
    """Collect the commits, their trees, and both sides of each change in the output of ``git diff-tree``."""
    ids = set()
    for line in listed.split(b"\n"):
        if line.startswith(b"commit "):
            ids.update(line.split()[1:])
        elif line.startswith(b":"):
            old_mode, new_mode, old_id, new_id, _ = line[1:].partition(b"\t")[0].split()
            ids.update(name for mode, name in ((old_mode, old_id), (new_mode, new_id)) if mode not in _WITHOUT_OBJECT)
    return ids


def _link_loose(back: Path, ids: Collection[bytes]) -> set[bytes]:
    """Link loose objects of the user's repository into ``back``; returns those that are loose nowhere."""
    own = back / "objects"
    snapshot = back.with_name("sent") / "objects"
    lenders = []
    with suppress(FileNotFoundError):  # A snapshot that has waited for its machine borrows nothing.
        lenders = read_alternates(snapshot)[:1]
    unpinned = set()
    for name in ids:
        path = f"{name[:2].decode()}/{name[2:].decode()}"
        if (snapshot / path).exists() or (own / path).exists():
            continue
        if not any(_link(lender / path, own / path) for lender in lenders):
            unpinned.add(name)
    return unpinned


def _link(source: Path, target: Path) -> bool:
    """Hard-link a file, or copy it to another disk; False if there is no such file."""
    if not source.exists():
        return False
    target.parent.mkdir(exist_ok=True)
    try:
        os.link(source, target)
    except FileNotFoundError:  # Git has packed it meanwhile.
        return False
    except OSError:
        shutil.copyfile(source, target)
    return True


def folder_mark(folder: Path) -> int:
    """Return a number that a folder keeps when it is renamed; 0 if it cannot be read."""
    try:
        return folder.stat().st_ino % COUNT_MAX
    except OSError:
        return 0


def find_renamed(before: Path, mark: int) -> Path | None:
    """Find the folder with a :func:`folder_mark` beside the place where it was."""
    with suppress(OSError):
        return next((path for path in before.parent.iterdir() if mark and folder_mark(path) == mark), None)
    return None
