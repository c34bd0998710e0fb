"""Cache for files that a setup script installs, such as dependencies: saved after the first run and restored into later
tasks.

An entry lies in ``repos``, separate for each owner. Its name is a hash of everything that decides the content: the
commands, the tree's lock files and manifests, the toolchains, the settings and the system. Each task gets a copy that
it may change. The next copy is made in advance and only moved into place, so a large cache delays a task no longer than
a small one (decisions/0032).

A setup can run any file of its tree, and the hash covers only the well-known ones. So an entry that was made from a
tree that a job's step wrote, or that nobody agreed to, serves only that very commit, and the tasks for which
the same job names that commit (:mod:`node.jobs.steps.setups`).

The files were written by tasks and are untrusted: no path is followed through a link, and nothing in them is run.

An entry is saved before the task's command starts, so that the command's changes do not reach the next task. Without a
sandbox, the absolute paths in scripts and links are rewritten.
"""

from __future__ import annotations

import hashlib
import logging
import os
import re
import shutil
import stat
import subprocess
from collections.abc import Collection, Iterable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from itertools import chain, combinations
from pathlib import Path

import trio

from mesh.base.crypto import digest
from mesh.base.errors import Refused
from mesh.base.names import base32
from mesh.base.printable import escaped_exactly
from mesh.base.text import decode
from node.base.config.project_names import names_of
from node.base.config.run_settings import DISK_BYTES_MAX, RunSettings
from node.base.config.sandbox_paths import is_below
from node.base.git.command import GitFailed
from node.base.git.snapshot import LISTED_BYTES_MAX, explain
from node.base.git.tree_check import is_git_name
from node.base.git.unpack import FOLDER_MODE
from node.base.messages.auto_setup import Install
from node.base.messages.tasks import SETUP_PATH, has_setup
from node.base.projects.clones import note_clones
from node.base.projects.identity import short_id
from node.base.projects.of_task import identity_of_task
from node.base.projects.stored_by_name import CARRY, is_stored_for
from node.base.system.cache import set_aside
from node.base.system.files import inner_place, opened_folder, opened_inner, read_inner, read_plain
from node.base.system.open_at import open_file, open_inner
from node.base.system.processes import LINUX
from node.base.system.remove import remove_parts
from node.tasks.environment.installers import INSTALLERS, is_input
from node.tasks.environment.local_packages import ChangedTree
from node.tasks.environment.tree_files import read_linked, resolve
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.worker.extra_files import ignore_pattern, place_extra_files, placed_in_tree, siblings_digest
from node.tasks.worker.git_version import describe_head, has_git_version
from node.tasks.worker.install_outcomes import InstallOutcome, builds_python, name_of, reason_to_repeat, without_files
from node.tasks.worker.listed_paths import find_states
from node.tasks.worker.project_environment import (
    ProjectEnvironment,
    has_own_setup,
    prepare_environment,
    project_folder,
    store_environment,
)
from node.tasks.worker.setup_script import AGAIN, INSIDE_HOME, INSIDE_TREE, SETUP_BYTES_MAX, blob_id, lock_files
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
from node.tasks.worker.tree_folders import make_empty_folders, make_private
from node.tasks.worker.workspace_parts import WORKSPACE, UnusableWorkspace

LOCK_BYTES_MAX = 64 << 20
"""Bytes of a list of requirements that are searched for the files that it includes."""
KEPT_MAX = 1_000
"""Folders that one cache entry can hold; with more, the setup script runs for every task."""
LIST_BYTES_MAX = 4 << 20
"""Bytes read of the list of folders in a cache entry."""
UNLOCKED_MS = 7 * 86_400_000
"""Longest use of cached dependencies that no lock file decides."""
HALF = "half-"
"""Prefix of a copy that is not complete yet."""
ROOT, NAMED = "root", "named"
"""Notes beside an entry that was made without a sandbox: the folder it was made in, and the files that contain that
path. No setup script can write there.
"""
SYSTEM_FILE = "/etc/os-release"
INPUT_DEPTH_MAX = 32
"""Levels of folders in which lock files and manifests count for the cache."""
_INCLUDED = re.compile(
    r"""(?m)^[ \t]*(?:-r|-c|--requirement|--constraint|eval_gemfile)[ \t=(]*(?:\\\s+)?(?:["']([^"'\n]+)|(\S+))"""
)
_INCLUDES_NOTHING = (".json", ".lock", ".yaml", ".toml", ".patch", ".whl", "gz", ".gem")
INPUTS_MAX = 100_000
"""Lock files, manifests and files included by them in one tree; a task with more is refused."""
_VENV_HOME = re.compile(rb"(?m)^home *= *(.*?)\r?$")

_log = logging.getLogger(__name__)


class OutdatedSetup(UnusableWorkspace):
    """A script or a user's command has used a file that is different now."""

    def __init__(self, path: str) -> None:
        super().__init__(f"its setup uses {escaped_exactly(path)[:120]}, which changed")


@dataclass(frozen=True, slots=True)
class SetupState:
    """State of a task's setup script.

    Attributes:
        entry: Cache entry for what the script makes; None if nothing is cached.
        ready: The cached files were restored, so the script need not run.
        again: Installs that run on the restored files all the same, or in place of the usual ones.
        key: Hash of everything that decides what the setup makes.
        folder: Path of the task's folder while the script runs.
        is_shared: The entry may serve other commits, so a copy is made in advance.
    """

    entry: Path | None
    ready: bool
    again: tuple[Install, ...] = ()
    key: str = ""
    folder: Path | None = None
    is_shared: bool = True

    @property
    def has_step(self) -> bool:
        """True if something runs before the command."""
        return not self.ready or bool(self.again)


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
    of_entry = _entry_key(key, project)
    names = _entry_names(task, of_entry)
    shared, *with_fewer = (mirror.folder.with_name(f"{mirror.name}-{name}.env") for name in names)
    own = shared
    if task.spec.access.isolated or (step is not None and not step.shares_setup):
        own = _entry_of(shared, mirror.name, of_entry, str(task.spec.tree))
    of_job = (_entry_of(shared, mirror.name, of_entry, commit) for commit in (step.setups_of if step else ()))
    entries = [own, *of_job, shared]
    entry = next((one for one in (*entries, *with_fewer) if (one / "files").is_dir()), shared)
    if (task.spec.workspace and task.spec.workspace.is_fresh) or (step and step.without_cache):
        for one in {*entries, *with_fewer}:
            set_aside(one)
    elif await _copy_from_cache(context, entry, folder / "kept"):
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


def _entry_key(key: str, project: ProjectEnvironment) -> str:
    """Tell an entry that lacks some installs from the whole one. A workspace gains them later, and keeps its key."""
    deferred = [name_of(install) for install in project.installs if install.is_deferred]
    return base32(digest(ascii((key, deferred)).encode(), size=16, person=b"hivemesh-setup")) if deferred else key


def _entry_names(task: Task, key: str) -> list[str]:
    """Name a task's entry in the cache, and after it those with fewer sent files that it may use too.

    An install may copy a sent file, so its entry serves no task that lacks one of them.
    """
    extra = task.spec.extra_files
    if extra is None or has_own_setup(task):
        return [key]
    choices = [extra.paths, *combinations(extra.paths, max(0, len(extra.paths) - 1))]
    parts = [ascii((key, task.key.requester, extra.source, paths)).encode() for paths in choices if paths]
    return [*(base32(digest(part, size=16, person=b"hivemesh-setup")) for part in parts), key]


def _entry_of(shared: Path, repository: str, key: str, commit: str) -> Path:
    of_commit = base32(digest(f"{key} {commit}".encode(), person=b"hivemesh-setup")[:16])
    return shared.with_name(f"{repository}-{of_commit}.env")


def _date_changed_files(tree: ChangedTree) -> None:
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
        kept, tree, home = (stack.enter_context(opened_folder(folder / one)) for one in ("kept", "tree", "home"))
        tops = _tops(task, folder, Path(os.fsdecode(read_plain(entry / ROOT, _START_BYTES) or folder)))
        is_marked = read_inner(kept, f"files/{AGAIN}".encode(), 1) is not None
        record = _load_record(folder / "kept" / "files", project, is_marked=is_marked)
        was_written = builds_python(project.installs, record.outcomes)
        changed, places = compare(tree, tops, record.sources, sources, was_written=was_written), cached_places(kept)
        _check_own_setup(task, project, changed, record, kept, places)
        if not restore_copy(entry, kept, folder, tree, home, project.keep):
            return None
        reasons = _carry_record(folder, project, record, changed, sources, set(changed.files))
        for install in project.installs:
            if install.is_repeated and not reasons[install]:
                reasons[install] = "this is a new checkout of a project that the install builds"
        if any(os.path.basename(path) == "target" for path in places):
            _date_changed_files(changed)
        return renew(changed, project.needed, [path for path in places if not path.startswith("~/")], reasons)


def _load_record(place: Path, project: ProjectEnvironment, *, is_marked: bool) -> SetupRecord:
    """Read the record of a setup; ``is_marked`` is all that older versions noted about the outcome of its installs."""
    record = SetupRecord.load(place)
    if record.outcomes or not is_marked:
        return record
    return replace(record, outcomes=dict.fromkeys(map(name_of, project.installs), InstallOutcome(is_unknown=True)))


def _carry_record(
    folder: Path, project: ProjectEnvironment, record: SetupRecord, tree: ChangedTree, sources: bytes, reset: set[str]
) -> dict[Install, str]:
    """Make an earlier setup's record that of a task, and return the reason, if any, to repeat each install.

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
            changed = compare(tree, _tops(task, folder), record.sources, sources, was_written=was_written)
            _check_own_setup(task, project, changed, record, tree, {path: path for path in installed})
            lasting = placed_in_tree(folder).keys() - changed.changed if is_whole else set()
            reasons = _carry_record(folder, project, record, changed, sources, set(changed.files) - lasting)
            done = {name for name, outcome in record.outcomes.items() if not outcome.has_failed}
            # A deferred install that has run here is kept up to date, since a script may use it.
            due = [one for one in project.installs if not one.is_deferred or name_of(one) in done]
            new = [one for one in due if record.outcomes and name_of(one) not in record.outcomes]
            return (*renew(changed, [one for one in due if one not in new], installed, reasons), *new)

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


def cached_places(kept: int) -> dict[str, str]:
    """Return the folders in the copy of a cache entry, by their paths in the tree or, after ``~/``, in the home."""
    paths = (read_inner(kept, b"files/paths", LIST_BYTES_MAX) or b"").splitlines()[:KEPT_MAX]
    return {os.fsdecode(path.removeprefix(b"./")): f"files/{number}" for number, path in enumerate(paths)}


def _tops(task: Task, *folders: Path) -> list[str]:
    return [f"{INSIDE_TREE}/{project_folder(task)}", *(os.path.realpath(folder / "tree") for folder in folders)]


def _check_own_setup(
    task: Task, project: ProjectEnvironment, tree: ChangedTree, record: SetupRecord, at: int, places: dict[str, str]
) -> None:
    if tree.changed and has_own_setup(task):
        script = tree.text(SETUP_PATH) if task.spec.setup else "\n".join(one.command for one in project.installs)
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
            changed_ns = (_carry_folder(context.settings, project_folder(task)) / name).stat().st_ctime_ns
            listed += os.fsencode(f"carried {changed_ns}\t{name}\0")
    placed = placed_in_tree(repo.parent)
    return listed + os.fsencode("".join(f"{entry.replace(' ', ' blob ')}\t{path}\0" for path, entry in placed.items()))


async def prepare_tree(context: TaskContext, task: Task, after_ns: int = 0) -> ProjectEnvironment:
    """Put the files of ``--with`` and ``tasks.carry`` into a task's tree, and work out its environment."""
    extra_patterns = await place_extra_files(context, task, after_ns)
    if task.spec.empty_folders:
        # Only now, since a folder of ``--with`` is ignored as a whole only if the tree lacks it.
        await trio.to_thread.run_sync(make_empty_folders, context.folder_of(task.key) / "tree", task.spec)
    if task.spec.private_paths:
        await trio.to_thread.run_sync(make_private, context.folder_of(task.key) / "tree", task.spec)
    carried: list[str] = []
    withheld = ""
    if context.gets_carried_files(task):
        with context.opened(task) as at, inner_place(at, b"tree/any") as (tree, _):
            carried, withheld = await trio.to_thread.run_sync(
                carry_files, context.settings, project_folder(task), identity_of_task(task.spec), tree
            )
    project = await prepare_environment(context, task)
    if withheld:
        project.skipped.insert(0, f"{withheld} (on {context.directory.me.name}). ")
        await trio.to_thread.run_sync(store_environment, context.folder_of(task.key), project)
    made = [*project.keep, *["*.egg-info"] * bool(project.installs)] if has_setup(task.spec) else []
    _exclude(
        context.folder_of(task.key),
        [
            *(f"/{name}" if "/" in name else name for name in made if not name.startswith("~/")),
            *(f"/{name}" for name in carried),
            *extra_patterns,
            *(ignore_pattern(os.fsdecode(path)) for path in task.spec.place.environments),
        ],
    )
    return project


def read_made(folder: Path) -> tuple[list[str], bool] | None:
    """Return the folders of the tree that a task's setup made or restored, and whether its installs must be repeated;
    None if it did neither.
    """
    with suppress(OSError), opened_folder(folder / "kept" / "files") as files:
        paths = (read_inner(files, b"paths", LIST_BYTES_MAX) or b"").splitlines()[:KEPT_MAX]
        in_tree = {os.fsdecode(path[2:]) for path in paths if path.startswith(b"./")}
        return sorted(in_tree), read_inner(files, AGAIN.encode(), 1) is not None
    return None


def cache_key(context: TaskContext, task: Task, project: ProjectEnvironment, paths: Iterable[str] | None = None) -> str:
    """Return :func:`setup_key` for a task; raises Refused if its tree has another setup script than its offer."""
    spec = task.spec
    with opened_folder(context.folder_of(task.key) / "tree") as tree:
        # The task's command decides whether an install may fail, and all commands share the dependencies.
        installs = [replace(one, may_fail=False) for one in project.installs]
        content = read_linked(tree, SETUP_PATH, SETUP_BYTES_MAX + 1) if spec.setup else repr(installs).encode()
        if content is not None and len(content) > SETUP_BYTES_MAX:
            raise Refused(f"{SETUP_PATH} is larger than {SETUP_BYTES_MAX >> 10} KiB", reason="setup")
        if content is None or (spec.setup and blob_id(content, sha256=len(spec.setup) == 32) != spec.setup):
            raise Refused(f"{SETUP_PATH} in the task's tree differs from the one in its offer", reason="setup")
        week = 0 if all(one.is_locked for one in project.installs) else context.now_ms() // UNLOCKED_MS
        around = os.fsencode(project_folder(task) + (f"\0{project.key}\0{week}" if spec.auto_setup else ""))
        if (extra := spec.extra_files) is not None:
            folder = context.folder_of(task.key)
            # Nobody knows for which files a script has looked in vain. An installer's are found by their names.
            if has_own_setup(task):
                around += ascii((task.key.requester, extra.source, extra.paths, siblings_digest(folder))).encode()
            else:
                around += siblings_digest(folder).encode()
        # A user's own command may name a script, or a list of packages.
        own = " ".join(one.command for one in project.installs if one.tool not in INSTALLERS)
        named = [os.path.normpath(word).encode() for word in re.findall(r"[\w./-]+", own)]
        sandboxed = context.sandbox != "none"
        return setup_key(tree, content, around, project.keep, sandboxed=sandboxed, paths=paths, named=named)


def setup_key(
    tree: int,
    content: bytes,
    project: bytes,
    keep: Iterable[str],
    *,
    sandboxed: bool,
    paths: Iterable[str] | None = None,
    named: Iterable[bytes] = (),
) -> str:
    """Hash everything that decides what a setup makes in an open tree; ``paths`` lists its files if it also has build
    output, and ``named`` further files that count.
    """
    found = _find_inputs(tree, "") if paths is None else filter(_is_searched, filter(is_input, set(paths)))
    whole = hashlib.blake2b(digest_size=16, person=b"hivemesh-setup-2")
    rest = [project, *(name.encode() for name in keep), system_release(), b"walled" if sandboxed else b"bare"]
    for part in chain([content], _inputs(tree, found, [*lock_files(content), *named]), rest):
        whole.update(b"%d:" % len(part) + part)
    return base32(whole.digest())


def _inputs(tree: int, inputs: Iterable[str], named: list[bytes]) -> Iterator[bytes]:
    """Yield name and hash of the lock files and manifests of an open tree, and of the files that they include."""
    waiting, seen = [*sorted(inputs), *map(os.fsdecode, reversed(named))], set()
    while waiting:
        path = waiting.pop()
        if (place := (resolve(tree, os.path.dirname(path)), os.path.basename(path))) in seen:
            continue
        seen.add(place)
        try:
            with (
                inner_place(tree, os.fsencode(resolve(tree, path) or "")) as (at, name),
                os.fdopen(open_file(at, os.fsdecode(name)), "rb") as file,
            ):
                hashed = hashlib.file_digest(file, "blake2b").digest()
                file.seek(0)
                text = "" if path.endswith(_INCLUDES_NOTHING) else decode(file.read(LOCK_BYTES_MAX))
        except (OSError, ValueError):
            continue
        yield from (os.fsencode(path), hashed)
        included = dict.fromkeys(found[1] or found[2] for found in _INCLUDED.finditer(text))
        if len(seen) + len(waiting) + len(included) > INPUTS_MAX:
            raise Refused(f"the tree has more than {INPUTS_MAX:,} manifests and files included by them", reason="setup")
        waiting += [os.path.normpath(os.path.join(os.path.dirname(path), other)) for other in included]


def _find_inputs(at: int, folder: str) -> Iterator[str]:
    with os.scandir(at) as entries:
        names = [(entry.name, entry.is_dir(follow_symlinks=False)) for entry in entries]
    for name, is_folder in names:
        if not is_folder:
            yield from filter(is_input, [folder + name])
        elif _is_searched(f"{folder}{name}/"):
            with suppress(OSError), opened_inner(at, name) as inner:
                yield from _find_inputs(inner, f"{folder}{name}/")


def _is_searched(path: str) -> bool:
    folders = path.split("/")[:-1]
    return len(folders) <= INPUT_DEPTH_MAX and {".git", ".venv", "node_modules"}.isdisjoint(folders)


def system_release() -> bytes:
    """Describe this machine's operating system."""
    try:
        return Path(SYSTEM_FILE).read_bytes()
    except OSError:
        return b""


def _exclude(folder: Path, patterns: Collection[str]) -> None:
    """Have git ignore some files of a task's tree, so that they are no part of its result."""
    if patterns:
        (folder / "repo" / "info").mkdir(exist_ok=True)
        (folder / "repo" / "info" / "exclude").write_bytes(os.fsencode("".join(f"{line}\n" for line in patterns)))


def carry_files(settings: RunSettings, project: str, identity: str, tree: int) -> tuple[list[str], str]:
    """Copy a project's ``tasks.carry`` files that an open tree lacks into it. It blocks.

    Returns:
        Their names, and a note if they are withheld from this repository.

    Raises:
        Refused: A file exists and cannot be copied whole.
    """
    copied, folder = [], _carry_folder(settings, project)
    if settings.gate_dir and settings.carry and folder.is_dir():
        note_clones(settings.gate_dir, [(identity, project)])
        if not is_stored_for(settings.gate_dir, folder.name, CARRY, identity):
            fix = f"if they are for this one: hivemesh rule assign {short_id(identity)} --project {folder.name} --carry"
            if not identity:
                fix = "a shallow clone is recognised only if both machines are up to date: hivemesh machine update"
            return (
                [],
                f"the files of tasks.carry were left out, as another repository is named {folder.name} too; {fix}",
            )
    for name in settings.carry:
        try:
            os.lstat(folder / name)
        except (FileNotFoundError, NotADirectoryError):
            continue  # The setting names the files of all projects.
        except OSError:
            pass  # The copy fails with the reason.
        try:
            copy_whole(folder / name, tree, name, settings.disk_bytes_max or DISK_BYTES_MAX)
        except FileExistsError:
            continue
        except OSError as error:
            why = error.strerror or str(error)
            raise Refused(f"{folder / name} of tasks.carry cannot be copied: {why}", reason="setup") from error
        copied.append(name)
    return copied, ""


def _carry_folder(settings: RunSettings, project: str) -> Path:
    folders = (Path(settings.carry_folder, name) for name in names_of(project))
    return next(filter(os.path.isdir, folders), Path(settings.carry_folder, project))


def copy_whole(source: Path, tree: int, name: str, bytes_max: int) -> None:
    """Copy a plain file to a new name below an open folder, through no link there; raises OSError."""
    found = source.stat()
    if not stat.S_ISREG(found.st_mode):
        raise OSError("it is not a plain file")
    if found.st_size > bytes_max:
        raise OSError("it is larger than tasks.disk_bytes_max")
    if resolve(tree, os.path.dirname(name)) != os.path.dirname(name):
        raise OSError("its folder is a link in the tree")
    with source.open("rb") as original, inner_place(tree, os.fsencode(name), make=True, mode=FOLDER_MODE) as (at, last):
        mode = 0o600 | found.st_mode & stat.S_IXUSR
        with os.fdopen(os.open(last, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode, dir_fd=at), "wb") as copy:
            shutil.copyfileobj(original, copy)


async def _copy_from_cache(context: TaskContext, entry: Path, kept: Path) -> bool:
    """Copy a cache entry into a task's folder, and return True if there was one."""
    if not (entry / "files").is_dir():
        return False
    os.utime(entry)
    try:
        (entry / "spare").rename(kept / "files")
    except OSError:
        with context.mirrors.keeping(entry):
            return await copy_folder(entry / "files", kept / "files")
    return True


async def copy_folder(source: Path, target: Path, *, patiently: bool = False) -> bool:
    """Copy a folder unchanged, as copy-on-write where the file system can, and return True if all of it was copied."""
    words = ["cp", *(["-a", "--reflink=auto"] if LINUX else ["-ac"]), str(source), str(target)]
    done = await trio.run_process(
        ["nice", *words] if patiently else words, check=False, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    )
    return done.returncode == 0


def restore_copy(entry: Path, kept: int, folder: Path, tree: int, home: int, keep: Collection[str]) -> bool:
    """Adapt the copy of a cache entry in ``kept`` to its new folder and move it into a tree and a home; returns True on
    success.
    """
    is_bare = (entry / ROOT).exists()
    return (
        _relocate(entry, kept, os.fsencode(folder))
        and _has_pythons(kept, str(folder / "home") if is_bare else INSIDE_HOME, is_bare=is_bare)
        and _move_into_place(kept, tree, home, keep)
    )


def _has_pythons(kept: int, home: str, *, is_bare: bool) -> bool:
    """Check that the Python of each cached venv still exists: one that the setup downloaded lay in its home, and may
    not be cached.
    """
    paths = (read_inner(kept, b"files/paths", LIST_BYTES_MAX) or b"").splitlines()[:KEPT_MAX]
    cached = [home + os.fsdecode(path[1:]) for path in paths if path.startswith(b"~/")]
    for number in range(len(paths)):
        if not (found := _VENV_HOME.search(read_inner(kept, b"files/%d/pyvenv.cfg" % number, _START_BYTES) or b"")):
            continue
        python = os.fsdecode(found[1])
        # A sandboxed task must not learn which paths exist outside, so only others have theirs checked.
        if not (
            any(is_below(python, one) for one in cached)
            if is_below(python, home)
            else not is_bare or os.path.isdir(python)
        ):
            return False
    return True


def _relocate(entry: Path, kept: int, folder: bytes) -> bool:
    """Replace the old folder's path in files that were made without a sandbox, and return True on success."""
    if not (entry / ROOT).exists():
        return True
    try:
        before = (entry / ROOT).read_bytes()
        with opened_inner(kept, "files") as files:
            named = entry / NAMED
            known = named.read_bytes().split(b"\0") if named.exists() else find_mentions(files, before)
            for path in filter(None, known):
                with inner_place(files, path) as (at, name):
                    replace_path(at, name, before, folder)
    except OSError as error:
        _log.info("paths in cached setup files cannot be updated, so the setup script runs again: %s", error)
        return False
    return True


def _list_mentions(entry: Path) -> None:
    """List in advance the files whose paths must be replaced in a copy, so that no task waits for the search.

    Raises:
        OSError: The disk failed.
    """
    if not (entry / ROOT).exists() or (entry / NAMED).exists():
        return
    with opened_folder(entry / "files") as files:
        named = b"\0".join(find_mentions(files, (entry / ROOT).read_bytes()))
    (entry / HALF).write_bytes(named)
    (entry / HALF).rename(entry / NAMED)


def _move_into_place(kept: int, tree: int, home: int, keep: Collection[str]) -> bool:
    """Move the folders of a cached copy into the tree and the home, and return True if all of them are there.

    In the home, only folders named in ``tasks.keep`` are restored: everything else there is written by this node for
    the agent.
    """
    try:
        files = open_inner(kept, "files")
    except OSError:
        return False
    try:
        paths = (read_inner(files, b"paths", LIST_BYTES_MAX) or b"").splitlines()
        for number, path in enumerate(paths[: KEPT_MAX + 1]):
            # Only this node may write the files by which git finds the tree's repository.
            if any(map(is_git_name, path.split(b"/"))) or (path.startswith(b"~/") and os.fsdecode(path) not in keep):
                raise OSError(f"{path[:80]!r} must not be cached")
            root, inner = (home, path[2:]) if path.startswith(b"~/") else (tree, path.removeprefix(b"./"))
            with inner_place(root, inner, make=True, mode=FOLDER_MODE) as (at, name):
                os.rename(str(number), name, src_dir_fd=files, dst_dir_fd=at)
    except OSError as error:
        _log.info("cached setup files cannot be restored, so the setup script runs again: %s", error)
        return False
    finally:
        os.close(files)
    return len(paths) <= KEPT_MAX


def save_setup(folder: Path, setup: SetupState, *, sandboxed: bool) -> None:
    """Save what a task's setup script made to the cache, before the task's folder is deleted.

    An existing entry stays, unless its failed install has now succeeded; then the next setup makes a whole one.

    Args:
        folder: The task's folder.
        setup: State from :func:`restore_setup`.
        sandboxed: The script ran in a sandbox, where paths are the same for every task.
    """
    made = folder / "kept" / "files"
    if setup.entry and setup.ready and setup.again and _has_failure(made) and not _has_failure(folder / "kept"):
        set_aside(setup.entry)
    if setup.entry is None or setup.ready or made.is_symlink() or not made.is_dir():
        return
    with suppress(OSError):
        setup.entry.mkdir(mode=0o700, exist_ok=True)
        if (setup.entry / "files").exists():
            return
        if not sandboxed:
            (setup.entry / ROOT).write_bytes(os.fsencode(setup.folder or folder))
        made.rename(setup.entry / "files")


def _has_failure(place: Path) -> bool:
    return any(outcome.has_failed for outcome in SetupRecord.load(place).outcomes.values())


async def prepare_spare(context: TaskContext, setup: SetupState) -> None:
    """Make a copy of a cache entry for the next task.

    If cancelled: there is no spare copy, and the next task makes its own.
    """
    entry = setup.entry
    if entry is None or not setup.is_shared or not (entry / "files").is_dir() or (entry / "spare").exists():
        return
    fresh = f"{HALF}{context.entropy(8).hex()}"
    with context.mirrors.keeping(entry):
        try:
            if await copy_folder(entry / "files", entry / fresh, patiently=True):
                await trio.to_thread.run_sync(_list_mentions, entry)
                (entry / fresh).rename(entry / "spare")
        except OSError:
            _log.info("another task prepared a copy of the setup cache first")
        finally:
            with trio.CancelScope(shield=True):
                await remove_parts(entry, (fresh,))


TEXT_BYTES_MAX = 1 << 20
"""Largest file in which paths are replaced; a larger one is no script and stays as it is."""
DEPTH_MAX = 200
"""Folder depth to which paths are replaced; deeper files stay as they are."""
_START_BYTES = 8_192


def find_mentions(at: int, wanted: bytes, path: bytes = b"") -> Iterable[bytes]:
    """Find the text files and links below an open folder that contain a path.

    Args:
        at: Descriptor of the folder.
        wanted: The path to look for.
        path: Path of the folder, put before each result.

    Yields:
        Paths of the files and links.

    Raises:
        OSError: A folder cannot be read.
    """
    with os.scandir(at) as entries:
        names = sorted(
            (os.fsencode(entry.name), entry.is_dir(follow_symlinks=False), entry.is_symlink()) for entry in entries
        )
    for name, is_folder, is_link in names:
        here = os.path.join(path, name)
        if is_folder and path.count(b"/") >= DEPTH_MAX:
            continue
        if is_folder:
            with opened_inner(at, os.fsdecode(name)) as inner:
                yield from find_mentions(inner, wanted, here)
        elif wanted in (os.readlink(name, dir_fd=at) if is_link else _text(at, name)):
            yield here


def _text(at: int, name: bytes) -> bytes:
    """Read a text file; other files give an empty result."""
    try:
        fd = open_file(at, os.fsdecode(name))
    except OSError:
        return b""
    with os.fdopen(fd, "rb") as file:
        if os.fstat(fd).st_size > TEXT_BYTES_MAX:
            return b""
        start = file.read(_START_BYTES)
        return b"" if b"\0" in start else start + file.read()


def replace_path(at: int, name: bytes, before: bytes, now: bytes) -> None:
    """Replace a path in a text file or link.

    Args:
        at: Descriptor of the folder that holds the file.
        name: Name of the file.
        before: The old path.
        now: The new path.

    Raises:
        OSError: The file cannot be written.
    """
    found = os.stat(name, dir_fd=at, follow_symlinks=False)
    if stat.S_ISLNK(found.st_mode):
        target = os.readlink(name, dir_fd=at)
        os.unlink(name, dir_fd=at)
        os.symlink(target.replace(before, now), name, dir_fd=at)
        return
    text = _text(at, name).replace(before, now)
    # Write a new file, because the old one may be read-only or have other hard links.
    os.unlink(name, dir_fd=at)
    with os.fdopen(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600, dir_fd=at), "wb") as file:
        file.write(text)
        os.fchmod(file.fileno(), stat.S_IMODE(found.st_mode))
