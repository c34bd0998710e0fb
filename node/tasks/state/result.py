"""Result of a task: its summary as a value, and the header of the data that the worker sends."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Range, Size, added_later
from mesh.base.errors import PeerFault
from node.base import replies

COUNT_MAX = (1 << 53) - 1
"""Largest integer that every JSON parser reads exactly."""
HEAD_BYTES_MAX = 2_048
"""Length of the header before the pack of a result; a result with a longer header is invalid."""
ARTIFACT_NOTE_BYTES_MAX = 400
"""Length of a stored note about missing artifacts; a task's detail is no longer."""
REFS = "refs/hivemesh/"
NAMED_LEFT_OUT = "left out of the result"
"""Start of the part of a worker's report that names files; without it the requester only knows that there are some."""
COLLECTOR_EMAIL = "run@hivemesh.invalid"
"""Author's address of the commit with the changes that a task did not commit."""
DISMISSED = "dismissed"
"""File in a task's folder which says that its result no longer waits to be applied."""
_FIRST = "hivemesh-result 1"
_HEX = frozenset("0123456789abcdef")

Many = Annotated[int, Range(0, COUNT_MAX)]


@dataclass(frozen=True, slots=True)
class TaskResult:
    """Summary of a task's changes, compared with the tree that was sent.

    Attributes:
        tip: Last commit, hexadecimal; empty if nothing changed.
        ref: Ref of that commit in the repository on this machine; empty if it was not imported, or is kept.
        artifacts: Number of received files that ``--artifact`` asked for.
        uncommitted: True if the last commit has the changes that the task did not commit; the worker made that commit.
        is_kept: The task stays until a person applies or dismisses its changes.
        origin_mark: A number by which its work tree is found after it was renamed.
        expires: The ref of a dismissed result goes with its task.
        is_partial: Some changes were left on the worker.
        artifact_note: The part of the task's detail that names the missing artifacts.
    """

    tip: Annotated[str, Size(0, 64)] = ""
    ref: Annotated[str, Size(0, 64)] = ""
    commits: Many = 0
    files_changed: Many = 0
    insertions: Many = 0
    deletions: Many = 0
    artifacts: Many = 0
    uncommitted: bool = False
    is_kept: bool = added_later(False)
    origin_mark: Many = added_later(0)
    expires: bool = added_later(False)
    is_partial: bool = added_later(False)
    artifact_note: Annotated[str, Size(0, ARTIFACT_NOTE_BYTES_MAX)] = added_later("")

    @property
    def revision(self) -> str | None:
        """The name by which git finds the commit in the user's repository, if it was copied there."""
        return self.tip if self.ref and not self.is_kept else None


@dataclass(frozen=True, slots=True)
class ImportedResult:
    """Outcome of a result's import.

    Attributes:
        result: Summary, or None if there is no usable result.
        note: Note for the user, or empty.
        is_taken: All of it is stored here, so the worker's copy is not the only one.
    """

    result: TaskResult | None
    note: str = ""
    is_taken: bool = True


@dataclass(frozen=True, slots=True)
class ResultHeader:
    """Header before the pack of a result.

    Attributes:
        tip: Commit with the changes; empty if nothing changed.
        unmerged: Commit whose parents are commits that the task left on other branches; empty if there are none.
        artifacts: Tree with the artifacts; only a result that was stored before they travelled as files has one.
        fault: Code of the error that prevented a result, or empty.
        left: Codes for content that was left out: unreadable ``files``, or ``repositories`` inside the tree.
        size: Length of this header in bytes; the pack follows, if there is one.
    """

    tip: str
    unmerged: str
    artifacts: str
    fault: str
    left: frozenset[str]
    size: int


class BadResult(PeerFault):
    """The data that a worker sent is not a valid result."""

    kind = "bad_result"


def read_result_head_untrusted(data: bytes, *, id_chars: int) -> ResultHeader:
    """Parse the header of a result.

    Args:
        data: First bytes of the result, at most HEAD_BYTES_MAX.
        id_chars: Length of an object id, 40 or 64.

    Returns:
        The header with every field validated.

    Raises:
        BadResult: The header is invalid.
    """
    end = data.find(b"\n\n", 0, HEAD_BYTES_MAX)
    if end < 0:
        raise BadResult("the result has no header")
    first, *lines = data[:end].decode("ascii", "replace").split("\n")
    words = [line.partition(" ")[::2] for line in lines]
    if first != _FIRST or any(
        name not in _VALIDATORS or not _VALIDATORS[name](value, id_chars) for name, value in words
    ):
        raise BadResult("the header of the result is invalid")
    values = dict(words)
    left = frozenset(value for name, value in words if name == "left")
    return ResultHeader(
        values.get("tip", ""),
        values.get("strays", ""),
        values.get("artifacts", ""),
        values.get("fault", ""),
        left,
        end + 2,
    )


def _is_id(value: str, id_chars: int) -> bool:
    return len(value) == id_chars and _HEX.issuperset(value)


_FAULTS = {
    "no_git": "git is missing on the worker",
    "room": "the worker's disk is too full",
    "size": "the result is larger than allowed",
    "changes": "git could not read the work tree after the task",
    "artifacts": "git could not store the artifacts",
    "login": "a commit of the task holds its agent's login",
}
_LEFT = {
    "files": "files that cannot be read, hold the agent's login or belong to another repository "
    "were left out of the result",
    "repositories": "repositories inside the tree were left out of the result",
}
_VALIDATORS: dict[str, Callable[[str, int], bool]] = {
    "tip": _is_id,
    "strays": _is_id,
    "artifacts": _is_id,
    "fault": lambda value, _: value in _FAULTS,
    "left": lambda value, _: value in _LEFT,
    "unmatched": lambda value, _: value.isdecimal(),
}


def note_of(head: ResultHeader, *, named: bool = False) -> str:
    """Build the note about an incomplete or missing result; with ``named``, the worker's report names what it lacks."""
    if head.fault:
        return f"the changes could not be collected: {_FAULTS[head.fault]}"
    return "" if named else "; ".join(_LEFT[word] for word in sorted(head.left))


def ref_of(text_id: str, attempt: int) -> str:
    """Return the ref for the result of one attempt, in the repository from which the tree was sent."""
    return f"{REFS}{text_id}" if attempt == 1 else f"{REFS}{text_id}-{attempt}"


def applied_ref_of(text_id: str) -> str:
    """Return the ref for the changes of a terminal that were applied before its present ones were fetched."""
    return f"{REFS}{text_id}-applied"


def result_json(result: TaskResult | None, artifacts: Sequence[str] = ()) -> replies.Result | None:
    """Convert a result to its JSON object (docs/reference/json.md); ``ref`` is null if there is none.

    Args:
        result: Summary, or None.
        artifacts: Names of the artifacts.
    """
    if result is None:
        return None
    return {
        "commits": result.commits,
        "uncommitted": result.uncommitted,
        "ref": result.revision,
        "files_changed": result.files_changed,
        "insertions": result.insertions,
        "deletions": result.deletions,
        "artifacts": list(artifacts),
        "artifact_count": result.artifacts,
    }
