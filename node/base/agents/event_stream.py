"""Parser for the JSON lines that a coding agent prints while it works.

The format belongs to another program and changes with its versions, and models choose the text in it. So each line is
converted to a few typed events; unknown, incomplete and too long lines are ignored.

Commands import this module too, to show a run's progress; so it imports little itself.
"""

from __future__ import annotations

import json

from node.base.agents.registry import find_agent
from node.base.agents.task_events import Event

LINE_BYTES_MAX = 4 << 20
"""Bytes of one line of an agent's output; a longer line is skipped."""


class EventParser:
    """Parses an agent's output incrementally.

    Args:
        agent: Name of the agent. The output of an unknown one has no events.
    """

    def __init__(self, agent: str) -> None:
        known = find_agent(agent)
        self._read = known.task.reader() if known and known.task else None
        self._line = bytearray()
        self._skipping = False

    def take_untrusted(self, data: bytes) -> list[Event]:
        """Parse the next bytes of the output.

        Args:
            data: Bytes from the agent's standard output, split anywhere.

        Returns:
            The events in the lines that are complete now.
        """
        *ends, rest = data.split(b"\n")
        events: list[Event] = []
        for end in ends:
            self._add(end)
            events += self._events(bytes(self._line))
            self._line.clear()
            self._skipping = False
        self._add(rest)
        return events

    def _add(self, piece: bytes) -> None:
        self._skipping = self._skipping or len(self._line) + len(piece) > LINE_BYTES_MAX
        if self._skipping:
            self._line.clear()
        else:
            self._line += piece

    def _events(self, line: bytes) -> list[Event]:
        if self._read is None or not line.startswith(b"{"):
            return []
        try:
            found = json.loads(line)
            return self._read(found)
        except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
            return []
