"""The identity of a task's repository; apart from ``identity``, because hooks must not import messages."""

from __future__ import annotations

from node.base.messages.tasks import TaskSpec
from node.base.projects.identity import identity_of_roots, joined, valid_marks


def identity_of_task(spec: TaskSpec) -> str:
    """Return the marks that a task's requester states."""
    return joined(valid_marks(spec.identity), identity_of_roots(spec.repository))
