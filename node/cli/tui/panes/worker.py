"""Main pane with the task of a job's step. It shows the output and sends nothing to the agent."""

from __future__ import annotations

from textual import events

from node.cli.tui.messages import ShowPane
from node.cli.tui.panes.task import TaskPane


class WorkerPane(TaskPane):
    """A task whose subject also names its ``job`` and ``step``, to which closing leads back."""

    def press(self, key: str, event: events.Key) -> bool:
        """Go back to the job, whose page has the actions."""
        if key in ("q", "escape"):
            self.post_message(ShowPane("job", self.subject))
            return True
        return key not in ("s", "a", "u", ".") and super().press(key, event)
