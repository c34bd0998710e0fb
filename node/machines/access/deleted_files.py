"""Warning in ``status`` about active links that serve files which the owner has deleted, or no longer serve some."""

from __future__ import annotations

import threading
from pathlib import Path

import trio

from mesh.base.clock import read_clock
from node.base import replies
from node.base.operations.call import Call
from node.base.operations.server import HandlerOf
from query.access.grant_store import Register
from query.indexing.project_files import ProjectFiles

LOOK_S = 1.5
"""Seconds that a reply waits for git, since a disk can hang; a later result goes into the next reply."""
_WITHHELD = (
    "links to {0} no longer serve agents' instruction files, unless .gitattributes has a line such as `AGENTS.md "
    "query-include`; to confirm, in its repository: hivemesh share index build --project {0}"
)


class DeletedFiles:
    """Compares indexes with their repositories, only when somebody asks."""

    def __init__(self, index_dir: Path, register: Register) -> None:
        self._index_dir = index_dir
        self._register = register
        self._warnings: list[tuple[str, str]] = []
        self._looking = threading.Lock()

    def warnings(self) -> list[str]:
        """Return the warnings of the last look."""
        return [text for project, text in self._warnings if project in self._projects()]

    async def look_before(self, handler: HandlerOf[replies.Status], call: Call) -> replies.Status:
        """Renew the warnings, and then run an operation that reports them."""
        if projects := self._projects():
            with trio.move_on_after(LOOK_S):
                await trio.to_thread.run_sync(self._look, projects, abandon_on_cancel=True)
        return await handler(call)

    def _projects(self) -> set[str]:
        return {row.project for row in self._register.active(read_clock())}

    def _look(self, projects: set[str]) -> None:
        from query.indexing.drift import deleted_files, deleted_warning  # slow to import
        from query.indexing.outsiders_copy import newly_withheld

        if not self._looking.acquire(timeout=LOOK_S):
            return
        try:
            deleted = {project: deleted_files(self._index_dir, project) for project in sorted(projects)}
            warnings = [(name, deleted_warning(name, len(paths))) for name, paths in deleted.items() if paths]
            for name in sorted(projects):
                if newly_withheld(ProjectFiles(self._index_dir, name)):
                    warnings.append((name, _WITHHELD.format(name)))
            self._warnings = warnings
        finally:
            self._looking.release()
