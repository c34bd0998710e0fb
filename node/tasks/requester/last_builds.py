"""Keeps the record of last builds up to date with the work tree, and compares it with the builds that a run had.

A worker learns only cutoffs for builds that a run has made, under hashes of their names.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import pairwise
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.crypto import digest
from mesh.base.db import Connection
from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.base.printable import escaped_exactly, first_few
from node.base.git.command import Git, split_paths
from node.base.git.parallel import run_both
from node.base.git.snapshot import Snapshot
from node.base.messages.ignored import BUILDS_MAX
from node.base.messages.workspace import WorkspaceSpec
from node.tasks.environment.languages import only_reads
from node.tasks.requester.agent_limits import workspace_caller
from node.tasks.requester.files.choose_files import Draft
from node.tasks.requester.files.extra_files import git_for
from node.tasks.requester.files.whole_folder import FOREIGN
from node.tasks.requester.told_notes import Told
from node.tasks.state.builds import build_of, is_marked, last_writes
from node.tasks.state.clone_tables import get_last_builds, put_last_builds
from node.tasks.state.context import TaskContext
from node.tasks.state.last_builds import CODE_BITS, LastBuilds, WorkTreeState
from node.tasks.state.left_output import folders_of, parents
from node.tasks.state.task import Task
from node.undo.build_output import is_program, is_shared_library

DIFF_BYTES_MAX = 512 << 10
"""Size of git's list of the files in which two commits differ, about 3,000; beyond it, they count as unrelated."""
REFLOG_ENTRIES_MAX = 100
_NAMED_MAX = 3
_HERE = "here"
_NO_CODE = re.compile(r"(^|/)(tests?|spec|__tests__|e2e|docs?)/|(^|/)test_[^/]*$|[-_.](test|spec)\.\w+$|\.(md|rst)$")


def read_last_builds(context: TaskContext, workspace: WorkspaceSpec) -> LastBuilds:
    """Read the record for the runs that use a workspace, on any worker."""
    return LastBuilds.from_json(context.store.database.read(get_last_builds, workspace))


async def with_cutoffs(context: TaskContext, draft: Draft, task: Task, snapshot: Snapshot) -> Task:
    """Record what has happened to the builds at home, and tell a new run which ones its workspace must drop."""
    # With --fresh, a cluster or another person's machine gets a workspace's name too.
    if task.spec.workspace is None or task.spec.agent or task.spec.cluster or not context.is_mine(task.worker):
        return task
    workspace = replace(task.spec.workspace, caller=workspace_caller(context, draft.request.calling_agent))
    record = read_last_builds(context, workspace)
    home = await _read_work_tree(context, draft, snapshot, record)
    serial = record.next_serial(context.now_ms())

    def update(record: LastBuilds) -> LastBuilds:
        record.note_work_tree(home, serial)
        if workspace.is_fresh:
            record.forget_worker(task.worker, serial)
        return record

    def store(connection: Connection) -> LastBuilds:
        # It is read again, since another run may have ended meanwhile.
        record = update(LastBuilds.from_json(get_last_builds(connection, workspace)))
        put_last_builds(connection, workspace, record.to_json())
        return record

    before = record.to_json()
    if update(record).to_json() != before:
        record = await context.store.database.write(store)
    told = replace(workspace, serial=serial, sources=home.sources().to_bytes(16), cutoffs=record.cutoffs(workspace))
    return replace(task, spec=replace(task.spec, workspace=told))


async def _read_work_tree(context: TaskContext, draft: Draft, snapshot: Snapshot, record: LastBuilds) -> WorkTreeState:
    top, head = snapshot.repository.top, snapshot.repository.head or snapshot.commit
    compare = partial(_hash_changes, context, context.folder_of(draft.key) / "sent")

    def list_builds() -> dict[str, int]:
        paths = dict.fromkeys([*record.builds, *_find_builds(top, snapshot.ignored or ())])
        return last_writes(top, list(paths)[:BUILDS_MAX])

    async def read_builds() -> tuple[dict[str, int], str | None]:
        written_ns = await run_sync(list_builds)
        return written_ns, await _read_last_move(git_for(context, snapshot.repository), top) if written_ns else None

    changes, (written_ns, last_move) = await run_both(partial(compare, head, snapshot.commit), read_builds)
    # Hashes are only compared with each other, so the first commit can have any.
    head_sources = record.head_sources
    for change in (await compare(record.head or head, head)).values():
        head_sources ^= change
    modified_ns = await run_sync(_modification_times, top, changes) if changes else {}
    files = [*(draft.whole.files if draft.whole and written_ns else ()), *draft.request.agreed_paths]
    sent = written_ns.keys() & {*files, *folders_of(files)}
    left_out = draft.whole.left_out if draft.whole else {}
    unsent = written_ns.keys() - sent
    native = await run_sync(_find_native, top, unsent, left_out) if unsent else []
    dated = [(modified_ns[path], change) for path, change in changes.items()]
    return WorkTreeState(head, head_sources, dated, last_move, written_ns, sent, native)


def _find_builds(top: Path, ignored: Collection[str]) -> list[str]:
    """List the builds among git's ignored entries, those nearest to the top first. It blocks."""
    paths = {entry.removesuffix("/") for entry in ignored}
    tracked = {"", *folders_of(paths)} - paths
    manifests = (os.path.join(folder, "package.json") for folder in tracked)
    tracked |= {manifest for manifest in manifests if os.path.lexists(top / manifest)}
    for folder in [path for path in paths if os.path.basename(path) == "bin"]:
        with suppress(OSError):
            paths.update(f"{folder}/{name}" for name in os.listdir(top / folder))
    builds = {build_of(path, tracked) for path in paths} - {""}
    return sorted(builds, key=lambda path: (path.count("/"), path))


def _find_native(top: Path, builds: Collection[str], left_out: Mapping[str, str]) -> list[str]:
    """Choose those builds that no answer could send to a worker with another system. It blocks."""
    native = []
    for path in builds:
        place = str(top / path)
        with suppress(OSError):
            is_code = is_shared_library(path) or is_program(place, os.lstat(place).st_mode)
            if is_code or left_out.get(f"{path}/") == FOREIGN or is_marked(place):
                native.append(path)
    return native


async def _hash_changes(context: TaskContext, repository: Path, old: str, new: str) -> dict[str, int]:
    """Return, for each file in which two commits differ, the hash of its old version combined with that of its new."""

    def hashed(*words: str) -> int:
        return int.from_bytes(digest(*map(os.fsencode, words), size=16, key=context.signing_key.seed))

    if old == new:
        return {}
    args = ["diff-tree", "-r", "-z", "--no-renames", old, new]
    try:
        fields = split_paths(await context.isolated_git.run(args, git_dir=repository, stdout_bytes_max=DIFF_BYTES_MAX))
    except MeshError:  # The old commit may be gone, too.
        return {"": hashed(old) ^ hashed(new)}
    changes = {}
    for line, path in zip(fields[::2], fields[1::2], strict=True):
        old_mode, new_mode, old_id, new_id, _ = line.removeprefix(":").split()
        changes[path] = hashed(path, old_mode, old_id) ^ hashed(path, new_mode, new_id)
        if _NO_CODE.search(path):
            changes[path] &= ~CODE_BITS
    return changes


def _modification_times(top: Path, paths: Collection[str]) -> dict[str, int]:
    """Return the time of each file; for a deleted one, that of the nearest folder. It blocks."""
    times_ns = dict.fromkeys(paths, 0)
    for path in paths:
        for place in (path, *parents(path), ""):
            with suppress(OSError):
                times_ns[path] = os.lstat(top / place).st_mtime_ns
                break
    return times_ns


async def _read_last_move(git: Git, top: Path) -> str:
    """Name the newest switch or reset, and the newest stash, which leaves no other trace when it is popped."""

    async def read(*args: str) -> str:
        with suppress(MeshError):  # There is no stash, or no commit.
            return os.fsdecode(await git.run(list(args), cwd=top))
        return ""

    options = (f"-n{REFLOG_ENTRIES_MAX}", "--date=unix", "--no-show-signature", "--format=%H %gd %gs")
    reflog, stash = await run_both(
        partial(read, "log", "-g", *options, "HEAD", "--"), partial(read, "rev-parse", "-q", "--verify", "refs/stash")
    )
    entries = [line.split(" ", 2) for line in reflog.split("\n") if line.count(" ") >= 2]
    for (commit, date, action), (commit_before, _, _) in pairwise(entries):
        # A new branch changes no file.
        if action.startswith("reset:") or (action.startswith("checkout:") and commit != commit_before):
            return f"{commit} {date} {stash.strip()}"
    # A move that has left the window is no news.
    return "" if len(entries) == REFLOG_ENTRIES_MAX else f"none {stash.strip()}"


@dataclass(slots=True)
class MissedBuilds:
    """The builds of which an ended run did not have the last one.

    Attributes:
        older: Those of which it had an older one, with the place of the last.
        lacking: Those that were dropped or are elsewhere, each with that place and the cutoff.
    """

    older: dict[str, str] = field(default_factory=dict)
    lacking: dict[str, tuple[str, int]] = field(default_factory=dict)

    def notes(self, task: Task, worker: str, told: Told) -> Iterator[str]:
        """Name the older builds, and at a command's first failure those that may be its cause."""
        for place, names in _by_place(self.older):
            yield f"older build on {worker}: {names}; your last one is {place}"
        if task.state not in ("failed", "timed_out"):
            return
        due = {}
        for path, (place, cutoff) in self.lacking.items():
            if told.is_new((path, cutoff, task.spec.argv)):
                due[path] = place
        for place, names in _by_place(due):
            if place == _HERE:
                yield f"build dropped on {worker}, since you built, cleaned, switched, stashed or reset here: {names}"
            else:
                yield f"build missing on {worker}: {names}; your last one is {place}"


def _by_place(places: dict[str, str]) -> Iterator[tuple[str, str]]:
    for place in dict.fromkeys(places.values()):
        yield place, first_few([path for path in places if places[path] == place], _NAMED_MAX, escaped_exactly)


def find_missed_builds(context: TaskContext, task: Task) -> MissedBuilds:
    """Compare the builds that an ended run had with the record."""
    missed, workspace, extra = MissedBuilds(), task.spec.workspace, task.spec.extra_files
    if workspace is None or not workspace.serial or task.ignored is None or task.started_ms is None:
        return missed
    serials = {os.fsdecode(build.path): build.serial for build in task.ignored.builds}
    typed = os.fsdecode(b" ".join((task.spec.folder, *task.spec.argv)))
    of_with = set(extra.names).difference(extra.lasting_names) if extra else set()
    for path, build in read_last_builds(context, workspace).builds.items():
        serial = serials.get(path)
        if build.cutoff > workspace.serial or (serial and serial >= build.cutoff):
            continue
        if not of_with.isdisjoint((path, *parents(path), ".")):
            continue
        if only_reads(task.spec) and os.path.basename(path) not in typed:
            continue
        place = _place(context, task, build.worker)
        if serial or (build.worker and build.is_sent):
            missed.older[path] = place
        elif build.worker or serial == 0:
            missed.lacking[path] = place, build.cutoff
    return missed


def _place(context: TaskContext, task: Task, worker: str) -> str:
    if not worker:
        return _HERE
    if worker == task.worker.hex():
        return "in another workspace there, or was set aside"
    member = context.directory.member(NodeId(bytes.fromhex(worker)))
    return f"on {member.label if member else 'a machine that has left'}"
