"""Restores a task's setup from the cache or from its workspace, and decides which installs must run again."""

from __future__ import annotations

import os
from collections.abc import Collection
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path

import trio

from mesh.base.printable import escaped_exactly
from node.base.git.command import GitFailed
from node.base.git.snapshot import LISTED_BYTES_MAX, explain
from node.base.messages.auto_setup import Install
from node.base.messages.tasks import SETUP_PATH
from node.base.system.cache import set_aside
from node.base.system.files import inner_place, opened_folder, read_inner, read_plain
from node.base.system.remove import remove_parts
from node.tasks.environment.installers import INSTALLERS
from node.tasks.environment.local_packages import ChangedTree
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.worker.carry import carry_folder_of
from node.tasks.worker.extra_files import placed_in_tree
from node.tasks.worker.git_version import describe_head, has_git_version
from node.tasks.worker.install_outcomes import InstallOutcome, builds_python, name_of, reason_to_repeat, without_files
from node.tasks.worker.listed_paths import find_states
from node.tasks.worker.prepare_tree import prepare_tree
from node.tasks.worker.project_environment import ProjectEnvironment, has_own_setup, project_folder
from node.tasks.worker.setup_cache.copies import SetupState, cached_places, copy_from_cache, restore_copy
from node.tasks.worker.setup_cache.key import cache_key, entry_key, entry_names, entry_of_commit
from node.tasks.worker.setup_cache.relocate import HEAD_BYTES, ROOT
from node.tasks.worker.setup_script import AGAIN, INSIDE_TREE
from node.tasks.worker.setup_sources import (
    HEAD_LINE,
    LIST_TREE,
    SetupRecord,
    compare,
    find_changed_input,
    find_changed_manifest,
    forget_reads,
    install_afresh,
    renew,
)
from node.tasks.worker.siblings import has_siblings
from node.tasks.worker.workspace_parts import WORKSPACE, UnusableWorkspace


class OutdatedSetup(UnusableWorkspace):
    """A script or a user's command has used a file that is different now."""

    def __init__(self, path: str) -> None:
        super().__init__(f"its setup uses {escaped_exactly(path)[:120]}, which changed")


async def restore_setup(context: TaskContext, task: Task, after_ns: int = 0) -> SetupState | None:
    """Copy this machine's ``tasks.carry`` files into a task's tree, work out its environment, and restore the setup
    cache if there is an entry for it.

    Args:
        context: Shared dependencies of the task code.
        task: A task with a checked-out tree, not started yet.
        after_ns: A time after all writes of earlier tasks in that tree, or 0.

    Returns:
        State of its setup script; None if it has none.

    Raises:
        Refused: The setup script in the tree is not the one that the offer named.

    If cancelled: the tree may hold some of the files.
    """
    folder, project = context.folder_of(task.key), await prepare_tree(context, task, after_ns)
    if not (task.spec.setup or project.installs):
        return None
    key = await trio.to_thread.run_sync(cache_key, context, task, project)
    if task.spec.access.as_me:
        # It must neither run what a sandboxed task has cached, nor cache what it alone may read.
        return SetupState(None, False, await restart_setup(context, task, project), key)
    mirror, sources = context.mirror_of(task), await list_sources(context, task)
    SetupRecord(sources).save(folder / "kept")
    # An install may build in a sibling, and an entry would lack that.
    if mirror is None or has_siblings(task):
        return SetupState(None, False, key=key)
    step = task.spec.step
    of_entry = entry_key(key, project)
    names = entry_names(task, of_entry)
    shared, *with_fewer = (mirror.folder.with_name(f"{mirror.name}-{name}.env") for name in names)
    own = shared
    if task.spec.access.isolated or (step is not None and not step.shares_setup):
        own = entry_of_commit(shared, mirror.name, of_entry, str(task.spec.tree))
    of_job = (entry_of_commit(shared, mirror.name, of_entry, commit) for commit in (step.setups_of if step else ()))
    entries = [own, *of_job, shared]
    entry = next((candidate for candidate in (*entries, *with_fewer) if (candidate / "files").is_dir()), shared)
    if (task.spec.workspace and task.spec.workspace.is_fresh) or (step and step.without_cache):
        for candidate in {*entries, *with_fewer}:
            set_aside(candidate)
    elif await copy_from_cache(context, entry, folder / "kept"):
        try:
            again = await trio.to_thread.run_sync(_restore, context, task, project, entry, sources)
        except OutdatedSetup:
            if entry == own:  # The entry of the user's own tree still serves a job's other steps.
                set_aside(entry)
        else:
            if again is not None:
                return SetupState(entry, True, again, key, is_shared=entry in (shared, *with_fewer))
            context.mirrors.drop(entry, {})
    await remove_parts(folder / "kept", ("files",))
    if has_own_setup(task) and not (folder / WORKSPACE).exists():  # Git has read a tree that was made in advance.
        await trio.to_thread.run_sync(forget_reads, folder / "tree", sources)
    return SetupState(own, False, key=key, folder=folder, is_shared=own == shared)


def sent_names(task: Task) -> list[str]:
    """List the paths that a task gets by ``--with``."""
    return task.spec.extra_files.names if task.spec.extra_files else []


def _touch_changed_files(tree: ChangedTree) -> None:
    """Make changed files newer than cached build output, which a checkout that was made in advance need not be."""
    for path in tree.changed:
        if path in tree.files:
            with suppress(FileNotFoundError), inner_place(tree.at, os.fsencode(path)) as (at, name):
                os.utime(name, dir_fd=at, follow_symlinks=False)


def _restore(
    context: TaskContext, task: Task, project: ProjectEnvironment, entry: Path, sources: bytes
) -> tuple[Install, ...] | None:
    """Move the copy of an entry into place, and list the installs that run on it; None if it is damaged.

    Raises:
        OutdatedSetup: The whole setup must run again; nothing was moved.
    """
    folder = context.folder_of(task.key)
    with ExitStack() as stack:
        kept, tree, home = (stack.enter_context(opened_folder(folder / name)) for name in ("kept", "tree", "home"))
        tops = _tree_roots(task, folder, Path(os.fsdecode(read_plain(entry / ROOT, HEAD_BYTES) or folder)))
        is_marked = read_inner(kept, f"files/{AGAIN}".encode(), 1) is not None
        record = _load_record(folder / "kept" / "files", project, is_marked=is_marked)
        was_written = builds_python(project.installs, record.outcomes)
        changed, places = compare(tree, tops, record.sources, sources, was_written=was_written), cached_places(kept)
        _check_own_setup(task, project, changed, record, kept, places)
        if not restore_copy(entry, kept, folder, tree, home, project.keep):
            return None
        reasons = _inherit_record(folder, project, record, changed, sources, set(changed.files))
        for install in project.installs:
            if install.is_repeated and not reasons[install]:
                reasons[install] = "this is a new checkout of a project that the install builds"
        if any(os.path.basename(path) == "target" for path in places):
            _touch_changed_files(changed)
        return renew(changed, project.needed, [path for path in places if not path.startswith("~/")], reasons)


def _load_record(place: Path, project: ProjectEnvironment, *, is_marked: bool) -> SetupRecord:
    """Read the record of a setup; ``is_marked`` is all that older versions noted about the outcome of its installs."""
    record = SetupRecord.load(place)
    if record.outcomes or not is_marked:
        return record
    return replace(record, outcomes=dict.fromkeys(map(name_of, project.installs), InstallOutcome(is_unknown=True)))


def _inherit_record(
    folder: Path, project: ProjectEnvironment, record: SetupRecord, tree: ChangedTree, sources: bytes, reset: set[str]
) -> dict[Install, str]:
    """Save an earlier setup's record for a task, and return the reason, if any, to repeat each install.

    The ``reset`` files were sent, and are no longer as an install may have left them.
    """
    written = {path for outcome in record.outcomes.values() for path in outcome.written}
    gone = written.difference(find_states(folder / "tree", written))
    SetupRecord(sources, record.read, without_files(record.outcomes, gone)).save(folder / "kept")
    reasons = {}
    for install in project.installs:
        reasons[install] = reason_to_repeat(install, record.outcomes, reset, gone)
        has_unknown_inputs = install.tool not in INSTALLERS and record.read is None
        if has_unknown_inputs and written and tree.changed and not reasons[install]:
            reasons[install] = f"{escaped_exactly(min(tree.changed))} changed, and the setup may have read it"
    return reasons


async def resume_setup(
    context: TaskContext,
    task: Task,
    project: ProjectEnvironment,
    sources: bytes,
    installed: Collection[str],
    *,
    is_marked: bool,
) -> tuple[Install, ...]:
    """List the installs that run in a kept workspace whose lock files and manifests are unchanged.

    Raises:
        OutdatedSetup: The whole setup must run again, in a new checkout.
    """
    folder = context.folder_of(task.key)
    is_whole = task.spec.extra_files is not None and task.spec.extra_files.is_whole

    def resume() -> tuple[Install, ...]:
        record = _load_record(folder / WORKSPACE, project, is_marked=is_marked)
        was_written = builds_python(project.installs, record.outcomes)
        with opened_folder(folder / "tree") as tree:
            changed = compare(tree, _tree_roots(task, folder), record.sources, sources, was_written=was_written)
            _check_own_setup(task, project, changed, record, tree, {path: path for path in installed})
            persistent = placed_in_tree(folder).keys() - changed.changed if is_whole else set()
            reasons = _inherit_record(folder, project, record, changed, sources, set(changed.files) - persistent)
            done = {name for name, outcome in record.outcomes.items() if not outcome.has_failed}
            # A deferred install that has run here is kept up to date, since a script may use it.
            due = [install for install in project.installs if not install.is_deferred or name_of(install) in done]
            new = [install for install in due if record.outcomes and name_of(install) not in record.outcomes]
            return (*renew(changed, [install for install in due if install not in new], installed, reasons), *new)

    return await trio.to_thread.run_sync(resume)


async def restart_setup(
    context: TaskContext, task: Task, project: ProjectEnvironment, reason: str = ""
) -> tuple[Install, ...]:
    """List the installs for a kept workspace whose dependencies were deleted; a changed manifest is the reason."""
    folder, sources = context.folder_of(task.key), await list_sources(context, task)
    before = SetupRecord.load(folder / WORKSPACE).sources
    if not before:
        reason = ""  # Nothing was installed here yet.
    elif manifest := find_changed_manifest(before, sources):
        reason = f"{escaped_exactly(manifest)} changed"
    SetupRecord(sources).save(folder / "kept")
    return await trio.to_thread.run_sync(install_afresh, folder / "tree", sources, project.needed, reason)


def keep_record(folder: Path) -> None:
    """Store the record of a task's setup with its workspace."""
    SetupRecord.load(folder / "kept").save(folder / WORKSPACE)


def _tree_roots(task: Task, *folders: Path) -> list[str]:
    return [f"{INSIDE_TREE}/{project_folder(task)}", *(os.path.realpath(folder / "tree") for folder in folders)]


def _check_own_setup(
    task: Task, project: ProjectEnvironment, tree: ChangedTree, record: SetupRecord, at: int, places: dict[str, str]
) -> None:
    if tree.changed and has_own_setup(task):
        commands = "\n".join(install.command for install in project.installs)
        script = tree.text(SETUP_PATH) if task.spec.setup else commands
        if cause := find_changed_input(tree, script.encode(), record.read, at, places):
            raise OutdatedSetup(cause)


async def list_sources(context: TaskContext, task: Task) -> bytes:
    """List the sent and the carried files of a task that has not started, each with a name for its content."""
    repo = context.folder_of(task.key) / "repo"
    try:
        listed = await context.isolated_git.run(
            [*LIST_TREE, str(task.spec.tree)], git_dir=repo, stdout_bytes_max=LISTED_BYTES_MAX
        )
        # Each step of a job has another commit, and installing the project again for each would only cost time.
        follows_head = task.spec.step is None and not has_own_setup(task)
        if follows_head and await trio.to_thread.run_sync(has_git_version, repo.parent / "tree", listed):
            head = await describe_head(context.isolated_git, repo, str(task.spec.tree))
            listed += f"{HEAD_LINE}{head}\0".encode()
    except GitFailed as failed:
        raise explain(failed) from failed
    for name in context.settings.carry if context.gets_carried_files(task) else ():
        with suppress(OSError):
            changed_ns = (carry_folder_of(context.settings, project_folder(task)) / name).stat().st_ctime_ns
            listed += os.fsencode(f"carried {changed_ns}\t{name}\0")
    placed = placed_in_tree(repo.parent)
    return listed + os.fsencode("".join(f"{entry.replace(' ', ' blob ')}\t{path}\0" for path, entry in placed.items()))
