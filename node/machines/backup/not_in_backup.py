"""Data that a backup refers to but does not hold: the work of jobs, the results of tasks, and the indexes of grants."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec
import trio

from mesh.base.db import Connection
from mesh.base.errors import MeshError
from mesh.base.printable import first_few
from mesh.base.readonly_db import read_once
from node.base.git.command import Git
from node.base.home.paths import Home
from node.base.projects.work_tree import WorkTree
from node.machines.backup.copies import opened
from node.tasks.state import store as task_store
from node.tasks.state.ref_store import STORES, read_refs, store_of
from node.tasks.state.result import REFS
from node.tasks.state.task import REQUESTED, folder_name
from query.access import tables as grant_tables

NAMED_MAX = 5
"""Jobs or tasks that one line names; further ones are counted."""
GIT_S = 10.0
"""Longest wait for one repository; then the work of its job counts as missing."""


@dataclass(frozen=True, slots=True)
class _Job:
    id: str
    top: str


def _jobs_with_work(connection: Connection) -> list[_Job]:
    """List the jobs that have merged work which is neither accepted nor discarded."""
    found = []
    for id_, origin, summary in connection.execute("SELECT id, origin, summary FROM job ORDER BY created_ms DESC"):
        with suppress(ValueError, LookupError, TypeError):  # The node says that this job is damaged.
            base, row = msgspec.json.decode(origin)["base"], msgspec.json.decode(summary)
            if row["state"] not in ("accepted", "discarded") and row["line"] != base["commit"]:
                found.append(_Job(id_, base["top"]))
    return found


def _some(ids: Sequence[str]) -> str:
    return first_few([id_[:12] for id_ in ids], NAMED_MAX)


def _by_repository(jobs: Sequence[_Job]) -> Iterator[tuple[str, str]]:
    for top in dict.fromkeys(job.top for job in jobs):
        ids = [job.id for job in jobs if job.top == top]
        yield top, f"job{'s' * (len(ids) > 1)} {_some(ids)}"


def only_in_repositories(home: Home) -> list[str]:
    """Warn of the work of jobs that a backup of this home cannot bring back."""
    try:
        jobs = read_once(home.tasks_db, _jobs_with_work)
    except MeshError:  # The home is of a version without jobs.
        return []
    advice = "is not in the backup. Accept it and push, or back up that folder too"
    return [
        f"the work of {named} is only in {_places(home, top)[0]}; it {advice}" for top, named in _by_repository(jobs)
    ]


def _places(home: Home, top: str) -> list[Path]:
    """List the git folders that may have the refs of a work tree's jobs, the likelier first."""
    clone = Path(WorkTree(top).common_dir or top)
    store = store_of(clone, Path(home.data_dir))
    return [store, clone] if store.exists() else [clone]


async def _without_work(home: Home, jobs: Sequence[_Job]) -> list[_Job]:
    git, missing = Git(os.environ, time_limit_s=GIT_S, trusted_home=True), []
    for job in jobs:
        is_there = False
        for git_dir in _places(home, job.top):
            with suppress(MeshError):
                is_there |= bool(await read_refs(git, git_dir, f"{REFS}job/{job.id}/line"))
        missing += [job] * (not is_there)
    return missing


def not_restored(home: Home, new: Path, now_ms: int) -> list[str]:
    """Name what the databases in the folder ``new`` point to, and this machine does not have."""
    with opened(new, "tasks.db") as database, opened(new, "grants.db") as grants:
        jobs = trio.run(_without_work, home, database.read(_jobs_with_work))
        tasks = [task for task in database.read(task_store.recent_tasks, since_ms=0) if task.key.side == REQUESTED]
        projects = {row.project for row in grants.read(grant_tables.all_grants) if row.state(now_ms) == "active"}
    found = [
        f"the work of {named}: it was in {Path(home.data_dir, STORES)} and {top}; bring back both, or run it again"
        for top, named in _by_repository(jobs)
    ]
    gone = [task for task in tasks if not (home.tasks_dir / folder_name(task.key)).exists()]
    if results := [task.text_id for task in gone if task.result and (task.result.tip or task.result.artifacts)]:
        found.append(
            f"the result of task{'s' * (len(results) > 1)} {_some(results)}, unless it was applied or is still stored"
        )
    if gone:
        found.append(f"the output of {len(gone)} task{'s' * (len(gone) > 1)}")
    for project in sorted(project for project in projects if not (home.index_dir / f"{project}.db").exists()):
        found.append(
            f"the index of {project}, which has active grants: hivemesh share index build PATH --project {project}"
        )
    return found
