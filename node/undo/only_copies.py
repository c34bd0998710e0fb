"""Decides which part of a loss exists nowhere else. Everything that deletes a person's work asks here first.

Content exists elsewhere if it is committed in a repository that stays, or pushed from one that goes, or if it lies
in a tool's own folder.
"""

from __future__ import annotations

import os
import re
import stat
import sys
from collections import deque
from collections.abc import Container, Iterable, Iterator, Sequence
from itertools import islice

from node.base.projects.work_tree import WorkTree, is_real_folder, is_within, resolved
from node.undo.build_output import is_named_like_output, is_tool_folder
from node.undo.folders import is_work_tree
from node.undo.loss import (
    BUILD_OUTPUT,
    DELETED,
    EDITED,
    IGNORED,
    IGNORED_BYTES_MAX,
    IGNORED_FILES_MAX,
    TOO_MANY,
    UNREADABLE,
    UNTRACKED,
    Deadline,
    GitError,
    Limits,
    Loss,
    NotSaved,
)
from node.undo.repository import SUBMODULE, Entry, Ref, Repository, git_name, matches, tree_around

SECONDS_MAX = 600.0
"""Time for a loss without limits."""
PUSHED_BYTES_MAX = 50_000_000
"""Size of a git folder up to which it is saved with uncommitted work although all its commits are pushed."""
IGNORED_SEEN_MAX = 50_000
"""Files of an ignored folder at which the hook looks, from its top down; it has no time to copy more."""
DEPTH_MAX = 200
"""Folders within each other; with more, nothing is saved."""


class GitPart:
    """The part of a work tree that is put back through git; names are relative to its top.

    Attributes:
        committed: Files that are deleted together with only copies, as name, git's mode, object and permissions.
        staged: Index entries that differ from HEAD; none for a staged deletion.
        unstaged: Index entries that equal HEAD, of named files that a command such as ``git rm`` may take out of the
            index.
        refs: Refs and stash entries that are deleted.
        others: Commits that stay, whose history need not be saved.
        is_unlinked: A linked work tree is deleted as a whole.
    """

    def __init__(self, repository: Repository) -> None:
        self.repository, self.head = repository, repository.head()
        self.committed: list[tuple[str, str, str, int]] = []
        self.staged: dict[str, list[Entry]] = {}
        self.unstaged: dict[str, list[Entry]] = {}
        self.refs: list[Ref] = []
        self.others: list[str] = []
        self.is_unlinked = False


class OnlyCopies:
    """The part of a loss that exists nowhere else, and what belongs to it; false if there is none.

    Attributes:
        files: Files and links to save.
        folders: Permissions of the folders that may be deleted.
        absent: Tracked files that the user had deleted.
        in_git: Staged files and refs that are only copies, by their path or name.
        named: Paths that a person is shown in place of all others, if git could not tell which files have changed.
        left_out: Files and folders that may exist nowhere else and are not in ``files``, with a key of ``REASONS``.
        ignored: The files that git ignores.
        bulk: The files of large ignored folders, which are saved last.
    """

    def __init__(self) -> None:
        self.files: dict[str, os.stat_result] = {}
        self.folders: dict[str, int] = {}
        self.absent: list[str] = []
        self.parts: list[GitPart] = []
        self.in_git: list[str] = []
        self.named: list[str] = []
        self.left_out: dict[str, str] = {}
        self.ignored: set[str] = set()
        self.bulk: set[str] = set()

    def __bool__(self) -> bool:
        return bool(self.files or self.in_git)

    def add(self, other: OnlyCopies) -> None:
        """Add the findings of another place."""
        self.files |= other.files
        self.folders |= other.folders
        self.absent += other.absent
        self.parts += other.parts
        self.in_git += other.in_git
        self.named += other.named
        self.left_out |= other.left_out
        self.ignored |= other.ignored
        self.bulk |= other.bulk

    def in_order(self) -> list[str]:
        """List the files in the order of saving: the smallest first, then large ignored folders, and builds last."""
        builds = set(filter(is_named_like_output, self.bulk))
        return sorted(self.files, key=lambda path: (path in builds, path in self.bulk, self.files[path].st_size, path))

    def trim(self, bytes_max: int, reason: str) -> None:
        """Leave out the files that do not fit into a size."""
        beyond = {}
        for path in self.in_order():
            if self.files[path].st_size > bytes_max:
                beyond[path] = reason
            else:
                bytes_max -= self.files[path].st_size
        self.leave_out(beyond)

    def leave_out(self, reasons: dict[str, str]) -> None:
        """Move files to ``left_out``; a git folder goes as a whole, because a part of it is of no use."""
        taken = {_listed_as(path): reason for path, reason in reasons.items()}
        self.files = {path: status for path, status in self.files.items() if _listed_as(path) not in taken}
        self.folders = {path: mode for path, mode in self.folders.items() if _listed_as(f"{path}/") not in taken}
        self.named = [path for path in self.named if path not in taken]
        self.left_out |= taken

    @property
    def size(self) -> int:
        """Bytes of the files."""
        return sum(found.st_size for found in self.files.values())

    @property
    def top(self) -> str:
        """The folder to which :meth:`names` are relative: the work tree, or else the nearest folder that holds all."""
        places = [*map(os.path.dirname, self.files), *(part.repository.tree.top for part in self.parts)]
        return tree_around(os.path.commonpath(places)).top if places else "/"

    def names(self, top: str = "") -> list[str]:
        """List the files and refs for a person; a git folder is one name."""
        start = (top or self.top).rstrip("/") + "/"
        if self.named:
            return [path.removeprefix(start) for path in self.named]
        return sorted({_listed_as(f"/{path.removeprefix(start)}")[1:] for path in (*self.files, *self.in_git)})


def _listed_as(path: str) -> str:
    """Return a path, or the git folder that it lies in."""
    return "".join(path.partition("/.git/")[:2])


def find_only_copies(
    loss: Loss | Sequence[Loss], limits: Limits | None = None, deadline: Deadline | None = None
) -> OnlyCopies:
    """Find what would be gone for good after one or several losses.

    Raises:
        NotSaved: The time is over, or git cannot read the refs.
    """
    deadline, found = deadline or Deadline(limits.seconds if limits else SECONDS_MAX), OnlyCopies()
    losses = [loss] if isinstance(loss, Loss) else loss
    lost_refs = {ref for one in losses for ref in one.refs}
    for one in losses:
        try:
            search = _Search(one, lost_refs, deadline, is_hook=limits is not None)
            found.add(search.run())
            found.left_out |= search.left_out
        except OSError as error:
            raise NotSaved(f"{error.filename} cannot be read: {error.strerror}", one.paths) from error
        except GitError as error:
            raise NotSaved(str(error), one.refs) from error
        except NotSaved as error:
            raise NotSaved(error.why, [*one.paths, *one.refs]) from None
    return found


def _status(path: str) -> os.stat_result | None:
    try:
        return os.lstat(path)
    except (FileNotFoundError, NotADirectoryError, ValueError):
        return None


def _with_parents(names: Iterable[str]) -> set[str]:
    found: set[str] = set()
    for name in names:
        while name and name not in found:
            found.add(name)
            name = name.rpartition("/")[0]
    return found


def _is_scratch(path: str) -> bool:
    folders = ("/tmp", "/var/tmp", "/dev", os.environ.get("TMPDIR") or "/tmp", os.path.expanduser("~/.cache"))
    return any(is_within(path, resolved(folder)) for folder in folders)


class _Search:
    """Goes through the places of one loss; ``lost_refs`` go with it or with another loss of the same call."""

    def __init__(self, loss: Loss, lost_refs: Container[str], deadline: Deadline, *, is_hook: bool) -> None:
        self.loss, self.lost_refs, self.deadline, self.is_hook = loss, lost_refs, deadline, is_hook
        self.paths = {_without_links(path) for path in loss.paths}
        self.left_out: dict[str, str] = {}

    def status(self, path: str) -> os.stat_result | None:
        """Return the state of a path; None if it is missing, or is left out because its folder cannot be entered."""
        try:
            return _status(path)
        except PermissionError:
            self.left_out[path] = UNREADABLE
            return None

    def skips(self, folder: str) -> bool:
        """Return whether a folder is skipped as a tool's own. A name such as ``out`` proves nothing."""
        return BUILD_OUTPUT not in self.loss.kinds and is_tool_folder(folder)

    def run(self) -> OnlyCopies:
        if self.loss.ignored is not None:
            return self._without_git(self.loss.ignored)
        found = OnlyCopies()
        trees: dict[str, list[str]] = {}
        own = tree_around(resolved(self.loss.work_tree)) if self.loss.work_tree else None
        around: dict[str, WorkTree] = {}
        for path in sorted(self.paths):
            folder = path if is_real_folder(path) else os.path.dirname(path)
            if folder not in around:
                around[folder] = tree_around(folder)
            tree = around[folder]
            if not is_work_tree(tree.top):
                found.add(self.plain(path, in_repository=False) if UNTRACKED in self.loss.kinds else OnlyCopies())
            elif is_within(path, f"{tree.top}/.git"):
                found.add(self._in_git_folder(tree, path))
            else:
                trees.setdefault(tree.top, []).append(path[len(tree.top) + 1 :])
        if own and own.git_dir and self.loss.staged and not self.paths:
            found.add(self.work_tree(own, [""], frozenset(), staged=True))
        for top, names in trees.items():
            found.add(self.work_tree(WorkTree(top), names, self.loss.kinds, staged=self.loss.staged))
        if own and own.git_dir and self.loss.refs:
            found.add(self._refs(Repository(own, self.deadline)))
        return found

    def _without_git(self, ignored: frozenset[str]) -> OnlyCopies:
        """Take all files of the wanted kinds but those of tools; a repository is files like any others."""
        found, left = OnlyCopies(), [(path, status, False) for path in self.paths if (status := _status(path))]
        while left:
            path, status, is_ignored = left.pop()
            is_ignored = is_ignored or path in ignored
            is_wanted = (IGNORED if is_ignored else UNTRACKED) in self.loss.kinds
            if os.path.basename(path) == ".git" and is_wanted:
                found.add(self.plain(path, in_repository=True, whole=True))
            elif stat.S_ISDIR(status.st_mode) and (path in self.paths or not self.skips(path)):
                found.folders[path] = stat.S_IMODE(status.st_mode)
                left += ((*entry, is_ignored) for entry in self.entries(path))
            elif is_wanted and (stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode)):
                found.files[path] = status
        bare = [
            f"{path}/" for path in self.paths if os.path.lexists(f"{path}/HEAD") and os.path.lexists(f"{path}/objects")
        ]
        newest_first = sorted(found.files, key=lambda path: (-found.files[path].st_mtime_ns, path))
        names = (next((one for one in bare if path.startswith(one)), _listed_as(path)) for path in newest_first)
        found.named = sorted(
            dict.fromkeys(name for name in names if not name.endswith("/.git")), key=lambda name: name.endswith("/")
        )
        return found

    def entries(self, folder: str, known: Container[str] = (), start: str = "") -> Iterator[tuple[str, os.stat_result]]:
        """List a folder, without what cannot be saved, such as sockets, and without files whose name after ``start`` is
        known.
        """
        self.deadline.left_s()
        if folder.count("/") > DEPTH_MAX:
            raise NotSaved(f"folders are nested more than {DEPTH_MAX} deep")
        try:
            with os.scandir(folder) as listed:
                for entry in listed:
                    if start + entry.name in known and not entry.is_dir(follow_symlinks=False):
                        continue
                    found = self.status(entry.path)
                    if found and stat.S_IFMT(found.st_mode) in (stat.S_IFREG, stat.S_IFLNK, stat.S_IFDIR):
                        yield entry.path, found
        except PermissionError:
            self.left_out[folder] = UNREADABLE

    def plain(self, start: str, *, in_repository: bool, ignored: bool = False, whole: bool = False) -> OnlyCopies:
        """Take the files at and below a path, of which git has none; ``whole`` takes tools' and git's
        folders too.
        """
        found, own, status = OnlyCopies(), OnlyCopies(), self.status(start)
        left = deque([(start, status)] if status else [])
        seen_max = IGNORED_SEEN_MAX if ignored and self.is_hook else sys.maxsize - 1
        skips_files = self.is_hook and not in_repository and _is_scratch(start)
        while left:
            path, status = left.popleft()
            if stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode):
                if not skips_files:
                    own.files[path] = status
            elif not stat.S_ISDIR(status.st_mode):
                continue
            elif not whole and is_work_tree(path):
                found.add(self.work_tree(WorkTree(path), [""], self.loss.kinds | DELETED, staged=True))
            elif whole or not self.skips(path):
                own.folders[path] = stat.S_IMODE(status.st_mode)
                room = max(0, seen_max - len(own.files) - len(left))
                inside = list(islice(self.entries(path), room + 1))
                if len(inside) > room:
                    own.left_out[start] = TOO_MANY
                left += inside[:room]
            elif in_repository:
                found.files |= self._settings_in(path)
        if ignored:
            own.ignored = set(own.files)
        is_named_file = start in self.paths and start in own.files
        if ignored and not is_named_file and (own.size > IGNORED_BYTES_MAX or len(own.files) > IGNORED_FILES_MAX):
            found.files |= self._settings_in(start)
            own.bulk = own.files.keys() - found.files.keys()
        found.add(own)
        return found

    def _settings_in(self, folder: str) -> dict[str, os.stat_result]:
        """Find ``.env`` and its variants, which are a person's also among generated files."""
        paths = (
            [f"{folder}/{name}" for name in os.listdir(folder) if name.startswith(".env")]
            if os.access(f"{folder}/.", os.R_OK)
            else []
        )
        return {path: status for path in paths if (status := _status(path)) and stat.S_ISREG(status.st_mode)}

    def _in_git_folder(self, tree: WorkTree, path: str) -> OnlyCopies:
        found = OnlyCopies() if path.endswith(".lock") else self.plain(path, in_repository=True, whole=True)
        return (
            OnlyCopies()
            if found.size > PUSHED_BYTES_MAX and path == tree.common_dir and not self._has_own_history(tree)
            else found
        )

    def _has_own_history(self, tree: WorkTree) -> bool:
        try:
            return Repository(tree, self.deadline).has_unpushed()
        except GitError:
            return True

    def work_tree(self, tree: WorkTree, names: Sequence[str], kinds: frozenset[str], *, staged: bool) -> OnlyCopies:
        """Find the only copies at and below some names of a work tree; the empty name is its top."""
        is_removed = kinds >= DELETED and "" in names
        try:
            files = _WorkTreeFiles(self, Repository(tree, self.deadline), names, kinds, staged=staged or is_removed)
            found = files.find()
            if is_removed and tree.linked:
                self._unlink(files.part, found)
        except GitError:  # Then nothing is known to be committed.
            return self._all_of(tree, names, is_removed=is_removed)
        if not is_removed or tree.linked:
            return found
        if not any(is_within(tree.common_dir, path) for path in self.paths):  # A submodule, whose repository stays.
            found.add(self.plain(f"{tree.top}/.git", in_repository=True, whole=True) if found else OnlyCopies())
            return found
        is_pushed = not self._has_own_history(tree)
        if is_pushed and not found:
            return OnlyCopies()
        history = self.plain(tree.common_dir, in_repository=True, whole=True)
        if is_pushed and history.size > PUSHED_BYTES_MAX:
            files.part.committed.clear()
            return found
        # Committed files are copied too: the repository may borrow its objects from another that does not stay.
        found.files |= {f"{tree.top}/{name}": os.lstat(f"{tree.top}/{name}") for name, *_ in files.part.committed}
        found.parts.remove(files.part)
        found.add(history)
        found.add(
            self.plain(f"{tree.top}/.git", in_repository=True, whole=True)
            if tree.common_dir != f"{tree.top}/.git"
            else OnlyCopies()
        )
        return found

    def _all_of(self, tree: WorkTree, names: Sequence[str], *, is_removed: bool) -> OnlyCopies:
        found = OnlyCopies()
        for name in names:
            for path in [f"{tree.top}/{name}"] if name else [path for path, _ in self.entries(tree.top)]:
                if is_removed or path != f"{tree.top}/.git":
                    found.add(self.plain(path, in_repository=True, whole=path == f"{tree.top}/.git"))
        return found

    def _unlink(self, part: GitPart, found: OnlyCopies) -> None:
        """Note that a linked work tree goes, and with it the commits that only its detached HEAD has."""
        refs, branch = part.repository.refs(), f"refs/heads/{part.repository.tree.branch()}"
        # Its branch is often deleted next, so the copy does not rest on it.
        part.is_unlinked, part.others = True, [object_id for name, object_id in refs.items() if name != branch]
        if part.head and part.repository.reaches_more([part.head], refs.values()):
            found.in_git.append(f"commit {part.head[:12]}")

    def _refs(self, repository: Repository) -> OnlyCopies:
        found, part, names = OnlyCopies(), GitPart(repository), set(self.loss.refs)
        refs, stash = repository.refs(), repository.stash() if any("stash" in name for name in names) else []
        part.refs = [Ref(name, object_id) for name, object_id in refs.items() if name in names]
        part.refs += [entry for entry in stash if entry.name in names or "refs/stash" in names]
        # A branch is often deleted on its remote next.
        staying = (
            name
            for name in refs
            if name not in self.lost_refs and re.sub("^refs/remotes/[^/]+/", "refs/heads/", name) not in self.lost_refs
        )
        part.others = [refs[name] for name in staying] + ([part.head] if part.head else [])
        if part.refs and repository.reaches_more([ref.object_id for ref in part.refs], part.others):
            found.parts, found.in_git = [part], [ref.name for ref in part.refs]
        return found


class _WorkTreeFiles:
    """Sorts the files at and below some names of one work tree."""

    def __init__(
        self, search: _Search, repository: Repository, names: Sequence[str], kinds: frozenset[str], *, staged: bool
    ) -> None:
        self._search, self._names, self._kinds, self._resets_index = (
            search,
            [git_name(name) for name in names],
            kinds,
            staged,
        )
        self._top, self._found, self.part = repository.tree.top, OnlyCopies(), GitPart(repository)
        self._index, self._written_ns = repository.index(self._names), repository.index_written_ns()
        self._staged = repository.staged(self.part.head, self._names) if self.part.head else set(self._index)
        self._walks = not kinds.isdisjoint({UNTRACKED, IGNORED})
        self._may_remove = staged and EDITED in kinds and "" not in names
        self._tracked = _with_parents(self._index) if self._walks else set()
        self._untracked = _with_parents(repository.untracked(self._names)) if self._walks else set()

    def find(self) -> OnlyCopies:
        self._found.parts.append(self.part)
        wanted, folders = set(self._names), dict[str, bool]()
        for name in self._index.keys() | self._staged if EDITED in self._kinds else self._staged:
            if "" in wanted or not wanted.isdisjoint(_with_parents([name])):
                folder = (path := f"{self._top}/{name}").rpartition("/")[0]
                if folder not in folders:
                    self._search.deadline.left_s()
                    folders[folder] = resolved(folder) == folder
                self._tracked_file(name, self._search.status(path) if folders[folder] else None)
        for name in self._names if self._walks else ():
            path = f"{self._top}/{name}".rstrip("/")
            if (status := self._search.status(path)) and (
                BUILD_OUTPUT in self._kinds or not self._lies_in_output(name)
            ):
                self._walk(path, status)
        self.part.committed.sort()
        return self._found

    def _tracked_file(self, name: str, status: os.stat_result | None) -> None:
        path, entries, is_staged = f"{self._top}/{name}", self._index.get(name, []), name in self._staged
        is_file = status is not None and (stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode))
        is_same = bool(status and entries and matches(path, status, entries[0], self._written_ns))
        if self._may_remove and not is_staged:
            self.part.unstaged[name] = entries
        elif is_same and not is_staged and not self._walks:
            return
        if is_staged and self._resets_index:
            self.part.staged[name] = entries
            if entries and not is_same and not entries[0].is_intended:
                self._found.in_git.append(path)
        if EDITED not in self._kinds or (entries and entries[0].mode == SUBMODULE):
            return
        if path in self._search.left_out:
            return
        if status is None:
            self._found.add(self._search.plain(_first_file_above(path), in_repository=True))
            self._found.absent += [] if entries and entries[0].is_skipped else [path]
        elif is_file and (not is_same or (is_staged and (self._resets_index or self._walks))):
            self._found.files[path] = status
        elif is_same and (self._may_remove or self._kinds >= DELETED):
            self.part.committed.append((name, entries[0].mode, entries[0].object_id, stat.S_IMODE(status.st_mode)))
        elif not is_file:  # A folder in the place of a tracked file is deleted to put the file back.
            self._found.add(self._search.plain(path, in_repository=True))

    def _lies_in_output(self, name: str) -> bool:
        """Return whether a name lies below a tool's folder; settings there, such as ``.env``, are
        a person's.
        """
        if name in self._untracked or os.path.basename(name).startswith(".env"):
            return False
        parents = _with_parents([os.path.dirname(name)]) - self._tracked - self._untracked
        return any(self._search.skips(f"{self._top}/{parent}") for parent in parents)

    def _walk(self, start: str, start_status: os.stat_result) -> None:
        left = [(start, start_status)]
        while left:
            path, status = left.pop()
            name, is_folder = git_name(path[len(self._top) + 1 :]), stat.S_ISDIR(status.st_mode)
            is_tracked, is_untracked = name in self._tracked or not name, name in self._untracked
            if name == ".git" or (name in self._index and not is_folder):
                continue
            if is_folder and name and is_work_tree(path):
                kind = EDITED if is_tracked else UNTRACKED if is_untracked else IGNORED
                self._found.add(self._search.plain(path, in_repository=True) if kind in self._kinds else OnlyCopies())
            elif is_folder and (is_tracked or (is_untracked and not self._search.skips(path))):
                self._found.folders[path] = stat.S_IMODE(status.st_mode)
                left += self._search.entries(path, self._index, name and f"{name}/")
            elif (UNTRACKED if is_untracked else IGNORED) in self._kinds:
                self._found.add(self._search.plain(path, in_repository=True, ignored=not is_untracked))


def _first_file_above(path: str) -> str:
    """Return the file or link that stands in the place of a missing path's folder, which git deletes to put the path
    back.
    """
    folder = os.path.dirname(path)
    return next(
        (above for above in sorted(_with_parents([folder])) if os.path.islink(above) or os.path.isfile(above)), ""
    )


def _without_links(path: str) -> str:
    """Resolve a path but for its last name."""
    folder, name = os.path.split(path.rstrip("/") or "/")
    return resolved(path) if name in ("", ".", "..") else os.path.join(resolved(folder), name)
