"""The requester's record of where each build of a work tree was last made, and the rule that moves it.

Each run with a workspace has a serial, which grows with time. Each build has a cutoff: a worker drops its copy if a run
with a lower serial made it. The cutoff rises when the build is made from other sources, on a worker or at home.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from os import fsdecode

from node.base.messages.ignored import BUILDS_MAX
from node.base.messages.workspace import Cutoff, WorkspaceSpec, build_name
from node.tasks.state.task import Task

CODE_BITS = (1 << 64) - 1
"""The part of a hash of sources that leaves out tests and documents."""


@dataclass
class LastBuild:
    """One build, such as ``dist`` or a program.

    Attributes:
        written_ns: Time of the last write to the copy at home; 0 without a copy, and None before the first look.
        home_sources: The sources from which that copy was probably made.
        is_sent: The last run got that copy.
        is_reported: A worker has had the build. No other build is named to a worker.
        cutoff: Copies that runs with a lower serial made are outdated.
        worker: Id of the worker with the last build, in hex; empty if the one at home counts.
        sources: The sources of that worker's build.
        head_sources: The same without the changes that were not committed.
    """

    written_ns: int | None = None
    home_sources: int = 0
    is_sent: bool = False
    is_reported: bool = False
    cutoff: int = 0
    worker: str = ""
    sources: int = 0
    head_sources: int = 0


@dataclass(frozen=True, slots=True)
class WorkTreeState:
    """A work tree at the submission of a run.

    Attributes:
        head: Its commit.
        head_sources: Hash of that commit's files. Hashes of files combine by exclusive or.
        changes: For each uncommitted file, its time of modification and its share of the hash.
        last_move: Names the last switch, reset or stash; empty if that was long ago, and None if it was not read.
        written_ns: Time of the last write to each of its builds.
        sent: The builds that the run gets.
        native: Those of the others that are machine code, or work only where they were made.
    """

    head: str
    head_sources: int
    changes: Collection[tuple[int, int]] = ()
    last_move: str | None = None
    written_ns: Mapping[str, int] = field(default_factory=dict)
    sent: Collection[str] = ()
    native: Collection[str] = ()

    def sources(self, until_ns: int | None = None) -> int:
        """Hash the files; with a time, later changes count as not made."""
        sources = self.head_sources
        for modified_ns, change in self.changes:
            if until_ns is None or modified_ns <= until_ns:
                sources ^= change
        return sources


@dataclass(slots=True)
class LastBuilds:
    """The builds of one work tree by their paths, and the parts of its state that the last run saw."""

    head: str = ""
    head_sources: int = 0
    last_move: str | None = None
    builds: dict[str, LastBuild] = field(default_factory=dict)

    @classmethod
    def from_json(cls, text: str | None) -> LastBuilds:
        """Read a stored record; without one, it is empty."""
        stored = json.loads(text or "{}")
        builds = {path: LastBuild(**fields) for path, fields in stored.pop("builds", {}).items()}
        return cls(**stored, builds=builds)

    def to_json(self) -> str:
        """Encode the record, with the newest builds of workers first and within the limit."""
        paths = sorted(self.builds, key=lambda path: (not self.builds[path].is_reported, -self.builds[path].cutoff))
        builds = {path: vars(self.builds[path]) for path in paths[:BUILDS_MAX]}
        fields = {"head": self.head, "head_sources": self.head_sources, "last_move": self.last_move, "builds": builds}
        return json.dumps(fields, sort_keys=True)

    def next_serial(self, now_ms: int) -> int:
        """Return the serial of a new run, which passes all cutoffs even if the clock was set back."""
        return max([now_ms, *(build.cutoff + 1 for build in self.builds.values())])

    def cutoffs(self, workspace: WorkspaceSpec) -> tuple[Cutoff, ...]:
        """List the cutoffs for a run's worker."""
        reported = [(path, build) for path, build in self.builds.items() if build.is_reported]
        return tuple(Cutoff(build_name(workspace, path), build.cutoff) for path, build in reported[:BUILDS_MAX])

    def last_worker(self) -> bytes:
        """Return the id of the worker with the newest of the last builds; empty if all are at home."""
        made = [(build.cutoff, build.worker) for build in self.builds.values() if build.worker]
        _, worker = max(made, default=(0, ""))
        return bytes.fromhex(worker)

    def note_work_tree(self, home: WorkTreeState, serial: int) -> None:
        """Raise the cutoffs of the builds that count as made at home since the last run."""
        has_moved = self.last_move is not None and home.last_move not in (None, "", self.last_move)
        sources = home.sources()
        for path in sorted({*self.builds, *home.written_ns}):
            build = self.builds.setdefault(path, LastBuild())
            written_ns = home.written_ns.get(path, 0)
            is_written = written_ns != build.written_ns
            if is_written:
                build.home_sources = home.sources(written_ns)
            if build.written_ns is None:  # At the first look, only its time can tell.
                is_written = written_ns // 1_000_000 > build.cutoff
            build.written_ns, build.is_sent = written_ns, path in home.sent
            is_native = path in home.native
            if _counts_as_built(build, sources, is_written=is_written, has_moved=has_moved, is_native=is_native):
                build.cutoff, build.worker = serial, ""
            if not (written_ns or build.is_reported):
                del self.builds[path]
        self.head, self.head_sources = home.head, home.head_sources
        if home.last_move or self.last_move is None:
            self.last_move = home.last_move

    def forget_worker(self, worker: bytes, serial: int) -> None:
        """Let the builds at home count in place of those of a worker that starts anew."""
        for build in self.builds.values():
            if build.worker == worker.hex():
                build.cutoff, build.worker = serial, ""

    def note_report(self, task: Task) -> None:
        """Add the builds that the worker of an ended run has reported."""
        assert task.spec.workspace is not None
        assert task.ignored is not None
        serial, sources = task.spec.workspace.serial, int.from_bytes(task.spec.workspace.sources)
        for reported in task.ignored.builds:
            build = self.builds.setdefault(fsdecode(reported.path), LastBuild())
            build.is_reported = True
            if reported.serial != serial or serial < build.cutoff:
                continue
            # Builds of the same sources are equally good, as those of a split run are.
            if not build.worker or build.sources != sources:
                build.cutoff = serial
            build.worker, build.sources, build.head_sources = task.worker.hex(), sources, self.head_sources


def _counts_as_built(build: LastBuild, sources: int, *, is_written: bool, has_moved: bool, is_native: bool) -> bool:
    """Decide whether the copy at home takes the place of the last build, given the present sources."""
    is_current = bool(build.worker) and build.sources == sources
    fits_home = _is_same_code(build.home_sources, sources)
    if is_written:
        # A program for another system cannot travel, and the worker's was made from the same sources.
        return not (is_current and fits_home and is_native)
    if is_current or not build.written_ns:
        return False
    # After a move, git restore or an editor's undo, a build at home may find nothing to do, and so leave no trace.
    is_back = fits_home or _is_same_code(build.head_sources, sources)
    is_taken_back = bool(build.worker) and is_back and not _is_same_code(build.sources, sources)
    return has_moved or is_taken_back


def _is_same_code(first: int, second: int) -> bool:
    return first & CODE_BITS == second & CODE_BITS
