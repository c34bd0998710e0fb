"""The file through which a worker tells an executor which output the task's caller still needs.

Only a task with a caller has it. It is a file and no FIFO, so that it outlasts the node and reaches a cluster's job.
"""

from __future__ import annotations

import os
from contextlib import suppress

from node.base.system.open_at import open_file, read_file
from node.tasks.executor.process_tree import now_s

NEEDED = "log.needed"
_OFFSET_BYTES = 8
_NONCE_BYTES = 8
_NO_CALLER = b"\xff" * _OFFSET_BYTES


def write_needed(at: int, offset: int | None, *, creates: bool = False) -> None:
    """Record the offset from which the caller needs the output, or None if it has gone. Each write renews its lease.

    Args:
        at: Descriptor of the task's folder.
        offset: The offset.
        creates: Make the file; otherwise a task without one stays without a caller.
    """
    content = _NO_CALLER if offset is None else offset.to_bytes(_OFFSET_BYTES, "big")
    with suppress(OSError):  # Then the lease runs out, and the caller learns of the gap.
        fd = open_file(at, NEEDED, os.O_WRONLY | (os.O_CREAT | os.O_EXCL if creates else 0))
        try:
            # A task may have put a hard link to any file there.
            if os.fstat(fd).st_nlink == 1:
                os.pwrite(fd, content + os.urandom(_NONCE_BYTES), 0)
        finally:
            os.close(fd)


class NeededOutput:
    """Reads that file for an executor.

    Args:
        at: Descriptor of the task's folder.
        lease_s: Time without a new write after which the caller counts as gone.
    """

    def __init__(self, at: int, lease_s: float) -> None:
        self._at = at
        self._lease_s = lease_s
        self._content = b""
        self._until_s = 0.0

    def start(self) -> int | None:
        """Return the offset from which the caller needs the output; None without a caller."""
        content = read_file(self._at, NEEDED, _OFFSET_BYTES + _NONCE_BYTES)
        if content != self._content:
            self._content = content
            self._until_s = now_s() + self._lease_s
        if not content or content.startswith(_NO_CALLER) or now_s() >= self._until_s:
            return None
        return int.from_bytes(content[:_OFFSET_BYTES], "big")
