"""Main pane with the jobs of all own machines."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from node.base import replies
from node.cli.console import counted
from node.cli.table import Column
from node.cli.tui.client import NodeClient
from node.cli.tui.keys import Command
from node.cli.tui.panes.job_lines import known_shape, progress, state_word
from node.cli.tui.panes.line_view import DIM, Line, LineView
from node.cli.tui.panes.pane import Pane

_HEADS = (Column("STATE"), Column("DONE", 1), Column("PROJECT", 3, 8), Column("HOME", 2, 8), Column("JOB", 0, 16))
_EMPTY = ("No jobs yet. g starts one from a goal.", "", "From a task file: hivemesh job start --file FILE")


class JobsPane(Pane):
    """The unfinished jobs and the newest finished ones. The subject names the one to choose."""

    HINTED = ("goal",)

    READ_S = 3.0
    """Time between two readings of the list."""

    def __init__(self, client: NodeClient, subject: dict[str, Any] | None = None) -> None:
        self.view = LineView(cursor=True, blanks=False)
        super().__init__(client, self.view)
        self._wanted = subject and subject["job"]
        self._jobs: dict[str, tuple[object, ...]] | None = None
        self._is_whole = True

    async def follow(self) -> None:
        """Read the list."""
        found = await self.client.call(replies.JOB_LIST)
        with known_shape():
            jobs: list[replies.Job] = [self.with_usual_project(job) for job in found["jobs"]]
            self._jobs = {
                job["job"]: (state_word(job), progress(job), job["project"], self.machine_name(job), job["title"])
                for job in jobs
            }
        self._is_whole = not found["unreachable"]
        self.set_trouble(self.unheard_note(found["unreachable"], "jobs"))
        self.draw()
        if self._wanted:
            self.view.go_to(self._wanted)
            self._wanted = None

    def draw(self) -> None:
        """Show the list."""
        self.set_title("Jobs", counted(len(self._jobs), "job") if self._jobs else "")
        if not self._jobs:
            self.view.show([Line("reading…", DIM)] if self._jobs is None else list(map(Line, _EMPTY * self._is_whole)))
            return
        self.view.show(self.table(_HEADS, list(self._jobs.values()), self._jobs))

    def commands(self) -> Iterator[Command]:
        """Open the chosen job."""
        if self.view.item:
            yield Command("enter", "", self.opener("job", {"job": self.view.item}), "open")
