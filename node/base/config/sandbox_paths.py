"""Decides which paths a setting may show to the tasks in a sandbox. No I/O."""

from __future__ import annotations

import os
from collections.abc import Iterable

_CLOSED = (
    "/",
    "/boot",
    "/dev",
    "/etc",
    "/home",
    "/proc",
    "/root",
    "/run",
    "/sys",
    "/tmp",
    "/var",
    "/var/run",
    "/var/tmp",
    "/Users",
    "/Volumes",
    "/private",
    "/private/etc",
    "/private/tmp",
    "/private/var",
    "/private/var/folders",
    "/private/var/tmp",
    "/System",
)
"""Folders that cannot be shown to tasks as a whole, because they contain sockets, devices, homes or everything."""


def is_below(path: str, folder: str) -> bool:
    """Check whether a path is a folder itself or lies below it; both must be absolute and normalized."""
    return path == folder or path.startswith(folder.rstrip("/") + "/")


def refused_path(path: str, kept: Iterable[str]) -> str:
    """Explain why a path must not be shown to tasks.

    Args:
        path: Path as set by a user, with links resolved.
        kept: Folders that no task may see: the node's home, and the agents' and keys' folders; absolute, with links
            resolved.

    Returns:
        The reason for users, or empty if the path is allowed.
    """
    if not path.startswith("/") or "\0" in path or os.path.normpath(path) != path:
        return "it is not a normalized absolute path"
    if path in _CLOSED or any(
        is_below(path, top)
        for top in ("/proc", "/sys", "/dev", "/run", "/var/run", "/private/var/run", "/System/Volumes")
    ):
        return "it contains files that no task may see; list the folders below it that tasks need"
    for folder in kept:
        if is_below(folder, path) or is_below(path, folder):
            return f"no task may see {folder}"
    return ""
