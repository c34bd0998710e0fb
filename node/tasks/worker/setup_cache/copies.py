"""Saves cache entries, copies them, and moves a copy into a task's tree and home."""

from __future__ import annotations

import logging
import os
import re
import subprocess
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from node.base.config.sandbox_paths import is_below
from node.base.git.tree_check import is_git_name
from node.base.git.unpack import FOLDER_MODE
from node.base.messages.auto_setup import Install
from node.base.system.cache import set_aside
from node.base.system.files import inner_place, opened_folder, read_inner
from node.base.system.open_at import open_inner
from node.base.system.processes import LINUX
from node.base.system.remove import remove_parts
from node.tasks.state.context import TaskContext
from node.tasks.worker.setup_cache.relocate import HALF, HEAD_BYTES, ROOT, list_mentions, relocate_copy
from node.tasks.worker.setup_script import AGAIN, INSIDE_HOME
from node.tasks.worker.setup_sources import SetupRecord

KEPT_MAX = 1_000
"""Folders that one cache entry can hold; with more, the setup script runs for every task."""
LIST_BYTES_MAX = 4 << 20
"""Bytes read of the list of folders in a cache entry."""
_VENV_HOME = re.compile(rb"(?m)^home *= *(.*?)\r?$")
_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class SetupState:
    """State of a task's setup script.

    Attributes:
        entry: Cache entry for what the script makes; None if nothing is cached.
        ready: The cached files were restored, so the script need not run.
        again: Installs that run on the restored files all the same, or in place of the usual ones.
        key: Hash of everything that decides what the setup makes.
        folder: Path of the task's folder while the script runs.
        is_shared: The entry may serve other commits, so a copy is made in advance.
    """

    entry: Path | None
    ready: bool
    again: tuple[Install, ...] = ()
    key: str = ""
    folder: Path | None = None
    is_shared: bool = True

    @property
    def has_step(self) -> bool:
        """True if something runs before the command."""
        return not self.ready or bool(self.again)


def cached_places(kept: int) -> dict[str, str]:
    """Return the folders in the copy of a cache entry, by their paths in the tree or, after ``~/``, in the home."""
    paths = (read_inner(kept, b"files/paths", LIST_BYTES_MAX) or b"").splitlines()[:KEPT_MAX]
    return {os.fsdecode(path.removeprefix(b"./")): f"files/{number}" for number, path in enumerate(paths)}


def read_made(folder: Path) -> tuple[list[str], bool] | None:
    """Return the folders of the tree that a task's setup made or restored, and whether its installs must be repeated;
    None if it did neither.
    """
    with suppress(OSError), opened_folder(folder / "kept" / "files") as files:
        paths = (read_inner(files, b"paths", LIST_BYTES_MAX) or b"").splitlines()[:KEPT_MAX]
        in_tree = {os.fsdecode(path[2:]) for path in paths if path.startswith(b"./")}
        return sorted(in_tree), read_inner(files, AGAIN.encode(), 1) is not None
    return None


async def copy_from_cache(context: TaskContext, entry: Path, kept: Path) -> bool:
    """Copy a cache entry into a task's folder, and return True if there was one."""
    if not (entry / "files").is_dir():
        return False
    os.utime(entry)
    try:
        (entry / "spare").rename(kept / "files")
    except OSError:
        with context.mirrors.keeping(entry):
            return await copy_folder(entry / "files", kept / "files")
    return True


async def copy_folder(source: Path, target: Path, *, patiently: bool = False) -> bool:
    """Copy a folder unchanged, as copy-on-write where the file system can, and return True if all of it was copied."""
    words = ["cp", *(["-a", "--reflink=auto"] if LINUX else ["-ac"]), str(source), str(target)]
    done = await trio.run_process(
        ["nice", *words] if patiently else words, check=False, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    )
    return done.returncode == 0


def restore_copy(entry: Path, kept: int, folder: Path, tree: int, home: int, keep: Collection[str]) -> bool:
    """Adapt the copy of a cache entry in ``kept`` to its new folder and move it into a tree and a home; returns True on
    success.
    """
    is_bare = (entry / ROOT).exists()
    return (
        relocate_copy(entry, kept, os.fsencode(folder))
        and _has_pythons(kept, str(folder / "home") if is_bare else INSIDE_HOME, is_bare=is_bare)
        and _move_into_place(kept, tree, home, keep)
    )


def _has_pythons(kept: int, home: str, *, is_bare: bool) -> bool:
    """Check that the Python of each cached venv still exists: one that the setup downloaded lay in its home, and may
    not be cached.
    """
    paths = (read_inner(kept, b"files/paths", LIST_BYTES_MAX) or b"").splitlines()[:KEPT_MAX]
    cached = [home + os.fsdecode(path[1:]) for path in paths if path.startswith(b"~/")]
    for number in range(len(paths)):
        if not (found := _VENV_HOME.search(read_inner(kept, b"files/%d/pyvenv.cfg" % number, HEAD_BYTES) or b"")):
            continue
        python = os.fsdecode(found[1])
        # A sandboxed task must not learn which paths exist outside, so only others have theirs checked.
        if not (
            any(is_below(python, folder) for folder in cached)
            if is_below(python, home)
            else not is_bare or os.path.isdir(python)
        ):
            return False
    return True


def _move_into_place(kept: int, tree: int, home: int, keep: Collection[str]) -> bool:
    """Move the folders of a cached copy into the tree and the home, and return True if all of them are there.

    In the home, only folders named in ``tasks.keep`` are restored: everything else there is written by this node for
    the agent.
    """
    try:
        files = open_inner(kept, "files")
    except OSError:
        return False
    try:
        paths = (read_inner(files, b"paths", LIST_BYTES_MAX) or b"").splitlines()
        for number, path in enumerate(paths[: KEPT_MAX + 1]):
            # Only this node may write the files by which git finds the tree's repository.
            if any(map(is_git_name, path.split(b"/"))) or (path.startswith(b"~/") and os.fsdecode(path) not in keep):
                raise OSError(f"{path[:80]!r} must not be cached")
            root, inner = (home, path[2:]) if path.startswith(b"~/") else (tree, path.removeprefix(b"./"))
            with inner_place(root, inner, make=True, mode=FOLDER_MODE) as (at, name):
                os.rename(str(number), name, src_dir_fd=files, dst_dir_fd=at)
    except OSError as error:
        _log.info("cached setup files cannot be restored, so the setup script runs again: %s", error)
        return False
    finally:
        os.close(files)
    return len(paths) <= KEPT_MAX


def save_setup(folder: Path, setup: SetupState, *, sandboxed: bool) -> None:
    """Save what a task's setup script made to the cache, before the task's folder is deleted.

    An existing entry stays, unless its failed install has now succeeded; then the next setup makes a whole one.

    Args:
        folder: The task's folder.
        setup: State from :func:`restore_setup`.
        sandboxed: The script ran in a sandbox, where paths are the same for every task.
    """
    made = folder / "kept" / "files"
    if setup.entry and setup.ready and setup.again and _has_failure(made) and not _has_failure(folder / "kept"):
        set_aside(setup.entry)
    if setup.entry is None or setup.ready or made.is_symlink() or not made.is_dir():
        return
    with suppress(OSError):
        setup.entry.mkdir(mode=0o700, exist_ok=True)
        if (setup.entry / "files").exists():
            return
        if not sandboxed:
            (setup.entry / ROOT).write_bytes(os.fsencode(setup.folder or folder))
        made.rename(setup.entry / "files")


def _has_failure(place: Path) -> bool:
    return any(outcome.has_failed for outcome in SetupRecord.load(place).outcomes.values())


async def prepare_spare(context: TaskContext, setup: SetupState) -> None:
    """Make a copy of a cache entry for the next task.

    If cancelled: there is no spare copy, and the next task makes its own.
    """
    entry = setup.entry
    if entry is None or not setup.is_shared or not (entry / "files").is_dir() or (entry / "spare").exists():
        return
    fresh = f"{HALF}{context.entropy(8).hex()}"
    with context.mirrors.keeping(entry):
        try:
            if await copy_folder(entry / "files", entry / fresh, patiently=True):
                await trio.to_thread.run_sync(list_mentions, entry)
                (entry / fresh).rename(entry / "spare")
        except OSError:
            _log.info("another task prepared a copy of the setup cache first")
        finally:
            with trio.CancelScope(shield=True):
                await remove_parts(entry, (fresh,))
