"""Part of a task's description that asks the worker to keep the tree, with its build output, for later tasks."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Id16, Size


@dataclass(frozen=True, slots=True)
class WorkspaceSpec:
    """Names the workspace of a task.

    Attributes:
        name: Keyed hash of the requester's work tree, and for a delegated agent of its conversation.
        is_fresh: Use neither the kept workspace nor the setup cache, and replace them.
        caller: Hash of the agent's session that submitted the task; empty for a person.
    """

    name: Id16
    is_fresh: bool = False
    caller: Annotated[bytes, Size(0, 16)] = b""
