"""Finds the files that are withheld from an agent's command because the agent is denied access to them."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace

from trio.to_thread import run_sync

from node.base.git.command import GitFailed
from node.base.git.repository import Repository
from node.base.operations.caller import CallingAgent
from node.tasks.requester.files.clone_answer import load_answer
from node.tasks.requester.files.clone_options import usable_paths
from node.tasks.requester.files.denied_paths import Denial, denied_in_request, find_denied
from node.tasks.requester.files.extra_listing import Listing
from node.tasks.requester.files.file_rule import Kind, should_send
from node.tasks.requester.request import RunRequest, Use
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task


async def find_unreadable(
    context: TaskContext, repository: Repository, request: RunRequest, paths: list[str]
) -> dict[str, Denial]:
    """Select the paths that a request's agent may not read, unless the user has overridden that denial."""
    denials = await run_sync(denied_in_request, context, repository, request, paths) if paths else {}
    return _without_overrides(context, repository, denials)


async def find_unreadable_now(
    context: TaskContext, repository: Repository, task: Task, stored: Iterable[str], caller: CallingAgent | None
) -> set[str]:
    """Select the stored and approved files that an agent may not read, before its command is sent again."""
    if not task.agent_depth or task.spec.agent:
        return set()
    folders = {str(repository.top / os.fsdecode(task.spec.folder))}
    if caller is None and task.spec.workspace:
        caller = context.space.sessions.get((task.worker, task.spec.workspace.caller))
    if caller and caller.folder:
        folders.add(caller.folder)
    answer = load_answer(context.store, repository)
    agreed = await list_agreed_files(context, repository, answer.paths) if answer.agents_paths else []
    denials = await run_sync(find_denied, context, repository, folders, [*stored, *agreed])
    return set(_without_overrides(context, repository, denials))


def _without_overrides(context: TaskContext, repository: Repository, denials: dict[str, Denial]) -> dict[str, Denial]:
    agreed = load_answer(context.store, repository).despite_denial
    return {path: denial for path, denial in denials.items() if denial.binds_commands or not agreed.get(path)}


async def list_agreed_files(context: TaskContext, repository: Repository, names: Iterable[str]) -> list[str]:
    """Expand some of the answer's paths into the files that they contain now."""
    listing = Listing(repository.top)
    for name in names:
        if not usable_paths(repository.top, [name])[0]:
            continue
        with suppress(OSError, GitFailed):  # What cannot be listed cannot be sent either.
            await listing.add(context.own_git, name)
    return list(listing.files)


async def with_unreadable(context: TaskContext, repository: Repository, request: RunRequest) -> RunRequest:
    """Mark the approved files that an agent may not read, so that their copies are withheld too."""
    if request.use is not Use.AGENTS_COMMAND:
        return request
    answer, member = load_answer(context.store, repository), context.directory.member(request.node)
    names = [path for path in answer.paths if should_send(answer, path, Kind.PRIVATE, request.use, member) is not False]
    files = await list_agreed_files(context, repository, names)
    return replace(request, unreadable=tuple(await find_unreadable(context, repository, request, files)))
