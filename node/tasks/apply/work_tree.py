"""File access to the user's work tree: replaces each file atomically, follows no link, and overwrites no file that
changed since the plan.

Each path is opened directory by directory from the top, so that a link on the way cannot lead outside. The state of
each file is recorded before a change is planned; a file whose state differs later is left alone.
"""

from __future__ import annotations

import fcntl
import glob
import os
import secrets
import shutil
import stat
import unicodedata
from collections.abc import Collection, Container, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple

from node.base.git.empty_folders import folders_above
from node.base.system.batch_sync import sync_together
from node.base.system.disk import Descriptor, replace_file
from node.base.system.files import by_folder
from node.base.system.open_at import open_file
from node.tasks.state.artifact_archive import ArchivedFile

BATCH_BYTES = 64 << 20
"""Bytes that are written before their files get their names. Until then the replaced files need their space too."""
_FOLDER = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_TEMPORARY = b".hivemesh-"
_WRITING = "writing"
"""File in a task's folder with the starts of the paths at which a work tree may have temporary files."""


def fold_case(path: bytes) -> str:
    """Return the form in which a disk that ignores case and Unicode composition compares a path."""
    return unicodedata.normalize("NFC", os.fsdecode(path)).casefold()


class FileStamp(NamedTuple):
    """State of a file, which differs once the file was replaced or written."""

    inode: int
    bytes: int
    changed_ns: int
    mode: int


class NewFile(NamedTuple):
    """A file or link that is to be written.

    Attributes:
        source: Regular file, or a link that is copied as a link.
        seen: Recorded state of the present file; None if there was none.
        mode: Permissions; by default those of the file it replaces, or of its directory.
    """

    source: Path | ArchivedFile
    seen: FileStamp | None
    mode: int | None = None


class FileChanged(Exception):
    """A file was changed since its state was recorded.

    Args:
        path: Path of the file.
    """

    def __init__(self, path: bytes) -> None:
        super().__init__(os.fsdecode(path))
        self.path = path


class WorkTree:
    """An open work tree.

    Args:
        top: Directory of the work tree; the context manager closes it.
    """

    def __init__(self, top: Path) -> None:
        self._at = os.open(top, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        self.temporary = _TEMPORARY + secrets.token_hex(8).encode()
        """The start of each file's name while it is written."""

    def __enter__(self) -> WorkTree:
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._at)

    def stamp(self, path: bytes) -> FileStamp | None:
        """Return the state of the file at a path; None if there is none."""
        return self.stamps([path])[path]

    def stamps(self, paths: Collection[bytes]) -> dict[bytes, FileStamp | None]:
        """Return the state of each file; it is quickest with sorted paths."""
        found: dict[bytes, FileStamp | None] = dict.fromkeys(paths)
        for group in by_folder(paths):
            with suppress(OSError), self._parent_of(group[0]) as (at, _):
                found.update((path, _stamp(at, path.rpartition(b"/")[2])) for path in group)
        return found

    def obstacle(self, path: bytes, deleted: Container[bytes]) -> bytes:
        """Return the path of a file that is in the way of a new one; empty if there is none.

        Args:
            path: Path of the new file, which git does not list yet.
            deleted: Paths that are deleted before the file is written.
        """
        parts = path.split(b"/")
        for count in range(1, len(parts) + 1):
            here = b"/".join(parts[:count])
            found = self.stamp(here)
            if found is None or here in deleted:
                return b""
            if not stat.S_ISDIR(found.mode):
                return here
        return next((below for below in self._files(path) if below not in deleted), b"")

    def is_same_file(self, path: bytes, other: bytes) -> bool:
        """Check whether two paths name one file, as two spellings do on a disk that ignores case."""
        stamp = self.stamp(path)
        return stamp is not None and stamp == self.stamp(other)

    def _files(self, path: bytes) -> Iterator[bytes]:
        """List the files and links below a directory."""
        with self._parent_of(path) as (at, name):
            fd = os.open(name, _FOLDER, dir_fd=at)
        with Descriptor(fd):
            for place, folders, names, at in os.fwalk(".", dir_fd=fd):
                links = [one for one in folders if stat.S_ISLNK(os.stat(one, dir_fd=at, follow_symlinks=False).st_mode)]
                yield from (
                    os.path.normpath(os.path.join(path, os.fsencode(place), os.fsencode(one)))
                    for one in [*names, *links]
                )

    def open(self, path: bytes) -> BinaryIO:
        """Open a regular file for reading.

        Raises:
            OSError: It is missing or no regular file.
        """
        with self._parent_of(path) as (at, name):
            return os.fdopen(open_file(at, os.fsdecode(name)), "rb")

    def link_target(self, path: bytes) -> bytes | None:
        """Return the target of a symbolic link; None if there is none at that path."""
        with suppress(OSError), self._parent_of(path) as (at, name):
            return os.readlink(name, dir_fd=at)
        return None

    def put(self, files: Mapping[bytes, NewFile]) -> dict[bytes, FileStamp | None]:
        """Write files and links durably, in order, and return their new states. Missing directories are created.

        Each batch is written under temporary names and synced before its first file gets its name, so neither a kill
        nor a power cut leaves part of a file under it.

        Raises:
            FileChanged: A file has another state; it is left as it is, and so are those after it.
            OSError: The disk cannot be written, or there is a link on the way.
        """
        written: dict[bytes, FileStamp | None] = {}
        for batch in _batches(files):
            written |= self._put_batch(batch)
        if written:
            sync_together(self._at, [b"", *(folder + b"/." for folder in folders_above(written))])
        return written

    def _put_batch(self, files: Mapping[bytes, NewFile]) -> dict[bytes, FileStamp | None]:
        # They look like an editor's backups, which neither start `run --watch` nor are sent with an ignored folder.
        names = {path: b"%s-%d~" % (self.temporary, number) for number, path in enumerate(files)}
        written: dict[bytes, FileStamp | None] = {}
        size_bytes, path = 0, b""
        try:
            for group in by_folder(files):
                with self._parent_of(group[0], make=True) as (at, _):
                    folder_mode = os.fstat(at).st_mode
                    for path in group:
                        size_bytes += _write(at, names[path], files[path], folder_mode)
            sync_together(self._at, [one[: one.rfind(b"/") + 1] + name for one, name in names.items()], size_bytes)
            for group in by_folder(files):
                with self._parent_of(group[0]) as (at, _):
                    for path in group:
                        written[path] = _give_name(at, names[path], path, files[path].seen)
        except FileExistsError:
            raise FileChanged(path) from None
        except OSError as error:
            if error.filename == names.get(path):
                error.filename = path
            raise
        finally:
            for group in by_folder(one for one in files if one not in written):
                with suppress(OSError), self._parent_of(group[0]) as (at, _):
                    for unwritten in group:
                        with suppress(FileNotFoundError):
                            os.unlink(names[unwritten], dir_fd=at)
        return written

    def remove(self, path: bytes, seen: FileStamp | None, needed: Collection[bytes] = ()) -> None:
        """Delete a file and the directories that become empty, but none of ``needed``.

        Raises:
            FileChanged: The file at that path has another state; it is left as it is.
        """
        if self.stamp(path) != seen:
            raise FileChanged(path)
        if seen is None:
            return
        with self._parent_of(path) as (at, name):
            os.unlink(name, dir_fd=at)
        while b"/" in path:
            path = path.rpartition(b"/")[0]
            if path in needed:
                return
            try:
                with self._parent_of(path) as (at, name):
                    os.rmdir(name, dir_fd=at)
            except OSError:
                return

    @contextmanager
    def _parent_of(self, path: bytes, *, make: bool = False) -> Iterator[tuple[int, bytes]]:
        """Open the directory that contains a path.

        Yields:
            Descriptor of the directory, and the last component of the path.

        Raises:
            OSError: A component on the way is not a directory.
        """
        *folders, name = path.split(b"/")
        at = os.dup(self._at)
        try:
            for folder in folders:
                if make:
                    with suppress(FileExistsError):
                        os.mkdir(folder, 0o700, dir_fd=at)
                        os.chmod(folder, os.fstat(at).st_mode & 0o777, dir_fd=at)
                below = os.open(folder, _FOLDER, dir_fd=at)
                os.close(at)
                at = below
            yield at, name
        finally:
            os.close(at)


def _batches(files: Mapping[bytes, NewFile]) -> Iterator[dict[bytes, NewFile]]:
    batch: dict[bytes, NewFile] = {}
    size_bytes = 0
    for path, file in files.items():
        batch[path] = file
        size_bytes += file.source.lstat().st_size if isinstance(file.source, Path) else file.source.size_bytes
        if size_bytes >= BATCH_BYTES:
            yield batch
            batch, size_bytes = {}, 0
    if batch:
        yield batch


def _stamp(at: int, name: bytes) -> FileStamp | None:
    try:
        found = os.lstat(name, dir_fd=at)
    except OSError:
        return None
    return FileStamp(found.st_ino, found.st_size, found.st_ctime_ns, found.st_mode)


def _write(at: int, name: bytes, file: NewFile, folder_mode: int) -> int:
    """Create a file or link in an open directory, and return its size."""
    source, seen, mode = file
    if isinstance(source, Path) and source.is_symlink():
        os.symlink(os.readlink(source), name, dir_fd=at)
        return 0
    with Descriptor(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600, dir_fd=at)) as fd:
        if isinstance(source, Path):
            with open(fd, "wb", closefd=False) as out, source.open("rb") as content:
                shutil.copyfileobj(content, out)
                size_bytes, is_executable = out.tell(), bool(os.fstat(content.fileno()).st_mode & stat.S_IXUSR)
        else:
            size_bytes, is_executable, rest = source.size_bytes, source.is_executable, source.read()
            while rest:
                rest = rest[os.write(fd, rest) :]
        if mode is None:
            mode = (seen.mode if seen is not None and stat.S_ISREG(seen.mode) else folder_mode) & 0o666
            if is_executable:
                mode |= (mode & 0o444) >> 2
        os.fchmod(fd, mode)
    return size_bytes


def _give_name(at: int, temporary: bytes, path: bytes, seen: FileStamp | None) -> FileStamp | None:
    """Put a temporary file in its place, and return its state."""
    name = path.rpartition(b"/")[2]
    if seen is None:
        # Unlike a rename, a hard link never replaces an existing file.
        os.link(temporary, name, src_dir_fd=at, dst_dir_fd=at, follow_symlinks=False)
        os.unlink(temporary, dir_fd=at)
    elif _stamp(at, name) == seen:
        os.rename(temporary, name, src_dir_fd=at, dst_dir_fd=at)
    else:
        raise FileChanged(path)
    return _stamp(at, name)


@contextmanager
def open_for_writing(top: Path, paths: Iterable[bytes], folder: Path) -> Iterator[WorkTree]:
    """Open a work tree to write some files. A task's ``folder`` meanwhile records what a kill could leave behind."""
    _remove_recorded(folder / _WRITING)
    with WorkTree(top) as tree:
        directories = {path.rpartition(b"/")[0] for path in paths}
        places = [os.path.join(bytes(top), directory, tree.temporary) for directory in directories]
        replace_file(folder / _WRITING, b"\0".join(places), durable=True)
        with (folder / _WRITING).open("rb") as record:
            _lock(record)
            try:
                yield tree
            finally:
                (folder / _WRITING).unlink(missing_ok=True)


def remove_half_written(tasks_dir: Path) -> None:
    """Delete the temporary files that a killed node has left in work trees."""
    for record in tasks_dir.glob(f"*/{_WRITING}"):
        _remove_recorded(record)


def _lock(record: BinaryIO) -> None:
    """Wait for a record's other user: the clean-up after a start can still be at work when ``apply`` is repeated."""
    fcntl.flock(record, fcntl.LOCK_EX)


def _remove_recorded(record: Path) -> None:
    with suppress(OSError), record.open("rb") as opened:
        _lock(opened)
        if not os.fstat(opened.fileno()).st_nlink:  # The name may be another write's record by now.
            return
        for path in opened.read().split(b"\0"):
            if os.path.basename(path).startswith(_TEMPORARY):
                for file in glob.glob(glob.escape(path) + b"*"):
                    with suppress(OSError):
                        os.unlink(file)
        record.unlink()


class SameFiles:
    """Some files of a work tree, each under every spelling that its disk takes for it."""

    def __init__(self, tree: WorkTree, paths: Collection[bytes]) -> None:
        self._tree = tree
        self._paths = set(paths)
        self._by_folded = {fold_case(path): path for path in paths}

    def __contains__(self, path: object) -> bool:
        assert isinstance(path, bytes)
        if path in self._paths:
            return True
        other = self._by_folded.get(fold_case(path))
        return other is not None and self._tree.is_same_file(path, other)
