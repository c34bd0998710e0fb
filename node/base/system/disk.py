"""Atomic and durable writes of plain files, and reads that cannot hang.

Hooks and the MCP server import this module, so at its start it loads only what Python has loaded anyway.
"""

from __future__ import annotations

import os
import stat
import sys
import time

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    AnyPath = str | os.PathLike[str]

TEMPORARY_PATTERN = r"\.[0-9a-f]{12}\.tmp"
"""Ending of the temporary file that a killed :func:`replace_file` leaves behind."""


class Descriptor:
    """A file descriptor that is closed at the end of a ``with`` block, which gets its number."""

    def __init__(self, handle: int) -> None:
        self._handle = handle

    def __enter__(self) -> int:
        return self._handle

    def __exit__(self, *_: object) -> None:
        os.close(self._handle)


def read_start(path: str, bytes_max: int) -> bytes | None:
    """Read the start of a regular file; None if there is none that can be read."""
    try:
        found = os.stat(path)
        if not stat.S_ISREG(found.st_mode):
            return None
        with Descriptor(os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOCTTY)) as handle:
            return os.pread(handle, min(bytes_max, os.fstat(handle).st_size), 0)
    except (OSError, ValueError):
        return None


def read_end(path: AnyPath, bytes_max: int) -> bytes:
    """Read the last bytes of a file without ever blocking; empty if it cannot be read."""
    try:
        with Descriptor(os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOCTTY)) as handle:
            return os.pread(handle, bytes_max, max(0, os.fstat(handle).st_size - bytes_max))
    except (OSError, ValueError):
        return b""


def replace_file(
    path: AnyPath,
    data: bytes | Iterable[bytes],
    *,
    durable: bool,
    mode: int | None = 0o600,
    before_rename: Callable[[], None] | None = None,
) -> int:
    """Write a file atomically: readers, and a start after a crash, see all of the old content or all of the new.

    Args:
        path: The file, in an existing folder. A link of that name is replaced, not followed.
        data: The content, whole or in pieces.
        durable: Wait until the file and its entry in the folder are on the disk.
        mode: Permissions, less the umask. None keeps those of the old file, and makes a new one private.
        before_rename: A last check after the slow part; its exception leaves the old file.

    Returns:
        The size in bytes.

    Raises:
        OSError: The old file stays, unless only the sync of the folder failed.
    """
    folder, name = os.path.split(path)
    # Random, since threads and processes write the same files; cut, since the name may be as long as names can be.
    temporary = os.path.join(folder, f"{name[:48]}.{os.urandom(6).hex()}.tmp")
    handle = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600 if mode is None else mode)
    try:
        with open(handle, "wb") as file:
            if mode is None and os.path.exists(path):
                os.fchmod(handle, os.stat(path).st_mode & 0o777)
            size = sum(map(file.write, [data] if isinstance(data, bytes) else data))
            file.flush()
            if durable:
                _sync(handle)
        if before_rename:
            before_rename()
        os.replace(temporary, path)
    except BaseException:
        try:  # noqa: SIM105 - ``contextlib`` loads slowly
            os.unlink(temporary)
        except OSError:  # On a read-only disk this fails too; the first error is the one to report.
            pass
        raise
    if durable:
        sync_path(folder or ".")
    return size


def make_folders(folder: AnyPath, *, durable: bool = True) -> None:
    """Create a folder and its missing parents, each with mode 0700; raises OSError."""
    if not os.path.isdir(folder):
        make_folders(parent := os.path.dirname(folder) or ".", durable=durable)
        os.makedirs(folder, 0o700, exist_ok=True)  # Another process may be faster.
        if durable:
            sync_path(parent)


def sync_path(path: AnyPath) -> None:
    """Wait until a file's content, or a folder's entries, are on the disk; raises OSError."""
    handle = os.open(path, os.O_RDONLY)
    try:
        _sync(handle)
    except OSError as error:
        import errno

        # Some network and FUSE file systems sync no folder.
        if error.errno not in (errno.EINVAL, errno.ENOTSUP) or not os.path.isdir(path):
            raise
    finally:
        os.close(handle)


def _sync(handle: int) -> None:
    if sys.platform == "darwin":  # Elsewhere hooks and the MCP server load nothing of ``mesh``.
        from mesh.base.disk import sync_to_disk

        sync_to_disk(handle)
    else:
        os.fsync(handle)


def lock_folder(folder: str, timeout_s: float) -> int:
    """Lock a folder against other writers until the returned descriptor is closed; raises OSError."""
    import fcntl

    lock = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        for _ in range(int(timeout_s / 0.002)):
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                return lock
            except BlockingIOError:
                time.sleep(0.002)
        raise TimeoutError("another process has its lock")
    except OSError:
        os.close(lock)
        raise
