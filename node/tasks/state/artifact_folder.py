"""The folder with the files of ``--artifact`` in a task's directory, on the worker and on the requester.

The small files may lie in an archive beside it, which counts only once the folder has its name.
"""

from __future__ import annotations

import fcntl
import json
import os
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from mesh.base.disk import sync_to_disk
from node.base.system.batch_sync import sync_together
from node.base.system.disk import replace_file
from node.base.system.files import by_folder, inner_place, opened_inner, opened_user_folder
from node.base.system.open_at import open_file
from node.tasks.state.artifact_archive import Archive, ArchivedFile, read_archive_untrusted
from node.tasks.state.left_output import folders_of
from node.tasks.state.missing_artifacts import Missing

ARTIFACTS = "artifacts"
NEW_ARTIFACTS = "artifacts.new"
"""Its name until it is complete."""
ARCHIVE = "artifacts.archive"
_MISSING = "artifacts.missing"


def record_missing(folder: Path, missing: Missing) -> None:
    """Store the matches that a task's artifacts lack. It blocks, and raises OSError."""
    if missing:
        replace_file(folder / _MISSING, json.dumps(missing).encode(), durable=True)
    else:
        (folder / _MISSING).unlink(missing_ok=True)


def read_missing(folder: Path) -> Missing:
    """Read the matches that a task's artifacts lack. It blocks, and raises OSError."""
    try:
        return dict(json.loads((folder / _MISSING).read_bytes()))
    except FileNotFoundError:
        return {}


def finish_artifacts(folder: Path, paths: Collection[bytes], missing: Missing) -> None:
    """Give the folder its name once its files, the archive and the record of the missing ones are on the disk.

    It blocks, and raises OSError.
    """
    record_missing(folder, missing)
    with opened_user_folder(folder) as at:
        with opened_inner(at, NEW_ARTIFACTS) as top:
            _sync_with_folders(top, paths)
        if (folder / ARCHIVE).exists():
            sync_together(at, [os.fsencode(ARCHIVE), b""])
        (folder / NEW_ARTIFACTS).rename(folder / ARTIFACTS)
        sync_to_disk(at)


def _sync_with_folders(top: int, paths: Collection[bytes]) -> None:
    if paths:
        folders = map(os.fsencode, folders_of(map(os.fsdecode, paths)))
        sync_together(top, [*paths, *folders, b""])


def has_archive(folder: Path) -> bool:
    """Check whether some of a task's artifacts are in the archive, and so not in the folder."""
    return os.path.isfile(folder / ARCHIVE) and os.path.isdir(folder / ARTIFACTS)


def list_archived(folder: Path) -> Iterator[tuple[bytes, ArchivedFile]]:
    """Yield the artifacts in a task's archive. List the folder after this, or an unpacking could hide some from both.

    It blocks, and raises OSError.
    """
    if archive := _open_archive(folder):
        yield from read_archive_untrusted(archive)


def _open_archive(folder: Path) -> Archive | None:
    if has_archive(folder):
        with suppress(FileNotFoundError), opened_user_folder(folder) as at:
            return Archive(open_file(at, ARCHIVE))
    return None


def unpack_artifacts(folder: Path) -> None:
    """Move the files of a task's archive into the folder of its artifacts; after a kill, the next call finishes that.

    It blocks, and raises OSError.
    """
    archive = _open_archive(folder)
    if archive is None:
        return
    fcntl.flock(archive.handle, fcntl.LOCK_EX)
    try:
        if not has_archive(folder):  # Another caller was first.
            return
        files = dict(read_archive_untrusted(archive))
        with opened_user_folder(folder) as at, opened_inner(at, ARTIFACTS) as top:
            write_archived(top, files)
            _sync_with_folders(top, files)
            os.unlink(ARCHIVE, dir_fd=at)
    finally:
        fcntl.flock(archive.handle, fcntl.LOCK_UN)


def write_archived(top: int, files: Mapping[bytes, ArchivedFile]) -> None:
    """Write files of an archive below an open folder, through no link. It blocks, and raises OSError."""
    for paths in by_folder(files):
        with inner_place(top, paths[0], make=True) as (at, _):
            for path in paths:
                name, file = path.rpartition(b"/")[2], files[path]
                with suppress(FileNotFoundError):
                    os.unlink(name, dir_fd=at)
                mode = 0o700 if file.is_executable else 0o600
                with open(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode, dir_fd=at), "wb") as copy:
                    copy.write(file.read())
