"""Checks the files of a stored task against its clone's present answer, before they leave."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Collection
from contextlib import suppress
from functools import partial
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.errors import Refused
from mesh.base.names import NodeId
from node.base.config.sandbox_paths import is_below
from node.base.git.command import GitFailed
from node.base.git.index import SUBMODULE_MODE, parse_entries_untrusted
from node.base.git.repository import Repository, find_repository
from node.base.git.snapshot import PATHSPECS_MAX
from node.base.git.state_commit import read_state_commit
from node.base.git.stored_files import StoredFiles, list_stored, write_stored
from node.base.git.unpack import list_tree
from node.base.messages.extra_files import EMPTY_MARK, TIMES, shown_path, some_paths
from node.base.operations.caller import CallingAgent
from node.tasks.requester.files.agent_files import find_unreadable_now
from node.tasks.requester.files.clone_answer import CloneAnswer, load_answer
from node.tasks.requester.files.extra_files import find_plain_folder, is_plain_folder
from node.tasks.requester.files.file_rule import is_still_allowed, waits_with_declined_option
from node.tasks.requester.files.folder_search import search_folder
from node.tasks.requester.files.ignored_here import list_files, list_ignored
from node.tasks.requester.files.tracked_files import read_blob_id, read_cached, tracked_lister
from node.tasks.requester.files.whole_folder import FOLDER_BYTES_MAX, find_withheld, mark_of
from node.tasks.requester.send_pack import sent_tree
from node.tasks.state.clone_tables import pending_deletions
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import parents
from node.tasks.state.task import DECLINED, Task

_refusal = partial(Refused, reason=DECLINED, hint="start a new task")


async def check_files(
    context: TaskContext, task: Task, worker: NodeId, *, needs_clone: bool = True, caller: CallingAgent | None = None
) -> None:
    """Raise Refused unless the present answer and denials let all files of a task go to a machine."""
    extra = task.spec.extra_files
    if not task.origin:
        return
    repository = None
    if extra and extra.is_plain_folder:
        repository = await find_plain_folder(context, Path(os.fsdecode(task.origin)))
    elif needs_clone or await run_sync(os.path.lexists, task.origin):
        repository = await find_repository(context.own_git, Path(os.fsdecode(task.origin)))
    if repository is None:
        # The answer cannot be found without the work tree, but each no leaves a deletion that waits.
        pending = context.store.database.read(pending_deletions)
        if extra and any(deletion.node == context.me and deletion.source == extra.source for deletion in pending):
            raise _refusal("the task may contain files that you declined to send, and its work tree no longer exists")
        return
    answer = load_answer(context.store, repository)
    if waits_with_declined_option(answer, task):
        raise _refusal("the task has --auto or --reach, which you have turned off for its clone")
    try:
        withheld = set(answer.withheld) - _typed_names(task)
        if task.agent_depth and not (task.spec.agent or is_plain_folder(context, repository)):
            untracked = await list_files(context.own_git, repository.top, "--others", "--exclude-standard")
            withheld |= await find_unreadable_now(context, repository, task, untracked, caller)
        declined = await in_tree(context, task, repository, withheld)
        declined += await _beside_tree(context, task, worker, repository, answer, caller)
    except GitFailed as failed:
        raise _refusal("the files of the task cannot be read", reason="no_tree") from failed
    if declined:
        raise _refusal(f"the task has files that may no longer be sent: {some_paths(declined)}")


async def in_tree(context: TaskContext, task: Task, repository: Repository, paths: Collection[str]) -> list[str]:
    """List the files of a task's tree that some declined paths withhold; raises GitFailed or Refused."""
    paths = [path for path in paths if not path.startswith("../")]
    if not (paths and task.spec.tree):
        return []
    named, below = set(paths), ["."] if len(paths) > PATHSPECS_MAX else paths
    stored = await list_tree(context.isolated_git, sent_tree(context, task), task.spec.tree, below)
    versions = [(path, entry.partition(" ")[2]) for path, entry in stored.items()]
    versions += await _list_staged(context, task)
    listed = {path for path, _ in versions if not named.isdisjoint((path, *parents(path)))}
    if not listed or is_plain_folder(context, repository):
        return sorted(listed)
    tracked = await list_files(context.own_git, repository.top, "--recurse-submodules")
    untracked = listed.difference(tracked)
    declined = untracked.intersection(stored)
    for path, blob in versions:
        needs_commit = (path in named or path in untracked) and path not in declined
        if needs_commit and not await _is_committed(context, repository.top / path, blob):
            declined.add(path)
    return sorted(declined)


async def _list_staged(context: TaskContext, task: Task) -> list[tuple[str, str]]:
    """List the path and id of each version of a file that only the index of a task has."""
    commit = task.spec.git_state
    if not commit:
        return []
    sent = task.spec.pieces or str(task.spec.tree)
    state = await read_state_commit(context.isolated_git, sent_tree(context, task), commit, sent)
    versions = []
    for checkout in state.checkouts:
        for inner, stages in parse_entries_untrusted(checkout.entries, id_chars=len(commit)).items():
            path = os.fsdecode(os.path.join(checkout.path, inner))
            versions += [(path, entry.object_id) for entry in stages if entry.mode != SUBMODULE_MODE]
    return versions


async def _is_committed(context: TaskContext, file: Path, blob: str) -> bool:
    """Check that some commit has a version of a file, which may be in a submodule."""
    folder = next(folder for folder in file.parents if folder.is_dir())
    path = str(file.relative_to(folder))
    with suppress(GitFailed):  # This usual case spares a walk through years of history for each file.
        if (await context.own_git.run(["rev-parse", f"HEAD:./{path}"], cwd=folder)).decode().strip() == blob:
            return True
    search = ["--literal-pathspecs", "log", "--all", "-1", "-m", "--format=%H", f"--find-object={blob}"]
    with suppress(GitFailed):  # The repository does not have that object.
        return bool(await context.own_git.run([*search, "--", path], cwd=folder))
    return False


def _typed_names(task: Task) -> set[str]:
    extra = task.spec.extra_files
    return set(extra.names).difference(extra.lasting_names) if extra else set()


async def _beside_tree(
    context: TaskContext,
    task: Task,
    worker: NodeId,
    repository: Repository,
    answer: CloneAnswer,
    caller: CallingAgent | None,
) -> list[str]:
    extra, mirror = task.spec.extra_files, context.extra_mirror_of(task)
    if extra is None or mirror is None:
        return []
    typed = _typed_names(task)
    if not extra.lasting and all(typed.isdisjoint((*parents(path), ".")) for path in answer.withheld):
        return []
    # The worker may still have that commit, and would not ask for it.
    if not mirror.has_tree(extra.commit):
        raise _refusal("the ignored files of the task are no longer stored here", reason="no_tree")
    stored, pieces = await list_stored(context.isolated_git, mirror.folder, extra.commit)
    entries = {shown_path(path): entry for path, entry in stored.items() if not is_below(path, TIMES)}
    member = context.directory.member(worker)
    declined = await run_sync(lambda: [path for path in entries if not is_still_allowed(answer, task, member, path)])
    unreadable = await find_unreadable_now(context, repository, task, entries, caller)
    declined += [path for path in entries if path in unreadable]
    if declined or not extra.is_whole:
        return [path.removesuffix(EMPTY_MARK) for path in declined]
    # A file that was declined since may have left its traces in the others.
    names = set(extra.names) - {"."}
    entries = {path: entry for path, entry in entries.items() if names.isdisjoint((path, *parents(path)))}
    ignored = await list_ignored(context.own_git, context.own_git, repository.top)
    parts = await search_folder(context, repository, ignored, names)
    tracked = tracked_lister(context, repository)
    withheld = await run_sync(find_withheld, repository.top, parts, set(answer.withheld) - names | unreadable, tracked)
    with tempfile.TemporaryDirectory(prefix="with-", dir=context.folder_of(task.key)) as scratch:
        places = await _find_places(context, repository.top, mirror.folder, StoredFiles(entries, pieces), Path(scratch))
        files = await run_sync(lambda: {place: os.lstat(repository.top / place) for place in places})
        found = await run_sync(withheld.search, files, files)
    allowed = set() if task.spec.agent or task.agent_depth else answer.allowed_marks
    key = context.signing_key.seed
    for place, findings in found.items():
        path = places[place]
        roots = [path, *(f"{folder}/" for folder in parents(path))]
        if any(allowed.isdisjoint(mark_of(root, finding.secret, key) for root in roots) for finding in findings):
            declined.append(path)
    return declined


async def _find_places(
    context: TaskContext, top: Path, mirror: Path, stored: StoredFiles, scratch: Path
) -> dict[str, str]:
    """Return the path of each stored file by its place from ``top``. Those that have changed there are checked out."""

    def is_same(path: str) -> bool:
        with suppress(OSError):
            state = os.lstat(place := f"{top}/{path}")
            if state.st_size <= FOLDER_BYTES_MAX and not os.path.islink(place):
                return stored.entries[path].endswith(f" {read_cached(read_blob_id, place, state)}")
        return False

    same = await run_sync(set, filter(is_same, stored.entries))
    changed = {path: entry for path, entry in stored.entries.items() if path not in same}
    if changed:
        await write_stored(context.isolated_git, mirror, StoredFiles(changed, stored.pieces), scratch)
    above = await run_sync(os.path.relpath, scratch, top)
    return {path: path for path in same} | {f"{above}/{path}": path for path in changed}
