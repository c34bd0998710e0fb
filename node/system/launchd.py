"""A launchd agent of macOS: a property list, and the calls of ``launchctl`` that use it."""

from __future__ import annotations

import os
import plistlib
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from xml.parsers.expat import ExpatError

from node.system.user_service import (
    Answer,
    Definition,
    State,
    call_manager,
    check_words,
    read_file,
    remove_file,
    write_file,
)


class LaunchdService:
    """An agent of launchd, which runs while the user is logged in.

    Args:
        name: Name of the service; the agent's label.
        environ: Environment of the command.
    """

    manager = "launchd"

    def __init__(self, name: str, environ: Mapping[str, str]) -> None:
        self.label = name
        self.domain = f"gui/{os.getuid()}"
        self.file = Path(environ.get("HOME") or Path.home(), "Library", "LaunchAgents", f"{name}.plist")

    def available(self) -> Answer:
        """Check that launchd runs agents of this user, as it does from a login at the screen on."""
        answer = call_manager("launchctl", "print", self.domain)
        return Answer(True, "") if answer.works else Answer(False, f"it seems that you are not logged in at this Mac's screen ({answer.text})")

    def register(self, command: Sequence[str], environ: Mapping[str, str]) -> bool:
        """Have a program started at login, without starting it now.

        Args:
            command: The program's absolute path with its arguments.
            environ: Variables to set for it.

        Returns:
            Whether the definition changed.

        Raises:
            OurFault: The property list cannot be written.
        """
        check_words([*command, *environ.values()])
        return write_file(self.file, lambda comment: render_agent(comment, self.label, command, environ))

    def definition(self) -> Definition | None:
        """Read what the agent starts; None if it is not installed."""
        content = read_file(self.file)
        return None if content is None else parse_agent(content)

    def state(self) -> State:
        """Ask launchd about the agent."""
        answer = call_manager("launchctl", "print", f"{self.domain}/{self.label}")
        pid = re.search(r"^\t?pid = (\d+)$", answer.text, re.MULTILINE) if answer.works else None  # Not that of an inner block.
        return State(self.file.exists(), int(pid[1]) if pid else None)

    def start(self) -> Answer:
        """Load the agent, which also starts it; it must be stopped."""
        return call_manager("launchctl", "bootstrap", self.domain, str(self.file))

    def stop(self) -> Answer:
        """Stop and unload the agent until the next login."""
        return call_manager("launchctl", "bootout", f"{self.domain}/{self.label}")

    def remove(self) -> None:
        """Stop the agent, and delete its property list.

        Raises:
            OurFault: The file cannot be deleted.
        """
        self.stop()
        remove_file(self.file)

    def lingers(self) -> bool | None:
        """Return None: an agent always ends at logout, and no setting changes that."""
        return None


def render_agent(comment: str, label: str, command: Sequence[str], environ: Mapping[str, str]) -> bytes:
    """Write a property list; see launchd.plist(5).

    Args:
        comment: Put before the list.
        label: Name of the agent.
        command: The program's absolute path with its arguments.
        environ: Variables to set for it.
    """
    content = {
        "Label": label,
        "ProgramArguments": list(command),
        "EnvironmentVariables": dict(environ),
        "RunAtLoad": True,
        "KeepAlive": {"SuccessfulExit": False},
        "ThrottleInterval": 60,
        # Tasks go on while the node restarts.
        "AbandonProcessGroup": True,
        # Tasks are started by the node, and would be slowed down like a background job.
        "ProcessType": "Interactive",
    }
    return plistlib.dumps(content, sort_keys=False).replace(b"<plist", f"<!-- {comment} -->\n<plist".encode(), 1)


def parse_agent(content: bytes) -> Definition:
    """Read the program and its environment from a property list.

    Args:
        content: The file; one that someone damaged starts nothing.
    """
    try:
        found = plistlib.loads(content)
        return Definition([str(word) for word in found["ProgramArguments"]], dict(found["EnvironmentVariables"]))
    except (ExpatError, plistlib.InvalidFileException, ValueError, KeyError, TypeError, AttributeError):
        return Definition([], {})
