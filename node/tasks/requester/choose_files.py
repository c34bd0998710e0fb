"""Chooses the files that a task gets beside its tree, and lists the ignored ones that it does not get."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Mapping
from pathlib import Path

import trio

from mesh.base.errors import Refused, Usage
from node.base.git.repository import Repository
from node.base.git.snapshot import Snapshot
from node.base.messages.agent_config import ConfigFile
from node.base.messages.extra_files import EXTRA_PATHS_MAX, ExtraFiles
from node.base.messages.tasks import is_from_plain_folder
from node.tasks.requester.agent_builds import choose_builds
from node.tasks.requester.clone_answer import awaits_failure, folder_answer
from node.tasks.requester.clone_options import is_at_home, would_send_offers
from node.tasks.requester.clone_question import folder_for, new_offers, search_folder
from node.tasks.requester.extra_files import beyond_tree, checked_names, git_for, prepare_extra_files, split_attached
from node.tasks.requester.ignored_here import find_unsent, list_ignored
from node.tasks.requester.request import Draft, RunRequest, folder_in
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task


async def take_attached(
    context: TaskContext, request: RunRequest, repository: Repository | None
) -> tuple[RunRequest, list[ConfigFile]]:
    """Take the files that an agent gets as attachments out of a request's paths, and read them."""
    if request.agent is None or request.cwd is None or not request.with_paths:
        return request, []
    top = repository.top if repository else None
    paths, files = await trio.to_thread.run_sync(split_attached, context, top, request.cwd, request.with_paths)
    return dataclasses.replace(request, with_paths=paths), files


async def choose_folder(context: TaskContext, draft: Draft, snapshot: Snapshot) -> None:
    """Add the ignored files to a draft whose clone sends its folder as it is; to another one, its builds."""
    request, repository = draft.request, snapshot.repository
    if not (request.cwd and is_at_home(context, request) and folder_answer(context.store, repository, request.node)):
        if request.agent is not None or request.compares:
            draft.builds = await choose_builds(context, request, snapshot)
        return
    names = checked_names(context, repository.top, request.cwd, (*request.with_paths, *request.agreed_paths))
    if "." not in names and len(names) < EXTRA_PATHS_MAX:
        draft.parts = await search_folder(context, repository, snapshot.ignored or (), names)
        start = folder_in(repository.top, request.cwd)
        draft.whole = await folder_for(context, request.node, draft.parts, request.artifacts, start)


async def extra_files_for(
    context: TaskContext,
    request: RunRequest,
    snapshot: Snapshot | None,
    folder: Path,
    of_folder: Mapping[str, os.stat_result],
) -> tuple[ExtraFiles | None, dict[str, os.stat_result], list[str]]:
    """Store the files that go beside the tree; returns their part of the offer, their states, and notes."""
    if not (request.with_paths or request.agreed_paths or of_folder):
        return None, {}, []
    if snapshot is None or request.cwd is None:
        raise Usage("--with sends files, and --no-tree sends none", hint="leave out one of them")
    if request.cluster:
        raise Usage("--with does not work on a cluster", hint="copy the files to the cluster's file system")
    repository = snapshot.repository
    names = checked_names(context, repository.top, request.cwd, (*request.with_paths, *request.agreed_paths))
    agreed = set(names).difference(checked_names(context, repository.top, request.cwd, request.with_paths))
    return await prepare_extra_files(
        context,
        snapshot,
        names,
        folder,
        yes=request.yes,
        worker=request.node,
        agreed=agreed,
        of_folder=of_folder or None,
    )


async def list_unsent(
    context: TaskContext, draft: Draft, task: Task, repository: Repository, ignored: list[str] | None
) -> None:
    """Add to a draft the ignored files that its task does not get; raises Refused if a person is to be asked."""
    extra = task.spec.extra_files
    if ignored is None:
        ignored = await list_ignored(git_for(context, repository), context.own_git, repository.top)
    sent = beyond_tree(context, repository, extra.names) if extra else []
    if extra and extra.is_whole:
        sent.remove(".")
    listed = list(draft.whole.left_out) if draft.whole else ignored
    draft.unsent = await find_unsent(repository.top, listed, context.ignored_hashes, sent)
    request = draft.request
    if (
        not (request.may_offer and would_send_offers(context, request))
        or "." in sent
        or is_from_plain_folder(task.spec)
    ):
        return
    parts = await search_folder(context, repository, ignored, sent) if draft.parts is None else draft.parts
    is_open = is_at_home(context, request) and folder_answer(context.store, repository, request.node) is None
    is_open = is_open and not awaits_failure(context.store, repository)
    if await new_offers(context, repository, parts) or (
        is_open and (await folder_for(context, request.node, parts)).parts
    ):
        raise Refused("git ignores files that the command may need", reason="ignored", hint="add --with PATH")
