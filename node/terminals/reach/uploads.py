"""Store of the files that ``terminal put`` brings: a folder with a random name for each, so that a file keeps its own
name.

The store of a sandboxed terminal is in its home, where hostile code may replace anything at any time. So every step is
relative to an open folder, follows no link, and lists a bounded number of names. All functions block.
"""

from __future__ import annotations

import os
import re
import secrets
import stat
from contextlib import ExitStack, suppress
from itertools import islice

from mesh.base.disk import sync_to_disk
from mesh.base.errors import Refused
from node.base.system.files import opened_inner
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.base.system.open_at import open_file

FOLDER = "put"
STORE_BYTES_MAX = 1 << 30
"""Bytes of all files in one store; a further file is refused."""
FILES_MAX = 1000
"""Files in one store; a further one is refused."""
KEEP_D = 7
"""Days after which a file is deleted."""
PARTIAL_S = 3600
"""Time without a change after which an incomplete file is deleted; only a crash leaves one."""
NAME_CHARS_MAX = 60
"""Characters of a file's name; a longer one loses its middle. Each takes up to four bytes."""
_PARTIAL = "incomplete~"
_SLOT = re.compile(r"[0-9a-f]{8}")
_SLOT_NAMES_MAX = 8


def file_name_untrusted(name: bytes) -> str:
    """Make a name that is safe in a path, a shell and a prompt, and keeps the extension."""
    safe = re.sub(r"[^\w.+-]+", "_", name.rpartition(b"/")[2].decode(errors="replace")).lstrip("-")
    if len(safe) > NAME_CHARS_MAX:
        safe = safe[: NAME_CHARS_MAX - 16] + safe[-16:]
    return safe if safe.strip(".") else "file"


def _names(at: int, count_max: int) -> list[str]:
    with os.scandir(at) as entries:
        return [entry.name for entry in islice(entries, count_max)]


def _remove(store: int, slot: str) -> None:
    with suppress(OSError):
        with opened_inner(store, slot) as at:
            for name in _names(at, _SLOT_NAMES_MAX):
                os.unlink(name, dir_fd=at)
        os.rmdir(slot, dir_fd=store)


def sweep(parent: int, now_s: float) -> tuple[int, int]:
    """Delete the old files of the store in an open folder, and return the number and the bytes of the others.

    Raises:
        OSError: The store is missing, or is no folder.
    """
    count = used_bytes = 0
    with opened_inner(parent, FOLDER) as store:
        for slot in _names(store, FILES_MAX):
            with suppress(OSError), opened_inner(store, slot) as at:
                files = {name: os.lstat(name, dir_fd=at) for name in _names(at, _SLOT_NAMES_MAX)}
                changed_s = max(one.st_mtime for one in (os.fstat(at), *files.values()))
                if _SLOT.fullmatch(slot) and now_s - changed_s > (PARTIAL_S if _PARTIAL in files else KEEP_D * 86_400):
                    _remove(store, slot)
                    continue
                used_bytes += sum(one.st_size for one in files.values() if stat.S_ISREG(one.st_mode))
            count += 1
    return count, used_bytes


class Upload:
    """A file that is being received. Its whole size counts for the quota from the start; it gets its name when it is
    complete.

    Args:
        parent: Descriptor of the folder that has the store.
        shown: Path of that folder.
        size_bytes: Size of the file.
        now_s: Wall clock.

    Raises:
        Refused: The store or the disk is full.
        OSError: The store cannot be written.
    """

    def __init__(self, parent: int, shown: str, size_bytes: int, now_s: float) -> None:
        with suppress(FileExistsError):
            os.mkdir(FOLDER, 0o700, dir_fd=parent)
        count, used_bytes = sweep(parent, now_s)
        if count >= FILES_MAX or used_bytes + size_bytes > STORE_BYTES_MAX:
            message = f"the files that were put there in the last {KEEP_D} days have reached their limit"
            raise Refused(message, reason="limit", hint=f"delete some, there: {shown}/{FOLDER}")
        disk = os.fstatvfs(parent)
        if disk.f_bavail * disk.f_frsize - size_bytes < DISK_FREE_BYTES_MIN:
            raise Refused("the disk there is nearly full", reason="disk")
        slot = secrets.token_hex(4)
        self._path = f"{shown}/{FOLDER}/{slot}"
        self._kept = False
        with ExitStack() as stack:
            store = stack.enter_context(opened_inner(parent, FOLDER))
            os.mkdir(slot, 0o700, dir_fd=store)
            stack.callback(lambda: None if self._kept else _remove(store, slot))
            self._folders = (stack.enter_context(opened_inner(store, slot)), store, parent)
            self._file = open_file(self._folders[0], _PARTIAL, os.O_WRONLY | os.O_CREAT | os.O_EXCL)
            stack.callback(os.close, self._file)
            os.ftruncate(self._file, size_bytes)
            self._stack = stack.pop_all()

    def write(self, data: bytes) -> None:
        """Write the next piece."""
        while data:
            data = data[os.write(self._file, data) :]

    def commit(self, name: str) -> str:
        """Make the file durable under a name from :func:`file_name_untrusted`, and return its path."""
        name = os.fsdecode(name.encode())  # The node's locale may lack its characters.
        sync_to_disk(self._file)
        os.rename(_PARTIAL, name, src_dir_fd=self._folders[0], dst_dir_fd=self._folders[0])
        for folder in self._folders:
            sync_to_disk(folder)
        self._kept = True
        return f"{self._path}/{name}"

    def close(self) -> None:
        """Close the file, and delete it unless it was committed."""
        self._stack.close()
