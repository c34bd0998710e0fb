"""Finds delegated Codex agents that spend while a limit holds their call. No I/O.

Codex returns to its model every 30 seconds while a call waits, and each of those requests has the whole context.
"""

from __future__ import annotations

from collections.abc import Mapping

REPLIES_MAX = 3
"""Replies of its model during one wait, after which such a task is ended."""


class Polling:
    """Counts how often the use of each waiting task has grown."""

    def __init__(self) -> None:
        self._seen: dict[str, tuple[int, int]] = {}

    def overdue(self, waiting: Mapping[str, int]) -> list[str]:
        """Take the tokens of the tasks that wait now, by id, and return each once when it must be ended."""
        before, self._seen, found = self._seen, {}, []
        for task, tokens in waiting.items():
            last, replies = before.get(task, (tokens, 0))
            if tokens > last:
                replies += 1
                if replies == REPLIES_MAX:
                    found.append(task)
            self._seen[task] = tokens, replies
        return found
