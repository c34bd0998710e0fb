"""The check for an outdated node: one that was started before an update, and would drop a newer option in silence.

An option that ``released_options.toml`` does not list is new, so a new option needs no entry anywhere. A node refuses a
new operation by itself.
"""

from __future__ import annotations

import os

from mesh.base.errors import MeshError, Refused
from node import VERSION
from node.base import replies
from node.base.home.paths import read_note
from node.cli.client import call

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from node.base.home.paths import Home
    from node.cli.parser import ArgumentParser

RELEASED_OPTIONS = os.path.join(os.path.dirname(__file__), "released_options.toml")
WITHOUT_NODE = (
    *("up", "down", "doctor", "init", "service", "self uninstall", "backup", "restore", "debug", "import"),
    *("demo", "hook", "undo", "query index", "query status", "query eval", "query verify", "query serve"),
)
"""Commands whose options do not go to the node. Among them are those that repair and restart it."""
_FILTERS = ("--machine", "--project", "--state", "--search", "--limit", "--watch")
HANDLED_HERE = {
    **dict.fromkeys(("inbox", "peers", "tasks", "job list", "jobs", "terminal list", "access list"), _FILTERS),
    "fleet": ("--tree", "--format", "--limit"),
    "invite": ("--ssh", "--ssh-home"),
    "run": ("--apply",),
    "update": ("--ssh",),
    "wait": ("--timeout",),
}
"""Options that a command carries out itself, so that they work with a node from before them."""


def refuse_dropped_options(home: Home, parser: ArgumentParser, words: Sequence[str]) -> None:
    """Check the options of a parsed command line against the version of the running node.

    Args:
        home: Home of the node.
        parser: Parser of the command or sub-command.
        words: The line up to a bare ``--``.

    Raises:
        Refused: The node is older than one of the options.
    """
    command = parser.prog.removeprefix("hivemesh ")
    given = parser.given_options(words)
    if not given or f"{command} ".startswith(tuple(f"{name} " for name in WITHOUT_NODE)):
        return
    version = older_version(home)
    if not version:
        return
    known = {*_released_options(command, version), *HANDLED_HERE.get(command, ())}
    for typed, names in given.items():
        if known.isdisjoint(names):
            raise too_old(version, typed)


def too_old(version: str, what: str) -> Refused:
    """Return the refusal of something that the running node lacks."""
    return Refused(
        f"version {version} is still running, and is too old for {what}",
        reason="version",
        hint="restart it: hivemesh down && hivemesh up -d",
    )


def older_version(home: Home) -> str:
    """Return the version of the running node if that is older than this command; else an empty text."""
    pid = read_note(os.path.join(home.data_dir, "run", "lock"))
    # The note spares each command a call. Nodes before 0.5.0 write none.
    if not pid or read_note(os.path.join(home.data_dir, "run", "version")) == f"{pid} {VERSION}":
        return ""
    try:
        status = call(home, replies.STATUS)
    except MeshError:  # The command's own call reports that, if it needs the node.
        return ""
    version = str(status["node"]["version"])
    return version if version_numbers(version) < version_numbers(VERSION) else ""


def _released_options(command: str, version: str) -> list[str]:
    import tomllib

    with open(RELEASED_OPTIONS, "rb") as file:
        releases = tomllib.load(file)
    added = [options for release, options in releases.items() if version_numbers(release) <= version_numbers(version)]
    return [option for options in added for option in options.get(command, "").split()]


def version_numbers(version: str) -> list[int]:
    """Return the numbers of a version, by which versions are compared."""
    import re

    return [int(number) for number in re.findall("[0-9]+", version)[:3]]
