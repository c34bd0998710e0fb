"""Shows and changes a clone's answer without a task: ``hivemesh task files``."""

from __future__ import annotations

import os
from collections.abc import Iterable
from functools import partial
from pathlib import Path

from mesh.base.errors import Usage
from mesh.base.names import base32
from mesh.base.printable import escaped_exactly
from node.base import replies
from node.base.config.sandbox_paths import is_below
from node.base.git.repository import Repository, find_repository
from node.base.messages.extra_files import some_paths
from node.base.operations.call import Call
from node.base.operations.questions import Answers, answers_of
from node.tasks.requester.files.agent_files import list_agreed_files
from node.tasks.requester.files.clone_answer import BUILD_NO, Machines, asked_id, edit_answer, load_answer, on_declined
from node.tasks.requester.files.clone_question import AGREED_MAX, keep_paths
from node.tasks.requester.files.denied_paths import find_denied
from node.tasks.requester.files.extra_files import checked_names, find_plain_folder, git_for
from node.tasks.requester.files.file_consent import FileConsent
from node.tasks.requester.files.file_rule import Kind, may_receive_ignored, should_send
from node.tasks.requester.files.find_private import is_database_folder
from node.tasks.requester.files.folder_search import search_folder
from node.tasks.requester.files.ignored_here import list_ignored
from node.tasks.requester.files.recipients import excluded_machines
from node.tasks.requester.request import Use
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import folders_of

PATHS_MAX = 1_000


async def show_or_change(context: TaskContext, call: Call, cwd: Path | None) -> replies.CloneFiles:
    """Apply the changes that a call names to the answer of the clone around a folder, and return that answer."""
    repository = None
    if cwd is not None:
        repository = await find_repository(context.own_git, cwd) or await find_plain_folder(context, cwd)
    if repository is None or cwd is None:
        raise Usage("this folder is not in a git repository")
    send, keep = (_from_top(call, name, cwd, repository.top) for name in ("send", "keep"))
    ignored, agents, install = (call.optional_text(name) for name in ("ignored", "agents", "install"))
    if send:
        await _send_paths(context, repository, send)
    excluded = excluded_machines(context, repository)
    own = [member for member in filter(may_receive_ignored, context.directory.members()) if member.node not in excluded]
    if ignored or agents or install:
        async with edit_answer(context, repository) as answer:
            if ignored == "yes":
                answer.folder = Machines([base32(member.node) for member in own])
                answer.builds.pop("", None)
            elif ignored:
                answer.asked += map(asked_id, answer.paths)
                answer.builds_with_values = {}
                answer.folder, answer.agents_folder, answer.paths = Machines(is_closed=True), Machines(), []
                answer.builds = {"": BUILD_NO}
                if answer.agents_paths:  # A later yes for the person must not bring it back.
                    answer.agents_paths = None
            if agents == "yes" and not (answer.folder.agreed or answer.paths or send):
                raise Usage("agents get only files that your commands get", hint="add --ignored yes, or --send PATH")
            if agents:
                answer.agents_paths = agents == "yes"
                answer.agents_folder = Machines(answer.folder.agreed) if agents == "yes" else Machines(is_closed=True)
            if install:
                answer.install = None if install == "ask" else install == "yes"
                answer.keep_dirty = install == "yes"
    notes = await keep_paths(context, repository, keep) if keep else []
    if "no" in (ignored, agents):
        notes = await on_declined(context, repository)
    if agents == "yes" and send:
        notes += await _send_despite_denials(context, repository, cwd, set(send).difference(keep), answers_of(call))
    answer = load_answer(context.store, repository)
    machines: list[replies.MachineFiles] = [
        {
            "name": member.unique_name,
            "commands": should_send(answer, "", Kind.IGNORED, Use.COMMAND, member),
            "agents": should_send(answer, "", Kind.IGNORED, Use.AGENTS_COMMAND, member),
        }
        for member in own
    ]
    return {
        "machines": machines,
        "sent": [path for path in (*answer.paths, *answer.private) if not answer.withholds(path)],
        "agents_private": answer.agents_paths,
        "kept": sorted(answer.withheld),
        "builds": {pattern or ".": letter != BUILD_NO for pattern, letter in answer.builds.items()},
        "install": answer.install,
        "notes": notes,
    }


def _from_top(call: Call, name: str, cwd: Path, top: Path) -> list[str]:
    typed = call.texts(name, count_max=PATHS_MAX, bytes_max=1 << 17)
    return [os.path.relpath(cwd.resolve() / path, top) for path in typed]


async def _send_despite_denials(
    context: TaskContext, repository: Repository, cwd: Path, paths: Iterable[str], answers: Answers
) -> list[str]:
    """Ask whether to send files that agents' tools may not read; returns a note about those still withheld."""
    files = await list_agreed_files(context, repository, sorted(paths))
    if answers.may_offer and not answers.given:  # A call with answers is a repeated one.
        async with edit_answer(context, repository) as answer:
            for path in files:
                if answer.despite_denial.get(path) is False:
                    del answer.despite_denial[path]
    find = partial(find_denied, context, repository, [str(cwd)])
    denied = await FileConsent(context, repository, [context.directory.me], answers, find_denied=find).keep_denied(
        files
    )
    if not denied:
        return []
    note = f"agents may not read these, so their commands do not get them: {some_paths(denied)}"
    return [note if answers.may_offer else f"{note}; to override a Read deny rule, run this in a terminal"]


async def _send_paths(context: TaskContext, repository: Repository, paths: list[str]) -> None:
    """Approve some paths: remove their refusals, and add those that the folder's approval does not cover."""
    top = repository.top
    async with edit_answer(context, repository) as answer:
        for path in set(paths).difference(answer.withheld):
            checked_names(context, top, top, [path])
            if above := next((folder for folder in answer.withheld if is_below(path, folder)), ""):
                raise Usage(f"all of {escaped_exactly(above)} is kept here", hint="give that folder to --send")
        answer.kept = [path for path in answer.kept if path not in paths]
        answer.declined = [path for path in answer.declined if path not in paths]
    ignored = await list_ignored(git_for(context, repository), context.own_git, top)
    parts = await search_folder(context, repository, ignored, ())
    builds = {part.root.removesuffix("/"): part.marks for part in parts if part.marks}
    files = [path for part in parts if not part.skip_reason for path in part.files]
    of_folder = {*files, *folders_of(files)}
    async with edit_answer(context, repository) as answer:
        for path in paths:
            is_ignored = path.startswith("../") or any(is_below(path, root.rstrip("/")) for root in ignored)
            if path in builds:
                answer.builds_with_values |= {mark.hex(): True for mark in builds[path]}
            elif is_ignored and path not in answer.paths and not (answer.folder.agreed and path in of_folder):
                answer.paths.append(path)
            elif not is_ignored and ((top / path).is_file() or is_database_folder(top / path)):
                answer.private.setdefault(path, False)
        if len(answer.paths) > AGREED_MAX:
            raise Usage(
                f"you can approve at most {AGREED_MAX} private files and packages", hint="for others, use --with"
            )
