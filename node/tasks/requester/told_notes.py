"""Remembers the notes that a workspace's user has seen, so that each comes once, and again when it changes.

The memory is not stored: after a restart of the node, or beyond a limit, a note comes once more.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass, field

from mesh.base.recent import put_newest
from node.tasks.state.differences import Difference, Files, OtherPackage
from node.tasks.state.task import Key, Task

WORKSPACES_MAX = 64
NOTES_MAX = 512
"""Notes of one workspace that are remembered."""
STARTS_MAX = 32
"""Tasks whose start is remembered until somebody follows them to their end."""


@dataclass(slots=True)
class Told:
    """The notes that the user of one workspace has seen, and its last comparison of packages with a key."""

    packages: tuple[int, list[OtherPackage]] = (0, [])
    has_compared: bool = False
    _notes: set[int] = field(default_factory=set)
    _differences: set[int] = field(default_factory=set)

    def is_new(self, note: Hashable) -> bool:
        """Check whether a note was not told yet; from now on it counts as told."""
        if hash(note) in self._notes:
            return False
        if len(self._notes) >= NOTES_MAX:
            self._notes.clear()
        self._notes.add(hash(note))
        return True

    def new_differences(self, present: Iterable[Difference]) -> list[Difference]:
        """Return the differences that the last run did not have. One that went away and came back is new."""
        by_hash = {hash((difference.kind, difference.path, difference.stamp)): difference for difference in present}
        new = [difference for hashed, difference in by_hash.items() if hashed not in self._differences]
        self._differences = set(by_hash)
        self.has_compared = True
        return new


@dataclass(slots=True)
class Start:
    """A task's unsent files and held-back notes at its submission.

    Attributes:
        unsent: The ignored files that it did not get; None if they were not listed.
        held_back: Its notes that were told before, and come again if it fails.
        not_in_folder: If it got its folder as it is, the reason for each path that was left out.
        owes_not_sent: The line about its unsent files was told before, and comes again if it fails.
    """

    unsent: Files | None = None
    held_back: list[str] = field(default_factory=list)
    not_in_folder: Mapping[str, str] | None = None
    owes_not_sent: bool = False


class ToldNotes:
    """The notes of all workspaces that this machine's commands use."""

    def __init__(self) -> None:
        self._told: dict[Hashable, Told] = {}
        self._starts: dict[Key, Start] = {}

    def of(self, task: Task) -> Told:
        """Return what was told about a task's workspace; without one, about its work tree on that worker."""
        place = place_of(task)
        told = self._told.get(place, Told())
        put_newest(self._told, place, told, WORKSPACES_MAX)
        return told

    def forget(self, task: Task) -> None:
        """Begin anew, for a task that replaces its workspace."""
        self._told.pop(place_of(task), None)

    def start_of(self, key: Key) -> Start:
        """Return the record of a task's start, which is empty at first."""
        start = self._starts.setdefault(key, Start())
        if len(self._starts) > STARTS_MAX:
            del self._starts[next(iter(self._starts))]
        return start

    def move(self, key: Key) -> None:
        """Pass the record of a task's start on to its next attempt."""
        self._starts[key.next_attempt] = self._starts.pop(key, Start())

    def end(self, key: Key) -> None:
        """Drop the record of a task's start."""
        self._starts.pop(key, None)


def place_of(task: Task) -> Hashable:
    """Return the key of the workspace or work tree whose notes a task shares."""
    spec = task.spec
    workspace = spec.workspace.name if spec.workspace else None
    return task.origin, task.worker, spec.cluster, workspace, task.agent_caller, spec.access.as_me, spec.access.isolated
