"""Chooses the files that a task gets beside its tree, and lists the ignored ones that it does not get."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import trio

from mesh.base.errors import Usage
from node.base.config.sandbox_paths import is_below
from node.base.git.repository import Repository
from node.base.git.snapshot import Snapshot
from node.base.git.untracked import Choice
from node.base.messages.agent_config import ConfigFile
from node.base.messages.extra_files import EXTRA_PATHS_MAX, ExtraFiles
from node.tasks.requester.files.agent_builds import Builds, choose_builds
from node.tasks.requester.files.agent_files import find_unreadable
from node.tasks.requester.files.clone_answer import CloneAnswer, load_answer
from node.tasks.requester.files.clone_options import agreed_paths
from node.tasks.requester.files.clone_question import CloneQuestions
from node.tasks.requester.files.extra_files import (
    beyond_tree,
    checked_names,
    git_for,
    is_plain_folder,
    prepare_extra_files,
    split_attached,
)
from node.tasks.requester.files.file_consent import DENIED, consent_for
from node.tasks.requester.files.file_rule import Kind, may_receive_ignored, should_send
from node.tasks.requester.files.folder_notes import (
    DENIED_TO_TOOLS,
    IGNORED,
    NO_IGNORED,
    TO_CHANGE,
    is_among,
    not_sent_rows,
    reason_of,
)
from node.tasks.requester.files.folder_search import folder_for
from node.tasks.requester.files.ignored_here import artifact_test, find_unsent, has_secret_name, list_ignored
from node.tasks.requester.files.whole_folder import DECLINED, Part, WholeFolder, without_tools_files
from node.tasks.requester.files.withheld_copies import SECRET
from node.tasks.requester.request import RunRequest, Use, folder_in
from node.tasks.state.context import TaskContext
from node.tasks.state.differences import Files
from node.tasks.state.task import Key, Task


@dataclass(slots=True)
class Draft:
    """A request on its way to a task, with the clone's stored options.

    Attributes:
        task: The task, once it is prepared. It has a folder, and is not recorded.
        whole: The ignored files that it gets, if it gets its folder as it is.
        private: The names of the private files that it gets in folders of ``--with``.
        withheld: The files of such folders that stay here, each with the reason.
    """

    request: RunRequest
    key: Key
    command: tuple[bytes, ...]
    timeout_s: int
    attached: list[ConfigFile]
    notes: tuple[str, ...]
    unsent: Files | None = None
    snapshot: Snapshot | None = None
    task: Task | None = None
    whole: WholeFolder | None = None
    builds: Builds = field(default_factory=Builds)
    private: tuple[str, ...] = ()
    withheld: Mapping[str, str] = field(default_factory=dict)


async def take_attached(
    context: TaskContext, request: RunRequest, repository: Repository | None
) -> tuple[RunRequest, list[ConfigFile]]:
    """Take the files that an agent gets as attachments out of a request's paths, and read them."""
    if request.agent is None or request.cwd is None or not request.with_paths:
        return request, []
    top = repository.top if repository else None
    paths, files = await trio.to_thread.run_sync(split_attached, context, top, request.cwd, request.with_paths)
    return dataclasses.replace(request, with_paths=paths), files


async def choose_ignored(context: TaskContext, draft: Draft, snapshot: Snapshot) -> None:
    """Add to a draft the ignored files that the clone's answer sends; raises the questions that are open."""
    request, repository = draft.request, snapshot.repository
    member, questions = context.directory.member(request.node), CloneQuestions(context, request, repository)
    answer = load_answer(context.store, repository)
    parts: list[Part] = []
    is_command = request.agent is None and snapshot.ignored and not is_plain_folder(context, repository)
    is_declined = should_send(answer, "", Kind.IGNORED, request.use, member) is False
    if is_command and (not is_declined or questions.may_offer_paths()):
        parts = await questions.search(snapshot.ignored)
        await questions.ask_about_files(parts)
        before, answer = answer, load_answer(context.store, repository)
        if (before.paths, before.withheld) != (answer.paths, answer.withheld):
            parts = await questions.search(snapshot.ignored)
        if await questions.ask_about_held_builds(parts):
            return await choose_ignored(context, draft, snapshot)
    agreed, link_notes = agreed_paths(context, request, answer, repository.top)
    draft.request = request = dataclasses.replace(request, agreed_paths=tuple(agreed))
    draft.notes += link_notes
    has_room = len(request.with_paths) + len(agreed) < EXTRA_PATHS_MAX
    if is_command and has_room and should_send(answer, "", Kind.IGNORED, request.use, member):
        start = folder_in(repository.top, request.cwd or repository.top)
        draft.whole = await folder_for(context, request.node, parts, request.artifacts, start)
    elif request.agent is not None:
        draft.builds = await choose_builds(context, request, snapshot)


async def extra_files_for(
    context: TaskContext,
    request: RunRequest,
    snapshot: Snapshot | None,
    folder: Path,
    of_folder: Mapping[str, os.stat_result],
) -> tuple[ExtraFiles | None, dict[str, os.stat_result], list[str], Choice]:
    """Store the files that go beside the tree; returns as :func:`prepare_extra_files` does."""
    if not (request.with_paths or request.agreed_paths or of_folder):
        return None, {}, [], Choice()
    if snapshot is None or request.cwd is None:
        raise Usage("--with sends files, and --no-tree sends none", hint="leave out one of them")
    if request.cluster:
        raise Usage("--with does not work on a cluster", hint="copy the files to the cluster's file system")
    repository = snapshot.repository
    names = checked_names(context, repository.top, request.cwd, (*request.with_paths, *request.agreed_paths))
    agreed = set(names).difference(checked_names(context, repository.top, request.cwd, request.with_paths))
    consent = dataclasses.replace(consent_for(context, repository, [request]), named=names)

    async def choose(paths: list[str], unrecorded: Collection[str]) -> Choice:
        ignored = snapshot.ignored
        if ignored is None:
            ignored = await list_ignored(git_for(context, repository), context.own_git, repository.top)
        return await consent.choose_extra(paths, unrecorded, ignored, snapshot.withheld)

    return await prepare_extra_files(
        context,
        snapshot,
        names,
        folder,
        yes=request.yes,
        answers=request.answers,
        worker=request.node,
        agreed=agreed,
        choose=choose,
        of_folder=of_folder or None,
    )


async def with_not_sent(context: TaskContext, draft: Draft, task: Task, snapshot: Snapshot) -> Task:
    """Add to a task the files that it does not get and may miss, and to its draft their descriptions."""
    request, repository, extra = draft.request, snapshot.repository, task.spec.extra_files
    reasons = dict(snapshot.dropped)
    reasons |= {path: f"{why}; the committed version was sent" for path, why in snapshot.reverted.items()}
    ignored = snapshot.ignored
    if ignored is None and request.compares:
        ignored = await list_ignored(git_for(context, repository), context.own_git, repository.top)
    sent = beyond_tree(context, repository, extra.names) if extra else []
    if extra and extra.is_whole:
        sent.remove(".")
    if request.compares:
        listed = draft.whole.left_out if draft.whole else ignored
        draft.unsent = await find_unsent(repository.top, listed or (), context.ignored_hashes, sent)
    if draft.whole:
        reasons |= {path: reason_of(path, draft.whole.left_out) for path in draft.whole.left_out}
    elif snapshot.ignored and not request.terminal and "." not in sent:
        answer = load_answer(context.store, repository)
        have = {*sent, *(f"{name}/" for name in sent), *draft.builds.roots}
        for root in await trio.to_thread.run_sync(without_tools_files, repository.top, snapshot.ignored):
            if not is_among(root, have):
                reasons[root] = draft.builds.lacking.get(root) or _skip_reason(request, answer, root)
    reasons |= draft.withheld
    if request.use is Use.AGENTS_COMMAND and may_receive_ignored(context.directory.member(request.node)):
        reasons |= await _reasons_for_agent(context, request, repository, reasons)
    is_output = artifact_test(draft.unsent or {}, request.artifacts, task.spec.folder)
    reasons = {path: why for path, why in reasons.items() if not is_output(path)}
    return dataclasses.replace(task, not_sent=not_sent_rows(reasons))


async def _reasons_for_agent(
    context: TaskContext, request: RunRequest, repository: Repository, reasons: Mapping[str, str]
) -> dict[str, str]:
    """Return the exact reason for each file withheld from an agent's command, with the command that fixes it."""
    answer = load_answer(context.store, repository)
    left_out = {
        path: path.removesuffix("/") for path, why in reasons.items() if why in (SECRET, IGNORED, DECLINED, DENIED)
    }
    denials = await find_unreadable(context, repository, request, [*left_out.values()])
    for_folder = "--agents yes" if answer.folder.answer_for(request.node) else "--ignored yes --agents yes"
    better = {}
    for path, name in left_out.items():
        if answer.withholds(name):
            continue
        if name in denials:
            better[path] = DENIED if denials[name].binds_commands else DENIED_TO_TOOLS
        elif answer.agents_paths is False and any(is_below(name, agreed) for agreed in answer.paths):
            better[path] = f"not for agents; {TO_CHANGE} --agents yes"
        elif reasons[path] == SECRET:
            better[path] = f"{SECRET}; {TO_CHANGE} --send PATH --agents yes"
        elif reasons[path] == IGNORED:
            better[path] = f"{IGNORED}; {TO_CHANGE} {for_folder}"
    return better


def _skip_reason(request: RunRequest, answer: CloneAnswer, root: str) -> str:
    if request.ignored is False:
        return NO_IGNORED
    if answer.withholds(root):
        return DECLINED
    return SECRET if has_secret_name(root.removesuffix("/")) else IGNORED
