"""Part of a task's description that asks the worker to keep the tree, with its build output, for later tasks."""

from __future__ import annotations

import os
from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Id16, Size, added_later
from mesh.base.crypto import digest
from node.base.messages.ignored import BUILDS_MAX, Serial

_NAME_BYTES = 6


@dataclass(frozen=True, slots=True)
class Cutoff:
    """Says that a build, named by :func:`build_name`, is outdated if a run with a lower serial made it."""

    name: Annotated[bytes, Size(_NAME_BYTES, _NAME_BYTES)]
    serial: Serial


@dataclass(frozen=True, slots=True)
class WorkspaceSpec:
    """Names the workspace of a task.

    Attributes:
        name: Keyed hash of the requester's work tree, and for a delegated agent of its conversation.
        is_fresh: Use neither the kept workspace nor the setup cache, and replace them.
        caller: Hash of the agent's session that submitted the task; empty for a person.
        serial: Orders the runs of that work tree and caller; 0 for a task whose builds are not recorded.
        sources: Keyed hash of the task's files, which only the requester reads.
        cutoffs: The builds that the workspace may have to drop.
    """

    name: Id16
    is_fresh: bool = False
    caller: Annotated[bytes, Size(0, 16)] = b""
    serial: Serial = added_later(0)
    sources: Annotated[bytes, Size(0, 16)] = added_later(b"")
    cutoffs: Annotated[tuple[Cutoff, ...], Count(BUILDS_MAX)] = added_later(())


def build_name(workspace: WorkspaceSpec, path: str) -> bytes:
    """Hash the path of a build, since a task may move to a worker that has never seen it."""
    return digest(os.fsencode(path), size=_NAME_BYTES, key=workspace.name, person=b"hivemesh-build")
