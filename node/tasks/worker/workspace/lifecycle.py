"""Takes a kept workspace for a task, and puts it back afterwards.

A workspace lies in ``repos/OWNER/NAME.ws``: the tree, the home's package caches, the node's index and a state file. It
is taken and put back by one rename each, so after a crash it is either complete or missing, which costs only time.
Nothing in it is synced to disk, so it is not used after a reboot. Whenever one is given up, ``discard`` sets its output
aside.
"""

from __future__ import annotations

import json
import logging
import os
import re
import shutil
import time
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

import trio
from trio.to_thread import run_sync

from mesh.base.crypto import digest
from mesh.base.errors import MeshError
from mesh.base.names import base32
from mesh.base.printable import escaped_exactly
from node.base.agents.catalog import GATE, QUESTIONS, TASK_AGENTS
from node.base.agents.registry import get_agent
from node.base.messages.ignored import Build
from node.base.messages.output import NAMED_MAX, LeftOutput, LeftPath
from node.base.messages.place import IN_EMPTY
from node.base.messages.private_paths import unpack_masks
from node.base.system.cache import remove_aside
from node.base.system.files import opened_folder, read_inner
from node.base.system.processes import boot_id
from node.base.system.remove import remove_parts
from node.tasks.environment.installers import INSTALLERS
from node.tasks.environment.languages import usable_programs
from node.tasks.launcher.executor_handle import ExitStatus, has_executor, has_started, read_exit
from node.tasks.state.artifact_patterns import from_top, matcher
from node.tasks.state.builds import build_of, find_built_files
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import bounded, folders_of, group_files
from node.tasks.state.space_signals import caller_name
from node.tasks.state.task import FOLDER_CHARS, Key, Task
from node.tasks.worker.changed_files import changed_from, read_changed
from node.tasks.worker.collect_script import STATUS, STATUS_BYTES_MAX, ignored_in
from node.tasks.worker.extra_files import check_in_place, lasting_versions, withdraw_extra_files, written_so_far
from node.tasks.worker.in_place import read_in_place
from node.tasks.worker.install_outcomes import name_of
from node.tasks.worker.job import start_folder
from node.tasks.worker.left_work import FETCHED
from node.tasks.worker.listed_paths import delete_paths, files_with, find_states, move_files
from node.tasks.worker.place import drop_empty_folder
from node.tasks.worker.prepare_tree import prepare_tree
from node.tasks.worker.project_environment import ProjectEnvironment, load_environment
from node.tasks.worker.setup_cache.copies import SetupState, read_made
from node.tasks.worker.setup_cache.key import cache_key, system_release
from node.tasks.worker.setup_cache.restore import (
    keep_record,
    list_sources,
    restart_setup,
    restore_setup,
    resume_setup,
    sent_names,
)
from node.tasks.worker.setup_sources import SetupRecord, listed_files
from node.tasks.worker.uncollected import MARK, is_kept
from node.tasks.worker.workspace import files
from node.tasks.worker.workspace.builds import (
    drop_outdated_builds,
    find_made,
    note_detached,
    report_builds,
    with_made,
    without_built,
)
from node.tasks.worker.workspace.discard import (
    discard_dropped,
    discard_kept,
    discard_taken,
    drop_changed,
    place_of,
    save_discarded,
    take_notes,
    take_start_notice,
)
from node.tasks.worker.workspace.ignored import record_ignored
from node.tasks.worker.workspace.output import Found, find_output, list_files, lost_in_home, sizes_since
from node.tasks.worker.workspace.stable_folder import SUFFIX, move_in
from node.tasks.worker.workspace.state import WorkspaceState, load_state, read_state
from node.tasks.worker.workspace.tree import KeptTree
from node.tasks.worker.workspace.unfetched import copy_unfetched, note_unfetched
from node.tasks.worker.workspace_parts import CHANGED, WORKSPACE, UnusableWorkspace
from node.undo.build_output import is_tool_file

WORKSPACES_MAX = 32
"""Workspaces that a machine keeps; beyond that, the least recently used one is deleted, first among those of agents.
"""
_CACHES = (
    *(f"{top}/{name}" for top in (".cache", "Library/Caches") for name in ("go-build", "ccache", "pip", "uv", "zig")),
    ".npm/_cacache",
)
"""Folders of the home that last, beside those of the installers and of ``tasks.keep``. Logins and settings never do."""
_AGENTS_OWN = (GATE, QUESTIONS, *(get_agent(name).folder for name in TASK_AGENTS))
_BUILD_OUTPUT = re.compile(r"\.(o|a|so|obj|class)$|(^|/)(node_modules|target|build)/")
_KILLED_CODE = 137
_POLL_S = 0.02
_FAULTS = (UnusableWorkspace, OSError, ValueError, RecursionError, MeshError)

_log = logging.getLogger(__name__)


def _save_state(folder: Path, state: WorkspaceState) -> None:
    (folder / WORKSPACE / "state").write_text(json.dumps(asdict(state)))


@dataclass(slots=True)
class _Written:
    """The output that an ended task wrote, the time of the last that is no log, and the builds that it made."""

    paths: set[str] = field(default_factory=set)
    last_ns: int = 0
    changed: Collection[str] = ()
    made: Collection[str] = ()
    builds: tuple[Build, ...] = ()
    with_secrets: list[str] = field(default_factory=list)


class Workspaces:
    """The kept workspaces of this machine.

    Args:
        context: Shared dependencies of the task code.
    """

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        self._taken: dict[Key, str] = {}
        self._replaced: set[Key] = set()
        self._unused: dict[Key, bool] = {}
        self._written: dict[Key, _Written] = {}
        self._released = trio.Event()

    def is_wanted(self, task: Task) -> bool:
        """Check whether a task gets a workspace; those of other people, jobs and clusters never do."""
        spec = task.spec
        is_plain = spec.step is None and spec.terminal is None and not spec.cluster
        return bool(spec.workspace and spec.tree) and is_plain and self._context.is_mine(task.key.requester)

    def kept_tree(self, task: Task) -> Path | None:
        """Return the tree of a kept workspace that a task may get; None if there is none."""
        trees = (self._place(name) / "tree" for name in self._names(task)) if self.is_wanted(task) else ()
        return next((tree for tree in trees if tree.exists()), None)

    async def take(self, task: Task) -> SetupState | None:
        """Check a task's tree out, in its kept workspace if that is usable, and return the state of its setup.

        The task's folder has another name afterwards.

        Raises:
            Refused, OurFault, OSError: As for a task without a workspace.
        """
        lasting = await lasting_versions(self._context, task)
        name, others, why_behind = await self._reserve(task, lasting)
        taken_ns = time.monotonic_ns()
        missed = await self._changed_in(others, lasting)
        tree, note, state, setup = self._tree(task), "", None, None
        is_retry = await self._give_up_unused(name, tree)
        if (self._place(name) / "git").exists():
            try:
                state, setup = await self._reuse(task, tree, name, lasting)
            except _FAULTS as fault:
                _log.info("the workspace of task %s is not used: %s", task.text_id, fault)
                why = str(fault) if isinstance(fault, UnusableWorkspace) else "the kept one could not be updated"
                note = f"the task got a new checkout, since {why}. "
                await withdraw_extra_files(self._context, task)
                discard_taken(self._context, tree.folder, "unusable")
                await _empty(tree.folder)
        await save_discarded(self._context)
        is_new = state is None and not self._place(name).exists()
        if state is None:
            await tree.check_out()
            await tree.set_modes(unpack_masks(task.spec.private_paths))
            # Undo may have put output there, which is older than a checkout.
            setup = await restore_setup(self._context, task, time.time_ns() if self._place(name).exists() else 0)
            project = load_environment(tree.folder)
            state = WorkspaceState(name, boot_id(), _tools(project), note=note, key=project.key, stamps=project.stamps)
            if await self._take_restored(task, tree, name) and setup is not None:
                setup = replace(setup, entry=None)  # Files of a workspace must not shape the shared cache.
            if setup is not None and not setup.ready:
                state.owes_cache = setup.entry is not None and setup.is_shared
                if is_retry:  # The caches may have a build of the earlier tree.
                    setup = replace(setup, again=await restart_setup(self._context, task, project))
        state.setup, state.carried = setup.key if setup else "", list(self._context.settings.carry)
        if setup is not None and (setup.has_step or not state.is_warm):
            state.setup_saw = sent_names(task)
        state.clock_ns, state.taken_ns = time.time_ns() - time.monotonic_ns(), taken_ns
        state.project, state.last_task, state.returned = task.spec.project, task.text_id, _artifacts(task, tree)
        state.private = list(unpack_masks(task.spec.private_paths))
        state.start = os.fsdecode(task.spec.folder)
        state.caller = caller_name(task.key.requester, task.spec.workspace.caller) if task.spec.workspace else ""
        state.is_agents = bool(state.caller or task.spec.agent)
        if not read_changed(tree.folder / WORKSPACE):
            state.changed_ns = 0
        if why_behind:  # With the id, this is news each time.
            lack = "has your current files, but lacks some output of earlier runs"
            state.note += f"{why_behind}, so {task.text_id[:12]} {lack}. "
        await record_ignored(tree, state, self._context.ignored_hashes, missed, is_new=is_new)
        with suppress(FileNotFoundError):
            shutil.copytree(tree.folder / "repo" / "info", tree.repository / "info", dirs_exist_ok=True)
        with suppress(UnusableWorkspace):  # Without a state it is not kept.
            await tree.wait_until_changes_show()
            _save_state(tree.folder, state)
        return setup

    def start_notice(self, task: Task) -> bytes:
        """Return the lines with which a task says that it lacks the output of an earlier one."""
        return take_start_notice(self._context, self._names(task)).encode() if self.is_wanted(task) else b""

    async def _give_up_unused(self, name: str, tree: KeptTree) -> bool:
        """Keep only the downloads of a workspace whose first setup did not finish, and return True if it was one.

        Only a setup in a new checkout fills the cache.
        """
        place = self._place(name)
        state = read_state(place)
        if state is None or not state.owes_cache:
            return False
        if state.boot == boot_id():
            with suppress(OSError):
                await run_sync(files.move_folders, place / "home", tree.folder / "home", _CACHES)
        discard_kept(place, "unusable")
        return True

    def keep_unused(self, key: Key, setup: SetupState | None) -> None:
        """Keep the workspace of a task that will not start, unless it is new and still lacks its setup."""
        state = load_state(self._context.folder_of(key))
        is_set_up = setup is None or not setup.has_step
        if state is not None and (state.is_warm or is_set_up):
            self._unused[key] = is_set_up

    def resume(self, key: Key) -> None:
        """Note the workspace of a task that an earlier run of the node started."""
        if (state := load_state(self._context.folder_of(key))) is not None:
            self._taken[key] = state.name

    def keeps_tree(self, task: Task, exit_: ExitStatus) -> bool:
        """Check whether the tree of an ended task is about to be kept as a workspace."""
        folder = self._context.folder_of(task.key)
        return (
            self.is_wanted(task) and _has_ended_cleanly(exit_) and not is_kept(folder) and (folder / WORKSPACE).is_dir()
        )

    async def finish(self, task: Task, exit_: ExitStatus, secrets: list[bytes]) -> LeftOutput | None:
        """List what an ended task leaves behind, and the output that was set aside; None if there is neither."""
        tree = self._tree(task)
        if not self.is_wanted(task) or (state := load_state(tree.folder)) is None:
            return None
        left: list[LeftPath] = []
        lost: list[LeftPath] = []
        if task.spec.place.without_folder == IN_EMPTY:
            await run_sync(drop_empty_folder, tree.path, task)
        try:
            if has_started(tree.folder):
                tree = await _with_in_place(tree)
                left = await self._find_written(task, tree, state)
                if secrets:
                    await self._find_secrets(task, tree, secrets)
                kept = {*_home_caches(tree), *_AGENTS_OWN}
                lost = await run_sync(lost_in_home, tree.folder / "home", kept, tree.started_ns())
        except _FAULTS as fault:
            _log.warning("the output of task %s cannot be listed: %s", task.text_id, fault)
        written = self._written.setdefault(task.key, _Written())
        if written.made and _has_ended_cleanly(exit_):
            await run_sync(_note_builds, task, tree, state, written)
        written.builds = report_builds(state.built)
        if not _has_ended_cleanly(exit_):
            self._discard(tree.folder, "killed")
            await save_discarded(self._context)
        copies = take_notes(self._context, {state.name, *self._names(task)})
        return LeftOutput(bounded(left), bounded(lost), copies) if left or lost or copies else None

    def files_with_secrets(self, key: Key) -> list[str]:
        """Return the files in which :meth:`finish` has found a secret."""
        return self._written.get(key, _Written()).with_secrets

    async def _find_secrets(self, task: Task, tree: KeptTree, secrets: list[bytes]) -> None:
        written = self._written.setdefault(task.key, _Written())
        changed = tree.folder / WORKSPACE / CHANGED
        states = await run_sync(find_states, tree.path, written.paths)
        written.with_secrets = await run_sync(files_with, tree.path, sizes_since(states), secrets)
        states = await run_sync(list_files, changed, lambda path, name: False)
        written.with_secrets += await run_sync(files_with, changed, sizes_since(states), secrets)

    def builds_of(self, key: Key) -> tuple[Build, ...]:
        """Return the builds that :meth:`finish` has seen."""
        return self._written.get(key, _Written()).builds

    async def _find_written(self, task: Task, tree: KeptTree, state: WorkspaceState) -> list[LeftPath]:
        """List the ignored output that a task's command wrote, and that its result lacks."""
        with opened_folder(tree.folder) as at:
            ignored = ignored_in(read_inner(at, f"repo/{STATUS}".encode(), STATUS_BYTES_MAX) or b"")
        changed = await run_sync(_changed_by, tree) if (tree.folder / WORKSPACE / CHANGED).exists() else {}
        is_installed = ignored is not None and ignored.issubset(state.installed)
        if is_installed and not changed and not any(build_of(path, ()) for path in ignored or ()):
            return []
        made = read_made(tree.folder)
        tracked = set(await tree.sent_paths())
        sent = {*tracked, *state.carried, *state.installed, *tree.in_place, *(made[0] if made else ())}
        output = await run_sync(find_output, tree.path, sent, ignored) if not is_installed else {}
        sizes = sizes_since(output, tree.started_ns())
        written = await tree.ignored_by_task(sizes) if sizes else set()
        record = self._written[task.key] = _Written(written, changed=changed)
        if ignored is None:
            ignored = {path.removesuffix("/") for path in await tree.unsent_paths() or ()}
        tracked |= await run_sync(folders_of, tracked)
        built = await run_sync(find_built_files, {path: output[path] for path in written} | changed, tracked)
        record.made = made_ns = await run_sync(find_made, tree, tracked, ignored, built)
        times_ns = [output[path].st_ctime_ns for path in written if not path.endswith((".log", ".pid"))]
        record.last_ns = max([*times_ns, *made_ns.values()], default=0)
        if task.spec.place.is_detached:  # It was started for its output.
            built = set()
        is_returned = matcher(() if is_kept(tree.folder) else _artifacts(task, tree))
        left = {path: sizes[path] for path in written if not is_returned(path)}
        groups = await run_sync(lambda: group_files(left, folders_of(sent), built)) if left else []
        left = {path: changed[path].st_size for path in _unreturned(task, tree, changed)}
        return groups + group_files(left, folders_of(left) if len(left) <= NAMED_MAX else (), built)

    def _discard(self, folder: Path, reason: str) -> None:
        """Discard the workspace that is still in a task's folder, unless it stays there with uncollected work."""
        try:
            if not is_kept(folder):
                discard_taken(self._context, folder, reason)
            elif (folder / WORKSPACE / CHANGED).exists():
                drop_changed(folder / WORKSPACE)
                discard_dropped(self._context, folder, reason)
        except OSError as error:
            self._context.tell_set_aside(f"the output in {folder} cannot be saved, and stays: {error.strerror}")
            with suppress(OSError):
                (folder / MARK).touch()

    async def wait_at_rest(self, name: str) -> None:
        """Wait while a workspace is being taken or put back."""
        while any(  # noqa: ASYNC110 - a file lock wakes nobody
            taken == name and not has_executor(self._context.folder_of(key)) for key, taken in self._taken.items()
        ):
            await trio.sleep(_POLL_S)
        await save_discarded(self._context)

    async def wait_put_back(self) -> None:
        """Wait until no task that has ended still has its workspace."""
        while any(task and task.final for task in map(self._context.store.get, list(self._taken))):
            await self._released.wait()

    async def put_back(self, task: Task) -> None:
        """Keep the workspace of a task whose executor has ended, unless its files may be incomplete or are needed."""
        tree = self._tree(task)
        state, exit_ = load_state(tree.folder), read_exit(tree.folder, task.inode)
        # An executor reserves this file before it starts anything.
        is_unused = task.cancel_asked and not (tree.folder / "exit.new").exists()
        is_clean = _has_ended_cleanly(exit_) if exit_ else is_unused or task.key in self._unused
        try:
            if state and is_clean and not is_kept(tree.folder):
                written = self._written.get(task.key, _Written())
                state.wrote_ns = written.last_ns or state.wrote_ns
                if task.spec.place.is_detached and has_started(tree.folder):
                    await run_sync(_note_unfetched, task, tree, written.paths)
                is_set_up = exit_.outcome == "unstarted" if exit_ else self._unused.get(task.key, False)
                await self._pack(tree, state, written.paths, is_set_up=is_set_up or has_started(tree.folder))
                discard_dropped(self._context, tree.folder, "changed")
                if task.key not in self._replaced:
                    discard_kept(self._place(state.name), "unusable")
                    (tree.folder / WORKSPACE).rename(self._place(state.name))
        except _FAULTS as fault:
            _log.info("the workspace of task %s is not kept: %s", task.text_id, fault)
        self._discard(tree.folder, "fresh" if task.key in self._replaced else "unusable")
        self.release(task.key)
        with suppress(OSError):
            await save_discarded(self._context)
            await remove_aside(self._context.mirrors.folder)
        self._context.space.note_change(is_urgent=len(self._context.mirrors.folders(".ws")) > WORKSPACES_MAX)

    def release(self, key: Key) -> None:
        """Let the next task have the workspace of this one."""
        self._taken.pop(key, None)
        self._replaced.discard(key)
        self._unused.pop(key, None)
        self._written.pop(key, None)
        self._released.set()
        self._released = trio.Event()

    def _tree(self, task: Task) -> KeptTree:
        context = self._context
        return KeptTree(context.isolated_git, context.folder_of(task.key), str(task.spec.tree), context.settings.keep)

    def _place(self, name: str) -> Path:
        return place_of(self._context, name)

    def _names(self, task: Task) -> list[str]:
        return [self._name(task, number) for number in range(self._context.settings.slots)]

    def _name(self, task: Task, number: int) -> str:
        """Name one of the workspaces that a task may use; tasks at the same time have different numbers."""
        spec = task.spec
        assert spec.workspace is not None
        user = (task.key.requester, spec.workspace.name, spec.workspace.caller, task.agent_depth, bool(spec.agent))
        terms = (self._context.sandbox_of(task.caps), sorted(spec.env), bool(spec.setup), bool(spec.auto_setup))
        whole = ascii((user, terms, spec.repository, spec.cache_name, number)).encode()
        if spec.access.as_me or spec.access.isolated:
            whole += b"as me" if spec.access.as_me else b"isolated"
        return base32(digest(whole, key=self._context.signing_key.seed, person=b"hivemesh-ws"))[:FOLDER_CHARS] + SUFFIX

    async def _reserve(self, task: Task, lasting: Mapping[str, str]) -> tuple[str, list[str], str]:
        """Give a task's folder the name of a free workspace; waits while one is put back.

        It is the one that has had changes to the ``lasting`` files, builds aside, for longest, or else the one that
        last wrote output, or else the one that was taken last.

        Returns:
            The name, the names of the other workspaces that stay, and why the task does not get the one that was taken
            last, if that is so.
        """
        tasks = self._context.folder
        while True:
            names = self._names(task)
            while not (free := [name for name in names if not (tasks / name).exists()]):
                names.append(self._name(task, len(names)))
            if set(free).isdisjoint(self._taken.values()):
                break
            await self._released.wait()
        is_fresh = bool(task.spec.workspace and task.spec.workspace.is_fresh)
        if is_fresh:
            self._replaced |= {key for key, taken in self._taken.items() if taken in names}
            for one in names:
                discard_kept(self._place(one), "fresh")
        states = {one: read_state(self._place(one) if one in free else tasks / one / WORKSPACE) for one in names}
        order = {one: state.taken_ns if state and state.boot == boot_id() else 0 for one, state in states.items()}
        wrote_ns = {name: state.wrote_ns if state and order[name] else 0 for name, state in states.items()}
        changed_ns = {
            one: state.changed_ns
            for one, state in states.items()
            if state and one in free and without_built(changed_from(self._place(one), lasting), state)
        }
        if changed_ns:  # Times from before a reboot do not count.
            name = min(changed_ns, key=lambda one: (order[one] == 0, changed_ns[one]))
        else:
            name = max(free, key=lambda name: (wrote_ns[name], order[name]))
        move_in(self._context, task.key, name)
        self._taken[task.key] = name
        others = [] if is_fresh else [one for one in names if one != name]
        why_behind = ""
        if any(not 0 < order[one] <= order[name] for one in others if one not in free):
            why_behind = "another task was using the workspace"
        elif any(order[one] > order[name] and wrote_ns[one] >= wrote_ns[name] for one in others):
            why_behind = "overlapping runs used another workspace"
        return name, others, why_behind

    async def _changed_in(self, names: list[str], lasting: Mapping[str, str]) -> set[str]:
        """Return those of the ``lasting`` files that tasks have changed in some workspaces, also running tasks."""
        changed: set[str] = set()
        if not lasting:
            return changed
        running = [self._context.folder_of(key) for key, name in self._taken.items() if name in names]
        # The records are read before any wait, during which a workspace could move.
        for workspace in (*map(self._place, names), *(folder / WORKSPACE for folder in running)):
            changed |= changed_from(workspace, lasting)
        for folder in running:
            with suppress(OSError, ValueError):  # That task has just ended.
                changed |= await run_sync(written_so_far, folder, lasting)
        return changed

    async def _reuse(
        self, task: Task, tree: KeptTree, name: str, lasting: Mapping[str, str]
    ) -> tuple[WorkspaceState, SetupState | None]:
        folder, own = tree.folder, tree.folder / WORKSPACE
        self._place(name).rename(own)
        state = load_state(folder)
        if state is None:
            raise UnusableWorkspace("the kept one was incomplete")
        if not state.boot or state.boot != boot_id():
            raise UnusableWorkspace("that machine was restarted")
        for part in ("tree", "home"):
            (own / part).rename(folder / part)
        if not await run_sync(copy_unfetched, own, tree.path):
            state.note += f"the disk lacks room for a copy of the output of {state.last_task[:12]}. "
        discard_dropped(self._context, folder, "detached")
        record = await run_sync(read_in_place, own)
        if record.entries:
            staying, note = await check_in_place(self._context, task, record, lasting)
            tree = replace(tree, in_place=staying)
            state.note += note
        elif state.has_in_place:  # Nothing tells which files this task may not see.
            raise UnusableWorkspace("the kept one was incomplete")
        await tree.update(state.altered, state.ended_ns, state.installed)
        await tree.set_modes(dict.fromkeys(state.private, 0) | unpack_masks(task.spec.private_paths))
        discard_dropped(self._context, folder, "changed")
        if task.spec.workspace and task.spec.workspace.cutoffs:
            await run_sync(drop_outdated_builds, tree, state, task.spec.workspace)
            discard_dropped(self._context, folder, "outdated")
        # A build that fails must not return the last one's files. With --as-me, the collect step goes by their times.
        if task.spec.artifacts and not task.spec.access.as_me:
            patterns = _artifacts(task, tree)
            await tree.delete_matches(patterns, state.installed)
            was_fetched = (self._context.folder / state.last_task[:FOLDER_CHARS] / FETCHED).exists()
            discard_dropped(
                self._context, folder, "returned" if was_fetched and patterns == state.returned else "artifact"
            )
        state.is_warm = True
        setup = await self._resume_setup(task, tree, state)
        discard_dropped(self._context, folder, "replaced")
        return state, setup

    async def _take_restored(self, task: Task, tree: KeptTree, name: str) -> bool:
        """Move the output that ``undo`` has put in the place of a discarded workspace into a new checkout, if any."""
        place = self._place(name)
        if not place.exists():
            return False
        with suppress(*_FAULTS):  # What does not fit is set aside again.
            is_artifact = matcher(() if task.spec.access.as_me else _artifacts(task, tree))
            ignored = await tree.ignored_by_task(await run_sync(find_output, place / "tree", ()))
            await run_sync(move_files, place / "tree", tree.path, [path for path in ignored if not is_artifact(path)])
        discard_kept(place, "changed")
        await save_discarded(self._context)
        return True

    async def _resume_setup(self, task: Task, tree: KeptTree, state: WorkspaceState) -> SetupState | None:
        """Decide what of a setup runs again. Its files never enter the setup cache, which a job's checks use too."""
        project = await prepare_tree(self._context, task, state.ended_ns)
        if state.key not in ("", project.key) and await _has_only_gained_other_tools(tree, state, project):
            project.key = state.key
        if _tools(project) != state.tools:
            raise UnusableWorkspace("its toolchains changed")
        state.key, state.stamps = project.key, project.stamps
        state.only_adds = False
        if not (task.spec.setup or project.installs):
            if state.setup:
                await run_sync(delete_paths, tree.path, state.installed)
                state.installed = []
            return None
        sources = await list_sources(self._context, task)
        key = await run_sync(lambda: cache_key(self._context, task, project, listed_files(sources)))
        # A setup may have copied a sent file, which a task without that file must not see.
        if key == state.setup and set(state.setup_saw).issubset(sent_names(task)):
            again = await resume_setup(
                self._context, task, project, sources, state.installed, is_marked=state.repeats_installs
            )
            if again and (earlier := (await run_sync(SetupRecord.load, tree.folder / WORKSPACE)).outcomes):
                state.only_adds = earlier.keys().isdisjoint(map(name_of, again))
            return SetupState(None, True, again, key)
        if task.spec.setup:  # A script may count on a new checkout.
            raise UnusableWorkspace("its setup script has to run again")
        await run_sync(delete_paths, tree.path, state.installed)
        state.installed = []
        if not state.setup:
            reason = "the last install did not finish, or a task deleted its files"
        elif key == state.setup:
            reason = "the last install could have copied a file that is no longer sent"
        elif all(install.is_locked for install in project.installs):
            reason = "the settings of the install changed"
        else:
            reason = "the install's settings changed, or its weekly renewal without a lock file is due"
        return SetupState(None, False, await restart_setup(self._context, task, project, reason), key)

    async def _pack(self, tree: KeptTree, state: WorkspaceState, written: set[str], *, is_set_up: bool) -> None:
        """Clean a task's tree, and move it and the home's caches into the folder that is kept."""
        folder, own = tree.folder, tree.folder / WORKSPACE
        tree = await _with_in_place(tree)
        state.has_in_place = bool(tree.in_place)
        # The clock may have been set back while the task ran.
        state.ended_ns = max(tree.now_ns(), time.monotonic_ns() + state.clock_ns)
        if not state.changed_ns and read_changed(own):
            state.changed_ns = time.monotonic_ns()
        if state.carried:
            await run_sync(lambda: delete_paths(tree.path, set(state.carried).difference(tree.sent_files())))
        excluded = load_environment(folder).keep if state.setup else []
        ignored = [path for path in state.installed if os.path.basename(path) in excluded]
        state.altered, others, deleted = await tree.clean(written, ignored)
        built = next(filter(_BUILD_OUTPUT.search, deleted), "")
        state.note = built and f"build output such as {escaped_exactly(built)[:80]} is only kept if .gitignore has it. "
        if (made := read_made(folder)) is not None:
            state.installed, state.repeats_installs = made
        if state.only_adds and not is_set_up:
            # With the earlier record, and without their files, the unfinished installs are deferred as before.
            unfinished = {one for one in others if os.path.basename(one) == "node_modules"}.difference(state.installed)
            await run_sync(delete_paths, tree.path, unfinished)
            others = [one for one in others if one not in unfinished]
            is_set_up = True
        elif state.setup:
            await run_sync(keep_record, folder)
        if is_set_up:
            state.owes_cache = False
        if not is_set_up or len(await run_sync(find_states, tree.path, state.installed)) < len(state.installed):
            state.setup = ""
        state.installed = sorted(
            {*state.installed, *(one for one in others if os.path.basename(one) in files.DEPENDENCIES)}
        )
        (own / "home").mkdir(mode=0o700)
        await run_sync(files.move_folders, folder / "home", own / "home", _home_caches(tree))
        tree.path.rename(own / "tree")
        _save_state(folder, state)


async def _with_in_place(tree: KeptTree) -> KeptTree:
    """Tell the tree of an ended task which files stay in place."""
    record = await run_sync(read_in_place, tree.folder / WORKSPACE)
    return replace(tree, in_place={*record.entries, *record.roots})


def _home_caches(tree: KeptTree) -> set[str]:
    """Return the folders of a task's home that last."""
    named = (*tree.keep, *(name for installer in INSTALLERS.values() for name in installer.kept))
    caches = {name[2:] for name in named if name.startswith("~/") and name.split("/")[1] not in _AGENTS_OWN}
    return {*caches, *_CACHES}


def _changed_by(tree: KeptTree) -> Found:
    """List the sent files that a task's command changed, and that stay in its workspace."""
    started_ns = tree.started_ns()
    changed = list_files(tree.folder / WORKSPACE / CHANGED, lambda path, name: False)
    # They were moved since, so only the time of their last write tells.
    return {path: state for path, state in changed.items() if state.st_mtime_ns > started_ns}


def _unreturned(task: Task, tree: KeptTree, paths: Collection[str]) -> list[str]:
    """Return the output among some files that a task's result lacks."""
    is_returned = matcher(_artifacts(task, tree))
    return [path for path in paths if not is_returned(path) and not is_tool_file(path)]


def _note_unfetched(task: Task, tree: KeptTree, written: set[str]) -> None:
    note_unfetched(tree.folder / WORKSPACE, _unreturned(task, tree, {*_changed_by(tree), *written}))


def _note_builds(task: Task, tree: KeptTree, state: WorkspaceState, written: _Written) -> None:
    """Record the builds of an ended run in the state of its workspace."""
    serial = task.spec.workspace.serial if task.spec.workspace else 0
    if serial:
        state.built = with_made(state.built, written.made, serial)
        note_detached(state, written.made, {*written.paths, *written.changed}, is_detached=task.spec.place.is_detached)
        with suppress(OSError):  # Then the next run drops them as outdated.
            _save_state(tree.folder, state)


def _artifacts(task: Task, tree: KeptTree) -> list[str]:
    """Return a task's ``--artifact`` patterns, from the top of its tree."""
    return from_top(task.spec.artifacts, bytes(start_folder(tree.path, task.spec.folder).relative_to(tree.path)))


def _tools(project: ProjectEnvironment) -> str:
    return digest(os.fsencode(project.key), system_release()).hex()


async def _has_only_gained_other_tools(tree: KeptTree, state: WorkspaceState, project: ProjectEnvironment) -> bool:
    """Check that the project has no use for the new programs. Any script may have used one that changed or is gone."""
    if not state.stamps.items() <= project.stamps.items():
        return False
    new = project.stamps.keys() - state.stamps.keys()
    return not new or new.isdisjoint(await run_sync(usable_programs, tree.path, await tree.sent_paths()))


def _has_ended_cleanly(exit_: ExitStatus) -> bool:
    """Check that no process was killed, which could leave a half-written file that looks up to date."""
    is_killed = exit_.outcome != "unstarted" and exit_.status in (None, -9, _KILLED_CODE)
    resisted = exit_.leftovers > 0 and exit_.outcome != "exited"
    return not (is_killed or resisted or exit_.unkillable or exit_.outcome.startswith("over_"))


async def _empty(folder: Path) -> None:
    """Undo the taking of a workspace."""
    await remove_parts(folder, (WORKSPACE, "tree", "home"))
    (folder / "repo" / "index").unlink(missing_ok=True)
    for name in ("tree", "home"):
        (folder / name).mkdir(mode=0o700)
