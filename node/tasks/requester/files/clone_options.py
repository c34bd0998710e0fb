"""Adds the options that are stored for a clone to a request, as far as they apply to it."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from node.base.git.base_branches import BaseScope
from node.base.messages.extra_files import some_paths
from node.base.messages.terminals import SHELL
from node.tasks.requester.files.clone_answer import CloneAnswer
from node.tasks.requester.files.file_rule import Kind, may_receive_ignored, should_send
from node.tasks.requester.request import RunRequest
from node.tasks.state.context import TaskContext


def with_answer(context: TaskContext, request: RunRequest, answer: CloneAnswer) -> tuple[RunRequest, tuple[str, ...]]:
    """Return a request with the stored options, and a note about those that it does not get."""
    access, terminal = request.access, request.terminal
    has_agent = request.agent is not None or (terminal is not None and terminal.agent != SHELL)
    auto = bool(answer.auto) and has_agent and not access.auto
    as_me = bool(answer.as_me) and not (has_agent or terminal or access.as_me or access.isolated)
    ports = () if terminal or as_me or access.as_me else tuple(answer.ports or ())
    notes: tuple[str, ...] = ()
    if why := options_skip_reason(context, request):
        wanted = {"--as-me": as_me, "--reach": ports, "--auto": auto}
        if left_out := [flag for flag, value in wanted.items() if value]:
            notes = (f"the task runs without this clone's usual {', '.join(left_out)}, because {why}",)
        auto, as_me, ports = False, False, ()
    access = replace(access, as_me=access.as_me or as_me, optional_ports=ports, optional_auto=auto)
    is_dirty = access.as_me or _is_own_run(context, request) or (answer.keep_dirty and not terminal)
    return replace(request, access=access, keep_dirty=request.keep_dirty or (is_dirty and not request.ref)), notes


def _is_own_run(context: TaskContext, request: RunRequest) -> bool:
    """Check for a command on a machine of the owner, where git shows what it shows here, whatever was answered."""
    worker = context.directory.member(request.node)
    return worker is not None and worker.mine and not (request.agent or request.terminal or request.cluster)


def base_scope(context: TaskContext, requests: Sequence[RunRequest]) -> BaseScope:
    """Return the base branches that some requests get; a worker-only machine gets just the history of HEAD."""
    if not all(_is_own_run(context, request) for request in requests):
        return "none"
    members = (context.directory.member(request.node) for request in requests)
    return "all" if all(map(may_receive_ignored, members)) else "merged"


def options_skip_reason(context: TaskContext, request: RunRequest) -> str:
    """Return why a task does not get the stored options that give it more rights; empty if it does."""
    worker = context.directory.member(request.node) or context.directory.me
    if request.calling_agent:
        return "an agent started it"
    if request.answers.is_limited:
        return "a token without the scope terminal started it"
    if not worker.mine:
        return f"{worker.label} is another person's"
    if request.cluster:
        return f"{request.cluster} is a cluster"
    if request.ref:
        return "it gets a commit and not the work tree"
    return "--isolated is given" if request.access.isolated else ""


def agreed_paths(
    context: TaskContext, request: RunRequest, answer: CloneAnswer, top: Path
) -> tuple[list[str], tuple[str, ...]]:
    """List the secrets and local packages that a task gets by the answer; see :func:`usable_paths`."""
    member = context.directory.member(request.node)
    readable = [path for path in answer.paths if path not in request.unreadable]
    approved = [path for path in readable if should_send(answer, path, Kind.PRIVATE, request.use, member)]
    return usable_paths(top, approved)


def usable_paths(top: Path, names: Iterable[str]) -> tuple[list[str], tuple[str, ...]]:
    """List the agreed paths that a work tree has now, as absolute ones, with a note about those that became links.

    An agent or a branch can put a link to any file in the place of one that the person agreed to.
    """
    usable, linked = [], []
    for name in names:
        if not os.path.exists(path := os.path.normpath(top / name)):
            continue
        real = Path(os.path.realpath(path))
        if real == Path(path) or (real.is_relative_to(top) and real.name.startswith(".env")):
            usable.append(path)
        else:
            linked.append(name)
    return usable, (f"links are sent only if --with names them: {some_paths(linked)}",) if linked else ()
