"""The folder ``tree-HASH`` of the store, with all snapshots of one work tree.

``objects`` has each content once, named by its id in git, and the snapshots, which are lists of such ids. ``calls`` has
a record for each call. The other files only make the next scan fast, and are made again if they are damaged.
"""

from __future__ import annotations

import errno
import fcntl
import marshal
import os
import time
from zlib import crc32

from node.base.storage.checksummed import digest, read_object, write_object
from node.base.system.disk import make_folders, read_start, replace_file
from node.base.system.fast_json import dumps, loads
from node.undo.loss import spare_bytes

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from node.undo.loss import Deadline

SPACE_BYTES = 2_000_000_000
"""Default of the setting ``undo.snapshots_bytes_max``."""
CALLS_MAX = 1_000
"""Recorded calls of a work tree; the oldest make room, first those that destroyed nothing."""
UNPROTECTED = "unprotected"
"""Folder in the store with a note for each work tree whose last snapshot failed."""
_FILE_BYTES_MAX = 1 << 30
_BLOCK_BYTES = 4096
_FORMAT = b"3"


def blob_id(data: bytes, digits: int = 40) -> str:
    """Hash a content as git does in a repository whose ids have some digits."""
    header = b"blob %d\0" % len(data)
    if digits == 40 and len(data) < 1 << 20:
        try:
            from _sha1 import sha1  # type: ignore[import-not-found]  # ``hashlib`` is slow to import

            return str(sha1(header + data).hexdigest())
        except ImportError:
            pass
    import hashlib

    found = hashlib.new("sha1" if digits == 40 else "sha256", header, usedforsecurity=False)
    found.update(data)
    return found.hexdigest()


def names_in(folder: str) -> list[str]:
    """List a folder of the store, which need not exist, without temporary files."""
    try:
        return sorted(name for name in os.listdir(folder) if not name.startswith("."))
    except (FileNotFoundError, NotADirectoryError):
        return []


def on_disk(size: int) -> int:
    """Round the size of a file up to whole blocks."""
    return size + -size % _BLOCK_BYTES


class TreeStore:
    """The snapshots of one work tree. Only the holder of its lock may write; writing raises OSError.

    Attributes:
        added_bytes: Space that this object's writes have taken.
    """

    def __init__(self, folder: str) -> None:
        self.folder = folder
        self.added_bytes = 0

    @classmethod
    def of(cls, store: str, top: str) -> TreeStore:
        """Return that of a work tree."""
        return cls(f"{store}/tree-{digest(top)}")

    @classmethod
    def all_in(cls, store: str) -> list[TreeStore]:
        """List those that exist."""
        return [cls(f"{store}/{name}") for name in names_in(store) if name.startswith("tree-")]

    def lock(self, deadline: Deadline) -> int:
        """Wait for the lock, and return the descriptor whose closing frees it; raises NotSaved at the deadline."""
        make_folders(f"{self.folder}/objects", durable=False)
        while True:
            handle = os.open(f"{self.folder}/lock", os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
            try:
                fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except OSError as error:
                os.close(handle)
                if not isinstance(error, BlockingIOError):
                    raise
                time.sleep(min(0.01, deadline.left_s()))
            else:
                return handle

    def path_of(self, object_id: str) -> str:
        """Return the file with a content."""
        return f"{self.folder}/objects/{object_id}"

    def put(self, data: bytes, digits: int = 40) -> str:
        """Store a content unless it is there, and return its id."""
        path = self.path_of(object_id := blob_id(data, digits))
        if not os.path.exists(path) or os.path.getsize(path) != len(data):  # A power cut may leave it empty.
            if len(data) > spare_bytes(self.folder):
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            self.added_bytes += on_disk(replace_file(path, data, durable=False))
        return object_id

    def get(self, object_id: str) -> bytes | None:
        """Read a content; None if it is missing or damaged."""
        data = read_start(self.path_of(object_id), _FILE_BYTES_MAX)
        return data if data is not None and blob_id(data, len(object_id)) == object_id else None

    def put_snapshot(self, snapshot: dict[str, Any]) -> str:
        """Store a snapshot, and return its id."""
        return self.put(dumps(snapshot).encode())

    def get_snapshot(self, object_id: str) -> dict[str, Any]:
        """Read a snapshot's ``files``, ``staged`` and ``left_out``; empty if it is damaged or there is none."""
        return {"files": {}, "staged": {}, "left_out": {}, **loads(self.get(object_id) or b"{}")}

    def used_bytes(self) -> int:
        """Return the space that it took when that was last noted."""
        return int(self.read_cache("used").get("bytes", 0))

    def calls(self) -> list[str]:
        """List the records, oldest first; their names are ``TIME-ID``."""
        return names_in(f"{self.folder}/calls")

    def read_call(self, name: str) -> dict[str, Any] | None:
        """Read a record; None if it is missing or damaged."""
        return read_object(f"{self.folder}/calls/{name}")

    def write_call(self, name: str, record: dict[str, Any]) -> None:
        """Store a record. Those of earlier versions lack ``is_budgeted``, so the disk budget leaves them alone."""
        write_object(path := f"{self.folder}/calls/{name}", record | {"is_budgeted": True}, durable=False)
        self.added_bytes += on_disk(os.path.getsize(path))

    def drop_call(self, name: str) -> None:
        """Delete a record, if it exists."""
        if os.path.isfile(path := f"{self.folder}/calls/{name}"):
            os.unlink(path)

    def read_cache(self, name: str) -> dict[str, Any]:
        """Read ``state``, ``tracked`` or ``used``; empty if it is missing or damaged."""
        data = read_start(f"{self.folder}/{name}", _FILE_BYTES_MAX) or b""
        body = memoryview(data)[5:]
        return marshal.loads(body) if data[:5] == _FORMAT + crc32(body).to_bytes(4) else {}

    def write_cache(self, name: str, value: dict[str, Any]) -> None:
        """Store ``state``, ``tracked`` or ``used``. As JSON, a large state would take longer than its scan."""
        body = marshal.dumps(value, 4)
        replace_file(f"{self.folder}/{name}", [_FORMAT, crc32(body).to_bytes(4), body], durable=False)

    def write_parts(self, parts: dict[str, bytes]) -> dict[str, tuple[int, int, int]]:
        """Store a cache of which a scan needs only a little; returns the checksum, size and offset of each part."""
        places, offset = {}, 0
        for name, data in parts.items():
            places[name], offset = (crc32(data), len(data), offset), offset + len(data)
        replace_file(f"{self.folder}/parts", b"".join(parts.values()), durable=False)
        return places

    def read_part(self, checksum: int, size: int, offset: int) -> bytes | None:
        """Read one of those parts; None if it is damaged or was replaced."""
        try:
            with open(f"{self.folder}/parts", "rb", 0) as file:
                data = os.pread(file.fileno(), size, offset)
        except OSError:
            return None
        return data if crc32(data) == checksum else None
