"""Decides whether a task gets automatic setup: by its option, or by the answer that a person gave for the clone."""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.names import NodeId
from node.base.git.command import GitFailed
from node.base.git.snapshot import LISTED_BYTES_MAX, Snapshot, explain
from node.base.messages.auto_setup import AUTO_SETUP, INSTALL_BYTES_MAX, AutoSetup, Install
from node.base.messages.extra_files import some_paths
from node.base.messages.tasks import KIND_RUN, AskCapacity
from node.base.system.files import read_plain
from node.tasks.environment.detect import READ, find_projects, list_folders, plan_installs_untrusted
from node.tasks.environment.further_files import counted_files, unused_locks
from node.tasks.environment.installers import INSTALLERS, PYTHON
from node.tasks.requester.clone_answer import CloneOptions, LaterOption, stored_answer, stored_options
from node.tasks.requester.placement import request_capacity
from node.tasks.state.context import TaskContext

ASK_S = 3.0
"""Time for a worker to tell whether it has a sandbox; without an answer, the question says nothing about one."""
MANIFEST_BYTES_MAX = 64 << 20
"""Largest manifest or `yarn.lock` that is read to choose an install's options; a larger one counts as empty."""
_VENV_VERSION = re.compile(rb"(?m)^version(?:_info)? *= *(3\.\d{1,2})\b")


@dataclass(frozen=True, slots=True)
class AutoSetupChoice:
    """A request's part in that decision.

    Attributes:
        is_forced: ``--auto-setup`` is given.
        may_ask: A person at a terminal can answer.
        asks_again: The stored answer is forgotten first.
        answer: That person's answer, which is stored; None without one.
        options: The options that a yes includes.
        later: That person's answers to the later questions of a clone.
    """

    is_forced: bool = False
    may_ask: bool = False
    asks_again: bool = False
    answer: bool | None = None
    options: CloneOptions = field(default_factory=CloneOptions)
    later: Mapping[LaterOption, bool] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class FurtherFiles:
    """Files that go with a tree by ``--with`` or the clone's answer, by their paths from the top of the work tree."""

    top: Path
    paths: Sequence[str]


async def decide_auto_setup(
    context: TaskContext,
    choice: AutoSetupChoice,
    worker: NodeId,
    snapshot: Snapshot,
    sent: Path,
    start: str,
    further_paths: Sequence[str],
) -> tuple[AutoSetup | None, tuple[str, ...]]:
    """Decide on automatic setup for a tree.

    Args:
        context: Shared dependencies of the task code.
        choice: What the request says.
        worker: Machine that runs the task.
        snapshot: The tree.
        sent: Repository that holds it.
        start: Folder in which the command starts.
        further_paths: Files that are sent beside the tree.

    Returns:
        The setup, or None if the task runs without; and notes for the user.

    Raises:
        Refused: A person must be asked first (``auto_setup``).
    """
    stored = stored_answer(context.store, snapshot.repository)
    member = context.directory.member(worker)

    if choice.is_forced or stored:
        further = FurtherFiles(snapshot.repository.top, further_paths)
        installs, notes = (
            ((), ()) if snapshot.setup else await plan_setup(context, snapshot.commit, sent, start, further)
        )
        # Scripts and the answers of 0.3.0 keep the Python that they had.
        is_new_answer = stored_options(context.store, snapshot.repository) != CloneOptions()
        if is_new_answer:
            return AutoSetup(installs, local_python(snapshot.repository.top, installs)), notes
        return AutoSetup(installs), notes
    if stored is None and choice.may_ask:
        what = "use the tools" if snapshot.setup else "install its dependencies"
        name, start = member.name if member else "that machine", "tasks"
        if await lacks_sandbox(context, worker):
            start = f"there is no sandbox on {name}, so tasks have your whole account there. Tasks"
        raise Refused(
            f"{start} of this clone can {what} on {name}, and keep their build output there for the next run",
            reason=AUTO_SETUP,
            hint="add --auto-setup or --no-setup",
        )
    return None, ()


async def lacks_sandbox(context: TaskContext, worker: NodeId) -> bool:
    """Ask a machine whether it would run a command without a sandbox. Another person's never does."""
    with trio.move_on_after(ASK_S), suppress(MeshError):
        capacity = await request_capacity(context, worker, AskCapacity(KIND_RUN, None, 1, ""))
        return bool(capacity.platform) and not capacity.has_sandbox
    return False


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
