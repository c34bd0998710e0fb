"""The walk's own account of what exists only once, and the rule for deleting it as the manual states it. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from tests.support.walk.clock import DAY_S
from tests.support.walk.machines import Machine, Project

COPY_S = 14 * DAY_S
JOB_S = 90 * DAY_S
TASK_D = 7
FOREVER = float("inf")
SHORT_BYTES = 450_000_000
"""Free space below which a disk of the walk may count as short: the manual's 400 MB, and the files of a step."""
BUDGET_BYTES = 1_000_000_000
"""The default budget of the walk's disks."""


class Kind(StrEnum):
    DELETED = "what an agent deleted"
    OUTPUT = "the output of a run"
    ARTIFACT = "an artifact"
    RESULT = "the changes of a run"
    TERMINAL = "the work of a terminal"
    JOB = "the work of a job"


@dataclass(eq=False)
class Content:
    """Files that were written together and exist nowhere else.

    Attributes:
        files: The text of each path. No text occurs twice in a walk.
        holder: The machine that has them.
        since_s: When they were written, or later set aside by a command of the person.
        until_s: The end of the stated term.
        source: The id of their task, terminal or job.
        source_until_s: Until then, that id must fetch them. Afterwards ``undo`` may.
        folder: Where HiveMesh said that they lie.
        ballast_bytes: The size of a file beside them, which is too large to fetch at each step.
        is_older_version: A later run of the project has written the same path.
        is_in_workspace: A run wrote them into a kept workspace.
        is_in_ref: They are in the ref store of the person's repository.
        copy: The id by which ``undo`` fetched them last.
    """

    kind: Kind
    files: dict[str, str]
    project: Project
    holder: Machine
    since_s: float
    until_s: float
    source: str = ""
    source_until_s: float = 0
    folder: Path | None = None
    ballast_bytes: int = 0
    is_older_version: bool = False
    is_in_workspace: bool = False
    is_in_ref: bool = False
    copy: str = ""

    def is_in(self, text: str) -> bool:
        return all(content in text for content in self.files.values())


@dataclass(frozen=True)
class Pressure:
    """The reasons that a machine had for deleting early: a short disk, and the settings that may be exceeded."""

    is_short: bool = False
    exceeded: frozenset[str] = frozenset()
    is_over_default: bool = False

    def __or__(self, other: Pressure) -> Pressure:
        return Pressure(
            self.is_short or other.is_short,
            self.exceeded | other.exceeded,
            self.is_over_default or other.is_over_default,
        )


def why_forbidden(
    lost: Content, all_lost: Sequence[Content], kept: Sequence[Content], pressure: Pressure, now_s: float
) -> str:
    """Say why the rule did not allow a deletion before the term; empty if it did."""
    if lost.kind in (Kind.RESULT, Kind.TERMINAL, Kind.JOB) and now_s < lost.source_until_s:
        return "it was neither applied nor removed"
    lacks_space = pressure.is_short or "disk.bytes_max" in pressure.exceeded
    if lost.is_older_version and lacks_space:
        return ""
    if now_s - lost.since_s < DAY_S:
        return "it was in its first day"
    if lost.kind == Kind.DELETED and any(setting.startswith("undo.") for setting in pressure.exceeded):
        return ""
    if not lacks_space:
        return "the disk had room and no limit was exceeded"
    # The output of a workspace goes as a whole.
    is_large = lost.kind == Kind.OUTPUT and any(
        other.ballast_bytes for other in all_lost if other.project == lost.project
    )
    if not is_large and any(other.ballast_bytes and other.holder is lost.holder for other in kept):
        return "it is small, and a large output stayed"
    return ""
