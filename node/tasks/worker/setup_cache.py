"""Cache for files that a setup script installs, such as dependencies: saved after the first run and restored into later tasks.

An entry lies in ``repos``, separate for each owner. Its name is a hash of everything that decides the content: the script, the lock files
it names, the settings and the system. Each task gets a copy that it may change. The next copy is made in advance and only
moved into place, so a large cache delays a task no longer than a small one (decisions/0032).

The files were written by tasks and are untrusted: no path is followed through a link, and nothing in them is run.
"""

from __future__ import annotations

import hashlib
import logging
import os
import stat
import subprocess
from collections.abc import Collection, Iterable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

import trio

from mesh.base.errors import Refused, Usage
from mesh.base.names import base32, project_name
from node.messages.tasks import SETUP_PATH
from node.system.files import inner_place, opened_folder
from node.system.open_at import open_file, open_folder, open_inner
from node.system.processes import LINUX
from node.system.remove import remove_parts
from node.tasks.git.tree_check import is_git_name
from node.tasks.policy.settings import RunSettings
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.worker.setup_script import SETUP_BYTES_MAX, blob_id, lock_files, programs_in

LOCK_BYTES_MAX = 64 << 20
"""Bytes read of each lock file that a setup script names; later changes in a longer file do not renew the cache."""
KEPT_MAX = 1_000
"""Folders that one cache entry can hold; with more, the setup script runs for every task."""
CARRIED_BYTES_MAX = 1 << 20
"""Bytes copied of each file in `tasks.carry`; the rest of a longer file is left out."""
LIST_BYTES_MAX = 4 << 20
"""Bytes read of the list of folders in a cache entry."""
HALF = "half-"
"""Prefix of a copy that is not complete yet."""
ROOT, NAMED = "root", "named"
"""Notes beside an entry that was made without a sandbox: the folder it was made in, and the files that contain that path. No setup script can write there."""
SYSTEM_FILE = "/etc/os-release"

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class SetupState:
    """State of a task's setup script.

    Attributes:
        entry: Cache entry for what the script makes; None if the requester is no longer a member.
        ready: The cached files were restored, so the script need not run.
    """

    entry: Path | None
    ready: bool


async def restore_setup(context: TaskContext, task: Task) -> SetupState | None:
    """Copy this machine's ``tasks.carry`` files into a task's tree, and restore the setup cache if there is an entry for it.

    Args:
        context: Shared dependencies of the task code.
        task: A task with a checked-out tree, not started yet.

    Returns:
        State of its setup script; None if it has none.

    Raises:
        Refused: The setup script in the tree is not the one that the offer named.

    If cancelled: the tree may hold some of the files.
    """
    folder = context.folder_of(task.key)
    with ExitStack() as stack:
        at = stack.enter_context(context.opened(task))
        tree = open_inner(at, "tree")
        stack.callback(os.close, tree)
        _copy_carried_files(context, task, tree)
        if not task.spec.setup:
            return None
        key = await trio.to_thread.run_sync(_cache_key, context, task, tree)
        mirror = context.mirror_of(task)
        if mirror is None:
            return SetupState(None, False)
        entry = mirror.folder.with_name(f"{mirror.folder.stem}-{key}.env")
        if not await _copy_from_cache(context, entry, folder / "kept"):
            return SetupState(entry, False)
        home = open_inner(at, "home")
        stack.callback(os.close, home)
        kept = open_inner(at, "kept")
        stack.callback(os.close, kept)
        if await trio.to_thread.run_sync(restore_copy, entry, kept, folder, tree, home, context.settings.keep):
            return SetupState(entry, True)
        context.mirrors.drop(entry, {})
        return SetupState(entry, False)


def _cache_key(context: TaskContext, task: Task, tree: int) -> str:
    content = _read(tree, SETUP_PATH.encode(), SETUP_BYTES_MAX)
    if content is None or blob_id(content, sha256=len(task.spec.setup) == 32) != task.spec.setup:
        raise Refused(f"{SETUP_PATH} in the task's tree differs from the one in its offer", reason="setup")
    return setup_key(tree, content, project_folder(task).encode(), context.settings.keep, sandboxed=context.sandbox != "none")


def setup_key(tree: int, content: bytes, project: bytes, keep: Iterable[str], *, sandboxed: bool) -> str:
    """Hash everything that decides what a setup script makes in an open tree."""
    whole = hashlib.blake2b(digest_size=16, person=b"hivemesh-setup")
    # Read one after the other, because together they may exceed this machine's memory.
    locks = (part for name in lock_files(content) for part in (name, _read(tree, name, LOCK_BYTES_MAX) or b""))
    rest = [project, *(name.encode() for name in keep), _system(), b"walled" if sandboxed else b"bare"]
    for part in chain([content], locks, rest):
        whole.update(b"%d:" % len(part) + part)
    return base32(whole.digest())


def setup_programs(folder: Path) -> list[str]:
    """List the programs that the setup script of a task's tree starts by name."""
    try:
        with opened_folder(folder / "tree") as tree:
            return programs_in(_read(tree, SETUP_PATH.encode(), SETUP_BYTES_MAX) or b"")
    except OSError:
        return []


def _system() -> bytes:
    try:
        return Path(SYSTEM_FILE).read_bytes()
    except OSError:
        return b""


def project_folder(task: Task) -> str:
    """Return the name of the folder that holds the tree inside a sandbox: the project's name if it is a valid one."""
    try:
        return project_name(task.spec.project)
    except Usage:
        return "project"


def _read(tree: int, path: bytes, bytes_max: int) -> bytes | None:
    try:
        with inner_place(tree, path) as (at, name), os.fdopen(open_file(at, os.fsdecode(name)), "rb") as file:
            return file.read(bytes_max)
    except OSError:
        return None


def _copy_carried_files(context: TaskContext, task: Task, tree: int) -> None:
    """Copy this machine's ``tasks.carry`` files into the tree of its owner's task, except those that the tree already has, and have git ignore them."""
    settings, requester = context.settings, context.directory.member(task.key.requester)
    ignored = [f"/{name}" if "/" in name else name for name in settings.keep if task.spec.setup and not name.startswith("~/")]
    step = task.spec.step
    if settings.carry and requester is not None and requester.mine and not (step and (step.is_unproved or step.read_only)):
        ignored += [f"/{name}" for name in carry_files(settings, project_folder(task), tree)]
    if ignored:
        info = context.folder_of(task.key) / "repo" / "info"
        info.mkdir(exist_ok=True)
        (info / "exclude").write_text("".join(f"{line}\n" for line in ignored))


def carry_files(settings: RunSettings, project: str, tree: int) -> list[str]:
    """Copy a project's ``tasks.carry`` files that an open tree lacks into it, and return their names."""
    copied = []
    for name in settings.carry:
        with suppress(OSError):
            content = Path(settings.carry_folder, project, name).read_bytes()
            with inner_place(tree, name.encode(), make=True) as (at, last):
                fd = os.open(last, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600, dir_fd=at)
            with os.fdopen(fd, "wb") as file:
                file.write(content[:CARRIED_BYTES_MAX])
            copied.append(name)
    return copied


async def _copy_from_cache(context: TaskContext, entry: Path, kept: Path) -> bool:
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
    done = await trio.run_process(["nice", *words] if patiently else words, check=False, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    return done.returncode == 0


def restore_copy(entry: Path, kept: int, folder: Path, tree: int, home: int, keep: Collection[str]) -> bool:
    """Adapt the copy of a cache entry in ``kept`` to its new folder and move it into a tree and a home; returns True on success."""
    return _relocate(entry, kept, os.fsencode(folder)) and _move_into_place(kept, tree, home, keep)


def _relocate(entry: Path, kept: int, folder: bytes) -> bool:
    """Replace the old folder's path in files that were made without a sandbox, and return True on success."""
    if not (entry / ROOT).exists():
        return True
    try:
        before, files = (entry / ROOT).read_bytes(), open_inner(kept, "files")
    except OSError:
        return False
    try:
        known = (entry / NAMED).read_bytes().split(b"\0") if (entry / NAMED).exists() else find_mentions(files, before)
        for path in filter(None, known):
            with inner_place(files, path) as (at, name):
                replace_path(at, name, before, folder)
    except OSError as error:
        _log.info("paths in cached setup files cannot be updated, so the setup script runs again: %s", error)
        return False
    finally:
        os.close(files)
    return True


def _list_mentions(entry: Path) -> None:
    """List in advance the files whose paths must be replaced in a copy, so that no task waits for the search.

    Raises:
        OSError: The disk failed.
    """
    if not (entry / ROOT).exists() or (entry / NAMED).exists():
        return
    files = open_folder(entry / "files")
    try:
        named = b"\0".join(find_mentions(files, (entry / ROOT).read_bytes()))
    finally:
        os.close(files)
    (entry / HALF).write_bytes(named)
    (entry / HALF).rename(entry / NAMED)


def _move_into_place(kept: int, tree: int, home: int, keep: Collection[str]) -> bool:
    """Move the folders of a cached copy into the tree and the home, and return True if all of them are there.

    In the home, only folders named in ``tasks.keep`` are restored: everything else there is written by this node for the agent.
    """
    try:
        files = open_inner(kept, "files")
    except OSError:
        return False
    try:
        paths = (_read(files, b"paths", LIST_BYTES_MAX) or b"").splitlines()
        for number, path in enumerate(paths[: KEPT_MAX + 1]):
            # Only this node may write the files by which git finds the tree's repository.
            if any(map(is_git_name, path.split(b"/"))) or (path.startswith(b"~/") and os.fsdecode(path) not in keep):
                raise OSError(f"{path[:80]!r} must not be cached")
            root, inner = (home, path[2:]) if path.startswith(b"~/") else (tree, path.removeprefix(b"./"))
            with inner_place(root, inner, make=True) as (at, name):
                os.rename(str(number), name, src_dir_fd=files, dst_dir_fd=at)
    except OSError as error:
        _log.info("cached setup files cannot be restored, so the setup script runs again: %s", error)
        return False
    finally:
        os.close(files)
    return len(paths) <= KEPT_MAX


def save_setup(folder: Path, setup: SetupState, *, sandboxed: bool) -> None:
    """Save what a task's setup script made to the cache, before the task's folder is deleted; an existing entry stays.

    Args:
        folder: The task's folder.
        setup: State from :func:`restore_setup`.
        sandboxed: The script ran in a sandbox, where paths are the same for every task.
    """
    made = folder / "kept" / "files"
    if setup.entry is None or setup.ready or made.is_symlink() or not made.is_dir():
        return
    with suppress(OSError):
        setup.entry.mkdir(mode=0o700, exist_ok=True)
        if (setup.entry / "files").exists():
            return
        if not sandboxed:
            (setup.entry / ROOT).write_bytes(os.fsencode(folder))
        made.rename(setup.entry / "files")


async def prepare_spare(context: TaskContext, setup: SetupState) -> None:
    """Make a copy of a cache entry for the next task.

    If cancelled: there is no spare copy, and the next task makes its own.
    """
    entry = setup.entry
    if entry is None or not (entry / "files").is_dir() or (entry / "spare").exists():
        return
    fresh = f"{HALF}{context.entropy(8).hex()}"
    with context.mirrors.keeping(entry):
        try:
            if await copy_folder(entry / "files", entry / fresh, patiently=True):
                await trio.to_thread.run_sync(_list_mentions, entry)
                (entry / fresh).rename(entry / "spare")
        except OSError:
            _log.info("another task prepared a copy of the setup cache first")
        finally:
            with trio.CancelScope(shield=True):
                await remove_parts(entry, (fresh,))


TEXT_BYTES_MAX = 1 << 20
"""Largest file in which paths are replaced; a larger one is no script and stays as it is."""
DEPTH_MAX = 200
"""Folder depth to which paths are replaced; deeper files stay as they are."""
_START_BYTES = 8_192


def find_mentions(at: int, wanted: bytes, path: bytes = b"") -> Iterable[bytes]:
    """Find the text files and links below an open folder that contain a path.

    Args:
        at: Descriptor of the folder.
        wanted: The path to look for.
        path: Path of the folder, put before each result.

    Yields:
        Paths of the files and links.

    Raises:
        OSError: A folder cannot be read.
    """
    with os.scandir(at) as entries:
        names = sorted((os.fsencode(entry.name), entry.is_dir(follow_symlinks=False), entry.is_symlink()) for entry in entries)
    for name, is_folder, is_link in names:
        here = os.path.join(path, name)
        if is_folder and path.count(b"/") >= DEPTH_MAX:
            continue
        if is_folder:
            inner = open_inner(at, os.fsdecode(name))
            try:
                yield from find_mentions(inner, wanted, here)
            finally:
                os.close(inner)
        elif wanted in (os.readlink(name, dir_fd=at) if is_link else _text(at, name)):
            yield here


def _text(at: int, name: bytes) -> bytes:
    """Read a text file; other files give an empty result."""
    try:
        fd = open_file(at, os.fsdecode(name))
    except OSError:
        return b""
    with os.fdopen(fd, "rb") as file:
        if os.fstat(fd).st_size > TEXT_BYTES_MAX:
            return b""
        start = file.read(_START_BYTES)
        return b"" if b"\0" in start else start + file.read()


def replace_path(at: int, name: bytes, before: bytes, now: bytes) -> None:
    """Replace a path in a text file or link.

    Args:
        at: Descriptor of the folder that holds the file.
        name: Name of the file.
        before: The old path.
        now: The new path.

    Raises:
        OSError: The file cannot be written.
    """
    found = os.stat(name, dir_fd=at, follow_symlinks=False)
    if stat.S_ISLNK(found.st_mode):
        target = os.readlink(name, dir_fd=at)
        os.unlink(name, dir_fd=at)
        os.symlink(target.replace(before, now), name, dir_fd=at)
        return
    text = _text(at, name).replace(before, now)
    # Write a new file, because the old one may be read-only or have other hard links.
    os.unlink(name, dir_fd=at)
    with os.fdopen(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600, dir_fd=at), "wb") as file:
        file.write(text)
        os.fchmod(file.fileno(), stat.S_IMODE(found.st_mode))
