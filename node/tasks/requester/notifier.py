"""Desktop notifications about requested tasks that end while nobody is watching them."""

from __future__ import annotations

import logging
from collections import Counter, deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress

import trio

from mesh.base.errors import OurFault
from mesh.base.ports import Directory
from node.inbox.notices.desktop import show_notification
from node.tasks.state.approval_request import command_line
from node.tasks.state.task import Key, Task

SEEN_MAX = 256
"""Number of tasks remembered whose end somebody saw."""
WAITING_MAX = 16
"""Number of notifications that wait to be shown; further ones are dropped."""

_log = logging.getLogger(__name__)


class Notifier:
    """Shows notifications about tasks that ended while nobody was watching.

    Args:
        enabled: Returns whether the user currently wants notifications.
        environ: Environment of the node, which names the desktop session's bus.
        directory: Provides the machines' names.
    """

    def __init__(self, enabled: Callable[[], bool], environ: Mapping[str, str], directory: Directory) -> None:
        self._enabled = enabled
        self._environ = dict(environ)
        self._directory = directory
        self._watchers: Counter[Key] = Counter()
        self._seen: deque[Key] = deque(maxlen=SEEN_MAX)
        self._send, self._endings = trio.open_memory_channel[Task](WAITING_MAX)

    @contextmanager
    def watching(self, key: Key) -> Iterator[None]:
        """Mark a task as watched while the block runs."""
        self._watchers[key] += 1
        try:
            yield
        finally:
            self._watchers[key] -= 1
            if not self._watchers[key]:
                del self._watchers[key]

    def mark_seen(self, key: Key) -> None:
        """Record that somebody who followed the task saw its end."""
        self._seen.append(key)

    def notify(self, task: Task) -> None:
        """Queue a notification about the end of a task that this machine requested. It is dropped if WAITING_MAX others
        wait.
        """
        if self._enabled() and task.key not in self._watchers and task.key not in self._seen:
            with suppress(trio.WouldBlock):
                self._send.send_nowait(task)

    async def run(self) -> None:
        """Show notifications until cancelled."""
        async for task in self._endings:
            member = self._directory.member(task.worker)
            title = f"{task.state} on {member.name if member else 'another machine'}"
            try:
                await show_notification(self._environ, title, command_line(task.spec))
            except OurFault as error:
                _log.info("a notification could not be shown: %s", error.message)
