"""Lists what HiveMesh has on this machine, and which of it exists nowhere else. A damaged database is skipped."""

from __future__ import annotations

import json
import os
import re
import shlex
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import MeshError
from mesh.base.names import base32
from mesh.base.printable import one_line
from mesh.base.readonly_db import read_once
from node.base.home.paths import Home
from node.base.journal.store import read_latest
from node.base.projects.work_tree import TreeFinder, resolved
from node.base.storage.checksummed import digest
from node.base.system.files import read_plain
from node.jobs.service.store import given_jobs, job_origins
from node.machines.offline_root import open_replica
from node.machines.uninstall.repositories import Traces, find_traces, search_repositories, unmerged_refs, write_bundle
from node.machines.uninstall.save import PREFIX, Work, write_root_key, write_uncommitted
from node.machines.upkeep.purge import only_copies, own_paths
from node.machines.upkeep.rescue import OnlyCopy, link_tree, rescue_one
from node.tasks.apply.apply import NOTE, NOTE_BYTES_MAX
from node.tasks.state.ref_store import clone_of, list_stores
from node.tasks.state.result import REFS, ref_of
from node.tasks.state.set_aside import has_only_copies
from node.tasks.state.store import find_tasks, recent_tasks, task_origins
from node.tasks.state.task import FOLDER_CHARS, REQUESTED, Task
from node.tasks.worker.workspace.stable_folder import own_name
from node.terminals.move.records import Record, Records
from node.undo.loss import Loss

_KINDS = {"job": "job", "moved": "moved session", "kept": "work tree", "handoff": "hand-over", "step": "step"}
_MOVED = "????????-??????"
_ABOUT_CHARS = 160


@dataclass(frozen=True, slots=True)
class Inventory:
    """All of HiveMesh on this machine but its plugins, service and processes.

    Attributes:
        work: What is saved.
        folders: Folders that are deleted besides the home's own files.
        parents: Folders that are deleted if that leaves them empty, the inner ones first.
        kept: Work trees and refs that cannot be removed safely.
        fleet: Names of the other machines.
        elsewhere: Describes the work that stays on them, and is not saved.
        is_in_backup: Another computer may have this machine's key, from a backup.
    """

    work: list[Work]
    repositories: list[Traces]
    folders: list[Path]
    parents: list[Path]
    kept: list[Path]
    fleet: list[str]
    elsewhere: list[str]
    is_in_backup: bool


def take_inventory(home: Home, user: Path, cwd: str | None) -> Inventory:
    """List everything, without changing anything.

    Args:
        home: The node's folders.
        user: The user's home folder.
        cwd: The current folder.

    Raises:
        Refused, OurFault: A work tree or repository with HiveMesh's work cannot be read.
    """
    root = Path(f"{home.data_dir}-worktrees").resolve()
    trees = sorted(link.readlink() for link in Path(home.data_dir, "checkouts").glob("tree-*") if link.is_symlink())
    moves = Records(home.gate_dir, str).all()
    places = {Path(os.fsdecode(one.top)).parent for one in moves if one.made} | set(root.glob(f"moved/{_MOVED}"))
    moved = sorted(path for path in places if path.match(f"moved/{_MOVED}") and path.is_dir())
    carry = [path for path in [Path(home.config_dir, "carry")] if path.is_dir() and not home.one_folder]
    origins = _origins(home, moves)
    folders: list[str | Path] = [*origins.values(), *trees]
    if not home.one_folder:  # The ref of a task outlasts its record.
        folders += [*search_repositories(user, PREFIX), *filter(None, [cwd])]
    repositories, unreadable = _repositories(home, folders, trees, origins, [*own_paths(home), *moved])
    removed = [path for traces in repositories for path in traces.work_trees]
    stores = list_stores(Path(home.data_dir))
    work = [
        *(one for traces in repositories for one in _work_in(home, traces, traces.top)),
        *_work_in_stores(home, stores),
        *(_work_of(home, one) for one in only_copies(home) if one.path / ".git" not in stores),
        *(Work(f"moved-{path.name}", path, "a session that moved here", partial(link_tree, path)) for path in moved),
        *(Work("carry", path, "your private files for tasks", partial(link_tree, path)) for path in carry),
    ]
    fleet, key = _fleet(home), home.identity_dir / "root.key"
    if fleet != {} and key.exists():
        about = "the fleet's root key, which makes another machine an admin"
        work.append(Work("root-key.txt", key, about, partial(write_root_key, key)))
    parents = [*(path.parent for path in (*removed, *moved)), *root.glob("*"), root]
    kept = [path for path in trees if path not in removed and path.exists()]
    names = fleet or {}
    elsewhere = list(_work_elsewhere(home, moves, names))
    kept += unreadable
    return Inventory(
        work, repositories, [*moved, *carry], parents, kept, sorted(names.values()), elsewhere, _is_in_backup(home)
    )


def _work_elsewhere(home: Home, moves: list[Record], names: dict[str, str]) -> Iterator[str]:
    """Describe the jobs, moved sessions and files of ended tasks that are on the machines with some ``names``."""
    for move in moves:
        if not (move.custody.writes or move.made) and (name := names.get(base32(move.custody.peer))):
            yield f"session {move.session[:8]}, which moved to {name}"
    with suppress(MeshError):
        for id_, origin in read_once(home.tasks_db, given_jobs).items():
            if name := names.get(origin.given_to):
                yield f"job {id_[:12]} on {name}, unless you have accepted it: hivemesh job accept {id_[:12]}"
        newest: dict[tuple[str, str], Task] = {}
        for task in read_once(home.tasks_db, partial(recent_tasks, since_ms=0)):
            if task.key.side != REQUESTED or not (name := names.get(base32(task.worker))):
                continue
            has_run = task.final and task.started_ms and task.spec.tree and not (task.spec.terminal or task.spec.step)
            if has_run and task.result is None:
                yield f"any changes of {task_title(task)} on {name}: hivemesh task show {task.text_id[:12]}"
            elif task.left and (task.left.tree.largest or task.left.set_aside):
                newest.setdefault((name, task.spec.project), task)
        for (name, project), task in newest.items():
            yield f"output that tasks of {project} left on {name}: hivemesh task show {task.text_id[:12]}"


def _fleet(home: Home) -> dict[str, str] | None:
    """Return the names of the other machines by their ids; None if that cannot be read."""
    try:
        with open_replica(home) as (_, _, replica):
            return {base32(member.node): member.name for member in replica.members() if member.is_in}
    except MeshError:
        return None


def _is_in_backup(home: Home) -> bool:
    """Tell whether the history has a backup or a restore."""
    with suppress(MeshError):
        for event in ("backup.made", "backup.restored"):
            if read_once(home.journal_db, partial(read_latest, event=event, since_ms=0, equal={}, limit=1)):
                return True
    return False


def _origins(home: Home, moves: list[Record]) -> dict[str, str]:
    """Return the work tree of each recorded task, job and moved session, by its id."""
    found = {one.session: os.fsdecode(one.top) for one in moves if one.top}
    for read in (task_origins, job_origins):
        with suppress(MeshError):
            found |= read_once(home.tasks_db, read)
    return found


def _repositories(
    home: Home, folders: list[str | Path], trees: list[Path], ids: Collection[str], deleted: list[Path]
) -> tuple[list[Traces], list[Path]]:
    """Return HiveMesh's part of the repositories around some folders, and the refs that git cannot read."""

    def is_own(ref: str) -> bool:
        # A folder of --home may be one of several homes that use a repository.
        return not home.one_folder or _subject(ref)[1] in ids

    found, unreadable, finder = [], [], TreeFinder()
    around = (finder.nearest(resolved(str(folder))) for folder in set(folders))
    for git_dir in sorted({Path(tree.common_dir) for tree in around if tree.git_dir}):
        if any(git_dir.is_relative_to(path.parent.resolve() / path.name) for path in deleted):
            continue
        try:
            found.append(find_traces(git_dir, trees, is_own, with_settings=not home.one_folder))
        except MeshError:
            unreadable += [git_dir / REFS] if os.path.isdir(git_dir / REFS) else []
    return list(filter(None, found)), unreadable


def select_own_refs(home: Home, refs: dict[str, str]) -> dict[str, str]:
    """Pick the refs of a home's recorded tasks, jobs and moves, and those of hand-overs, which are only copies."""
    ids = _origins(home, Records(home.gate_dir, str).all())
    subjects = {ref: _subject(ref) for ref in refs}
    return {ref: refs[ref] for ref, (kind, id_) in subjects.items() if id_ in ids or kind in ("hand-over", "step")}


def _subject(ref: str) -> tuple[str, str]:
    """Return the kind and the id of the thing that a ref belongs to."""
    first, *rest = ref.removeprefix(REFS).split("/")
    return (_KINDS.get(first, first), rest[0]) if rest else ("task", first.partition("-")[0])


def _work_in_stores(home: Home, stores: list[Path]) -> Iterator[Work]:
    for git_dir in stores:
        if traces := find_traces(git_dir, (), lambda _: True, with_settings=False):
            yield from _work_in(home, traces, clone_of(git_dir))


def _work_in(home: Home, traces: Traces, top: Path) -> Iterator[Work]:
    if refs := [ref for ref in unmerged_refs(traces) if not _is_applied(home, ref)]:
        about = ", ".join(sorted({_title(traces, ref) for ref in refs}))
        write = partial(write_bundle, traces.git_dir, refs)
        results = tuple(filter(None, (_result(home, traces, ref) for ref in refs)))
        yield Work(
            f"{top.name[:50]}-{digest(bytes(traces.top))[:6]}.bundle", top, f"not applied: {about}", write, results
        )
    for path in traces.work_trees:
        if trio.run(has_only_copies, Loss(paths=[str(path)])):
            about = "uncommitted work in a terminal's work tree"
            yield Work(f"work-tree-{_name(path)}", path, about, partial(write_uncommitted, path))


def _title(traces: Traces, ref: str) -> str:
    kind, id_ = _subject(ref)
    commits = {commit for name, commit in traces.refs.items() if name.startswith(f"{REFS}job/{id_}/")}
    return f"only the start of job {id_[:12]}" if len(commits) == 1 else f"{kind} {id_[:12]}"


def _result(home: Home, traces: Traces, ref: str) -> tuple[str, str] | None:
    """Describe the result of a task or job, with the command that applies it; None for other refs."""
    id_ = _subject(ref)[1]
    if ref == f"{REFS}job/{id_}/line":
        about, base = f"job {id_[:12]}", traces.refs.get(f"{REFS}job/{id_}/base")
    elif tasks := [one for one in _recorded(home, id_) if ref == ref_of(one.text_id, one.key.attempt)]:
        # The job's own result has the changes of its merged steps.
        about, base = _about(tasks[0]), None if tasks[0].spec.step else tasks[0].spec.tree
    else:
        return None
    # Unlike cherry-pick, this works for merges, and on top of the uncommitted changes that were sent.
    words = ["git", "diff-tree", "--binary", str(base)[:12], ref.replace("refs/", "refs/rescued/", 1)]
    return (about, f"{shlex.join(words)} | git apply") if base and base != traces.refs[ref] else None


def _work_of(home: Home, copy: OnlyCopy) -> Work:
    tasks = _recorded(home, own_name(copy.path)[:FOLDER_CHARS]) if copy.name.startswith("task-") else []
    about = _about(tasks[0]) if tasks else copy.about
    copy = replace(copy, base=tasks[0].spec.tree if tasks else None)
    return Work(copy.name, copy.path, about, partial(rescue_one, home, copy))


def _recorded(home: Home, prefix: str) -> list[Task]:
    try:
        return read_once(home.tasks_db, partial(find_tasks, prefix=prefix))
    except MeshError:
        return []


def task_title(task: Task) -> str:
    """Name a task or terminal for a person."""
    terminal = task.terminal or task.spec.terminal
    return f"terminal {terminal.name or task.text_id[:12]}" if terminal else f"task {task.text_id[:12]}"


def _about(task: Task) -> str:
    spec, title = task.spec, task_title(task)
    title += f" in {spec.project}" if spec.project else ""
    what = asked.prompt if (asked := spec.agent or spec.terminal) else shlex.join(map(os.fsdecode, spec.argv))
    return one_line(f"{title}: {what}" if what else title, _ABOUT_CHARS)


def _name(path: Path) -> str:
    return f"{path.name[:50]}-{digest(os.fsencode(path))[:6]}"


def _is_applied(home: Home, ref: str) -> bool:
    if not (named := re.fullmatch(rf"{REFS}([a-z2-7]+)(-\d+|-applied|)", ref)):
        return False
    note = read_plain(home.tasks_dir / f"{named[1][:FOLDER_CHARS]}{named[2]}" / NOTE, NOTE_BYTES_MAX)
    try:
        return named[2] == "-applied" or json.loads(note or b"")["state"] == "applied"
    except (ValueError, LookupError, TypeError):
        return False
