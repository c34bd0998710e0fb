"""Revocation file: a second copy of revocations and rotations, outside the folder of the databases.

With it, a restored ``grants.db`` revives no token even if the mesh never had the record: because the node was down, or
because this machine may not publish. A line has the grant's expiry in milliseconds and the record in hexadecimal.
"""

from __future__ import annotations

import fcntl
import os
import re
from contextlib import suppress
from pathlib import Path

from mesh.base.clock import Now
from mesh.base.codec import encode
from mesh.base.db import replace_private
from mesh.base.errors import OurFault
from query.access.grant_store import Register
from query.access.messages import Ending, RotationBody, ending_from_untrusted

FILE_NAME = "hivemesh.revoked"
"""Name of the file, which is beside the restore marker."""
LINES_MAX = 4_096
"""Lines of the file; beyond it those of the grants that expire first are dropped."""
FILE_BYTES_MAX = 2 << 20
"""Bytes that are read from the file; the rest is ignored."""

_LINE = re.compile(rb"^([0-9]{1,15}) ((?:[0-9a-f]{2}){1,256})\r?$", re.MULTILINE)


def merge_revocation_file(register: Register, path: Path, now: Now) -> None:
    """Apply the file to the register, and add to the file what only the register has; blocks.

    Raises:
        OurFault: The file or the database cannot be read or written.
    """
    if not register.endings() and not os.path.exists(path):
        return
    try:
        folder = os.open(path.parent, os.O_RDONLY)
        try:
            with suppress(OSError):  # NFS locks no folder.
                fcntl.flock(folder, fcntl.LOCK_EX)
            before = b""
            with suppress(FileNotFoundError), path.open("rb") as file:
                before = file.read(FILE_BYTES_MAX)
            kept = {
                end: int(expires)
                for expires, text in _LINE.findall(before)
                if (end := ending_from_untrusted(bytes.fromhex(text.decode())))
            }
            register.apply_endings(kept, now)
            if (after := _content(kept | register.endings())) != before:
                replace_private(path, [after])
        finally:
            os.close(folder)
    except OSError as error:
        raise OurFault(
            f"{path} cannot be updated: {error.strerror}", hint="check the folder's permissions and the disk"
        ) from error


def _content(endings: dict[Ending, int]) -> bytes:
    """Format the revocation and the last rotation of each grant; also of an expired one, because the clock may be
    wrong.
    """
    ordered = sorted(endings, key=lambda end: end.rotated_ms if isinstance(end, RotationBody) else 0)
    last = {(end.grant, type(end)): (endings[end], encode(end).hex()) for end in ordered}
    return "".join(f"{expires_ms} {text}\n" for expires_ms, text in sorted(last.values())[-LINES_MAX:]).encode()
