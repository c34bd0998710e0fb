"""A systemd user service: a unit file, and the calls of ``systemctl`` and ``loginctl`` that use it."""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path

from mesh.base.errors import OurFault
from node.base.system.user_service import (
    Answer,
    Definition,
    State,
    call_manager,
    check_words,
    read_file,
    remove_file,
    write_file,
)

UNIT = """\
# {comment}
[Unit]
Description=HiveMesh node
{condition}
[Service]
ExecStart={command}
{environ}
# Tasks run in processes of this service. They go on while the node restarts, and have memory and process limits of their own.
KillMode=process
OOMPolicy=continue
TasksMax=infinity
# Exit codes 2 and 5 are a wrong setting and a node that runs already; another start would not help.
Restart=on-failure
RestartSec=10
RestartPreventExitStatus=2 5

[Install]
WantedBy=default.target
"""  # noqa: E501

ENV = "/usr/bin/env"
"""Starts a program whose path contains a quote or a backslash, which systemd permits in arguments only."""


class SystemdService:
    """A user service of systemd.

    Args:
        name: Name of the service, without ``.service``.
        environ: Environment of the command.
    """

    manager = "systemd"

    def __init__(self, name: str, environ: Mapping[str, str]) -> None:
        stated = environ.get("XDG_CONFIG_HOME", "")
        folder = Path(stated) if os.path.isabs(stated) else Path(environ.get("HOME") or Path.home(), ".config")
        self.unit = f"{name}.service"
        self.file = folder / "systemd" / "user" / self.unit

    def available(self) -> Answer:
        """Ask whether a service manager of this user is running."""
        return call_manager("systemctl", "--user", "show-environment")

    def register(self, command: Sequence[str], environ: Mapping[str, str]) -> bool:
        """Have a program started at login, without starting it now.

        Args:
            command: The program's absolute path with its arguments.
            environ: Variables to set for it.

        Returns:
            Whether the definition changed.

        Raises:
            OurFault: The unit cannot be written, or systemd rejects it; then a new one is deleted again.
        """
        check_words([*command, *environ.values()])
        is_new = not self.file.exists()
        only_with = self._own_home(command)
        changed = write_file(self.file, lambda comment: render_unit(comment, command, environ, only_with))
        call_manager("systemctl", "--user", "daemon-reload")
        enabled = call_manager("systemctl", "--user", "enable", self.unit)
        if not enabled.works:
            if is_new:
                self.remove()
            raise OurFault(
                f"systemd does not accept the service: {enabled.text}", hint=f"see: systemctl --user status {self.unit}"
            )
        return changed

    def _own_home(self, command: Sequence[str]) -> str:
        """Return the command's home if other machines read this unit too, and would each make a new node there."""
        from mesh.base.db import network_disk  # slow to import

        if "--home" in command and any(map(network_disk, self.file.parents[:4])):
            return command[command.index("--home") + 1]
        return ""

    def definition(self) -> Definition | None:
        """Read what the unit starts; None if it is not installed."""
        content = read_file(self.file)
        return None if content is None else parse_unit(content)

    def state(self) -> State:
        """Ask systemd about the service."""
        text = call_manager("systemctl", "--user", "show", "--property=MainPID,UnitFileState", self.unit).text
        found = dict(line.split("=", 1) for line in text.splitlines() if "=" in line)
        pid = found.get("MainPID", "")
        return State(found.get("UnitFileState") == "enabled", (int(pid) or None) if pid.isdecimal() else None)

    def start(self) -> Answer:
        """Start the service now."""
        return call_manager("systemctl", "--user", "start", self.unit)

    def stop(self) -> Answer:
        """Stop the service until the next login."""
        return call_manager("systemctl", "--user", "stop", self.unit)

    def remove(self) -> None:
        """Stop the service, and delete its unit.

        Raises:
            OurFault: The unit cannot be deleted.
        """
        call_manager("systemctl", "--user", "disable", "--now", self.unit)
        remove_file(self.file)
        call_manager("systemctl", "--user", "daemon-reload")

    def lingers(self) -> bool | None:
        """Ask whether the user's services run while the user is not logged in; None if that is unknown."""
        text = call_manager("loginctl", "show-user", str(os.getuid()), "--property=Linger").text
        return {"Linger=yes": True, "Linger=no": False}.get(text.strip())


def render_unit(comment: str, command: Sequence[str], environ: Mapping[str, str], only_with: str = "") -> bytes:
    """Write a unit file; see systemd.service(5) and, for the quotes, systemd.syntax(7).

    Args:
        comment: First line.
        command: The program's absolute path with its arguments.
        environ: Variables to set for it.
        only_with: A path without which the service does not start.
    """
    condition = f"ConditionPathExists={only_with.replace('%', '%%')}\n" if only_with else ""
    if set(command[0]) & set("'\"\\"):
        command = [ENV, *command]
    # A colon in front of the program turns off the substitution of variables; before systemd 244 it is an error.
    literal = ":" if any("$" in word for word in command) else ""
    words = [literal + command[0], *command[1:]]
    lines = [f"Environment={_quoted(f'{name}={value}')}" for name, value in environ.items()]
    return UNIT.format(
        condition=condition, comment=comment, command=" ".join(map(_quoted, words)), environ="\n".join(lines)
    ).encode()


def _quoted(word: str) -> str:
    return '"' + word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%") + '"'


def parse_unit(content: bytes) -> Definition:
    """Read the program and its environment from a unit file that :func:`render_unit` wrote.

    Args:
        content: The file; lines that someone changed to another form are ignored.
    """
    command: list[str] = []
    environ: dict[str, str] = {}
    for line in content.decode(errors="replace").splitlines():
        name, _, value = line.partition("=")
        if name not in ("ExecStart", "Environment"):
            continue
        try:
            words = [word.replace("%%", "%") for word in shlex.split(value)]
        except ValueError:
            continue
        if name == "Environment":
            environ |= dict(word.split("=", 1) for word in words if "=" in word)
        elif words:
            command = [words[0].removeprefix(":"), *words[1:]]
            command = command[1:] if command[0] == ENV else command
    return Definition(command, environ)
