"""Finds the id by which all clones of a repository know it, without making an edit wait for git."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.crypto import content_id
from mesh.base.errors import MeshError
from mesh.base.recent import put_newest
from node.base.git.command import Git
from node.base.git.repository import find_repository
from node.base.supervisor import Supervisor, contained

TREES_MAX = 256
"""Work trees whose id is kept; for a further one the oldest is forgotten, and read again at its next use."""
KEPT_S = 300.0
"""Seconds after which the next use of an id has it read again."""


def repository_key(repository_id: bytes | None, project: str) -> str:
    """Return a repository's id as text; one without known root commits is known by the name of its project."""
    return (repository_id or content_id(f"project {project}".encode(), size=16)).hex()


@dataclass(slots=True)
class _Known:
    key: str = ""
    read_s: float = float("-inf")
    reading: trio.Event | None = None


class Repositories:
    """The ids of the repositories of this machine's work trees.

    Attributes:
        on_read: Called with a work tree's top and its id, whenever that is new.
    """

    def __init__(self, git: Git, nursery: Supervisor) -> None:
        self._git, self._nursery = git, nursery
        self._known: dict[str, _Known] = {}
        self.on_read: Callable[[str, str], None] = lambda top, key: None

    def known(self, top: str, project: str, *, kept_s: float = KEPT_S) -> str:
        """Return the id as it was last read, or empty; has it read in the background if that is due."""
        if top not in self._known:
            put_newest(self._known, top, _Known(), TREES_MAX)
        known = self._known[top]
        if known.reading is None and trio.current_time() - known.read_s >= kept_s:
            known.reading = trio.Event()
            self._nursery.start_soon(self._read, known, top, project, known.reading)
        return known.key

    async def key(self, top: str, project: str, *, fresh: bool = False) -> str:
        """Return the id, after waiting for git if it was never read or must be ``fresh``."""
        self.known(top, project, kept_s=0 if fresh else KEPT_S)
        known = self._known[top]
        if known.reading is not None and (fresh or not known.key):
            await known.reading.wait()
        return known.key

    async def _read(self, known: _Known, top: str, project: str, done: trio.Event) -> None:
        key = known.key or repository_key(None, project)
        with contained("claims"), suppress(MeshError, OSError):
            if found := await find_repository(self._git, Path(top)):
                key = repository_key(found.repository_id, found.project)
        is_new = key != known.key
        known.key, known.read_s, known.reading = key, trio.current_time(), None
        if is_new:
            self.on_read(top, key)
        done.set()
