"""Sets the only copies of a loss aside in the store."""

from __future__ import annotations

import os
import shutil
import stat
import time
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from typing import Any

from mesh.base.disk import sync_to_disk
from node.base.storage.checksummed import digest, write_object
from node.base.system.fast_json import dumps
from node.base.system.open_at import open_file
from node.hooks.undo.folders import Parents
from node.hooks.undo.loss import Limits, Loss, NotSaved
from node.hooks.undo.only_copies import SECONDS_MAX, GitPart, OnlyCopies, find_only_copies
from node.hooks.undo.repository import SUBMODULE, Deadline, GitError, is_work_tree, tree_around
from node.hooks.undo.store import MOVED, NAMES_MAX, ROUTINE, STORE_BYTES_MAX, Copy, list_copies, make_room

__all__ = ["Limits", "NotSaved", "adopt", "set_aside", "store_routine_copy"]

WHAT_CHARS_MAX = 200
_PIECE_BYTES = 1 << 20


def set_aside(
    store: str,
    loss: Loss | Sequence[Loss],
    *,
    what: str,
    by: str,
    limits: Limits | None = None,
    link: bool = False,
    spared: str = "",
) -> Copy | None:
    """Save what one or several losses would destroy for good, as one copy.

    Args:
        store: The home's ``undo_dir``.
        loss: What is about to be destroyed.
        what: The command or event, for the list.
        by: The session or part of HiveMesh, for the list.
        limits: Bounds for a caller that cannot wait; without them a full store refuses nothing.
        link: Make hard links where possible. Only for a caller that deletes the originals next.
        spared: Id of a copy that must not make room for this one.

    Returns:
        The copy; None if everything exists elsewhere.

    Raises:
        NotSaved: A limit was reached, or something cannot be read or written. Past the size, the smaller files are
            saved and it names the others; else no part of a copy stays.
    """
    deadline = Deadline(limits.seconds if limits else SECONDS_MAX)
    found = find_only_copies(loss, limits, deadline)
    # A quarter leaves time to copy it, and room for git's objects.
    too_large = found.take_largest(limits.bytes_max // 4) if limits and found.size > limits.bytes_max else []
    try:
        kind = MOVED if link else ""
        copy = (
            _store(store, found, deadline, what=what, by=by, limits=limits, kind=kind, spared=spared) if found else None
        )
    except NotSaved as error:
        raise NotSaved(error.why, [*too_large, *error.names]) from error
    if limits and too_large:
        raise NotSaved(_too_large(limits), too_large)
    return copy


def store_routine_copy(
    store: str, found: OnlyCopies, deadline: Deadline, *, what: str, by: str, earlier: Mapping[str, str]
) -> Copy:
    """Save files as a routine copy, which shares the unchanged ones with their ``earlier`` copies, given by path.

    Raises:
        NotSaved: The time is over, or something cannot be read or written.
    """
    return _store(store, found, deadline, what=what, by=by, kind=ROUTINE, earlier=earlier)


def adopt(
    store: str, folder: str, files: Mapping[str, os.stat_result], *, path: str, what: str, project: str | None
) -> str:
    """Make a folder a copy by renaming it, which needs no space however large it is; returns the copy's id.

    Args:
        store: The home's ``undo_dir``.
        folder: Has the files below ``files``.
        files: Their states, by name.
        path: The folder in which ``undo`` puts them back.
        what: The command or event, for the list.
        project: For the list.

    Raises:
        OSError: The disk failed; the folder stays.
    """
    at_ms, id_, size = time.time_ns() // 1_000_000, _new_id(), sum(one.st_size for one in files.values())
    modes = {name: one.st_mode for name, one in files.items()}
    with open(f"{folder}/manifest.json", "w", opener=_private) as file:
        file.write(dumps({"files": modes, "folders": {}, "absent": [], "repositories": []}))
    names = sorted(files, key=lambda name: -files[name].st_size)[:NAMES_MAX]
    about = {
        "what": what,
        "project": project,
        "path": path,
        "files": names,
        "files_count": len(files),
        "by": "hivemesh",
    }
    write_object(f"{folder}/about.json", about, durable=False)
    make_room(store, at_ms, size, kind=MOVED)
    os.makedirs(store, 0o700, exist_ok=True)
    os.chmod(folder, 0o700)
    shutil.move(folder, f"{store}/{at_ms}-{size}-{id_}{MOVED}")
    return id_


def _new_id() -> str:
    return "u" + "".join("abcdefghijklmnopqrstuvwxyz234567"[byte % 32] for byte in os.urandom(7))


def _store(
    store: str,
    found: OnlyCopies,
    deadline: Deadline,
    *,
    what: str,
    by: str,
    kind: str,
    limits: Limits | None = None,
    spared: str = "",
    earlier: Mapping[str, str] | None = None,
) -> Copy:
    at_ms, names, id_ = time.time_ns() // 1_000_000, found.names(), _new_id()
    tree, parts, folder = (
        tree_around(found.top),
        [_described(part) for part in found.parts],
        f"{store}/{at_ms}-{id_}.part",
    )
    about = {
        "what": what[:WHAT_CHARS_MAX],
        "project": tree.project(),
        "path": tree.top,
        "repository": tree.common_dir if is_work_tree(tree.top) else "",
        "files": names[:NAMES_MAX],
        "files_count": len(names),
        "by": by,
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
        if newest and newest[0].fingerprint == about["fingerprint"] and at_ms - newest[0].at_ms < 3_600_000:
            return newest[0]  # The same call again, as after a person's yes.
        if not make_room(store, at_ms, found.size, kind=kind, spared=spared) and limits:
            raise NotSaved(f"the copies of the last day fill the {STORE_BYTES_MAX // 10**9} GB that are kept")
        os.makedirs(store, 0o700, exist_ok=True)
        os.mkdir(folder, 0o700)
        files = _copy_files(found, tree.top, f"{folder}/files", deadline, earlier or {}, link=kind == MOVED)
        size = found.size + sum(_pack(part, f"{folder}/{number}.pack") for number, part in enumerate(found.parts))
        if limits and size > limits.bytes_max:
            raise NotSaved(_too_large(limits))
        with open(f"{folder}/manifest.json", "x", opener=_private) as file:
            file.write(dumps({"files": files, "folders": found.folders, "absent": found.absent, "repositories": parts}))
        write_object(f"{folder}/about.json", about, durable=False)
        if kind != ROUTINE:  # Ordinary calls do not wait for the disk.
            _sync(folder, deadline)
        os.rename(folder, final := f"{store}/{at_ms}-{size}-{id_}{kind}")
        if kind != ROUTINE:
            _sync_one(store, sync_to_disk)
    except (OSError, GitError, NotSaved) as error:
        shutil.rmtree(folder, ignore_errors=True)
        raise NotSaved(
            f"the copy cannot be made: {error.strerror}" if isinstance(error, OSError) else str(error), names
        ) from error
    return Copy(id_, final, at_ms, **about | {"files": tuple(names[:NAMES_MAX])})  # type: ignore[arg-type]  # the fields of Copy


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
    found: OnlyCopies, top: str, target: str, deadline: Deadline, earlier: Mapping[str, str], *, link: bool
) -> dict[str, int]:
    """Copy the files below a folder of the store; returns the mode of each that was still there, by its name."""
    modes, made = {}, {os.path.dirname(target)}
    with closing(Parents()) as parents:
        for path, status in sorted(found.files.items(), key=lambda item: (stat.S_ISLNK(item[1].st_mode), item[0])):
            deadline.left_s()
            name = path.removeprefix(top.rstrip("/") + "/")
            _make_folders(os.path.dirname(copy := f"{target}/{name}"), made)
            with suppress(FileNotFoundError):
                at, last = parents.of(path)
                if stat.S_ISLNK(status.st_mode):
                    os.symlink(os.readlink(last, dir_fd=at), copy)
                elif not (
                    (link and status.st_nlink == 1 and _link(at, last, copy))
                    or (path in earlier and _link(None, earlier[path], copy))
                ):
                    _copy_file(at, last, copy, 0o600 | status.st_mode & 0o100, deadline)
                modes[name] = status.st_mode
    return modes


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
    handle = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        sync(handle)
    finally:
        os.close(handle)
