"""Warning in ``status`` about active links that serve files which the owner has deleted."""

from __future__ import annotations

import threading
from pathlib import Path

import trio

from mesh.base.clock import read_clock
from node.base.operations.call import Call
from node.base.operations.server import OperationHandler
from query.access.grant_store import Register

LOOK_S = 1.5
"""Seconds that a reply waits for git, since a disk can hang; a later result goes into the next reply."""


class DeletedFiles:
    """Compares indexes with their repositories, only when somebody asks."""

    def __init__(self, index_dir: Path, register: Register) -> None:
        self._index_dir = index_dir
        self._register = register
        self._warnings: dict[str, str] = {}
        self._looking = threading.Lock()

    def warnings(self) -> list[str]:
        """Return the warnings of the last look."""
        return [text for project, text in self._warnings.items() if project in self._projects()]

    async def look_before(self, handler: OperationHandler, call: Call) -> object:
        """Renew the warnings, and then run an operation that reports them."""
        if projects := self._projects():
            with trio.move_on_after(LOOK_S):
                await trio.to_thread.run_sync(self._look, projects, abandon_on_cancel=True)
        return await handler(call)

    def _projects(self) -> set[str]:
        return {row.project for row in self._register.active(read_clock())}

    def _look(self, projects: set[str]) -> None:
        from query.indexing.drift import deleted_files, deleted_warning  # slow to import

        if not self._looking.acquire(timeout=LOOK_S):
            return
        try:
            deleted = {project: deleted_files(self._index_dir, project) for project in sorted(projects)}
            self._warnings = {name: deleted_warning(name, len(paths)) for name, paths in deleted.items() if paths}
        finally:
            self._looking.release()
