"""A job's work on top of the commits that its base branch has got since the job started."""

from __future__ import annotations

from msgspec import Struct


class Update(Struct, frozen=True, omit_defaults=True):
    """The job's branch, rebased.

    Attributes:
        line: The end of the job's branch that was rebased.
        head: The commit of the base branch.
        base: That commit with the user's uncommitted files that the job has; it becomes the job's base.
        start: The job's steps on top of ``base``, each without its changes to files in conflict.
        commit: ``start`` with the markers of the conflicts.
        is_asked: A person asked for it. Any other is given up where a step would need a person.
    """

    line: str
    head: str
    base: str
    start: str
    commit: str
    conflicts: tuple[str, ...] = ()
    is_asked: bool = False
