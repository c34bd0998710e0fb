"""Discards workspaces, and sets their output aside for ``undo``. Nothing else may delete a workspace.

One rename makes a workspace ``NAME.REASON.RANDOM.out``. Its output then moves to the store, and only after that is the
rest deleted; the disk budget's keeper finishes what a crash or an error has left. A file ``NAME.COPY.REASON.note``
waits for the workspace's next task, which names the copy to its user. ``NAME-start.REASON.note`` waits for the start of
that task, which lacks the files; builds are not named there.
"""

from __future__ import annotations

import errno
import logging
import os
import secrets
import shutil
import stat
from collections.abc import Container, Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.names import base32
from mesh.base.printable import escaped_exactly
from node.base.messages.output import NAMED_MAX, LeftPaths, OutputCopy
from node.base.operations.protocol import STARTS_WITHOUT
from node.base.system.cache import set_aside
from node.tasks.state.builds import find_built_files
from node.tasks.state.context import TaskContext
from node.tasks.state.lease import DAY_MS
from node.tasks.state.left_output import bounded, folders_of, group_files, name_largest, parents, without_builds
from node.tasks.state.task import Task
from node.tasks.worker.listed_paths import move_files
from node.tasks.worker.workspace.output import find_output, list_files, sizes_since
from node.tasks.worker.workspace.stable_folder import workspace_name
from node.tasks.worker.workspace.state import not_output, read_state
from node.tasks.worker.workspace_parts import CHANGED, DROPPED, WORKSPACE
from node.undo.output_copies import adopt
from node.undo.store import KEPT_MS, RESTORED, copy_ids

WORKSPACE_UNUSED_D = 7
"""Days after which an unused workspace is deleted."""
DISCARDED = ".out"
REASONS = {
    "artifact": "run --artifact",
    "returned": "run --artifact, again",
    "fresh": "run --fresh",
    "outdated": "a later build",
    "changed": "the update of a workspace",
    "replaced": "a sent file that changed on both machines",
    "detached": "a later run in the workspace of a detached one",
    "unusable": "a new checkout for a workspace",
    "killed": "a task that was killed",
    "evicted": "the clean-up of workspaces",
    "ended": "the end of an agent's session",
    "declined": "a file that was declined after it was sent",
}
"""Causes for which output is set aside, with their words in the list of ``undo``."""
_NOTE_BYTES_MAX = 8_192

_log = logging.getLogger(__name__)


def place_of(context: TaskContext, name: str) -> Path:
    """Return the path at which a workspace is kept."""
    return context.mirrors.folder / base32(context.directory.me.owner) / f"{name}.ws"


def _discarded(place: Path, reason: str) -> Path:
    return place.with_suffix(f".{reason}.{secrets.token_hex(8)}{DISCARDED}")


def discard_kept(place: Path, reason: str) -> None:
    """Discard a workspace that no task uses, if there is one; :func:`save_discarded` does the rest."""
    with suppress(FileNotFoundError):
        place.rename(_discarded(place, reason))


def discard_taken(context: TaskContext, folder: Path, reason: str) -> None:
    """Discard the workspace in a task's folder, if it has one, at any step of its taking or putting back."""
    own = folder / WORKSPACE
    if folder.is_symlink() or own.is_symlink() or not own.is_dir():
        return
    if not os.path.lexists(own / "tree"):
        with suppress(FileNotFoundError):
            (folder / "tree").rename(own / "tree")
    place = place_of(context, workspace_name(folder) or folder.name)
    place.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    own.rename(_discarded(place, reason))


def discard_dropped(context: TaskContext, folder: Path, reason: str) -> None:
    """Discard the single files that were taken out of the tree in a task's folder."""
    own = folder / WORKSPACE
    if (own / DROPPED).exists():
        (target := _discarded(place_of(context, workspace_name(folder)), reason)).mkdir(mode=0o700)
        shutil.copy(own / "state", target)
        shutil.copytree(own / "git", target / "git")
        (own / DROPPED).rename(target / DROPPED)


async def save_discarded(context: TaskContext) -> None:
    """Set aside the output of all discarded workspaces; one whose output cannot be saved stays, and is named."""
    for folder in context.mirrors.folders(DISCARDED):
        async with context.discarding:
            if not folder.exists():  # Another caller was first.
                continue
            try:
                copy = await run_sync(_save, context, folder)
                set_aside(folder)
            except OSError as error:
                context.tell_set_aside(
                    f"the output of tasks in {folder} cannot be saved for undo: {error.strerror}; "
                    "save what you need from it, then delete it"
                )
                continue
        # No task may ever come to name it.
        if copy is not None and copy.reason == "evicted" and without_builds(copy.paths) != LeftPaths():
            context.evicted.append((context.now_ms(), sentence_of(copy), copy.id))
        if copy is not None:
            _log.info("%s", sentence_of(copy))


def sentence_of(copy: OutputCopy) -> str:
    """Describe a copy, with the command that puts it back."""
    first = "".join(f", such as {escaped_exactly(os.fsdecode(one.path))[:60]}," for one in copy.paths.largest[:1])
    what = {"agent": "an agent's work", "outside": "a run's output"}.get(copy.reason, "output in a workspace")
    instead = f", and its earlier version stays as {copy.older_id}" if copy.older_id else ""
    return f"{what}{first} was saved{instead}; to bring it back on the worker, there: hivemesh undo {copy.id}"


def output_in(workspace: Path) -> dict[str, Path]:
    """Find the output of a kept or discarded workspace, by its paths in the tree; raises OSError."""
    tree, dropped = workspace / "tree", workspace / DROPPED / "files"
    found = {path: tree / path for path in find_output(tree, not_output(workspace))}
    for top in (workspace / CHANGED, dropped):
        found |= {path: top / path for path in list_files(top, lambda path, name: False)}
    return found


def drop_changed(workspace: Path) -> None:
    """Move the sent files that tasks have changed to those that are to be set aside."""
    if changed := list_files(workspace / CHANGED, lambda path, name: False):
        move_files(workspace / CHANGED, workspace / DROPPED / "files", changed)


def _save(context: TaskContext, folder: Path) -> OutputCopy | None:
    name, _, rest = folder.name.partition(".")
    reason, state, files = rest.partition(".")[0], read_state(folder), folder / DROPPED / "files"
    sent = not_output(folder).union(context.settings.carry)
    drop_changed(folder)
    if found := find_output(folder / "tree", sent):
        move_files(folder / "tree", files, found)
    found = list_files(files, lambda path, name: False)
    if any(stat.S_ISDIR(one.st_mode) for one in found.values()):
        raise OSError(errno.EACCES, "a folder cannot be read, or is too deep")
    if not (sizes := sizes_since(found)):
        return None
    store, path, what = str(context.undo_dir), str(folder.with_name(f"{name}.ws") / "tree"), REASONS.get(reason, reason)
    project = state.project if state else None
    # The requester has the returned files, so a loop of builds need not fill the disk with them.
    is_repeat = reason == "returned"
    task, start = (state.last_task, state.start) if state else ("", "")
    id_, older_id = adopt(store, str(files.parent), found, path=path, what=what, project=project, is_repeat=is_repeat)
    shared = folders_of(sent)
    detached = set(state.detached if state else ())
    built = {path for path in find_built_files(found, sent) if detached.isdisjoint((path, *parents(path)))}
    paths = bounded(group_files(sizes, shared, built))
    copy = OutputCopy(
        id_, reason, task, os.fsencode(start), paths, older_id=older_id, until_ms=context.now_ms() + KEPT_MS
    )
    if reason != "ended":  # No task will get that workspace again.
        folder.with_name(f"{name}.{id_}.{reason}.note").write_bytes(encode(copy))
    others = replace(copy, paths=without_builds(paths))
    if reason not in ("ended", "returned", "detached", "outdated") and others.paths != LeftPaths():
        folder.with_name(f"{name}-start.{reason}.note").write_bytes(encode(others))
    return copy


def take_notes(context: TaskContext, names: Container[str]) -> tuple[OutputCopy, ...]:
    """Return the copies from some workspaces that no task has named yet; those beyond NAMED_MAX wait for the next."""
    copies = _take(context, names)
    ids = copy_ids(str(context.undo_dir)) if copies else set()  # A person or the budget may have deleted one.
    return tuple(with_live_task(context, copy) for copy in copies if copy.id in ids)


def known_until_ms(task: Task, keep_d: int) -> int:
    """Return until when an ended task's record stays: a day longer than the copy of its workspace or artifacts."""
    usual_ms = (task.ended_ms or 0) + max(keep_d, WORKSPACE_UNUSED_D) * DAY_MS + KEPT_MS
    return max(usual_ms, task.left.until_ms if task.left else 0) + DAY_MS


def with_live_task(context: TaskContext, copy: OutputCopy) -> OutputCopy:
    """Take the task out of a copy's note, unless this machine knows that task until the end of the copy's term."""
    tasks = context.store.find(copy.task) if copy.task else []
    is_live = any(not task.final or known_until_ms(task, context.settings.keep_d) >= copy.until_ms for task in tasks)
    return copy if is_live else replace(copy, task="")


def take_start_notice(context: TaskContext, names: Iterable[str]) -> str:
    """Return a line for the output that some workspaces have lost since a task last started in one."""
    notice = ""
    for copy in _take(context, {f"{name}-start" for name in names}):
        if (context.undo_dir / RESTORED / copy.id).exists():
            continue
        if copy.id in copy_ids(str(context.undo_dir)):
            way = f"to put it back before a run, on {context.directory.me.name}: hivemesh undo {copy.id}"
        else:
            way = "it was deleted since: hivemesh self disk --deleted"
        notice += f"{STARTS_WITHOUT}{name_largest(copy.paths)}, which an earlier run left; {way}\n"
    return notice


def _take(context: TaskContext, names: Container[str]) -> list[OutputCopy]:
    copies = []
    notes = [one for one in context.mirrors.folder.glob("*/*.note") if one.name.partition(".")[0] in names]
    for note in notes[:NAMED_MAX]:
        with suppress(OSError, Malformed):
            data = note.read_bytes()
            note.unlink()
            copies.append(decode_untrusted(OutputCopy, data, bytes_max=_NOTE_BYTES_MAX))
    return copies


def delete_old_notes(context: TaskContext) -> None:
    """Delete the notes whose copies have expired."""
    for note in context.mirrors.folder.glob("*/*.note"):
        if note.stat().st_mtime * 1000 < context.now_ms() - KEPT_MS:
            note.unlink()
