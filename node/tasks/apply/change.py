"""Changes a work tree by a three-way merge: plans while its files hold still, then writes only files that are as they
were seen.

``apply``, ``job accept``, ``job apply`` and ``move`` share its rules for uncommitted files: one that the change makes
git ignore stays, and one that it deletes or replaces is set aside first. Every deletion is reported.

Git does not record all of a file: line ends and permissions can differ between a work tree and a commit, and a sparse
checkout lacks files that are in the index.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import stat
import tempfile
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.errors import Refused
from node.base.git.empty_folders import folders_above
from node.base.git.repository import Repository
from node.base.system.batch_sync import sync_together
from node.base.system.files import opened_user_folder
from node.base.system.remove import remove_parts
from node.tasks.apply.merge import TreeMerge
from node.tasks.apply.plan import FileChange, MergePlan, runs_later
from node.tasks.apply.work_tree import FileChanged, FileStamp, NewFile, SameFiles, WorkTree, fold_case, open_for_writing
from node.tasks.requester.files.private_files import is_log
from node.tasks.state.set_aside import copy_json, keep_only_copies
from node.undo.loss import Loss
from node.undo.own_writes import own_writes
from node.undo.store import Copy

FOLDER = "originals"
_ABSENT = ".absent"

TRIES = 4
"""Number of attempts to plan while files in the work tree keep changing."""
STILL_S = 0.02
"""Time for which a file must be unchanged before its content is trusted."""


class Originals:
    """Copies of one task.

    Args:
        folder: Directory of the copies; made with the first one.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def save(self, tree: WorkTree, seen: Mapping[bytes, FileStamp | None]) -> None:
        """Copy files before they are replaced or deleted, or record that the work tree does not have them.

        An earlier copy stays. A file that is no longer as it was ``seen`` gets none, since it will not be replaced.
        """
        places = {path: self._place(path) for path in seen if not (self.find(path) or self.was_absent(path))}
        if not places:
            return
        self._folder.mkdir(mode=0o700, exist_ok=True)
        copies = {}
        for path, found in tree.stamps(places).items():
            if found is None and seen[path] is None:
                places[path].with_suffix(_ABSENT).touch()
            elif found is not None and found == seen[path]:
                copies[path] = places[path].with_suffix(".new")
                _copy(tree, path, copies[path], found.mode & 0o777)
        with opened_user_folder(self._folder) as at:
            sync_together(at, [os.fsencode(copy.name) for copy in copies.values()])
            for path, found in tree.stamps(copies).items():
                if found == seen[path]:
                    copies[path].rename(places[path])
            sync_together(at, [b""])

    def find(self, path: bytes) -> Path | None:
        """Return the copy of a file; None if there is none."""
        place = self._place(path)
        return place if place.is_symlink() or place.exists() else None

    def was_absent(self, path: bytes) -> bool:
        """Return whether the work tree did not have a file that is in the index."""
        return self._place(path).with_suffix(_ABSENT).exists()

    def _place(self, path: bytes) -> Path:
        return self._folder / hashlib.sha256(path).hexdigest()


def _copy(tree: WorkTree, path: bytes, copy: Path, mode: int) -> None:
    copy.unlink(missing_ok=True)
    if (target := tree.link_target(path)) is not None:
        copy.symlink_to(os.fsdecode(target))
        return
    with tree.open(path) as source, copy.open("wb") as file:
        shutil.copyfileobj(source, file)
        os.fchmod(file.fileno(), mode)


def adopt_line_ends(local: bytes, before: Path, after: Path) -> None:
    """Give a new version of a file the line ends of the local one, if only these differ from what git would check out.

    Args:
        local: Content of the file in the work tree.
        before: The version it has in git, as git would check it out.
        after: The new version, as git would check it out; it is changed.
    """
    stored = before.read_bytes()
    if local == stored or b"\0" in local:
        return
    for ending in (b"\r\n", b"\n"):
        if _with_line_ends(stored, ending) == local:
            after.write_bytes(_with_line_ends(after.read_bytes(), ending))
            return


def _with_line_ends(text: bytes, ending: bytes) -> bytes:
    return text.replace(b"\r\n", b"\n").replace(b"\n", ending)


@dataclass(frozen=True, slots=True)
class TreeChange:
    """A planned change to a work tree.

    Attributes:
        seen: State of each affected file when the plan was made.
        undo: Whether the change undoes an earlier one.
        exact: Files that are now as they were before the first change, or will be so again by undoing it.
        left_out: Files that the index marks as left out of a sparse checkout, when undoing.
    """

    repository: Repository
    merge: TreeMerge
    plan: MergePlan
    seen: dict[bytes, FileStamp | None]
    undo: bool = False
    exact: frozenset[bytes] = frozenset()
    left_out: Collection[bytes] = ()


@dataclass(frozen=True, slots=True)
class Written:
    """The effect of a change on the files of a work tree.

    Attributes:
        deleted: All files that it deletes.
        now_ignored: See :class:`MergePlan`.
        copy: The uncommitted files as they were before it deleted or replaced them.
        stopped_at: A file that was changed meanwhile and ended the change, or empty.
        case_renames: Old and new path of each rename that git does not notice, because the disk ignores case.
    """

    deleted: Sequence[str] = ()
    now_ignored: Sequence[str] = ()
    copy: Copy | None = None
    stopped_at: bytes = b""
    case_renames: Sequence[tuple[str, str]] = ()

    def json(self, spell: Callable[[str], str] = str) -> dict[str, object]:
        """Convert it to the fields that scripts rely on, with each path as ``spell`` returns it."""
        return {
            "deleted": list(map(spell, self.deleted)),
            "now_ignored": list(map(spell, self.now_ignored)),
            "set_aside": copy_json(self.copy),
            "case_renames": [{"from": spell(old), "to": spell(new)} for old, new in self.case_renames],
        }


async def plan_change(
    merge: TreeMerge, repository: Repository, base: str, theirs: str, *, resumed: bool = False, marks: bool = False
) -> TreeChange:
    """Plan how the change from one tree to another gets into the work tree.

    Args:
        merge: Merges in a repository that has both trees.
        repository: User's repository.
        base: Tree before the change.
        theirs: Tree after it.
        resumed: The change is continued or undone, so it was already checked when it started.
        marks: Plan conflict markers where the sides cannot be merged.

    Raises:
        Refused: Files keep changing, or git is too old.
        GitFailed, OSError: Git or the disk failed.
    """
    for _ in range(TRIES):
        # A file written since then may have been read half-written. File times lag behind by up to one kernel tick.
        began_ns = time.time_ns() - int(STILL_S * 1e9)
        now = await merge.snapshot_tree()
        if resumed:
            now = await _with_applied_spelling(merge, repository, base, now)
        start = base
        edited: set[bytes] = set()
        if now != base and not resumed:
            start = await _with_own_logs(merge, base, now, theirs)
            edited = {change.path for change in await merge.changes(start, now)}
        after, conflicts = (theirs, ()) if now == start else await merge.merge(start, now, theirs)
        marked, conflicts = (conflicts, ()) if marks else ((), conflicts)
        changes = () if conflicts else await merge.changes(now, after)
        with WorkTree(repository.top) as tree:
            seen = {change.path: tree.stamp(change.path) for change in changes}
            conflicts = (*conflicts, *_obstacles(tree, changes))
        if all(one is None or one.changed_ns < began_ns for one in seen.values()):
            break
        await trio.sleep(STILL_S)
    else:
        raise Refused(
            "files in the work tree keep changing",
            reason="moved",
            hint="stop the program that writes there, then run the command again",
        )
    not_deleted = tuple(change.path for change in changes if change.after is None and seen[change.path] is None)
    changes = tuple(change for change in changes if change.path not in not_deleted)
    if staying := () if resumed else await _now_ignored(merge, now, after, changes):
        after, changes = (
            await merge.without(after, staying),
            tuple(change for change in changes if change not in staying),
        )
    run = () if resumed else await merge.find_run_later()
    later = () if resumed else tuple(change.path for change in changes if runs_later(change.path, run))
    plan = MergePlan(
        now,
        after,
        changes,
        now != base and not resumed,
        conflicts,
        later,
        not_deleted,
        tuple(sorted(one.path for one in staying)),
        marked,
        is_disjoint=edited.isdisjoint(change.path for change in changes),
    )
    return TreeChange(repository, merge, plan, seen)


async def _with_own_logs(merge: TreeMerge, base: str, now: str, theirs: str) -> str:
    """Add to a base the untracked logs that stayed here and that the work wrote anew, so that its logs replace them."""
    logs = [
        change for change in await merge.changes(base, now) if not change.before and is_log(os.fsdecode(change.path))
    ]
    if not logs:
        return base
    written = {change.path for change in await merge.changes(base, theirs)}
    return await merge.without(base, [FileChange(log.path, log.after, None) for log in logs if log.path in written])


async def _with_applied_spelling(merge: TreeMerge, repository: Repository, base: str, now: str) -> str:
    """Give a snapshot the renames of letter case that were applied: git there lists the names of its index."""
    restored = []
    for deleted, added in _case_renames(repository, await merge.changes(base, now)):
        restored += [FileChange(added.path, None, added.after), FileChange(deleted.path, added.after, None)]
    return await merge.without(now, restored) if restored else now


def _case_renames(repository: Repository, changes: Collection[FileChange]) -> list[tuple[FileChange, FileChange]]:
    """Pair each deleted file with the added one that is the same file on this disk."""
    deleted = {fold_case(change.path): change for change in changes if change.after is None}
    pairs = []
    with WorkTree(repository.top) as tree:
        for added in changes:
            old = deleted.get(fold_case(added.path))
            if old is not None and added.before is None and tree.is_same_file(old.path, added.path):
                pairs.append((old, added))
    return pairs


async def _now_ignored(merge: TreeMerge, now: str, after: str, changes: Collection[FileChange]) -> set[FileChange]:
    """Find the deletions of uncommitted files that git will ignore: whoever ignores a file wants it out of git, not off
    the disk.
    """
    deleted = await merge.uncommitted(now, [one for one in changes if one.after is None])
    written = {one.path for one in changes if one.after is not None}
    # A file cannot stay if a new one needs its place, or that of its directory.
    needed = written | folders_above(written)
    deleted = [one for one in deleted if one.path not in needed and written.isdisjoint(folders_above([one.path]))]
    ignored = await merge.ignored(after, [one.path for one in deleted]) if deleted else ()
    return {one for one in deleted if one.path in ignored}


async def write_change(job: TreeChange, folder: Path, undo_dir: Path, command: str) -> Written:
    """Carry a planned change out.

    Args:
        job: The change.
        folder: Private folder for temporary files, and for the originals of ``job.exact``.
        undo_dir: The store of set-aside work.
        command: The command that makes the change, without ``hivemesh``.

    Raises:
        Refused: An only copy cannot be set aside; nothing was changed.
        OSError: The disk failed.
    """
    deleted, ignored = (
        [os.fsdecode(one.path) for one in job.plan.changes if one.after is None],
        list(map(os.fsdecode, job.plan.now_ignored)),
    )
    if not job.plan.changes:
        return Written(deleted, ignored)
    # An undo takes away only what the task's result has.
    lost = () if job.undo else await job.merge.uncommitted(job.plan.before, job.plan.changes)
    loss = Loss(paths=[str(job.repository.top / os.fsdecode(one.path)) for one in lost])
    copy = await keep_only_copies(undo_dir, loss, f"hivemesh {command}") if lost else None
    wanted = [change.path for change in job.plan.changes if change.after is not None]
    replaced = [change.path for change in job.plan.changes if change.after is not None and change.before is not None]
    with tempfile.TemporaryDirectory(prefix="stage-", dir=folder) as stage:
        for name, version, paths in (("before", job.plan.before, replaced), ("after", job.plan.after, wanted)):
            (Path(stage) / name).mkdir()
            if paths:
                await job.merge.export_files(version, paths, Path(stage) / name)
        stopped_at = await trio.to_thread.run_sync(_change, job, Path(stage), folder, undo_dir)
        # Deleting thousands of files on the event loop would stall the node.
        with trio.CancelScope(shield=True):
            await remove_parts(Path(stage), ("before", "after"))
    pairs = [] if job.undo else _case_renames(job.repository, job.plan.changes)
    renames = [(os.fsdecode(old.path), os.fsdecode(new.path)) for old, new in pairs]
    return Written(deleted, ignored, copy, stopped_at, renames)


def _obstacles(tree: WorkTree, changes: Collection[FileChange]) -> tuple[bytes, ...]:
    """Find files in the way of new files that git does not list: ignored files, repositories and links."""
    going = SameFiles(tree, [change.path for change in changes if change.after is None])
    found = (tree.obstacle(change.path, going) for change in changes if change.before is None)
    return tuple(dict.fromkeys(path for path in found if path))


def _change(job: TreeChange, stage: Path, folder: Path, undo_dir: Path) -> bytes:
    """Delete files, then write the new ones. Returns the path of a file that was changed meanwhile, at which it
    stopped, or an empty path.
    """
    changes = sorted(job.plan.changes, key=lambda change: change.after is not None)
    # A directory that is deleted and made again would leave the user's shell in none.
    needed = folders_above([one.path for one in changes if one.after is not None])
    top = job.repository.top
    paths = [os.path.join(top, os.fsdecode(change.path)) for change in changes]
    originals = Originals(folder / FOLDER)
    with own_writes(str(undo_dir), str(top), paths), open_for_writing(top, job.seen, folder) as tree:
        saved = [one.path for one in changes if not job.undo and one.before is not None and one.path in job.exact]
        originals.save(tree, {path: job.seen[path] for path in saved})
        files = {}
        try:
            for change in changes:
                if file := _change_file(job, change, tree, stage, originals, needed):
                    files[change.path] = file
            tree.put(files)
        except FileChanged as moved:
            return moved.path
    return b""


def _change_file(
    job: TreeChange, change: FileChange, tree: WorkTree, stage: Path, originals: Originals, needed: Collection[bytes]
) -> NewFile | None:
    """Delete one file, or return what to write in its place; ``needed`` are the directories that get files.

    Raises:
        FileChanged: The file was changed meanwhile.
    """
    # Where a file is new, the plan saw at most a directory, which the deletions have removed since.
    path, seen = change.path, job.seen[change.path] if change.before else None
    restored = job.undo and path in job.exact
    if change.after is None or (restored and originals.was_absent(path) and path in job.left_out):
        tree.remove(path, seen, () if change.after else needed)
        return None
    if restored and (copy := originals.find(path)) is not None:
        return NewFile(copy, seen, copy.lstat().st_mode & 0o777)
    source, mode = stage / "after" / os.fsdecode(path), None
    if change.before is not None and seen is not None and stat.S_ISREG(seen.mode) and not source.is_symlink():
        with tree.open(path) as file:
            adopt_line_ends(file.read(), stage / "before" / os.fsdecode(path), source)
        # With core.fileMode=false the permissions on disk are not those in git.
        mode = seen.mode & 0o777 if change.before[0] == change.after[0] else None
    return NewFile(source, seen, mode)
