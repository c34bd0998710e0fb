"""Part of a task's description that says where its command was given, so that it can run in the same place."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Size, added_later

IN_TOP, NOT_AT_ALL, IN_EMPTY = range(3)
"""Where a command starts if the worker lacks its folder."""
NO_FOLDER = "no_folder"
"""Reason of a task that therefore did not start."""
PLACE_PATH_BYTES_MAX = 512
"""Bytes of a project's path; a sandbox does not show the tree at a longer one."""
ENVIRONMENTS_MAX = 16
"""Untracked virtual environments that are left out of a tree; further ones are sent."""

PlacePath = Annotated[bytes, Size(1, PLACE_PATH_BYTES_MAX)]
Zone = Annotated[str, Size(0, 64)]
Versions = Annotated[tuple[Annotated[str, Size(0, 16)], ...], Count(16)]
"""Versions of Python, Node, PHP, Ruby, Java, Go and Rust, in this order; empty if unknown or unused."""


@dataclass(frozen=True, slots=True)
class Place:
    """The place of a command. The fields from ``paths`` on are only for a command on its owner's machine, and an
    agent's has only ``zone`` and ``tz``.

    Attributes:
        environments: Virtual environments that were left out of the tree, and must stay out of the result.
        paths: Absolute paths of the work tree: the real one, and the shell's if that leads through a link.
        zone: Time zone of the requester's system.
        tz: The caller's variable TZ, or empty.
        unused: Stored tasks have it.
        term: The caller's variable TERM, or empty.
        is_detached: Nobody follows the command, so its output is saved before a later one can overwrite it.
    """

    without_folder: Annotated[int, Range(0, 255)] = IN_TOP
    environments: Annotated[tuple[PlacePath, ...], Count(ENVIRONMENTS_MAX)] = ()
    paths: Annotated[tuple[PlacePath, ...], Count(2)] = ()
    zone: Zone = ""
    tz: Zone = ""
    unused: bool = False
    versions: Versions = ()
    term: Annotated[str, Size(0, 64)] = ""
    is_detached: bool = added_later(False)


NO_PLACE = Place()
