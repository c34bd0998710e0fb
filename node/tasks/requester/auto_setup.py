"""Plans the automatic setup of a task.

Automatic setup needs a person's yes, because it runs the dependencies' code. Each clone is confirmed separately,
because a fork has the same repository id as its original.
"""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import Refused
from node.base.git.command import GitFailed
from node.base.git.snapshot import LISTED_BYTES_MAX, Snapshot, explain
from node.base.messages.auto_setup import INSTALL_BYTES_MAX, AutoSetup, Install
from node.base.messages.extra_files import some_paths
from node.base.system.files import read_plain
from node.tasks.environment.detect import (
    READ,
    counted_files,
    find_projects,
    list_folders,
    plan_installs_untrusted,
    unused_locks,
)
from node.tasks.environment.installers import INSTALLERS, PYTHON
from node.tasks.state.context import TaskContext

MANIFEST_BYTES_MAX = 64 << 20
"""Largest manifest or `yarn.lock` that is read to choose an install's options; a larger one counts as empty."""
_VENV_VERSION = re.compile(rb"(?m)^version(?:_info)? *= *(3\.\d{1,2})\b")


@dataclass(frozen=True, slots=True)
class FurtherFiles:
    """Files that go with a tree by ``--with`` or the clone's answer, by their paths from the top of the work tree."""

    top: Path
    paths: Sequence[str]


async def auto_setup_for(
    context: TaskContext, snapshot: Snapshot, sent: Path, start: str, further_paths: Sequence[str]
) -> tuple[AutoSetup, tuple[str, ...]]:
    """Plan the automatic setup of a snapshot in the repository ``sent``; also returns notes for the user."""
    top = snapshot.repository.top
    if snapshot.setup:
        return AutoSetup(()), ()
    installs, notes = await plan_setup(context, snapshot.commit, sent, start, FurtherFiles(top, further_paths))
    return AutoSetup(installs, local_python(top, installs)), notes


def local_python(top: Path, installs: Iterable[Install]) -> str:
    """Return the series of the virtual environment beside a Python install or a user's own; empty without one."""
    for install in installs:
        if install.tool in INSTALLERS and INSTALLERS[install.tool].language != PYTHON:
            continue
        for name in (".venv", "venv", "env"):
            if found := _VENV_VERSION.search(read_plain(top / install.folder / name / "pyvenv.cfg", 8192) or b""):
                return found[1].decode()
    return ""


def with_own_package(top: Path, install: Install) -> Install:
    """Add the project to an install of only its dependencies, if setuptools has installed it here."""
    # The command may work without it, so a failure must not cost the dependencies.
    command = f"{install.command} && (.venv/bin/pip install --no-deps -e . || true)"
    if install.tool != "pip" or " -e " in install.command or len(command.encode()) > INSTALL_BYTES_MAX:
        return install
    return replace(install, command=command) if any((top / install.folder).glob("*.egg-info")) else install


async def plan_setup(
    context: TaskContext,
    commit: str,
    sent: Path,
    start: str,
    further: FurtherFiles | None = None,
    *,
    with_linters: bool = False,
) -> tuple[tuple[Install, ...], tuple[str, ...]]:
    """Derive the installs of a commit in the repository ``sent``, as :func:`plan_installs_untrusted` does.

    Returns:
        The installs, and a note about the further lock files that none of them reads.

    Raises:
        Refused: git cannot read the tree.
    """

    async def git(*words: str, bytes_max: int, feed: bytes = b"") -> bytes:
        return await context.isolated_git.run(list(words), git_dir=sent, stdout_bytes_max=bytes_max, feed=feed)

    try:
        listed = await git("ls-tree", "-r", "-z", "--name-only", commit, bytes_max=LISTED_BYTES_MAX)
    except GitFailed as failed:
        raise explain(failed) from failed
    in_tree = os.fsdecode(listed).split("\0")
    further_paths = further.paths if further else ()
    counted = await trio.to_thread.run_sync(counted_files, in_tree, further_paths, start)
    folders = await trio.to_thread.run_sync(list_folders, [*in_tree, *counted])
    contents = {}
    for path in {
        posixpath.join(folder, name)
        for folder, _ in find_projects(folders, start)
        for name in READ
        if name in folders[folder]
    }:
        if further is not None and path in counted:
            content = await trio.to_thread.run_sync(read_plain, further.top / path, MANIFEST_BYTES_MAX)
            contents[path] = content or b""
            continue
        try:
            args = ("cat-file", "--batch=%(objecttype)", "--follow-symlinks")
            found = await git(*args, feed=os.fsencode(f"{commit}:{path}\n"), bytes_max=MANIFEST_BYTES_MAX)
        except (GitFailed, Refused):
            continue
        if found.startswith(b"blob\n"):
            contents[path] = found.removeprefix(b"blob\n")[:-1]
    installs = await trio.to_thread.run_sync(
        partial(plan_installs_untrusted, folders, start, contents, with_linters=with_linters)
    )
    unused = unused_locks(further_paths, counted, installs)
    if not unused:
        return installs, ()
    return installs, (f"sent, but not used by the install, so versions may differ: {some_paths(unused)}",)
