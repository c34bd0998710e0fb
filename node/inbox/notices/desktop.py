"""Desktop notifications, shown by ``notify-send`` or ``osascript``."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable, Mapping

import trio

from mesh.base.errors import OurFault
from mesh.base.printable import escaped_exactly

NOTICE_S = 5.0
"""Time after which the program that shows a notification is stopped."""
LINE_CHARS_MAX = 160
"""Length to which the title and the text of a notification are cut."""
_SCRIPT = ("on run argv", "display notification (item 1 of argv) with title (item 2 of argv)", "end run")
"""AppleScript that shows a notification from its two arguments."""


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
            done = await trio.run_process(
                command, env=environ, check=False, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
            )
    except trio.TooSlowError:
        raise OurFault(f"{command[0]} did not end within {NOTICE_S:.0f} s") from None
    except (OSError, UnicodeEncodeError) as error:
        raise OurFault(
            f"{command[0]} could not be started: {error.strerror if isinstance(error, OSError) else error.reason}"
        ) from None
    if done.returncode:
        raise OurFault(f"{command[0]} exited with {done.returncode}")
