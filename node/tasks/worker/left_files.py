"""Sets aside the files that a task wrote and its result lacks, before the task's folders are deleted.

Those of the tree become one copy, from which ``apply --artifact`` fetches them; a kept workspace does that itself.
Those outside the tree and those that look secret become another, which never leaves the worker. A run's logins are
not saved, but named, and so are single links.
"""

from __future__ import annotations

import errno
import os
import shutil
import stat
from collections.abc import Container
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import accumulate
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.known_secrets import secret_paths
from mesh.base.printable import escaped_exactly
from node.base.messages.output import NAMED_MAX, NOTHING_LEFT, LeftPaths, OutputCopy
from node.base.storage.checksummed import digest
from node.base.system.files import opened_folder, read_inner
from node.tasks.launcher.executor_handle import has_started
from node.tasks.state.artifact_patterns import from_top, matcher
from node.tasks.state.builds import find_built_files
from node.tasks.state.context import TaskContext
from node.tasks.state.events import Exited, WorkerEvent
from node.tasks.state.ignored_files import is_environment
from node.tasks.state.left_output import bounded, folders_of, group_files
from node.tasks.state.task import Task
from node.tasks.worker.collect_script import RESULT_INDEX, STATUS, STATUS_BYTES_MAX, ignored_in
from node.tasks.worker.home_files import find_home_files
from node.tasks.worker.job import start_folder
from node.tasks.worker.kept_secrets import HOLDS_SECRET, deleted_logins_note, find_logins, in_copy_note
from node.tasks.worker.listed_paths import delete_paths, files_with, find_states, move_files, with_whole_folders
from node.tasks.worker.setup_cache.copies import read_made
from node.tasks.worker.uncollected import MARK, is_kept, list_ignored, tracked_files
from node.tasks.worker.workspace.discard import sentence_of
from node.tasks.worker.workspace.output import Found, find_output, list_files, sizes_since
from node.tasks.worker.workspace.stable_folder import workspace_name
from node.tasks.worker.workspace_parts import IGNORED_FILES, OTHER_FILES
from node.undo.build_output import TOOL_FOLDERS, is_named_like_output, is_tool_file
from node.undo.loss import NotSaved
from node.undo.output_copies import adopt
from node.undo.store import KEPT_MS, list_copies

ROOM_BYTES = 1 << 20
"""Free space without which neither a copy nor the task's end can be stored."""


async def keep_left_files(
    context: TaskContext, task: Task, event: WorkerEvent, secrets: list[bytes] | None
) -> WorkerEvent:
    """Set aside the files of a task that has ended, and return the event of its end with their names.

    ``secrets`` are the texts to look for in them; None if a restart of the node has lost these.
    """
    folder, spec = context.folder_of(task.key), task.spec
    is_check = spec.agent is None and spec.step is not None and spec.step.drops_changes
    if is_check or spec.terminal or not has_started(folder, task.inode):
        return event
    folder = folder.parent.resolve() / folder.name
    left = (event.left if isinstance(event, Exited) else None) or NOTHING_LEFT
    ignored = other = None
    note = ""
    try:
        roots = await _ignored_roots(context, task, folder)
        inside, outside, unreadable, links = await run_sync(_find, context, task, folder, roots)
        if not context.is_mine(task.key.requester):  # Another person's tasks must not fill the store.
            note = _some("not in the result, and deleted on the worker", [*inside, *outside, *unreadable])
            return replace(event, note=note + event.note) if isinstance(event, Exited) else event
        note = _some("cannot be read, and was not saved for undo", unreadable)
        note += _some("not kept, as a tool's cache", await run_sync(_marked_folders, folder, roots or set(), inside))
        shared = folders_of(roots or ())
        if inside and is_kept(folder):  # The whole tree stays where it is.
            left = replace(left, tree=_summary(inside, shared))
            inside = {}
        if not spec.agent and shutil.disk_usage(folder).free < ROOM_BYTES:
            note += _some("deleted, since the disk was full", await run_sync(_make_room, folder, inside, outside))
        for name in await run_sync(secret_paths, list(inside)):
            outside[f"tree/{name}"] = inside.pop(name)
        if not spec.agent:
            note += await run_sync(_drop_logins, folder, outside, secrets or [])
        in_tree = await run_sync(files_with, folder / "tree", sizes_since(inside), secrets or [])
        beside = await run_sync(files_with, folder, sizes_since(outside), secrets or [])
        set_aside = partial(_set_aside, context, task, event)
        ignored = await run_sync(set_aside, inside, folder / IGNORED_FILES, shared)
        other = await run_sync(set_aside, outside, folder / OTHER_FILES, {"tree", "home", "tmp"})
        note += await run_sync(_links_note, folder, links)
        note += _secrets_note(task, ignored, in_tree, secrets) + _secrets_note(task, other, beside, secrets)
        left = replace(left, home=_without(left.home, list(outside)))  # A workspace has named them as deleted.
    except (OSError, NotSaved) as error:
        why = error.strerror if isinstance(error, OSError) else error.why
        note = f"the task's files outside its result cannot be saved ({why}); its tree stays on the worker. "
        with suppress(OSError):
            (folder / MARK).touch()
    copies = tuple(filter(None, (ignored, other)))
    if not isinstance(event, Exited):
        for copy in copies:
            _tell(context, task, copy)
        if note:
            context.tell_set_aside(f"task {task.text_id[:12]}: {note.rstrip('. ')}")
        return event
    if ignored:
        left = replace(left, tree=ignored.paths)
    if left.tree != LeftPaths():
        left = replace(left, until_ms=min(event.ended_ms, context.now_ms()) + KEPT_MS)
    if other and len(left.set_aside) < NAMED_MAX:
        left = replace(left, set_aside=(*left.set_aside, other))
    elif other:
        _tell(context, task, other)
    return replace(event, left=None if left == NOTHING_LEFT else left, note=note + event.note)


def _drop_logins(folder: Path, found: Found, secrets: list[bytes]) -> str:
    """Take a run's logins off the files to save, and return the note that names them."""
    logins = find_logins(folder, sizes_since(found), secrets)
    for name in logins:
        del found[name]
    return deleted_logins_note(logins)


def _links_note(folder: Path, links: list[str]) -> str:
    """Name the links that go with a task's folder. A folder that was saved as a whole has taken its own along."""
    return "" if is_kept(folder) else _some("not kept, as a link", list(find_states(folder, links)))


def _secrets_note(task: Task, copy: OutputCopy | None, paths: list[str], secrets: list[bytes] | None) -> str:
    if copy is None or not task.spec.env:
        return ""
    if secrets is None:
        paths = [os.fsdecode(group.path) for group in copy.paths.largest]
        return in_copy_note("the worker was restarted, so a value of --env may be in the saved", paths, [copy.id])
    return in_copy_note(HOLDS_SECRET, paths, [copy.id])


async def _ignored_roots(context: TaskContext, task: Task, folder: Path) -> set[str] | None:
    """List the files and folders of a tree that may have what its result and a workspace lack; None stands for all."""
    if workspace_name(folder):
        return set()
    if task.spec.tree is None:
        return None
    with opened_folder(folder) as at:
        roots = ignored_in(read_inner(at, f"repo/{STATUS}".encode(), STATUS_BYTES_MAX) or b"")
    if task.spec.agent:
        roots = {str(Path(path).relative_to(folder / "tree")) for path in await list_ignored(context, folder)}
    if roots is None or "." in roots:  # As after a commit.
        return None
    return {path for path in roots if os.path.basename(path) not in TOOL_FOLDERS}


def _find(
    context: TaskContext, task: Task, folder: Path, roots: set[str] | None
) -> tuple[Found, Found, list[str], list[str]]:
    """List the files to keep, by their paths in the tree and in the task's folder, unreadable folders and links."""
    spec, started_ns = task.spec, _started_ns(folder)
    made = read_made(folder)
    inside = find_output(folder / "tree", set(made[0] if made else ()), roots) if roots != set() else {}
    if inside:
        in_result = tracked_files(folder, task, RESULT_INDEX) or tracked_files(folder, task)
        for name in inside.keys() & in_result:
            del inside[name]
    if spec.artifacts and not is_kept(folder):
        start = start_folder(folder / "tree", spec.folder).relative_to(folder / "tree")
        is_returned = matcher(from_top(spec.artifacts, bytes(start)))
        inside = {name: state for name, state in inside.items() if not is_returned(name)}
    home = find_home_files(folder, context.settings.keep, with_conversation=False, with_links=True)
    outside = {path.removeprefix(f"{folder}/"): state for path, state in home.files.items() if not is_tool_file(path)}
    if spec.step:
        for name in spec.step.letters:
            outside.pop(f"home/{name}", None)
    unreadable = [name for name, state in inside.items() if stat.S_ISDIR(state.st_mode)]
    unreadable += [path.removeprefix(f"{folder}/") for path in home.left_out]

    def written(found: Found) -> Found:
        # In the clock's tick of the start, a quick command may have written, and the node its own files.
        own = ("home/.", *context.settings.carry)
        new = {name: found[name] for name in sizes_since(found, started_ns - 1)}
        return {
            name: state for name, state in new.items() if state.st_ctime_ns > started_ns or not name.startswith(own)
        }

    both = {f"tree/{name}": state for name, state in inside.items()} | outside
    links = [name for name, state in both.items() if stat.S_ISLNK(state.st_mode) and state.st_ctime_ns > started_ns]
    return written(inside), written(outside), unreadable, links


def _marked_folders(folder: Path, roots: set[str], kept: Found) -> list[str]:
    """List the ignored folders of which nothing is kept, since the command has marked them as caches."""
    # The paths start above the tree, which a killed run's workspace has taken along by now.
    tags = find_states(folder, (f"tree/{root}/CACHEDIR.TAG" for root in roots - folders_of(kept)))
    marked = map(os.path.dirname, sizes_since(tags, _started_ns(folder) - 1))
    return [f"{path.removeprefix('tree/')}/" for path in marked if not is_environment(f"{folder}/{path}")]


def _make_room(folder: Path, inside: Found, outside: Found) -> list[str]:
    """Delete the files that were written last, and so filled the disk, if that frees enough. Returns their names."""
    found = {f"tree/{name}": state for name, state in inside.items()} | outside
    names = sorted(found, key=lambda name: -found[name].st_ctime_ns)
    for count, freed_bytes in enumerate(accumulate(found[name].st_size for name in names), 1):
        if freed_bytes >= ROOM_BYTES:
            delete_paths(folder, names[:count])
            for name in names[:count]:
                if outside.pop(name, None) is None:
                    del inside[name.removeprefix("tree/")]
            return names[:count]
    return []


def _started_ns(folder: Path) -> int:
    """Return a time after the node and the setup wrote their files, and before the command wrote any."""
    for name in ("prepared", "lock"):
        with suppress(FileNotFoundError):
            return (folder / name).lstat().st_mtime_ns
    return 0


def _set_aside(
    context: TaskContext, task: Task, event: WorkerEvent, found: Found, place: Path, shared: set[str]
) -> OutputCopy | None:
    """Move files to the store, with those that were on their way there. None if there is nothing to name."""
    spec, store, files = task.spec, str(context.undo_dir), place.with_name(f"{place.name}.part") / "files"
    source = place.parent / "tree" if place.name == IGNORED_FILES else place.parent
    # From a cluster's disk, the files are copied.
    if spec.cluster and 2 * sum(sizes_since(found).values()) > context.free_bytes(context.folder):
        raise OSError(errno.ENOSPC, "they would fill the gateway's disk")
    if files.exists():
        move_files(source, files, found)
        found = list_files(files, lambda path, name: False)
    elif found:
        move_files(source, files, with_whole_folders(source, found) if place.name == IGNORED_FILES else found)
    mark = place.with_name(f"{place.name}.saved")
    if found:
        mark.mkdir(exist_ok=True)
        # What a failed run has left may be cut off, so it replaces nothing of a run that ended otherwise.
        ending = (event.outcome, event.code) if isinstance(event, Exited) else None
        command = (place.name, ending, task.key.requester, spec.repository, spec.project, spec.folder, spec.argv)
        series = "" if spec.agent else digest(repr(command))
        what = f"the end of task {task.text_id[:12]}"
        id_ = adopt(store, str(files.parent), found, path=str(place), what=what, project=spec.project, series=series).id
    elif mark.exists():  # The node was killed before it recorded the task's end.
        for copy in list_copies(store):
            if copy.path == str(place):
                id_ = copy.id
                found = list_files(Path(copy.folder, "files"), lambda path, name: False)
    if not found:
        return None
    reason = "agent" if spec.agent else "outside"
    may_be_built = place.name == IGNORED_FILES and not (spec.agent or spec.place.is_detached)
    built = find_built_files(found, ()) if may_be_built else set()
    return OutputCopy(id_, reason, "", b"", _summary(found, shared, built), until_ms=context.now_ms() + KEPT_MS)


def _summary(found: Found, shared: set[str], built: Container[str] = ()) -> LeftPaths:
    """Name a few files one by one, and many by their outermost folder that is not ``shared``."""
    groups = group_files(sizes_since(found), shared if len(found) > NAMED_MAX else folders_of(found), built)
    # Build output last, or it would hide a small source file.
    return bounded(sorted(groups, key=lambda group: is_named_like_output(os.fsdecode(group.path))))


def _without(lost: LeftPaths, names: list[str]) -> LeftPaths:
    saved = {*names, *(f"{one}/" for one in folders_of(names))}
    return replace(lost, largest=tuple(one for one in lost.largest if f"home/{os.fsdecode(one.path)}" not in saved))


def _tell(context: TaskContext, task: Task, copy: OutputCopy) -> None:
    context.tell_set_aside(f"task {task.text_id[:12]}: {sentence_of(copy)}", copy.id)


def _some(fate: str, names: list[str]) -> str:
    if not names:
        return ""
    more = f" and {len(names) - 1} more" if len(names) > 1 else ""
    return f"{fate}: {escaped_exactly(min(names).removeprefix('tree/'))[:80]}{more}. "
