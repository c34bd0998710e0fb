"""The check for a node of another version, as between an update and its restart. It would drop options in silence."""

from __future__ import annotations

import os

from mesh.base.errors import MeshError, Refused
from node import VERSION
from node.base import replies
from node.base.home.paths import read_note
from node.cli.client import call

TYPE_CHECKING = False
if TYPE_CHECKING:
    from node.base.home.paths import Home

UNCHECKED = (
    *("up", "down", "status", "doctor", "stop", "pipe", "hook", "undo", "demo", "help"),
    *(
        f"self {name}"
        for name in ("up", "down", "status", "service", "uninstall", "backup", "restore", "debug", "completion")
    ),
)
"""Commands that work with a node of any version: they stop work, repair or restart the node, or do without it."""


def refuse_other_version(home: Home) -> None:
    """Raise Refused if the running node has another version than this command."""
    pid = read_note(os.path.join(home.data_dir, "run", "lock"))
    # The note spares each command a call.
    if not pid or read_note(os.path.join(home.data_dir, "run", "version")) == f"{pid} {VERSION}":
        return
    try:
        version = call(home, replies.STATUS)["node"]["version"]
    except MeshError:  # The command's own call reports that, if it needs the node.
        return
    if version != VERSION:
        raise Refused(
            f"version {version} is still running, and this command is {VERSION}",
            reason="version",
            hint="restart it: hivemesh down && hivemesh up -d",
        )


def version_numbers(version: str) -> list[int]:
    """Return the numbers of a version, by which versions are compared."""
    import re

    return [int(number) for number in re.findall("[0-9]+", version)[:3]]
