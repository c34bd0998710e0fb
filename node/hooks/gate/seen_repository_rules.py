"""The gate's memory: the lines met in each repository, and the repositories met by each session.

Hooks write it themselves, so verdicts are the same with the node down. Writers take a lock; readers need none.
"""

from __future__ import annotations

import os
import time

from node.base.storage.checksummed import digest, read_object, store_object, write_object
from node.base.system.disk import lock_folder

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

ENTRIES_MAX = 4000
"""Repositories, and sessions, that are remembered; with more, the least recently used go, but no lines of a repository
that exists.
"""
UNUSED_S_MAX = 90 * 86_400
"""Seconds without use after which an entry is forgotten in the same way."""
LOCK_S = 0.1
"""Seconds that a writer waits for the lock; after them the change is left to the next call."""


class Entry:
    """One file of the memory.

    Args:
        gate_dir: The gate's folder.
        kind: ``repositories``, ``sessions`` or ``carried``.
        key: Any text that identifies the entry.
    """

    def __init__(self, gate_dir: str, kind: str, key: str) -> None:
        self.gate_dir = gate_dir
        self.path = f"{gate_dir}/{kind}/{digest(key)}.json"

    def read(self) -> dict[str, Any] | None:
        """Read it: empty if it does not exist, None if it is damaged."""
        return read_object(self.path) if os.path.lexists(self.path) else {}

    def mark_used(self) -> None:
        """Put off the day on which it is forgotten."""
        try:
            if time.time() - os.stat(self.path).st_mtime > 3600:
                os.utime(self.path)
        except OSError:
            return

    def replace(self, fields: dict[str, Any], *, durable: bool) -> None:
        """Write an entry that no hook changes; raises OurFault."""
        store_object(self.path, fields, durable=durable)
        _prune(os.path.dirname(self.path))

    def change(self, changed: Callable[[dict[str, Any]], dict[str, Any]]) -> bool:
        """Replace it by a function of its present content; returns False if it is damaged or cannot be written."""
        try:
            lock = lock_folder(self.gate_dir, LOCK_S)
            try:
                present = self.read()
                if present is None:
                    return False
                if (fields := changed(present)) != present:
                    write_object(self.path, fields)
            finally:
                os.close(lock)
            if not present:
                _prune(os.path.dirname(self.path))
        except OSError:
            return False
        return True


def _prune(folder: str) -> None:
    paths = [f"{folder}/{name}" for name in os.listdir(folder)]
    excess = len(paths) - ENTRIES_MAX
    for used_at, path in sorted((os.lstat(path).st_mtime, path) for path in paths)[:100]:
        if excess <= 0 and time.time() - used_at < UNUSED_S_MAX:
            break
        fields = read_object(path) or {}
        if fields.get("rules") and os.path.isdir(fields["common_dir"].removesuffix("/.git")):
            os.utime(path)
        else:
            os.unlink(path)
            excess -= 1
