"""The targets of ``self disk``, and the archives among ignored files."""

from __future__ import annotations

import gzip
import tarfile

from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX
from node.base.messages.space import (
    SPACE_MESSAGES,
    DeletedRow,
    DeleteFile,
    DropSent,
    FreeSpace,
    SessionEnded,
    StoredRow,
)
from node.tasks.requester.files.archive_members import unpack_untrusted
from tests.fuzz.target import Target

_EXAMPLES = (
    FreeSpace(("caches", "uabcdefg"), "shop", 1),
    DeleteFile("shop", b".env", is_confirmed=True),
    StoredRow("refs", "shop", 1, 2, 1, ("refs/hivemesh/a",), "/shop", "recorded"),
    DeletedRow("uabcdefg", 2, 1, "budget", "copies", "shop", "rm a", ("a",), 1, 9),
    SessionEnded(bytes(16)),
    DropSent(bytes(16), "shop", is_needed=True),
)
_TAR = tarfile.TarInfo("a/.env").tobuf() + bytes(1024)

SPACE: dict[str, Target] = {
    "mesh.base.codec.Registry.decode_untrusted space": Target(
        lambda data: SPACE_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX),
        tuple(map(SPACE_MESSAGES.encode, _EXAMPLES)),
    ),
    "node.tasks.requester.files.archive_members.unpack_untrusted": Target(
        lambda data: unpack_untrusted("a.gz", data), (_TAR, gzip.compress(_TAR, mtime=0), b"PK\x03\x04")
    ),
}
