"""TMPDIR of a task. On macOS it is reached through a short link, since programs make sockets in it, whose paths have at
most 103 bytes.

The files stay in the task's folder, so they count for its disk limit and are deleted with it.
"""

from __future__ import annotations

import hashlib
import os
from contextlib import suppress
from pathlib import Path

from node.base.home.lock import is_own_folder
from node.base.system.processes import DARWIN

LINKS = Path(f"/tmp/hivemesh-{os.getuid()}/t")
"""Folder of the links, for all homes of this user."""


def temporary_folder(folder: Path) -> str:
    """Return the path of ``tmp`` in a task's folder; the long one if no private link can be made."""
    if DARWIN and _has_private_place():
        link = LINKS / hashlib.blake2b(os.fsencode(folder), digest_size=5).hexdigest()
        with suppress(OSError):
            if not link.is_symlink():
                link.symlink_to(folder)
            if link.readlink() == folder:
                return str(link / "tmp")
    return str(folder / "tmp")


def drop_unused_links() -> None:
    """Delete the links of all tasks whose ``tmp`` is gone, also those that a crash has left."""
    if DARWIN and _has_private_place():
        for link in LINKS.glob("*"):
            with suppress(OSError):
                if not (link / "tmp").exists():
                    link.unlink()


def _has_private_place() -> bool:
    return is_own_folder(str(LINKS.parent)) and is_own_folder(str(LINKS))
