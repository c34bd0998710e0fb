"""Environment values of tasks, held in memory until the task starts.

The requester holds them until the task was accepted, the worker until it starts; its runner keeps the secret ones
until the end, to search the files that stay. They are never written to the
database, a log, a file or a command line. So a restart of the node loses them, and the task ends instead of running
without them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from node.base.messages.tasks import VALUES_BYTES_MAX, VARIABLES_MAX
from node.tasks.state.task import Key

ENV_LOST = "env_lost"
"""Reason of a task whose environment values were lost."""
ENV_LOST_HERE = (
    "this machine's node was restarted, and values of environment variables are kept in memory only; "
    "submit the task again"
)
ENV_LOST_THERE = (
    "the worker no longer has the values of the environment variables: "
    "its node was restarted, and they are kept in memory only; submit the task again"
)


class EnvValues:
    """Environment values on this machine, by task."""

    def __init__(self) -> None:
        self._values: dict[Key, Mapping[str, bytes]] = {}

    def put(self, key: Key, values: Mapping[str, bytes]) -> None:
        """Store the values of a task."""
        assert len(values) <= VARIABLES_MAX
        assert sum(map(len, values.values())) <= VALUES_BYTES_MAX
        if values:
            self._values[key] = dict(values)

    def get(self, key: Key, names: Sequence[str]) -> Mapping[str, bytes] | None:
        """Return the values of a task; None unless exactly these variables are stored."""
        found = self._values.get(key, {})
        return found if set(found) == set(names) else None

    def forget(self, key: Key) -> None:
        """Delete the values of a task."""
        self._values.pop(key, None)

    @property
    def size_bytes(self) -> int:
        """Size of all values."""
        return sum(len(value) for values in self._values.values() for value in values.values())

    def count(self, key: Key) -> int:
        """Count the tasks of one side and requester that have values."""
        return sum((one.side, one.requester) == (key.side, key.requester) for one in self._values)
