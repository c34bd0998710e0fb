"""``apply --artifact``: writes files of a task into the work tree, from its result or from its workspace.

Git does not know these files, so nothing is merged: a file that differs is set aside for ``undo``, and replaced. So
is a link; nothing is written through one.
"""

from __future__ import annotations

import filecmp
import os
import stat
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.errors import Refused, Unreachable, Usage
from node.base.system.disk import read_start
from node.tasks.apply.applied_files import find_unchanged, record_applied
from node.tasks.apply.plan import name_some, runs_later
from node.tasks.apply.work_tree import FileChanged, FileStamp, NewFile, WorkTree, open_for_writing
from node.tasks.requester.receive_files import Received, has_same_names, receive_files
from node.tasks.requester.validate import checked_patterns
from node.tasks.state.artifact_archive import ArchivedFile
from node.tasks.state.artifact_folder import ARTIFACTS, list_archived, read_missing
from node.tasks.state.artifact_patterns import from_top, matcher
from node.tasks.state.builds import find_built_files, is_configured_build
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import deleted_words, folders_of
from node.tasks.state.missing_artifacts import ALL, UNMATCHED, describe_missing, find_unmatched
from node.tasks.state.set_aside import keep_only_copies
from node.tasks.state.task import OUTPUT_ONLY, Task
from node.tasks.worker.listed_paths import find_states
from node.tasks.worker.workspace.files import DEPENDENCIES
from node.tasks.worker.workspace.output import list_files
from node.undo.loss import BUILD_OUTPUT, DELETED, Loss
from node.undo.older_versions import mark_older_files
from node.undo.own_writes import own_writes
from node.undo.store import Copy, list_copies

_ELF, _MACH_O = b"\x7fELF", b"\xcf\xfa\xed\xfe"
_ELF_MACHINE = slice(18, 20)
_BUILD_FILES = (b"/CMakeCache.txt", b"/build.ninja")


@dataclass(frozen=True, slots=True)
class ArtifactPlan:
    """The files that ``apply --artifact`` is about to write.

    Attributes:
        seen: State of each in the work tree; None for a new one.
        later: Those that a program runs later without asking.
        foreign: Programs and libraries for another system or processor.
        builds: Build folders of CMake or Meson that would get the task's configuration.
    """

    seen: dict[bytes, FileStamp | None]
    later: tuple[bytes, ...]
    foreign: tuple[bytes, ...]
    builds: tuple[bytes, ...]


async def gather_artifacts(
    context: TaskContext, task: Task, typed: Sequence[str], scratch: Path, *, may_fetch: bool, after_run: bool
) -> tuple[Received, list[str]]:
    """Get the files that match patterns, which begin in the task's folder; returns them with notes for the user.

    Args:
        context: Shared dependencies of the task code.
        task: Task of this requester.
        typed: The patterns.
        scratch: Empty folder for the files that come from the worker.
        may_fetch: The caller may have files that are not in the result.
        after_run: For ``run --apply``, which takes only the result.

    Raises:
        Usage: A pattern is invalid, or nothing matches.
        MeshError, OSError: As for :func:`receive_files`.
    """
    if not typed or "" in typed:
        raise Usage("--artifact needs a path or pattern", hint="such as --artifact 'dist/*.whl'")
    patterns, notes = checked_patterns(from_top(typed, task.spec.folder)), []
    try:
        matches, was_asked = matcher(patterns), matcher(from_top(task.spec.artifacts, task.spec.folder))
    except ValueError as error:
        raise Usage(str(error)) from None
    received = await _gather_result(context, task, patterns, scratch / "result")
    known = [*map(os.fsdecode, received.files), *(received.missing.keys() - {ALL})]
    is_whole = not task.spec.access.as_me  # Its result has only the files that it wrote.
    wanted = [one for one in patterns if not (is_whole and was_asked(one) and any(map(matcher([one]), known)))]
    has_output = task.left and (task.left.tree.largest or task.left.tree.more)
    is_on_worker = task.spec.workspace or has_output or not task.final or ALL in received.missing
    if wanted and is_on_worker and may_fetch and not after_run:
        try:
            received = _combine(received, await receive_files(context, task, wanted, scratch))
        except (Unreachable, Refused) as error:
            if not received.files:
                raise
            notes.append(f"only the files in the task's result were taken: {error.message}")
            received.missing |= dict.fromkeys(wanted, "not_fetched")
    received.missing |= await run_sync(received.drop_stray_links, matches)
    known = [*map(os.fsdecode, received.files), *received.missing]
    received.missing |= find_unmatched(typed, task.spec.folder, known, only_written=after_run and not is_whole)
    if received.files and not task.final:
        notes.append("warning: the task is still running, so a file may be half written")
    if received.deleted:
        notes.append(f"that task's {deleted_words(received.deleted)}")
    has_no_match = not received.files and all(cause in UNMATCHED for cause in received.missing.values())
    if (has_no_match or (received.deleted and not received.files)) and not after_run:
        message = notes[0] if notes else describe_missing(received.missing)
        raise Usage(message, hint=_why_nothing(task, may_fetch=may_fetch))
    return received, notes


async def _gather_result(context: TaskContext, task: Task, patterns: Sequence[str], scratch: Path) -> Received:
    """Get the matching artifacts of a task's result; from the worker, if they have stayed there."""
    own = context.folder_of(task.key)
    folder, matches = own / ARTIFACTS, matcher(patterns)
    if task.reason == OUTPUT_ONLY:
        for copy in await run_sync(list_copies, str(context.undo_dir)):
            if copy.series == own.name:
                folder = Path(copy.folder, "files")
    if task.spec.artifacts and (task.result_bytes or task.reason == OUTPUT_ONLY) and not folder.exists():
        await run_sync(scratch.mkdir)
        received = await receive_files(context, task, patterns, scratch, of_result=True)
        received = Received(received.files, missing=received.missing)
    else:
        files = await run_sync(_list_stored, own, folder, matches)
        received = Received(files, missing=await run_sync(read_missing, own))
    # An unreadable folder or a shortened path may not match, and counts if all patterns of the run are given.
    if not set(from_top(task.spec.artifacts, task.spec.folder)) <= set(patterns):
        received.missing = {path: why for path, why in received.missing.items() if path == ALL or matches(path)}
    if task.left and not received.files:
        received.deleted = task.left.deleted
    return received


def _list_stored(own: Path, folder: Path, matches: Callable[[str], bool]) -> dict[bytes, Path | ArchivedFile]:
    """List the matches in a folder of artifacts, and in the archive of a task's ``own`` directory."""
    archived = {path: file for path, file in list_archived(own) if matches(os.fsdecode(path))}
    single = filter(matches, list_files(folder, lambda path, name: False))
    return {**{os.fsencode(path): folder / path for path in single}, **archived}


def _combine(result: Received, workspace: Received) -> Received:
    """Add the artifacts of a result, which go first, to the files from its workspace."""
    workspace.files |= result.files
    workspace.newer = [path for path in workspace.newer if path not in result.files]
    workspace.older = {path: at_ms for path, at_ms in workspace.older.items() if path not in result.files}
    missing = workspace.missing | result.missing
    workspace.missing = {
        path: why for path, why in missing.items() if path != ALL and os.fsencode(path) not in workspace.files
    }
    return workspace


def _why_nothing(task: Task, *, may_fetch: bool) -> str:
    if not task.final:
        return "it is still running, and may write it later"
    if not (task.spec.workspace or task.left):
        return "it left no such files; to get caches or dependencies, run it again with --artifact"
    if not may_fetch:
        return "an agent gets no files from the workspace of a person's task"
    if task.spec.folder:
        return "patterns begin in the folder in which the task was started"
    return f"to see what it left: hivemesh show {task.text_id[:12]}"


def plan_artifacts(
    top: Path, files: Mapping[bytes, Path | ArchivedFile], run_later: Collection[str], *, case_sensitive: bool
) -> ArtifactPlan:
    """Compare files with the work tree; call it in a thread.

    Raises:
        Refused: Reason ``conflict``, if a folder or a link to one is in the way, or two of the files would be one.
    """
    if has_same_names(files, case_sensitive=case_sensitive):
        raise Refused("two of the files have the same name on this disk", reason="conflict", hint="name only one")
    seen, obstacles = {}, set()
    with WorkTree(top) as tree:
        # Links come last, so that each finds its target.
        stamps = tree.stamps(sorted(files, key=lambda path: (_is_link(files[path]), path)))
        checked_folders = set()
        for path, stamp in stamps.items():
            source, folder = files[path], path.rpartition(b"/")[0]
            if stamp is None:
                if folder not in checked_folders and (obstacle := tree.obstacle(path, ())):
                    obstacles.add(obstacle)
                checked_folders.add(folder)
            elif not (stat.S_ISREG(stamp.mode) or stat.S_ISLNK(stamp.mode)):
                obstacles.add(path)
            elif _is_same(source, f"{top}/{os.fsdecode(path)}", stamp):
                continue
            seen[path] = stamp
    if in_the_way := tuple(sorted(obstacles)):
        message = f"a link, folder or file is in the way: {name_some(in_the_way)}; nothing was changed"
        raise Refused(message, reason="conflict", hint="move it away, then run the command again")
    later = tuple(path for path in seen if runs_later(path, run_later) or _is_imported(path))
    own = read_start(os.path.realpath(sys.executable), _ELF_MACHINE.stop) or b""
    folders = {os.path.dirname(path) for path in seen if (b"/" + path).endswith(_BUILD_FILES)}
    builds = tuple(folder + b"/" for folder in sorted(folders) if is_configured_build(top / os.fsdecode(folder)))
    return ArtifactPlan(seen, later, tuple(path for path in seen if _is_foreign(files[path], own)), builds)


def find_replaced_non_builds(top: Path, plan: ArtifactPlan, in_git: Collection[bytes]) -> list[str]:
    """List the files that a plan replaces and that are no parts of builds; call it in a thread."""
    replaced = [os.fsdecode(path) for path, stamp in plan.seen.items() if stamp]
    tracked = set(map(os.fsdecode, in_git))
    built = find_built_files(find_states(top, replaced), tracked | folders_of(tracked))
    return [path for path in replaced if path not in built]


def _is_link(source: Path | ArchivedFile) -> bool:
    return isinstance(source, Path) and source.is_symlink()


def _is_same(source: Path | ArchivedFile, local: str, stamp: FileStamp) -> bool:
    if isinstance(source, ArchivedFile):
        is_alike = stamp.bytes == source.size_bytes and source.is_executable == bool(stamp.mode & stat.S_IXUSR)
        return is_alike and stat.S_ISREG(stamp.mode) and read_start(local, stamp.bytes + 1) == source.read()
    if source.is_symlink() or stat.S_ISLNK(stamp.mode):
        return source.is_symlink() and stat.S_ISLNK(stamp.mode) and os.readlink(source) == os.readlink(local)
    return not (source.stat().st_mode ^ stamp.mode) & stat.S_IXUSR and filecmp.cmp(source, local, shallow=False)


def _is_imported(path: bytes) -> bool:
    """Check whether a file lies among installed code, where no diff would show it."""
    return not {*DEPENDENCIES, "site-packages"}.isdisjoint(os.fsdecode(path).casefold().split("/"))


def _is_foreign(file: Path | ArchivedFile, own: bytes) -> bool:
    """Check whether a file is machine code of another kind than a program of this machine, which starts as ``own``."""
    if _is_link(file):
        return False
    start = file.read() if isinstance(file, ArchivedFile) else read_start(str(file), _ELF_MACHINE.stop) or b""
    if start.startswith(_ELF):
        return not own.startswith(_ELF) or start[_ELF_MACHINE] != own[_ELF_MACHINE]
    return start.startswith(_MACH_O) and own.startswith(_ELF)


async def write_artifacts(
    context: TaskContext, task: Task, top: Path, files: Mapping[bytes, Path | ArchivedFile], plan: ArtifactPlan
) -> Copy | None:
    """Write the planned files, and return the copy of those that they replace.

    Raises:
        Refused: Those cannot be set aside, or one was changed meanwhile.
        OSError: The disk failed; the same command continues.
    """
    undo_dir, folder = context.undo_dir, context.folder_of(task.key)
    what = f"apply {task.text_id[:12]} --artifact"
    replaced = [os.path.join(top, os.fsdecode(path)) for path, stamp in plan.seen.items() if stamp]
    copy = await keep_only_copies(undo_dir, Loss(replaced, DELETED | {BUILD_OUTPUT}), what) if replaced else None

    def write() -> None:
        with own_writes(str(undo_dir), str(top), replaced), open_for_writing(top, plan.seen, folder) as tree:
            written = tree.put({path: NewFile(files[path], stamp) for path, stamp in plan.seen.items()})
        if copy:
            unchanged = find_unchanged(context.folder, plan.seen)
            mark_older_files(copy, {os.path.relpath(top / path, copy.path) for path in unchanged})
        if task.final:  # The last version is still to come.
            record_applied(folder, files, written)

    try:
        await run_sync(write)
    except FileChanged as changed:
        message = f"{name_some((changed.path,))} was changed meanwhile and is left as it is; earlier files are done"
        raise Refused(message, reason="moved", hint="to continue, run the command again") from None
    return copy
