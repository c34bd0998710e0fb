"""Messages by which a requester gets the packages that a task had. Its own list never leaves it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Id16, Range, Registry, Size

LIST_BYTES_MAX = 56 << 10
"""Bytes of a task's compressed list of packages, about 5,000 of them; with more, a note says that none is compared."""


@dataclass(frozen=True, slots=True)
class WantPackages:
    """Request for the packages of a task that has ended."""

    task: Id16
    attempt: Annotated[int, Range(1, 100)]


@dataclass(frozen=True, slots=True)
class PackageList:
    """Reply with the list of :func:`node.tasks.environment.packages.pack`; empty if there is none."""

    packed: Annotated[bytes, Size(0, LIST_BYTES_MAX)]


PACKAGE_MESSAGES = Registry({425: WantPackages, 426: PackageList})
