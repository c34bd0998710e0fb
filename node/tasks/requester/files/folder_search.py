"""Searches the ignored files of a work tree, and chooses those that suit a machine."""

from __future__ import annotations

import os
import sys
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path

import trio
from trio.to_thread import run_sync

from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from node.base.git.repository import Repository
from node.base.messages.tasks import ONLY_LOOK
from node.tasks.requester.capacity import answer_s, request_capacity
from node.tasks.requester.files.agent_files import find_unreadable
from node.tasks.requester.files.clone_answer import load_answer
from node.tasks.requester.files.clone_options import usable_paths
from node.tasks.requester.files.extra_files import checked_names
from node.tasks.requester.files.ignored_here import artifact_test
from node.tasks.requester.files.tracked_files import tracked_lister
from node.tasks.requester.files.whole_folder import Part, WholeFolder, choose_parts, find_clashing, find_parts
from node.tasks.requester.request import RunRequest
from node.tasks.state.context import TaskContext


async def search_folder(
    context: TaskContext,
    repository: Repository,
    ignored: Sequence[str],
    sent: Collection[str],
    *,
    is_for_command: bool = False,
    denied: Collection[str] = (),
) -> list[Part]:
    """Search the ignored files of a work tree, but for those that are sent by their names or were declined."""
    if not ignored or not can_be_sent(context, repository.top, "."):
        return []
    answer, tracked = load_answer(context.store, repository), tracked_lister(context, repository)
    allowed = answer.allowed_marks if is_for_command else ()
    key = context.signing_key.seed
    return await run_sync(find_parts, repository.top, ignored, sent, [*answer.withheld, *denied], tracked, allowed, key)


async def search_readable(
    context: TaskContext, repository: Repository, request: RunRequest, ignored: Sequence[str], sent: Collection[str]
) -> list[Part]:
    """Search the ignored files for an agent, and withhold those that it may not read."""
    parts = await search_folder(context, repository, ignored, sent, denied=request.unreadable)
    paths = [path for part in parts for path in part.files]
    if denied := await find_unreadable(context, repository, request, paths):
        return await search_folder(context, repository, ignored, sent, denied=[*request.unreadable, *denied])
    return parts


async def folder_for(
    context: TaskContext, worker: NodeId, parts: list[Part], artifacts: Sequence[str] = (), start: bytes = b""
) -> WholeFolder:
    """Choose what one machine gets of some parts, for a command that starts in a folder and returns some files."""
    is_same = not any(part.native for part in parts) or await _has_this_system(context, worker)
    if clashing := find_clashing(parts):
        await _has_this_system(context, worker)
    if context.platforms.get(worker, "").startswith("linux"):
        clashing = set()
    return choose_parts(
        parts, is_same_system=is_same, is_rebuilt=artifact_test({}, artifacts, start), clashing=clashing
    )


async def _has_this_system(context: TaskContext, worker: NodeId) -> bool:
    """Ask a machine once for its system and processor. One that does not answer may have others."""
    member = context.directory.member(worker)
    if member is not None and worker not in context.platforms:
        with trio.move_on_after(answer_s(member)), suppress(MeshError):
            if platform := (await request_capacity(context, worker, ONLY_LOOK)).platform:
                context.platforms[worker] = platform
    system = "macos" if sys.platform == "darwin" else sys.platform
    return context.platforms.get(worker) == f"{system}-{os.uname().machine}"


def can_be_sent(context: TaskContext, top: Path, path: str) -> bool:
    """Check that approving a path would neither send a link's target nor make every later task fail."""
    try:
        return bool(checked_names(context, top, top, usable_paths(top, [path])[0]))
    except MeshError:
        return False
