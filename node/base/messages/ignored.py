"""The part of a worker's report that lists the ignored files with which a task started in its workspace.

The list goes only from the worker to the requester, which compares it with its own files. So no name or hash of a file
that was not sent leaves the requester.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Size, added_later
from node.base.messages.place import Versions, Zone

GROUPS_MAX = 64
"""Entries of each list; with more, folders stand for the files in them."""
ELSEWHERE_MAX = 8
"""The same for the files that were changed in other workspaces."""
GROUP_PATH_BYTES_MAX = 256
"""Bytes of one path; a folder above stands for a longer one."""
BUILDS_MAX = 256
"""Builds of one work tree that are recorded; others stay in a workspace like any output."""
BUILD_PATH_BYTES_MAX = 256
"""Bytes of the path of such a build."""
BUILD_PATHS_BYTES_MAX = 7_000
"""Bytes of their paths together."""
GROUP_PATHS_BYTES_MAX = 3_000
"""Bytes of the paths of each list together, so that a report fits into one message."""

Serial = Annotated[int, Range(0, 1 << 47)]


@dataclass(frozen=True, slots=True)
class IgnoredGroup:
    """A file, or with a slash at its end the ignored files below a folder; ``./`` is the top of the tree.

    Attributes:
        content: Hash of the paths and contents; empty if one of the files was not read.
    """

    path: Annotated[bytes, Size(1, GROUP_PATH_BYTES_MAX)]
    files: Annotated[int, Range(1, (1 << 32) - 1)]
    content: Annotated[bytes, Size(0, 16)]


@dataclass(frozen=True, slots=True)
class Build:
    """A folder of build output, a program or a library.

    Attributes:
        task: Unused; stored tasks have it.
        written_ms: The same.
        serial: That of the last run that wrote it; 0 if it was dropped since.
    """

    path: Annotated[bytes, Size(1, BUILD_PATH_BYTES_MAX)]
    task: Annotated[bytes, Size(0, 16)]
    written_ms: Annotated[int, Range(0, 1 << 47)]
    serial: Serial = added_later(0)


@dataclass(frozen=True, slots=True)
class IgnoredFiles:
    """The ignored files of a workspace, without caches, dependencies and build output.

    Attributes:
        own: Files that were not sent.
        changed: Sent files that an earlier task has changed or deleted, and that stayed so.
        elsewhere: Sent files that tasks have changed or deleted in other workspaces, which this task does not see.
        packages: Hash of the list of packages at the end of a task with an automatic install; else empty.
        builds: Once the task has ended, the builds that runs have made in its workspace.
        zone: Once a person's command has ended, the worker's time zone if the command had it.
        versions: The versions of the languages that it used.
        install_failed: Unused; stored tasks have it.
    """

    own: Annotated[tuple[IgnoredGroup, ...], Count(GROUPS_MAX)] = ()
    changed: Annotated[tuple[IgnoredGroup, ...], Count(GROUPS_MAX)] = ()
    elsewhere: Annotated[tuple[IgnoredGroup, ...], Count(ELSEWHERE_MAX)] = added_later(())
    packages: Annotated[bytes, Size(0, 16)] = added_later(b"")
    builds: Annotated[tuple[Build, ...], Count(BUILDS_MAX)] = added_later(())
    zone: Zone = added_later("")
    versions: Versions = added_later(())
    install_failed: bool = added_later(False)
