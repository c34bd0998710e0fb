"""Finds what has changed in a work tree since its last scan, and stores the new uncommitted content.

An unchanged file costs one ``lstat``, and an unchanged folder is not listed. A scan that runs out of time keeps its
progress. Names of folders are relative to the top and end with a slash; that of the top is empty.
"""

from __future__ import annotations

import marshal
import os
import stat
import time
import zlib

from node.base.system.disk import Descriptor
from node.base.system.open_at import open_file
from node.undo.build_output import is_tool_folder
from node.undo.folders import Parents, is_work_tree
from node.undo.loss import (
    CHANGES_OFTEN,
    NO_REPOSITORY,
    NO_SPACE,
    OUTPUT,
    TOO_LARGE,
    TOO_MANY,
    TOO_SLOW,
    UNREADABLE,
    Deadline,
    NotSaved,
    mark_of,
)
from node.undo.snapshots import selection
from node.undo.snapshots.changes import COMMITTED, ID, MODE, PLACE, SAVED, SIZE, is_kept, is_same
from node.undo.snapshots.changing import LARGE_BYTES, ChangingFiles
from node.undo.snapshots.tracked import Tracked
from node.undo.snapshots.tree_store import blob_id

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from node.undo.snapshots.changes import Step, Version
    from node.undo.snapshots.tree_store import TreeStore

WATCHED_MAX = 30_000
IGNORED_WATCHED_MAX = 20_000
"""Untracked files and folders at which a scan looks, and those in all ignored folders; the rest is left out."""
FOLDER_WATCHED_MAX = 10_000
BUILD_WATCHED_MAX = 2_000
"""The part of one ignored folder, and of one that is named like a build. They bound the time of every call."""
TICK_NS = 20_000_000
COARSE_TICK_NS = 2_000_000_000
"""Time in which a second change may leave a file's times as they are, and that where times are whole seconds. A file
that is younger is read again by the next scan.
"""
MARK = 4
"""Position of the file's mark, which follows its version in ``uncommitted``."""
_HASHED_MAX = 500
_HASHED_BYTES_MAX = 1 << 20
"""Tracked files, and the size of one, from which asking git's index is cheaper than reading them."""
_FOLDER = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_SUM, _NAMES, _FACTS, _INNER, _UNTRACKED, _IS_TRACKED, _PROBLEM = range(7)
"""Fields of a folder in the state. Names, marks and modes of its files are packed, so the state loads fast.
The sum changes with the folder or any of its files, and is 0 if the folder must be read again.
"""
_NESTED = "nested"


def new_state() -> dict[str, Any]:
    """Return the state before the first scan."""
    return {
        "folders": {},
        "uncommitted": {},
        "doubtful": set(),  # files to read again even if their mark is the same
        "ignored": set(),
        "unwatched": {},  # folders that are not seen whole, with the reason
        "nested": [],
        "staged": {},
        "head": "",
        "head_version": "",
        "index_mark": 0,
        "repository": "",
        "snapshot": "",
        "left_out": {},
        "bytes_max": 0,
        "was_whole": False,  # Until then, the files of an unknown folder are not new.
    }


def files_of(known: tuple[Any, ...] | None) -> dict[str, tuple[int, int]]:
    """Unpack the mark and the mode of each file of a folder."""
    if not known or not known[_NAMES]:
        return {}
    facts = marshal.loads(zlib.decompress(known[_FACTS]))
    return dict(zip(os.fsdecode(known[_NAMES]).split("/"), facts, strict=True))


def _is_unchanged(path: str, known: tuple[Any, ...]) -> bool:
    if not known[_SUM]:
        return False
    try:
        with Descriptor(os.open(path, _FOLDER)) as at:
            lstat, total = os.lstat, mark_of(os.fstat(at))
            for name in known[_NAMES].split(b"/") if known[_NAMES] else ():  # Most of a large project's time.
                status = lstat(name, dir_fd=at)
                total += status.st_ctime_ns + status.st_size
    except OSError:
        return False
    return bool(total == known[_SUM])


def git_mode(mode: int) -> str:
    """Return git's mode for that of a file or link."""
    if stat.S_ISLNK(mode):
        return "120000"
    return "100755" if mode & 0o100 else "100644"


class _Budget(Deadline):
    """Processor time, so that a busy machine still gets its snapshots; by the clock, twice as much may pass."""

    def __init__(self, seconds: float) -> None:
        super().__init__(2 * seconds)
        self._half_s, self._used_up_s = seconds, time.thread_time() + seconds

    def left_s(self) -> float:
        """Return the seconds that are left by the clock; raises NotSaved if either time is over."""
        if (left_s := super().left_s()) < self._half_s and time.thread_time() > self._used_up_s:
            raise self.missed()
        return left_s


class Scan:
    """One scan, which brings ``state`` up to date.

    Attributes:
        is_complete: It had the time to look at all that it should.
    """

    def __init__(self, top: str, store: TreeStore, state: dict[str, Any], seconds: float) -> None:
        self._top, self._store, self._state = top, store, state
        self._search, self._seconds = _Budget(seconds), seconds
        self._started_ns, self._parents = time.time_ns(), Parents()
        self._folders: dict[str, tuple[Any, ...]] = state["folders"]
        self._uncommitted: dict[str, Version] = state["uncommitted"]
        self.tracked = Tracked(top, store, self._search, state["head"])
        self._changed: dict[str, tuple[Version | None, Version | None, bool]] = {}
        self._hashed = 0
        self.changing = ChangingFiles(state, time.time())
        self._was_whole: bool = state["was_whole"]
        self._git_changed = self._knows_ignored = self.is_complete = False

    def run(self, scope: list[str] | None, first: list[str], bytes_max: int) -> dict[str, Step]:
        """Scan the tree, or only the folders of the files in ``scope``, and return the changes by name.

        Args:
            scope: Names of files; None for the whole tree.
            first: Files that are saved before all others.
            bytes_max: Size of the snapshot.

        Raises:
            OSError: The store cannot be written.
        """
        state, repository = self._state, self._state["repository"]
        was_repository, unwatched = bool(state["head"]), dict(state["unwatched"])
        try:
            try:
                self._follow_git()
                self._walk(scope)
                self.is_complete = True
            except NotSaved:
                self.is_complete = False
            is_retry = not {TOO_SLOW, NO_SPACE}.isdisjoint(state["left_out"].values()) or not state["snapshot"]
            is_retry = is_retry or self.changing.any_due()
            is_new = self._changed or self._git_changed or unwatched != state["unwatched"] or not self.is_complete
            if is_new or is_retry or (first and state["left_out"]) or bytes_max != state["bytes_max"]:
                self._save(first, bytes_max)
        finally:
            self._parents.close()
        for folder, reason in unwatched.items():
            if folder not in state["unwatched"] and not os.path.lexists(f"{self._top}/{folder}"):
                self._changed[folder] = (0, "", reason, -1), None, False
        steps = self._steps()
        if was_repository and not os.path.lexists(f"{repository}/HEAD"):
            steps = {name: step for name, step in steps.items() if not step["old"] or step["old"][PLACE] != COMMITTED}
            steps[".git/"] = self._step((0, "", NO_REPOSITORY, -1), None)
        return steps

    def _step(self, old: Version | None, new: Version | None) -> Step:
        at_ms = self._started_ns // 1_000_000
        return {"old": old and old[:MARK], "new": new and new[:MARK], "at_ms": at_ms, "is_shared": False}

    def _steps(self) -> dict[str, Step]:
        steps = {}
        for name, (old, found, has_same_mark) in self._changed.items():
            new = self._uncommitted.get(name, found)
            # With the same mark, only two contents that were both read prove a change.
            if not is_same(old, new) and (not has_same_mark or (is_kept(old) and is_kept(new))):
                steps[name] = self._step(old, new)
        return steps

    def _follow_git(self) -> None:
        state, tree = self._state, self.tracked.tree
        version, index_mark = tree.head_version(), self.tracked.index_mark()
        if (version, index_mark) == (state["head_version"], state["index_mark"]):
            return
        self._git_changed = True
        if version != state["head_version"] and (head := self.tracked.present_head()) != state["head"]:
            self._move_head(Tracked(self._top, self._store, self._search, head))
        state.update(staged=self.tracked.staged(), head_version=version, index_mark=index_mark)
        if is_work_tree(self._top):
            state["repository"] = tree.common_dir

    def _move_head(self, new: Tracked) -> None:
        """Put in doubt each file that another commit has in another version."""
        old = {folder: self.tracked.packed(folder) for folder in self._folders}  # The new commit replaces the cache.
        new_table = new.folders()
        for folder, known in self._folders.items():
            if old[folder] == new.packed(folder):
                continue
            before, after = self.tracked.files_in(folder), new.files_in(folder)
            self._folders[folder] = (0, *known[_NAMES:_IS_TRACKED], folder in new_table, known[_PROBLEM])
            for last, (mark, mode) in files_of(known).items():
                if before.get(last) != after.get(last):
                    self._state["doubtful"].add(folder + last)
                    if last in before:
                        self._uncommitted.setdefault(folder + last, (mode, before[last][6:], COMMITTED, -1, mark))
        self.tracked, self._state["head"] = new, new.head

    def _walk(self, scope: list[str] | None) -> None:
        """Visit the folders from the top down, so that the bounds cut off the deepest."""
        state, queue, nested, unwatched = self._state, [""], [], {}
        room = {"untracked": WATCHED_MAX, "ignored": IGNORED_WATCHED_MAX}
        for folder in queue:
            self._search.left_s()
            known = self._folders.get(folder)
            is_plain = scope is None and known and known[_IS_TRACKED] and not known[_UNTRACKED]
            if known and is_plain and _is_unchanged(f"{self._top}/{folder}"[:-1], known):
                queue += known[_INNER]
                continue
            is_tracked = known[_IS_TRACKED] if known else folder in self.tracked.folders()
            root = "" if is_tracked else self._ignored_root(folder, is_new=known is None)
            pools = ("ignored", root) if root else ("untracked",)
            if root not in room:
                room[root] = BUILD_WATCHED_MAX if selection.is_output(root, [root]) else FOLDER_WATCHED_MAX
            left = min(room[pool] for pool in pools)
            if left <= 0 and not is_tracked:
                self._forget(folder, is_deleted=False)
                unwatched[root or folder] = TOO_MANY
                continue
            if not (known := self._visit(folder, known, left)):
                continue
            for pool in pools:
                room[pool] -= known[_UNTRACKED]
            if known[_PROBLEM] == _NESTED:
                nested.append(folder)
            elif known[_PROBLEM]:
                unwatched[folder or "./"] = known[_PROBLEM]
            for inner in known[_INNER]:
                if scope is None or any(name.startswith(inner) for name in scope):
                    queue.append(inner)
        unwatched |= {folder: OUTPUT for folder in unwatched if selection.is_output(folder, state["ignored"])}
        if scope is None:
            state.update(nested=nested, unwatched=unwatched, was_whole=True)
        else:
            state["unwatched"] |= unwatched

    def _ignored_root(self, name: str, *, is_new: bool) -> str:
        if (
            is_new
            and not selection.ignored_root(name, self._state["ignored"])
            and not is_tool_folder(f"{self._top}/{name}".rstrip("/"))
        ):
            self._read_ignored()
        return selection.ignored_root(name, self._state["ignored"])

    def _read_ignored(self) -> None:
        if not self._knows_ignored:
            self._state["ignored"], self._knows_ignored = self.tracked.ignored(), True

    def _visit(self, folder: str, known: tuple[Any, ...] | None, room: int) -> tuple[Any, ...] | None:
        path = f"{self._top}/{folder}"[:-1]
        if known and _is_unchanged(path, known):
            return known
        try:
            with Descriptor(os.open(path, _FOLDER)) as at:
                if self._store.folder.startswith(f"{path}/undo/"):  # HiveMesh's own home, with its keys.
                    return None
                if not (folder and is_work_tree(path)):
                    return self._read_folder(folder, at, room)
                problem = _NESTED
        except OSError as error:
            if isinstance(error, FileNotFoundError | NotADirectoryError) or os.path.islink(path):
                self._forget(folder, is_deleted=True)
                return None
            problem = UNREADABLE
        self._forget(folder, is_deleted=False)
        self._folders[folder] = (0, b"", b"", (), 0, False, problem)
        return self._folders[folder]

    def _is_young(self, status: os.stat_result) -> bool:
        return self._started_ns - status.st_ctime_ns < (TICK_NS if status.st_ctime_ns % 10**9 else COARSE_TICK_NS)

    def _list(
        self, folder: str, at: int, committed: dict[str, str], room: int
    ) -> tuple[dict[str, os.stat_result], list[str], int]:
        """Return a folder's files, its folders, and how many of both are untracked."""
        table, files, inner, untracked = self.tracked.folders(), {}, [], 0
        is_tools = folder and folder not in table and is_tool_folder(f"{self._top}/{folder[:-1]}")
        with os.scandir(at) as entries:
            for entry in entries:
                last = entry.name
                if last == ".git" or (is_tools and not last.startswith(".env")):
                    continue
                if last not in committed and f"{folder}{last}/" not in table and (untracked := untracked + 1) > room:
                    if folder not in table:
                        break
                    continue
                try:
                    status = os.lstat(last, dir_fd=at)
                except FileNotFoundError:
                    continue
                if stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode):
                    files[last] = status
                elif stat.S_ISDIR(status.st_mode):
                    inner.append(f"{folder}{last}/")
        return files, inner, untracked

    def _read_folder(self, folder: str, at: int, room: int) -> tuple[Any, ...]:
        own, known, committed = os.fstat(at), self._folders.get(folder), self.tracked.files_in(folder)
        (files, inner, untracked), before = self._list(folder, at, committed, room), files_of(known)
        marks, doubtful = {last: mark_of(status) for last, status in files.items()}, self._state["doubtful"]
        same = {last for last, (mark, _) in before.items() if marks.get(last) == mark}
        found = {
            last: self._version(folder + last, status, committed.get(last), is_new=last not in before)
            for last, status in files.items()
            if last not in same or folder + last in doubtful
        }
        # From here on nothing runs out of time, so the state never has half a folder.
        is_young = self._is_young(own)
        for last, (version, is_vouched) in found.items():
            name = folder + last
            old = self._take(name, before[last][1], committed.get(last)) if last in before else None
            if version[PLACE] != COMMITTED:
                self._uncommitted[name] = version
            if self._is_young(files[last]):
                is_young = True
                doubtful.add(name)
            if self._was_whole or known:
                self._changed[name] = (version if is_vouched and last in same else old), version, last in same
        for last in before.keys() - files.keys():
            old, path = self._take(folder + last, before[last][1], committed.get(last)), f"{self._top}/{folder}{last}"
            self._changed[folder + last] = old, None, os.path.islink(path) or os.path.isfile(path)
        for gone in set(known[_INNER] if known else ()).difference(inner):
            path = f"{self._top}/{gone[:-1]}"
            self._forget(gone, is_deleted=os.path.islink(path) or not os.path.isdir(path))
        self._folders[folder] = (
            0 if is_young else mark_of(own) + sum(status.st_ctime_ns + status.st_size for status in files.values()),
            os.fsencode("/".join(files)),
            zlib.compress(marshal.dumps([(marks[last], status.st_mode) for last, status in files.items()], 2), 1),
            tuple(sorted(inner)),
            untracked,
            folder in self.tracked.folders(),
            TOO_MANY if untracked > max(room, 0) else "",
        )
        if not self._was_whole:
            self._state["snapshot"] = ""
        return self._folders[folder]

    def _take(self, name: str, mode: int, committed: str | None) -> Version:
        """Remove a file from the state, and return the version that it had."""
        self._state["doubtful"].discard(name)
        if name in self._uncommitted:
            return self._uncommitted.pop(name)
        return (mode, committed[6:], COMMITTED, -1) if committed else (mode, "", NO_REPOSITORY, -1)

    def _forget(self, start: str, *, is_deleted: bool) -> None:
        folders = [start]
        for folder in folders:
            if known := self._folders.pop(folder, None):
                folders += known[_INNER]
                committed = self.tracked.files_in(folder) if known[_NAMES] else {}
                for last, (_, mode) in files_of(known).items():
                    old = self._take(folder + last, mode, committed.get(last))
                    self._changed[folder + last] = old, None, not is_deleted

    def _version(
        self, name: str, status: os.stat_result, committed: str | None, *, is_new: bool
    ) -> tuple[Version, bool]:
        """Return the version of a changed file, which is not saved yet, and whether git's index has told it."""
        mode, size = status.st_mode, status.st_size
        if name.endswith(".gitignore") and not is_new:
            self._read_ignored()
        if committed:
            clean, is_costly = (
                (mode, committed[6:], COMMITTED, -1),
                self._hashed > _HASHED_MAX or size > _HASHED_BYTES_MAX,
            )
            if is_costly and self.tracked.vouches_for(name, status, committed):
                return clean, True
            self._hashed += 1
            self._search.left_s()
            data = self._read(name, mode, size) if size <= selection.BYTES_MAX else None
            if data is not None and git_mode(mode) + blob_id(data, len(committed) - 6) == committed:
                return clean, False
            was_clean = name in self._state["doubtful"] and name not in self._uncommitted
            if (self._git_changed or is_new or was_clean) and self.tracked.vouches_for(name, status, committed):
                return clean, True
        elif is_new and (size > _HASHED_BYTES_MAX or selection.is_output(name, [name])):
            self._ignored_root(name, is_new=True)
        return (mode, str(mark_of(status)), TOO_SLOW, size, mark_of(status), status.st_mtime_ns), False

    def _read(self, name: str, mode: int, size: int) -> bytes | None:
        """Read a file or a link's target, through no link; None if that fails, or the file grows by much meanwhile."""
        try:
            at, last = self._parents.of(f"{self._top}/{name}")
            if stat.S_ISLNK(mode):
                return os.fsencode(os.readlink(last, dir_fd=at))
            with open(open_file(at, last), "rb") as file:
                data = file.read(size + 65_536)
                return None if file.read(1) else data
        except OSError:
            return None

    def _save(self, first: list[str], bytes_max: int) -> None:
        """Store the files that fit, and the snapshot that lists them."""
        state, digits = self._state, len(self._state["head"]) or 40
        files = {name: (one[SIZE], one[-1]) for name, one in self._uncommitted.items() if one[PLACE] != COMMITTED}
        saved, left_out = {}, dict(state["unwatched"])
        deadline = Deadline(self._seconds / 2)  # What was found is stored even if the search took all its time.
        chosen = selection.select(files, state["ignored"], first, bytes_max, self._tracked_names)
        large = {name for name, reason in chosen.items() if not reason and files[name][0] >= LARGE_BYTES}
        self.changing.keep_only(large)
        for name, reason in chosen.items():
            version = self._uncommitted[name]
            is_unsaved = name in large and version[PLACE] != SAVED
            if is_unsaved and self.changing.postpones(name, version[MARK], is_urgent=name in first):
                reason = OUTPUT if selection.is_output(name, state["ignored"]) else CHANGES_OFTEN
            object_id, place = version[ID], reason or version[PLACE]
            if not reason and place != SAVED:
                object_id, place = (
                    (object_id, TOO_SLOW)
                    if deadline.has_passed and self._search.has_passed
                    else self._put(name, version, digits)
                )
            self._uncommitted[name] = version = (version[MODE], object_id, place, *version[SIZE:])
            if place == SAVED:
                saved[name] = version[:MARK]
            else:
                left_out[name] = place
        if not self.is_complete:
            left_out["./"] = TOO_SLOW
        left_out |= self._save_staged(left_out, bytes_max)
        state.update(left_out=selection.summarised(left_out), bytes_max=bytes_max)
        snapshot = {"files": saved, "staged": state["staged"], "left_out": state["left_out"]}
        state["snapshot"] = self._store.put_snapshot(snapshot)

    def _tracked_names(self) -> set[str]:
        """Return the staged files, and the committed ones in all folders with uncommitted files."""
        names = set(self._state["staged"])
        try:
            for folder in {name[: name.rfind("/") + 1] for name in self._uncommitted}:
                names.update(folder + last for last in self.tracked.files_in(folder))
        except NotSaved:  # The time is over, and git's list was not in the cache. The next scan chooses again.
            self.is_complete = False
        return names

    def _put(self, name: str, version: Version, digits: int) -> tuple[str, str]:
        if (data := self._read(name, version[MODE], version[SIZE])) is None:
            return version[ID], UNREADABLE
        try:
            return self._store.put(data, digits), SAVED
        except OSError:
            return version[ID], NO_SPACE

    def _save_staged(self, left_out: dict[str, str], bytes_max: int) -> dict[str, str]:
        """Store the staged versions that no saved file has; returns those that are left out."""

        def missing() -> dict[str, str]:
            staged = {name: entry[6:] for name, entry in self._state["staged"].items() if name not in left_out}
            return {name: one for name, one in staged.items() if not os.path.exists(self._store.path_of(one))}

        reason = TOO_LARGE
        if wanted := missing():
            try:
                for data in self.tracked.contents(list(wanted.values()), bytes_max):
                    self._store.put(data, len(next(iter(wanted.values()))))
            except NotSaved:
                reason = TOO_SLOW
        return dict.fromkeys(missing() if wanted else (), reason)
