"""Main pane with the task of a job's step. It shows the output and sends nothing to the agent."""

from __future__ import annotations

from collections.abc import Iterator

from node.cli.tui.keys import Command
from node.cli.tui.panes.task import TaskPane


class WorkerPane(TaskPane):
    """A task whose subject also names its ``job`` and ``step``, to which closing leads back."""

    def commands(self) -> Iterator[Command]:
        """Go back to the job, whose page has the actions."""
        yield from super().commands()
        yield Command("back", "", self.opener("job", self.subject))
