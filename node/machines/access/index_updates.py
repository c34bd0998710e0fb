"""Index updates by the node: when git changes the HEAD of an indexed repository, a child process catches up.

The node itself only calls ``stat`` and reads ignore files. The child indexes the commit if the owner chose that branch
with ``share index build --follow``, or has accepted its new text in the inbox. Otherwise it applies a changed ignore
file, and records whether the index is stale. In each case it takes the text that the branch has lost out of the copy
for outsiders.
"""

from __future__ import annotations

import logging
import subprocess
from pathlib import Path
from typing import NamedTuple

import trio

from mesh.base.printable import one_line
from mesh.link.ticks import next_tick
from node.base.system.program import call_in_child
from query.indexing.ignore_warnings import unapplied_ignores
from query.indexing.new_text import accepted_text, is_compared
from query.indexing.project_files import ProjectFiles, indexed_projects
from query.search.stale import file_states, read_checked, read_stamp

POLL_S = 2.0
"""Seconds between two looks at the repositories."""
EMPTY_POLL_S = 10.0
"""Seconds between two looks while no project has an index."""
RETRY_S = 10.0
"""Seconds after which a failed update is tried again, unless HEAD changes earlier; each further pause is twice as long.
It is short, because a link may answer nothing meanwhile.
"""
RETRY_S_MAX = 300.0
UPDATE_S_MAX = 3_600.0
"""Seconds for one update; then its process is ended, and the old index stays in use."""

log = logging.getLogger(__name__)


class _Failure(NamedTuple):
    reason: str
    retry_at_s: float
    pause_s: float


class IndexUpdates:
    """Watches the repositories of the indexes in a folder, and updates one at a time."""

    def __init__(self, index_dir: Path) -> None:
        self._index_dir = index_dir
        self._handled: dict[str, dict[str, str]] = {}
        self._failed: dict[str, _Failure] = {}

    def warnings(self) -> list[str]:
        """Return a sentence for each index whose last update failed."""
        return [f"the index of {project} cannot be updated: {one.reason}" for project, one in self._failed.items()]

    async def run(self) -> None:
        """Update the indexes until cancelled."""
        while True:
            has_indexes = await self.look()
            await trio.sleep_until(next_tick(POLL_S if has_indexes else EMPTY_POLL_S))

    async def look(self) -> bool:
        """Catch up with every repository that has changed; returns whether there is any index."""
        projects = indexed_projects(self._index_dir)
        # In a thread, because a repository may be on a network disk that hangs.
        states = await trio.to_thread.run_sync(self._states, projects, abandon_on_cancel=True) if projects else {}
        self._failed = {project: failure for project, failure in self._failed.items() if project in states}
        for project, state in states.items():
            is_retry_due = project in self._failed and trio.current_time() >= self._failed[project].retry_at_s
            if state != self._handled.get(project) or is_retry_due:
                earlier = self._failed.pop(project, None)
                reason = await self._catch_up(project)
                files = ProjectFiles(self._index_dir, project)
                is_wanted = files.follow.exists() or accepted_text(files)
                if reason and (is_wanted or not await trio.to_thread.run_sync(is_compared, files)):
                    pause_s = min(2 * earlier.pause_s, RETRY_S_MAX) if earlier else RETRY_S
                    self._failed[project] = _Failure(reason, trio.current_time() + pause_s, pause_s)
                    log.warning("the index of %s cannot be updated: %s", project, reason)
        self._handled = states
        return bool(projects)

    def _states(self, projects: list[str]) -> dict[str, dict[str, str]]:
        """Return the state of the watched files of each project that is followed or needs an update."""
        states = {}
        for project in projects:
            files, stamp = ProjectFiles(self._index_dir, project), read_stamp(self._index_dir, project)
            head, follow = file_states(stamp.files if stamp else ()), file_states([files.follow])
            if accepted_text(files):
                follow |= file_states([files.answer])
            ignores, is_current = unapplied_ignores(files), is_compared(files)
            if stamp is None or head != stamp.files or any(follow.values()) or ignores or not is_current:
                branch = read_checked(self._index_dir, project).keys() - {str(files.index), str(files.outside)}
                states[project] = head | follow | ignores | file_states(branch)
            if not is_current and project not in self._failed:
                self._handled.pop(project, None)  # A build that was killed leaves the branch as it was.
        return states

    async def _catch_up(self, project: str) -> str | None:
        """Run the child process; returns why it failed."""
        words = call_in_child("query.indexing.indexer", "catch_up_main", str(self._index_dir), project)
        with trio.move_on_after(UPDATE_S_MAX):
            try:
                done = await trio.run_process(words, stdout=subprocess.DEVNULL, capture_stderr=True, check=False)
            except OSError as error:
                return f"no process can be started ({error.strerror})"
            said = one_line(done.stderr.decode(errors="replace").strip().rpartition("\n")[2], 300)
            return (said or f"the indexer ended with {done.returncode}") if done.returncode else None
        return f"it took longer than {UPDATE_S_MAX:.0f} s"
