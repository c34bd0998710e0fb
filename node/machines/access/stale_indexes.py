"""The inbox item for each index whose links lack newer text. It shows that text, and a yes rebuilds the index."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import Refused, write_fault
from mesh.link.ticks import next_tick
from node.inbox.sources.questions import NodeQuestions, Proposal, QuestionGroup
from node.machines.access.index_updates import EMPTY_POLL_S, POLL_S
from query.indexing.new_text import NewText, answer_to, read_new_text, store_answer
from query.indexing.project_files import ProjectFiles, indexed_projects


class StaleIndexes:
    """Keeps the items in step with the comparisons of the indexer. ``linked`` lists the projects with active links."""

    def __init__(self, index_dir: Path, linked: Callable[[], Iterable[str]], box: NodeQuestions) -> None:
        self._index_dir = index_dir
        self._linked = linked
        self._group = QuestionGroup(box)

    async def run(self) -> None:
        """Show the items until cancelled."""
        while True:
            linked = [ProjectFiles(self._index_dir, project) for project in self._linked()]
            waiting = [(files, new) for files in linked if (new := read_new_text(files))]
            await self._group.show([_proposal(files, new) for files, new in waiting if answer_to(files, new) is None])
            await trio.sleep_until(next_tick(POLL_S if indexed_projects(self._index_dir) else EMPTY_POLL_S))


def _proposal(files: ProjectFiles, new: NewText) -> Proposal:
    return Proposal(
        f"stale index/{files.project}/{new.digest}",
        f"add this text from {new.branch.removeprefix('refs/heads/')} to the links of {files.project}?",
        new.shown,
        partial(_settle, files, new),
        files.project,
        form="diff",
        yes_label="Rebuild the index",
        is_quiet=True,
    )


async def _settle(files: ProjectFiles, new: NewText, is_accepted: bool) -> str:
    present = read_new_text(files)
    if is_accepted and (present is None or present.digest != new.digest):
        raise Refused("too late: the branch or the index has changed again", reason="too_late")
    try:
        await trio.to_thread.run_sync(partial(store_answer, files, new, is_accepted=is_accepted))
    except OSError as error:
        raise write_fault(files.answer, error) from error
    return "the index is being rebuilt" if is_accepted else "not published; you are asked again at the next change"
