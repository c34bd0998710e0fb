"""Completes a task's checkout with the files that are in no commit, and has git ignore them."""

from __future__ import annotations

import os
from collections.abc import Collection
from pathlib import Path

import trio

from node.base.messages.tasks import has_setup
from node.base.projects.of_task import identity_of_task
from node.base.system.files import inner_place
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.worker.carry import carry_files
from node.tasks.worker.extra_files import ignore_pattern, place_extra_files
from node.tasks.worker.project_environment import (
    ProjectEnvironment,
    prepare_environment,
    project_folder,
    store_environment,
)
from node.tasks.worker.tree_folders import make_empty_folders, make_private


async def prepare_tree(context: TaskContext, task: Task, after_ns: int = 0) -> ProjectEnvironment:
    """Put the files of ``--with`` and ``tasks.carry`` into a task's tree, and work out its environment."""
    extra_patterns = await place_extra_files(context, task, after_ns)
    if task.spec.empty_folders:
        # Only now, since a folder of ``--with`` is ignored as a whole only if the tree lacks it.
        await trio.to_thread.run_sync(make_empty_folders, context.folder_of(task.key) / "tree", task.spec)
    if task.spec.private_paths:
        await trio.to_thread.run_sync(make_private, context.folder_of(task.key) / "tree", task.spec)
    carried: list[str] = []
    withheld = ""
    if context.gets_carried_files(task):
        with context.opened(task) as at, inner_place(at, b"tree/any") as (tree, _):
            carried, withheld = await trio.to_thread.run_sync(
                carry_files, context.settings, project_folder(task), identity_of_task(task.spec), tree
            )
    project = await prepare_environment(context, task)
    if withheld:
        project.skipped.insert(0, f"{withheld} (on {context.directory.me.name}). ")
        await trio.to_thread.run_sync(store_environment, context.folder_of(task.key), project)
    made = [*project.keep, *["*.egg-info"] * bool(project.installs)] if has_setup(task.spec) else []
    _write_git_excludes(
        context.folder_of(task.key),
        [
            *(f"/{name}" if "/" in name else name for name in made if not name.startswith("~/")),
            *(f"/{name}" for name in carried),
            *extra_patterns,
            *(ignore_pattern(os.fsdecode(path)) for path in task.spec.place.environments),
        ],
    )
    return project


def _write_git_excludes(folder: Path, patterns: Collection[str]) -> None:
    """Have git ignore some files of a task's tree, so that they are no part of its result."""
    if patterns:
        (folder / "repo" / "info").mkdir(exist_ok=True)
        (folder / "repo" / "info" / "exclude").write_bytes(os.fsencode("".join(f"{line}\n" for line in patterns)))
