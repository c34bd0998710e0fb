"""Pepper file: 32 secret bytes per installation that key the hashes of token secrets and of the audit log."""

from __future__ import annotations

import os
from pathlib import Path

from mesh.base.crypto import KEY_BYTES, Entropy
from mesh.base.db import sync
from mesh.base.disk import sync_to_disk
from mesh.base.errors import Damaged, OurFault


def open_pepper(path: Path, entropy: Entropy, *, may_make: bool) -> bytes:
    """Read the pepper, or create it the first time.

    Args:
        path: The file, mode 0600, in an existing folder.
        entropy: Source of random bytes.
        may_make: Nothing has been hashed yet, so that a missing file may be created.

    Returns:
        32 bytes.

    Raises:
        Damaged: The file is missing although hashes depend on it, or has the wrong length.
        OurFault: The file cannot be read or written.
    """
    hint = (
        "restore it from a backup, or move grants.db away too and create new grants: "
        "without this file no token can be checked"
    )
    try:
        if not path.exists():
            if not may_make:
                raise Damaged(f"{path} is missing", path=str(path), hint=hint)
            _make(path, entropy(KEY_BYTES))
        pepper = path.read_bytes()
    except OSError as error:
        raise OurFault(
            f"{path} cannot be read: {error.strerror}", hint="check the folder's permissions and the disk"
        ) from error
    if len(pepper) != KEY_BYTES or not any(pepper):  # A disk that has lost a block reads it as zeros.
        raise Damaged(f"{path} is not a key of {KEY_BYTES} bytes", path=str(path), hint=hint)
    return pepper


def _make(path: Path, content: bytes) -> None:
    """Create the file atomically; if another process has created it first, that one is kept."""
    aside = path.with_name(f".{path.name}.{os.getpid()}.new")
    handle = os.open(aside, os.O_CREAT | os.O_TRUNC | os.O_WRONLY, 0o600)
    try:
        os.write(handle, content)
        sync_to_disk(handle)
        os.link(aside, path)
    except FileExistsError:
        return
    finally:
        os.close(handle)
        aside.unlink()
    sync(path.parent)
