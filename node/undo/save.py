"""Sets the only copies of a loss aside in the store."""

from __future__ import annotations

import os
import shutil
import stat
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from typing import Any, NamedTuple

from mesh.base.disk import sync_to_disk
from node.base.storage.checksummed import digest, write_object
from node.base.system.batch_sync import sync_together
from node.base.system.disk import Descriptor
from node.base.system.fast_json import dumps
from node.base.system.open_at import open_file
from node.undo.build_output import is_named_like_output
from node.undo.folders import Parents, is_work_tree
from node.undo.loss import (
    NO_SPACE,
    REASONS,
    TOO_LARGE,
    TOO_SLOW,
    UNREADABLE,
    Deadline,
    GitError,
    Limits,
    Loss,
    NotSaved,
    mark_of,
    new_id,
    spare_bytes,
)
from node.undo.only_copies import SECONDS_MAX, GitPart, OnlyCopies, find_only_copies
from node.undo.repository import SUBMODULE, tree_around
from node.undo.store import MOVED, NAMES_MAX, STORE_BYTES_MAX, Copy, list_copies, make_room

WHAT_CHARS_MAX = 200
TASK_MARK = "uncollected"
"""HiveMesh's own file in a copy of a task's folder. It is restored with the work, but not listed as part of it."""
_PIECE_BYTES = 1 << 20


class TaskWork(NamedTuple):
    """A task's folder that is saved. Its place does not tell its project.

    Attributes:
        identity: The marks of its repository, or empty.
        complete: Adds what the folder has borrowed to its copy, and returns the names of the new files.
    """

    folder: str
    project: str
    identity: str
    complete: Callable[[str], list[str]]


class Saved(NamedTuple):
    """The outcome of saving only copies.

    Attributes:
        copy: None if nothing was saved.
        left_out: Paths of the files and folders that were not saved, each with a key of ``REASONS``.
    """

    copy: Copy | None
    left_out: dict[str, str]

    def check(self, limits: Limits | None = None) -> None:
        """Raise ``NotSaved`` if anything was left out."""
        lost = dict(sorted(self.left_out.items()))
        if not lost:
            return
        path, reason = next(iter(lost.items()))
        causes = {UNREADABLE: f"{path} cannot be read", NO_SPACE: "the disk is nearly full"}
        if limits:
            causes |= {TOO_LARGE: _too_large(limits), TOO_SLOW: Deadline(limits.seconds).missed().why}
        raise NotSaved(causes.get(reason, REASONS[reason]), list(lost))


def set_aside(
    store: str,
    loss: Loss | Sequence[Loss],
    *,
    what: str,
    by: str,
    limits: Limits | None = None,
    link: bool = False,
    spared: str = "",
    task: TaskWork | None = None,
) -> Copy | None:
    """Do as :func:`save_only_copies` does, for a caller that must not go on if work was left out.

    Returns:
        The copy; None if everything exists elsewhere.

    Raises:
        NotSaved: Something was not saved. Only with ``limits`` is the rest kept.
    """
    started_ms = time.time_ns() // 1_000_000
    saved = save_only_copies(store, loss, what=what, by=by, limits=limits, link=link, spared=spared, task=task)
    try:
        saved.check(limits)
    except NotSaved:
        if saved.copy and not limits and saved.copy.at_ms >= started_ms:  # The originals stay.
            shutil.rmtree(saved.copy.folder, ignore_errors=True)
        raise
    return saved.copy


def save_only_copies(
    store: str,
    loss: Loss | Sequence[Loss],
    *,
    what: str,
    by: str,
    limits: Limits | None = None,
    link: bool = False,
    spared: str = "",
    copy_id: str = "",
    stored: Mapping[tuple[str, int], str] | None = None,
    task: TaskWork | None = None,
) -> Saved:
    """Save what one or several losses would destroy for good as one copy, the smallest files first.

    Args:
        store: The home's ``undo_dir``.
        loss: What is about to be destroyed.
        what: The command or event, for the list.
        by: The session or part of HiveMesh, for the list.
        limits: Bounds for a caller that cannot wait; without them a full store refuses nothing.
        link: Make hard links where possible. Only for a caller that deletes the originals next.
        spared: Id of a copy that must not make room for this one.
        copy_id: The id for the copy; by default a new one.
        stored: Files of the store that already have the content of a path with a mark, and are linked.
        task: Given if the files are those of a task's folder.

    Raises:
        NotSaved: The search took too long, or the copy cannot be written; no part of it stays.
    """
    deadline = Deadline(limits.seconds if limits else SECONDS_MAX)
    found = find_only_copies(loss, limits, deadline)
    if limits and found.size > limits.bytes_max:
        found.trim(limits.bytes_max, TOO_LARGE)
    if not found:
        return Saved(None, found.left_out)
    kind = MOVED if link else ""
    at_ms, names, id_ = time.time_ns() // 1_000_000, found.names(), copy_id or new_id()
    tree, parts, folder = (
        tree_around(found.top),
        [_described(part) for part in found.parts],
        f"{store}/{at_ms}-{id_}.part",
    )
    about: dict[str, Any] = {
        "what": what[:WHAT_CHARS_MAX],
        "project": task.project or None if task else tree.project(),
        "path": tree.top,
        "repository": tree.common_dir if is_work_tree(tree.top) else "",
        "by": by,
        "is_budgeted": True,
        "fingerprint": digest(
            dumps(
                [
                    what,
                    parts,
                    sorted((path, one.st_ino, one.st_size, one.st_ctime_ns) for path, one in found.files.items()),
                ]
            )
        ),
    }
    try:
        newest = list_copies(store, 1)
        is_repeated = newest and newest[0].fingerprint == about["fingerprint"] and at_ms - newest[0].at_ms < 3_600_000
        if is_repeated and copy_id in ("", newest[0].id) and newest[0].left_out_count == len(found.left_out):
            return Saved(newest[0], found.left_out)  # The same call again, as after a person's yes.
        if is_repeated:
            start = tree.top.rstrip("/") + "/"
            stored = {
                (path, mark_of(status)): f"{newest[0].folder}/files/{path.removeprefix(start)}"
                for path, status in found.files.items()
            }
        space_bytes, new = (limits and limits.space_bytes) or STORE_BYTES_MAX, Copy(id_, "", at_ms, **about)
        fits = make_room(store, at_ms, found.size, kind=kind, spared=spared, like=new, space_bytes=space_bytes)
        if limits and not fits:
            raise NotSaved("the copies of the last day fill undo.copies_bytes_max")
        os.makedirs(store, 0o700, exist_ok=True)
        linked = (one.st_size for path, one in found.files.items() if (path, mark_of(one)) in (stored or ()))
        if limits and found.size > (room_bytes := spare_bytes(store) + sum(linked)):
            found.trim(room_bytes, NO_SPACE)
        os.mkdir(folder, 0o700)
        size = sum(_pack(part, f"{folder}/{number}.pack") for number, part in enumerate(found.parts))
        if limits and size > limits.bytes_max:
            raise NotSaved(_too_large(limits))
        files = _copy_files(found, tree.top, f"{folder}/files", deadline, stored or {}, link=link)
        if not found:
            shutil.rmtree(folder)
            return Saved(None, found.left_out)
        if task:
            copied = os.path.normpath(f"{folder}/files/{os.path.relpath(task.folder, tree.top)}")
            for name in task.complete(copied):
                files[os.path.relpath(f"{task.folder}/{name}", tree.top)] = stat.S_IFREG | 0o400
        size, names, start = size + found.size, found.names(tree.top), tree.top.rstrip("/") + "/"
        if by == "hivemesh":
            names = [name for name in names if name != TASK_MARK]
        is_ignored = bool(limits) and not found.in_git and found.ignored.issuperset(found.files)
        about |= {
            "files": tuple(names[:NAMES_MAX]),
            "files_count": len(names),
            "left_out": {path.removeprefix(start): why for path, why in sorted(found.left_out.items())[:NAMES_MAX]},
            "left_out_count": len(found.left_out),
            "is_build": is_ignored and all(map(is_named_like_output, names)),
        }
        with open(f"{folder}/manifest.json", "x", opener=_private) as file:
            manifest = {"files": files, "folders": found.folders, "absent": found.absent, "repositories": parts}
            manifest["identity"] = task.identity if task else ""
            file.write(dumps(manifest | {"marks": {path: mark_of(status) for path, status in found.files.items()}}))
        write_object(f"{folder}/about.json", about, durable=False)
        if limits:
            _sync(folder, Deadline(limits.seconds / 6))
        else:
            _sync_whole(folder, size)
        os.rename(folder, final := f"{store}/{at_ms}-{size}-{id_}{kind}")
        _sync_one(store, sync_to_disk)
    except (OSError, GitError, NotSaved) as error:
        shutil.rmtree(folder, ignore_errors=True)
        raise NotSaved(
            f"the copy cannot be made: {error.strerror}" if isinstance(error, OSError) else str(error), names
        ) from error
    return Saved(Copy(id_, final, at_ms, **about), found.left_out)


def _too_large(limits: Limits) -> str:
    return f"it is more than {limits.bytes_max // 10**6} MB"


def _private(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_CLOEXEC, 0o600)


def _described(part: GitPart) -> dict[str, Any]:
    tree = part.repository.tree
    return {
        "top": tree.top,
        "common_dir": tree.common_dir,
        "head": part.head,
        "branch": tree.branch(),
        "is_unlinked": part.is_unlinked,
        "committed": part.committed,
        "refs": part.refs,
        "staged": {
            name: [(one.mode, one.object_id, one.stage) for one in entries if not one.is_intended]
            for name, entries in sorted(part.staged.items())
        },
        "unstaged": {name: [one[:3] for one in entries] for name, entries in sorted(part.unstaged.items())},
        "intended": sorted(name for name, entries in part.staged.items() if entries and entries[0].is_intended),
    }


def _pack(part: GitPart, path: str) -> int:
    """Save the objects that git may prune after the loss; returns their size."""
    tips = [
        one.object_id
        for entries in part.staged.values()
        for one in entries
        if one.mode != SUBMODULE and not one.is_intended
    ]
    tips += [ref.object_id for ref in part.refs] + ([part.head] if part.is_unlinked and part.head else [])
    if not tips:
        return 0
    with open(path, "xb", opener=_private) as file:
        part.repository.pack(tips, part.others, file)
    return os.path.getsize(path)


def _copy_files(
    found: OnlyCopies, top: str, target: str, deadline: Deadline, stored: Mapping[tuple[str, int], str], *, link: bool
) -> dict[str, int]:
    """Copy the files below a folder of the store, and leave out those that cannot be read or find no time; returns the
    mode of each that was copied, by its name.
    """
    modes, made, failed, start = {}, {os.path.dirname(target)}, {}, top.rstrip("/") + "/"
    with closing(Parents()) as parents:
        # Links come last, so that nothing is written through one.
        for path in sorted(found.in_order(), key=lambda path: stat.S_ISLNK(found.files[path].st_mode)):
            status, copy = found.files[path], f"{target}/{path.removeprefix(start)}"
            if deadline.has_passed and not stat.S_ISLNK(status.st_mode):
                failed[path] = TOO_SLOW
                continue
            _make_folders(os.path.dirname(copy), made)
            try:
                at, last = parents.of(path)
                if stat.S_ISLNK(status.st_mode):
                    os.symlink(os.readlink(last, dir_fd=at), copy)
                elif not (
                    (link and status.st_nlink == 1 and _link(at, last, copy))
                    or ((same := stored.get((path, mark_of(status)))) and _link(None, same, copy))
                ):
                    _copy_file(at, last, copy, 0o600 | status.st_mode & 0o100, deadline)
                modes[path] = status.st_mode
            except FileNotFoundError:
                continue
            except PermissionError:
                failed[path] = UNREADABLE
            except NotSaved:
                os.unlink(copy)
                failed[path] = TOO_SLOW
    found.leave_out(failed)
    return {path.removeprefix(start): mode for path, mode in modes.items() if path in found.files}


def _make_folders(folder: str, made: set[str]) -> None:
    """Make a private folder with its parents; ``os.makedirs`` would let everybody read those."""
    if folder not in made:
        _make_folders(os.path.dirname(folder), made)
        os.mkdir(folder, 0o700)
        made.add(folder)


def _link(at: int | None, name: str, copy: str) -> bool:
    try:
        os.link(name, copy, src_dir_fd=at, follow_symlinks=False)
    except OSError:  # Another file system, or one without links.
        return False
    return True


def _copy_file(at: int, name: str, copy: str, mode: int, deadline: Deadline) -> None:
    with (
        open(open_file(at, name), "rb", 0) as source,
        open(os.open(copy, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode), "wb") as target,
    ):
        while piece := source.read(_PIECE_BYTES):
            target.write(piece)
            deadline.left_s()


def _sync_whole(folder: str, size_bytes: int) -> None:
    paths = []
    for parent, _, names in os.walk(os.fsencode(folder)):
        inner = parent[len(os.fsencode(folder)) + 1 :]
        paths += [inner, *(os.path.join(inner, name) for name in names)]
    with Descriptor(os.open(folder, os.O_RDONLY | os.O_DIRECTORY)) as top:
        sync_together(top, paths, size_bytes)


def _sync(folder: str, deadline: Deadline) -> None:
    """Write a copy to the disk while there is time; a complete copy that only a power cut could lose is better than
    none.
    """
    for parent, _, names in os.walk(folder):
        for path in (*(f"{parent}/{name}" for name in names), parent):
            if deadline.has_passed:
                return
            with suppress(OSError):  # A link, or a file that was linked and cannot be read.
                _sync_one(path, os.fsync)


def _sync_one(path: str, sync: Any) -> None:
    with Descriptor(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)) as handle:
        sync(handle)
