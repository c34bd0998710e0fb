"""Desktop notifications, and their use for tasks that end while nobody is watching them."""

from __future__ import annotations

import logging
import shutil
import subprocess
from collections import Counter, deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress

import trio

from mesh.base.errors import OurFault
from mesh.base.ports import Directory
from mesh.base.printable import escaped_exactly
from node.tasks.inbox.answer_rules import command_line
from node.tasks.state.task import Key, Task

SEEN_MAX = 256
"""Number of tasks remembered whose end somebody saw."""
WAITING_MAX = 16
"""Number of notifications that wait to be shown; further ones are dropped."""
NOTICE_S = 5.0
"""Time after which the program that shows a notification is stopped."""
LINE_CHARS_MAX = 160
"""Length to which the title and the text of a notification are cut."""
_SCRIPT = ("on run argv", "display notification (item 1 of argv) with title (item 2 of argv)", "end run")
"""AppleScript that shows a notification from its two arguments."""

_log = logging.getLogger(__name__)


def notice_command(find: Callable[[str], str | None], title: str, text: str) -> list[str] | None:
    """Build the command that shows a notification.

    The text comes from a command line and from another machine. So it is passed as one argument, never as part of a
    script or as an option, and markup in it is escaped.

    Args:
        find: Finds a program by its name.
        title: One line.
        text: One line.

    Returns:
        The command, or None if this machine has no program for notifications.
    """
    head, line = (escaped_exactly(part)[:LINE_CHARS_MAX] for part in (title, text))
    if program := find("notify-send"):
        import html

        return [program, "--app-name=hivemesh", "--", head, html.escape(line)]
    if program := find("osascript"):
        return [program, *(word for part in _SCRIPT for word in ("-e", part)), line, head]
    return None


async def show_notification(environ: Mapping[str, str], title: str, text: str) -> None:
    """Show a notification on the desktop that an environment names.

    Raises:
        OurFault: It was not shown.
    """
    command = notice_command(lambda name: shutil.which(name, path=environ.get("PATH")), title, text)
    if command is None:
        raise OurFault("neither notify-send nor osascript is installed")
    try:
        with trio.fail_after(NOTICE_S):
            done = await trio.run_process(command, env=environ, check=False, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    except trio.TooSlowError:
        raise OurFault(f"{command[0]} did not end within {NOTICE_S:.0f} s") from None
    except (OSError, UnicodeEncodeError) as error:
        raise OurFault(f"{command[0]} could not be started: {error.strerror if isinstance(error, OSError) else error.reason}") from None
    if done.returncode:
        raise OurFault(f"{command[0]} exited with {done.returncode}")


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
        """Queue a notification about the end of a task that this machine requested. It is dropped if WAITING_MAX others wait."""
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
