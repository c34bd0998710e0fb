"""The hash by which requester and worker see that their copies of a git pack begin alike."""

from __future__ import annotations

import hashlib
import os

import trio

_READ_BYTES = 1 << 20


async def hash_prefix(pack: int, size_bytes: int) -> bytes:
    """Return the SHA-256 of the first bytes of an open file, or of all of a shorter one."""

    def read() -> bytes:
        hasher = hashlib.sha256()
        for at in range(0, size_bytes, _READ_BYTES):
            hasher.update(os.pread(pack, min(_READ_BYTES, size_bytes - at), at))
        return hasher.digest()

    return await trio.to_thread.run_sync(read)
