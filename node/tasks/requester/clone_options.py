"""Adds the answers that are stored for a clone to a request, as far as they apply to it."""

from __future__ import annotations

import dataclasses
import os

from node.base.git.repository import Repository
from node.base.messages.terminals import SHELL
from node.tasks.requester.clone_answer import (
    CloneOptions,
    agreed_paths,
    applicable_options,
    forget_file_answers,
    is_unanswered,
    store_answer,
    store_later_answer,
    stored_answer,
    stored_options,
    usable_paths,
)
from node.tasks.requester.clone_question import takes_folder
from node.tasks.requester.request import RunRequest
from node.tasks.state.context import TaskContext


async def with_answer(
    context: TaskContext, request: RunRequest, repository: Repository | None
) -> tuple[RunRequest, tuple[str, ...]]:
    """Store a new answer for the clone, and add the stored options to a request; also returns notes."""
    choice = request.auto_setup
    if repository is None:
        return request, ()
    if choice.asks_again:
        await forget_file_answers(context.store, repository)
    if choice.asks_again or choice.answer is not None:
        await store_answer(context.store, repository, choice.answer, choice.options)
    for option, yes in choice.later.items():
        await store_later_answer(context.store, repository, option, yes=yes)
    stored, terminal = stored_options(context.store, repository), request.terminal
    has_agent = request.agent is not None or (terminal is not None and terminal.agent != SHELL)
    auto = stored.auto and has_agent and not request.access.auto
    agreed = tuple(map(os.fsencode, agreed_paths(context.store, repository)))
    options, notes = _applicable(
        context, request, CloneOptions(auto=auto) if terminal else dataclasses.replace(stored, auto=auto, paths=agreed)
    )
    as_me = request.access.as_me or options.as_me
    paths, link_notes = usable_paths(repository.top, map(os.fsdecode, options.paths))
    request = dataclasses.replace(
        request,
        access=dataclasses.replace(
            request.access, as_me=as_me, optional_ports=() if as_me else options.ports, optional_auto=options.auto
        ),
        agreed_paths=tuple(paths),
        keep_dirty=request.keep_dirty or options.keep_dirty or (as_me and not request.ref),
    )
    return request, (*notes, *link_notes)


def _applicable(
    context: TaskContext, request: RunRequest, stored: CloneOptions
) -> tuple[CloneOptions, tuple[str, ...]]:
    return applicable_options(
        stored,
        context.directory.member(request.node) or context.directory.me,
        by_agent=request.calling_agent is not None,
        is_command=request.agent is None and not request.access.as_me,
        ref=request.ref,
        cluster=request.cluster,
        isolated=request.access.isolated,
    )


def would_send_offers(context: TaskContext, request: RunRequest) -> bool:
    """Check whether a task would get the files that a person agrees to for the clone."""
    return request.terminal is None and bool(_applicable(context, request, CloneOptions(paths=(b"any",)))[0].paths)


def would_offer_auto(context: TaskContext, request: RunRequest, repository: Repository) -> bool:
    """Check whether the person is to be asked about ``--auto`` before this task."""
    if not request.may_offer_auto or request.access.wants_auto:
        return False
    would_apply = _applicable(context, request, CloneOptions(auto=True))[0].auto
    return would_apply and is_unanswered(context.store, repository, "auto")


def lacks_stored_access(context: TaskContext, request: RunRequest, repository: Repository | None) -> bool:
    """Check for a run of another commit, which must leave no code for the runs that get files and ports."""
    if not request.ref or repository is None:
        return False
    store = context.store
    return bool(agreed_paths(store, repository) or stored_options(store, repository).ports)


def is_at_home(context: TaskContext, request: RunRequest) -> bool:
    """Check for a typed run of the work tree on one of the person's own lasting machines."""
    is_plain = not (request.cluster or request.ref or request.access.isolated or request.terminal)
    return request.is_typed and is_plain and takes_folder(context.directory.member(request.node))


def may_install(context: TaskContext, request: RunRequest, repository: Repository) -> bool:
    """Check whether a task gets automatic setup, or is refused until a person has decided on that."""
    stored = stored_answer(context.store, repository)
    is_agreed = request.auto_setup.may_ask if stored is None else stored
    return request.setup and (request.auto_setup.is_forced or is_agreed)
