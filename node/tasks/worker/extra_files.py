"""Puts the files of ``--with`` in and beside a task's tree before its setup, and takes them away when it has ended.

Untouched ones wait in a part of the workspace that no sandbox shows, from where the next task that names the same
content gets them by a rename. Only the untouched files of a folder that is sent as it is stay in the kept tree
(``in_place``), until a task comes that does not get them. Changes to the files that the clone's answer sends are kept
(``changed_files``), and all others are set aside. The tree is untrusted, so no link in it is followed.
"""

from __future__ import annotations

import json
import logging
import os
import re
import stat
import time
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from itertools import groupby
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.crypto import content_id
from mesh.base.errors import Refused
from mesh.base.printable import escaped_exactly
from node.base.config.sandbox_paths import is_below
from node.base.git.command import GitFailed, last_line, split_paths
from node.base.git.stored_files import StoredFiles, write_stored
from node.base.git.unpack import FILE_MODE, FOLDER_MODE, list_tree
from node.base.git.untracked import looks_secret
from node.base.messages.extra_files import (
    BESIDE,
    EMPTY_MARK,
    INSIDE,
    MACHINE_BOUND,
    ExtraFiles,
    shown_path,
    some_paths,
    stored_path,
)
from node.base.messages.private_paths import unpack_masks
from node.base.system.files import inner_place, opened_folder
from node.base.system.remove import remove_parts
from node.tasks.state.builds import find_built_files
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import folders_of
from node.tasks.state.set_aside import keep_only_copies
from node.tasks.state.task import Task
from node.tasks.worker.changed_files import blob_id_of, drop_outdated, keep_changed, put_changed, read_changed
from node.tasks.worker.extra_commit import read_extra_commit
from node.tasks.worker.file_times import plan_times, set_source_times, with_changed_times
from node.tasks.worker.in_place import InPlace, find_untouched, read_in_place, state_of, write_in_place
from node.tasks.worker.listed_paths import (
    delete_empty_folders,
    delete_paths,
    find_states,
    move_files,
    with_whole_folders,
)
from node.tasks.worker.siblings import EXTRA, gather_siblings, spread_siblings
from node.tasks.worker.workspace_parts import DROPPED, OTHER_FILES, WORKSPACE
from node.undo.loss import Loss
from node.undo.output_copies import mark_older, read_manifest
from node.undo.store import Copy, read_copy

_PLACED, _NOTE, _SIBLINGS = "placed", "note", "siblings"
"""Files in EXTRA: the entries and states of the placed files, sentences for the user, and a hash of the siblings."""
_LAST_COPY = "with-copy"
"""File in a workspace that names the last copy of such files."""
_CHANGED = "changed"
"""State of a placed file that an earlier task has changed or deleted."""
_TOUCHED = ".touched"
"""End of the name of a file in the store that no task gets again."""
_READ_BY_GIT = ("/.gitignore", "/.gitattributes")
"""Files that never stay in place, since git would obey them while it cleans and updates the tree."""
_SPECIAL = re.compile(r"[\r\n\\*?\[ ]")

_log = logging.getLogger(__name__)

Entries = Mapping[str, str]
"""Git's mode and id of each file, by its path from the task's folder."""


async def place_extra_files(context: TaskContext, task: Task, after_ns: int = 0) -> list[str]:
    """Write the files of a task whose tree is checked out, and return the patterns that keep them out of its result.

    The files that get new times get them after ``after_ns``, the end of the last task in this tree.

    Raises:
        Refused, OSError: They cannot all be written.
    """
    folder, extra = context.folder_of(task.key), task.spec.extra_files
    patterns = list(MACHINE_BOUND) if extra and extra.is_plain_folder else []
    if extra is None or not extra.commit:
        if read_changed(folder / WORKSPACE):
            await run_sync(drop_outdated, folder / WORKSPACE, {})
        return patterns
    try:
        stored, times = await read_extra_commit(context, folder, extra)
        entries = _checked_entries(extra, stored.entries)
        in_place = _as_placed(await run_sync(read_in_place, folder / WORKSPACE))
        arriving = {path: entry for path, entry in entries.items() if path not in in_place}
        for path in await _clear_the_way(context, task, arriving):
            del entries[path], arriving[path]
        changed = await run_sync(_still_changed, folder, extra, entries)
        unchanged = {path: entry for path, entry in arriving.items() if path not in changed}
        written = await _fill_store(context, folder, unchanged, stored.pieces)
        times_ns = {}
        if times:
            times_ns = await _plan_times(
                folder, task, with_changed_times(times, extra.changed_times), written, after_ns
            )
    except GitFailed as failed:
        if (mirror := context.extra_mirror_of(task)) is not None:
            mirror.mark_damaged()
        message = f"the files of --with cannot be written ({last_line(failed.text)}); run the command again"
        raise Refused(message, reason="bad_tree") from failed
    patterns += await run_sync(_ignore_patterns, folder, extra, entries)
    await run_sync(_place, folder, arriving, in_place, changed, unpack_masks(task.spec.private_paths), times_ns)
    if extra.newer:
        times_ns = await run_sync(_newer_times, folder, extra, entries)
    if of_sources := {path: at_ns for path, at_ns in times_ns.items() if _path_in_folder(path) not in entries}:
        await run_sync(set_source_times, folder, of_sources, len(str(task.spec.tree)) // 2)
    spread_siblings(context.for_task(task.spec), task)
    return patterns


def _still_changed(folder: Path, extra: ExtraFiles, entries: Entries) -> set[str]:
    """Return the files that a task gets as earlier ones have changed them, and drop all other changes."""
    sent = {path: entries.get(stored_path(path), "") for path in read_changed(folder / WORKSPACE)}
    lasting = _lasting(extra, [stored_path(path) for path in sent if sent[path]])
    versions = {shown_path(path): entries[path] for path in lasting}
    return set(map(stored_path, drop_outdated(folder / WORKSPACE, versions)))


async def _plan_times(
    folder: Path, task: Task, listed: bytes, written: Collection[str], after_ns: int
) -> dict[str, int]:
    # Output of an unknown age may lie in the real home, or in the cache of a setup script.
    if not after_ns and (task.spec.access.as_me or task.spec.setup):
        after_ns = time.time_ns()
    try:
        return await run_sync(plan_times, folder / WORKSPACE, listed, set(map(_path_in_tree, written)), after_ns)
    except ValueError:
        raise Refused("the task came with an invalid list of times", reason="bad_tree") from None


def _path_in_tree(path: str) -> str:
    return shown_path(path.removeprefix(f"{EXTRA}/"))


def _path_in_folder(path: str) -> str:
    if path.startswith("../"):
        return f"{EXTRA}/{stored_path(path)}"
    return stored_path(path)


async def lasting_versions(context: TaskContext, task: Task) -> dict[str, str]:
    """Return git's mode and id of each file of a task whose changes stay, by its path in the tree."""
    extra = task.spec.extra_files
    if extra is None or not (extra.commit and extra.lasting):
        return {}
    try:
        (stored, _), _ = await read_extra_commit(context, context.folder_of(task.key), extra)
    except GitFailed:  # Placing the files fails too, and says why.
        return {}
    return {shown_path(path): stored[path] for path in _lasting(extra, stored)}


def written_so_far(folder: Path, versions: Mapping[str, str]) -> set[str]:
    """Return the files that a running task got in the given versions, and has written or deleted since."""
    placed = {
        path: state
        for path, (entry, state) in _read_placed(folder).items()
        if state not in ("", _CHANGED) and versions.get(shown_path(path)) == entry
    }
    present = {path: state_of(status) for path, status in find_states(folder, placed).items()}
    # The last part of a state also changes with the file's mode or links.
    return {shown_path(path) for path in placed if present.get(path, "").split()[:-1] != placed[path].split()[:-1]}


async def check_in_place(
    context: TaskContext, task: Task, record: InPlace, lasting: Mapping[str, str]
) -> tuple[set[str], str]:
    """Take those of the recorded files out of a kept tree that its next task does not get as they lie.

    Args:
        context: Shared dependencies of the task code.
        task: That task, which has taken the tree.
        record: The workspace's record.
        lasting: From :func:`lasting_versions`.

    Returns:
        The files that stay, and sentences for the user.

    Raises:
        Refused, OSError: The tree must not be used.
    """
    folder = context.folder_of(task.key)
    wanted = {}
    if record.terms == _terms(task):
        wanted = {path: record.states[path] for path, entry in record.entries.items() if lasting.get(path) == entry}
    staying = await run_sync(find_untouched, folder / INSIDE, wanted)
    if len(staying) == len(record.entries):
        return staying, ""
    leaving = {path: one for path, one in _as_placed(record).items() if shown_path(path) not in staying}
    changed, _ = await run_sync(_take_back, folder, leaving, ())
    note = ""
    if changed:
        note = await _remove(context, task, changed, "ignored files that were changed between runs are reset")
    await run_sync(delete_empty_folders, folder, _folders_of(leaving))
    entries = {path: entry for path, entry in record.entries.items() if path in staying}
    await run_sync(write_in_place, folder / WORKSPACE, InPlace(record.terms, entries, record.states))
    return staying, note and f"{note}. "


def _terms(task: Task) -> str:
    """Hash what decides, beside its content, whether and how a task gets a file in place; empty if it gets none so."""
    extra = task.spec.extra_files
    if extra is None or not extra.is_whole or task.spec.agent:  # An agent may have committed such a file.
        return ""
    return content_id(ascii((extra.paths, extra.lasting, task.spec.private_paths)).encode(), size=16).hex()


def _as_placed(record: InPlace) -> dict[str, tuple[str, str]]:
    return {f"{INSIDE}/{path}": (entry, record.states[path]) for path, entry in record.entries.items()}


async def withdraw_extra_files(context: TaskContext, task: Task, *, keeps_tree: bool = False) -> str:
    """Take the files away from a task whose processes have ended, unless that was done; returns sentences for the user.

    With ``keeps_tree``, the tree is about to be kept as a workspace, and so files may stay in place.
    If some cannot be taken, the workspace loses its state, without which it is not kept.
    """
    if task.spec.extra_files is None:
        return ""
    try:
        return await _withdraw(context, task, task.spec.extra_files, keeps_tree=keeps_tree)
    except (OSError, ValueError, Refused) as fault:
        _log.warning("the files of --with stay in the tree of task %s: %s", task.text_id, fault)
        with suppress(OSError):
            (context.folder_of(task.key) / WORKSPACE / "state").unlink()
            return "the workspace is not kept, since the files of --with could not be taken out of it. "
        return ""


async def _withdraw(context: TaskContext, task: Task, extra: ExtraFiles, *, keeps_tree: bool) -> str:
    folder = context.folder_of(task.key)
    if not (placed := await run_sync(_read_placed, folder)):
        return ""
    gather_siblings(folder, extra)
    staying: dict[str, tuple[str, str]] = {}
    if keeps_tree and _terms(task):
        staying = await run_sync(_find_staying, folder, extra, placed)
        placed = {path: one for path, one in placed.items() if path not in staying}
    changed, deleted = await run_sync(_take_back, folder, placed, _lasting(extra, placed))
    if (changed or deleted) and (folder / WORKSPACE).is_dir():
        changed = await run_sync(_keep_lasting, folder, extra, placed, changed, deleted)
        if reset := sorted(set(deleted) - _lasting(extra, deleted)):
            _add_note(folder, f"the next run gets deleted files of --with again: {_some_placed(reset)}")
    if changed:
        note = await _remove(context, task, changed, "changes to files of --with do not come back, and are reset")
        _add_note(folder, note)
    await run_sync(delete_empty_folders, folder, _folders_of(placed))
    if staying:
        await run_sync(_record_staying, folder, _terms(task), staying)
    # An install may have built something in a sibling, and is not repeated while that stays the same.
    if digest := siblings_digest(folder):
        with suppress(FileNotFoundError):
            (folder / EXTRA / BESIDE).rename(_store(folder) / digest)
    (folder / EXTRA / _PLACED).unlink()
    return _read(folder, _NOTE)


def _find_staying(folder: Path, extra: ExtraFiles, placed: Mapping[str, tuple[str, str]]) -> dict[str, tuple[str, str]]:
    """Find the untouched files that only the yes to the folder sends. A named one, such as a secret, never stays."""
    named = tuple(f"{stored_path(name)}/" for name in extra.names if name != ".")
    states = {
        path: state
        for path, (_, state) in placed.items()
        if state and not path.lower().endswith(_READ_BY_GIT) and not f"{path}/".startswith((*named, f"{EXTRA}/"))
    }
    untouched = find_untouched(folder, states)
    return {path: one for path, one in placed.items() if path in untouched}


def _record_staying(folder: Path, terms: str, staying: Mapping[str, tuple[str, str]]) -> None:
    paths = [path.removeprefix(f"{INSIDE}/") for path in staying]
    entries = dict(zip(paths, (entry for entry, _ in staying.values()), strict=True))
    states = dict(zip(paths, (state for _, state in staying.values()), strict=True))
    write_in_place(folder / WORKSPACE, InPlace(terms, entries, states, with_whole_folders(folder / INSIDE, paths)))


def siblings_digest(folder: Path) -> str:
    """Return a hash of the files that were placed beside a task's tree; empty if there are none."""
    return _read(folder, _SIBLINGS)


def placed_in_tree(folder: Path) -> dict[str, str]:
    """Return git's mode and id of each file that was placed in a task's tree."""
    return {
        shown_path(path): entry
        for path, (entry, state) in _read_placed(folder).items()
        if state and is_below(path, INSIDE)
    }


def _read(folder: Path, name: str) -> str:
    try:
        return (folder / EXTRA / name).read_text(encoding="utf-8")
    except FileNotFoundError:
        return ""


def _read_placed(folder: Path) -> dict[str, tuple[str, str]]:
    return dict(json.loads(_read(folder, _PLACED) or "{}"))


def _store(folder: Path) -> Path:
    """Return the folder of the files that are not in their places."""
    return folder / WORKSPACE / EXTRA if (folder / WORKSPACE).is_dir() else folder / EXTRA / "store"


def _name_in_store(path: str, entry: str) -> str:
    return content_id(os.fsencode(f"{entry} {path}"), size=16).hex()


def _checked_entries(extra: ExtraFiles, stored: Mapping[str, str]) -> dict[str, str]:
    """Refuse files that the offer, which a person may have approved, does not name."""
    named = tuple(f"{stored_path(name)}/" for name in extra.names)
    if INSIDE in stored or not all(f"{path}/".startswith(named) for path in stored):
        raise Refused("the task came with files that its offer does not name", reason="bad_tree")
    return {path if is_below(path, INSIDE) else f"{EXTRA}/{path}": entry for path, entry in stored.items()}


def _folders_of(paths: Collection[str]) -> set[str]:
    return folders_of(paths) - {INSIDE, EXTRA, f"{EXTRA}/{BESIDE}"}


async def _clear_the_way(context: TaskContext, task: Task, entries: Entries) -> list[str]:
    """Remove what an earlier run left in the files' places, and return the files for which the tree has no room."""
    folder, folders = context.folder_of(task.key), _folders_of(entries)
    there = await run_sync(find_states, folder, folders)
    obstacles = [path for path, found in there.items() if not stat.S_ISDIR(found.st_mode)]
    existing = {INSIDE, *there}
    obstacles += await run_sync(find_states, folder, [one for one in entries if one.rpartition("/")[0] in existing])
    if not obstacles:
        return []
    # An agent whose conversation goes on may have committed such a file.
    sent = [
        stored_path(one) for one in await list_tree(context.isolated_git, folder / "repo", str(task.spec.tree), ["."])
    ]
    taken = {*sent, *_folders_of(sent)}.intersection(obstacles)
    left = [path for path in obstacles if path not in taken]
    if left and (folder / WORKSPACE).is_dir():
        inside = [shown_path(path) for path in left if is_below(path, INSIDE)]
        found = await run_sync(find_states, folder / INSIDE, inside)
        # Builds are saved with the workspace's other output, and need no note.
        if built := find_built_files(found, set(map(shown_path, sent))):
            await run_sync(move_files, folder / INSIDE, folder / WORKSPACE / DROPPED / "files", built)
            left = [path for path in left if shown_path(path) not in built]
    if left:
        sender = "your ignored files" if task.spec.extra_files and task.spec.extra_files.is_whole else "--with"
        _add_note(folder, await _remove(context, task, left, f"{sender} replaced output of an earlier run"))
    return [path for path in entries if not taken.isdisjoint({path, *_folders_of([path])})]


async def _remove(context: TaskContext, task: Task, paths: list[str], why: str) -> str:
    """Delete files that a task wrote, and return a note; those of the owner's tasks are set aside first."""
    folder = context.folder_of(task.key)
    note = f"{why}: {_some_placed(paths)}"
    if (folder / WORKSPACE).is_dir() or (task.spec.agent and context.is_mine(task.key.requester)):
        loss = Loss([f"{folder}/{path}" for path in paths], ignored=())
        if copy := await keep_only_copies(context.undo_dir, loss, f"task {task.text_id[:12]}", link=True):
            note += f" (saved there: hivemesh undo {copy.id})"
            await run_sync(_replace_last_copy, folder, copy)
    elif context.is_mine(task.key.requester) and not (task.final or task.spec.step or task.spec.terminal):
        # They are saved with the run's other files.
        await run_sync(lambda: move_files(folder, folder / f"{OTHER_FILES}.part/files", find_states(folder, paths)))
    await run_sync(delete_paths, folder, paths)
    return note


def _replace_last_copy(folder: Path, copy: Copy) -> None:
    """Make the workspace's last copy an older version if a new one has all its files, so that they go first."""
    note, inside = folder / WORKSPACE / _LAST_COPY, os.path.relpath(copy.path, os.path.realpath(folder))
    with suppress(OSError, ValueError, KeyError):  # Then the last copy stays for its term.
        last_folder, last_inside = json.loads(note.read_bytes())
        if last_inside == inside and last_folder != copy.folder:
            last = read_copy(last_folder)
            if read_manifest(last)["files"].keys() <= read_manifest(copy)["files"].keys():
                mark_older(last)
    with suppress(OSError):  # The task has no workspace.
        note.write_text(json.dumps([copy.folder, inside]))


def _some_placed(paths: list[str]) -> str:
    return some_paths(list(map(_path_in_tree, paths)))


def _add_note(folder: Path, note: str) -> None:
    (folder / EXTRA / _NOTE).write_text(f"{_read(folder, _NOTE)}{note}. ", encoding="utf-8")


async def _fill_store(context: TaskContext, folder: Path, entries: Entries, pieces: dict[str, list[str]]) -> list[str]:
    """Make the store hold exactly some files, and return those that it lacked.

    Under their names there, no attribute makes git convert them.
    """
    store, repo = _store(folder), folder / EXTRA / "repo"
    store.mkdir(mode=0o700, exist_ok=True)
    if beside := [item for item in entries.items() if not is_below(item[0], INSIDE)]:
        (folder / EXTRA / _SIBLINGS).write_text(content_id(ascii(beside).encode(), size=16).hex())
        with suppress(FileNotFoundError):
            (store / siblings_digest(folder)).rename(folder / EXTRA / BESIDE)
    wanted = {_name_in_store(path, entry): path for path, entry in entries.items()}
    stored = set(await run_sync(os.listdir, store))
    await remove_parts(store, stored.difference(wanted))
    lacking = sorted(wanted.keys() - stored)
    if missing := {name: entries[wanted[name]] for name in lacking}:
        try:
            await write_stored(context.isolated_git, repo, StoredFiles(missing, pieces), store)
        except BaseException:
            store.rename(repo / context.entropy(8).hex())  # A later task must not get a half-written file.
            raise
    return [wanted[name] for name in lacking]


def _ignore_patterns(folder: Path, extra: ExtraFiles, entries: Entries) -> list[str]:
    """Name the files for git to ignore; a named folder as a whole only if the tree has nothing else in it."""
    named = [stored_path(name) for name in extra.names]
    whole = set(named).difference(find_states(folder, named))
    below = tuple(f"{path}/" for path in whole)
    paths = [*sorted(whole), *(path for path in entries if not f"{path}/".startswith(below))]
    return [ignore_pattern(shown_path(path)) for path in paths if is_below(path, INSIDE)]


def ignore_pattern(path: str) -> str:
    """Return the line by which git ignores a path from the top of a tree."""
    if _SPECIAL.search(path) is None:  # Nearly always, and far quicker.
        return f"/{path}"
    return "/" + re.sub(r"[\r\n]", "?", re.sub(r"[\\*?\[ ]", r"\\\g<0>", path))


def _place(
    folder: Path,
    entries: Entries,
    in_place: Mapping[str, tuple[str, str]],
    changed: Collection[str],
    masks: Mapping[str, int],
    times_ns: Mapping[str, int],
) -> None:
    """Move some files into their places, give them and those in place their new times, and record all as placed."""
    placed = dict(in_place)
    try:
        with opened_folder(folder) as top, opened_folder(_store(folder)) as store:
            for parent, paths in groupby(sorted(in_place.keys() & map(stored_path, times_ns)), os.path.dirname):
                with _named(parent), inner_place(top, os.fsencode(f"{parent}/any")) as (at, _):
                    for path in paths:
                        placed[path] = in_place[path][0], _set_time(at, path, times_ns)
            for parent, paths in groupby(entries, os.path.dirname):
                inside = os.fsencode(f"{parent}/any")
                with _named(parent), inner_place(top, inside, make=True, mode=FOLDER_MODE) as (at, _):
                    for path in paths:
                        entry, name, state = entries[path], os.path.basename(path), ""
                        if path in changed:
                            put_changed(folder / WORKSPACE, shown_path(path), at)
                            state = _CHANGED
                        elif name != EMPTY_MARK:
                            os.rename(_name_in_store(path, entry), name, src_dir_fd=store, dst_dir_fd=at)
                            _set_mode(at, path, entry, masks)
                            state = _set_time(at, path, times_ns)
                        placed[path] = entry, state
    finally:
        (folder / EXTRA / "new").write_text(json.dumps(placed))
        (folder / EXTRA / "new").rename(folder / EXTRA / _PLACED)
        write_in_place(folder / WORKSPACE, InPlace())


def _set_time(at: int, path: str, times_ns: Mapping[str, int]) -> str:
    """Give a file in an open folder its new time, if it gets one, and return its state."""
    name = os.path.basename(path)
    if at_ns := times_ns.get(_path_in_tree(path)):
        os.utime(name, ns=(at_ns, at_ns), dir_fd=at, follow_symlinks=False)
    return state_of(os.lstat(name, dir_fd=at))


def _newer_times(folder: Path, extra: ExtraFiles, entries: Entries) -> dict[str, int]:
    """Choose times after the placed files for the sources that a requester of version 0.7.0 names."""
    placed_ns = max((found.st_mtime_ns for found in find_states(folder, entries).values()), default=0)
    sources = find_states(folder / INSIDE, split_paths(extra.newer))
    now_ns = max(time.time_ns(), placed_ns + 1)
    return {path: now_ns for path, found in sources.items() if found.st_mtime_ns <= placed_ns}


def _set_mode(at: int, path: str, entry: str, masks: Mapping[str, int]) -> None:
    """Give a file the mode of a checkout. Secrets stay private, since ssh and others refuse a key that is not."""
    git_mode = int(entry.split()[0], 8)
    if not stat.S_ISREG(git_mode):
        return
    name = _path_in_tree(path)
    mode = (FILE_MODE | git_mode & 0o111) & ~masks.get(name, 0)
    if looks_secret(name):
        mode &= stat.S_IRWXU
    os.chmod(os.path.basename(path), mode, dir_fd=at)


@contextmanager
def _named(path: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        name = escaped_exactly(_path_in_tree(path))
        raise Refused(f"the files of --with cannot be written in ./{name}: {error.strerror}", reason="path") from error


def _take_back(
    folder: Path, placed: Mapping[str, tuple[str, str]], lasting: Collection[str]
) -> tuple[list[str], list[str]]:
    """Move the untouched files into the store. Those that are ``lasting`` keep the time that a task gave them.

    Returns:
        The paths at which the task has put something else, and the files that it has deleted.
    """
    changed = [
        path for path, found in find_states(folder, _folders_of(placed)).items() if not stat.S_ISDIR(found.st_mode)
    ]
    below_changed = tuple(f"{path}/" for path in changed)
    files = [path for path, (_, state) in placed.items() if state and not path.startswith(below_changed)]
    with opened_folder(folder) as top, opened_folder(_store(folder)) as store:
        for parent, paths in groupby(files, os.path.dirname):
            with suppress(FileNotFoundError), inner_place(top, os.fsencode(f"{parent}/any")) as (at, _):
                changed += [path for path in paths if not _take_file(at, store, path, *placed[path], path in lasting)]
        # The store tells what was taken, also before a restart of the node.
        taken = {name.removesuffix(_TOUCHED) for name in os.listdir(store)}
    missing = [path for path in files if _name_in_store(path, placed[path][0]) not in taken]
    return changed, sorted(set(missing).difference(changed))


def _take_file(at: int, store: int, path: str, entry: str, state: str, is_lasting: bool) -> bool:
    """Take a file out of its open folder, unless its content has changed; returns True if it is gone."""
    name = os.path.basename(path)
    with suppress(FileNotFoundError):
        found = os.lstat(name, dir_fd=at)
        if state_of(found) == state:
            os.rename(name, _name_in_store(path, entry), src_dir_fd=at, dst_dir_fd=store)
        elif state.split()[1:2] == [str(found.st_size)] and blob_id_of(at, name) == entry.split()[1]:
            # Only its mode, times or number of links have changed.
            ending = "" if is_lasting and found.st_nlink == 1 else _TOUCHED
            os.rename(name, _name_in_store(path, entry) + ending, src_dir_fd=at, dst_dir_fd=store)
        else:
            return False
    return True


def _lasting(extra: ExtraFiles, paths: Iterable[str]) -> set[str]:
    """Return those of some placed paths whose changes stay: only the clone's answer sends them, and not ``--with``."""
    agreed = tuple(f"{stored_path(name)}/" for name in extra.lasting_names if not name.startswith("../"))
    typed = tuple(f"{stored_path(name)}/" for name in set(extra.names).difference(extra.lasting_names))
    return {path for path in paths if f"{path}/".startswith(agreed) and not f"{path}/".startswith(typed)}


def _keep_lasting(
    folder: Path, extra: ExtraFiles, placed: Mapping[str, tuple[str, str]], changed: list[str], deleted: list[str]
) -> list[str]:
    """Keep the changes that stay in a workspace, and return the other changed paths."""
    states = find_states(folder, _lasting(extra, placed.keys() & changed))
    kept = {path for path, state in states.items() if stat.S_ISREG(state.st_mode)}
    keep_changed(
        folder / WORKSPACE,
        folder / INSIDE,
        {shown_path(path): placed[path][0] for path in kept},
        {shown_path(path): placed[path][0] for path in _lasting(extra, deleted)},
    )
    return [path for path in changed if path not in kept]
