"""Finds the agents' transcripts and their changes, without following symbolic links.

On Linux, inotify reports changes at once. Polling finds them without it: a quick check covers recently changed files
and folders, and a full scan finds the rest; the longer that takes, the less often it runs. Only transcripts are listed,
so the key files beside Claude Code's status files are never opened.
"""

from __future__ import annotations

import heapq
import logging
import os
import stat
import time
from collections import deque
from collections.abc import Container, Iterable
from dataclasses import dataclass, field

from mesh.base.clock import Now
from mesh.base.printable import escaped
from node.base.agents.formats import AgentFolders, sessions_of
from node.base.agents.registry import title_of
from node.base.agents.transcript import BadLine, Owner
from node.base.system.files import database_stamp
from node.base.system.inotify import FolderWatches
from node.sessions.transcripts.reader import TranscriptFile

FILES_MAX = 400_000
"""Transcripts that are tracked; beyond it, with a warning, only those changed in the last day, up to twice as many."""
FOLDERS_MAX = 200_000
"""Folders of transcripts that are tracked; further ones are ignored, with a warning."""
HOT_FILES_MAX = 100
"""Most recently changed transcripts that are polled, in every pass unless they are watched; others are polled in the
next full scan.
"""
HOT_FOLDERS_MAX = 50
"""Most recently changed folders that are polled for new files; others are polled in the next full scan."""
HOT_SESSIONS_MAX = 32
"""Most recently updated sessions of opencode that are checked when its database changes; others in the next full scan.
"""
WATCHES_MAX = 4_096
"""Folders that are watched with inotify, those of projects and the newest first; others are only polled."""
WALK_PERIOD_S = 5.0
"""Least time between two full scans, in seconds; after a slow one the pause is longer."""
WALK_REST = 500
"""Pause after a full scan, as a multiple of its processor time; four times as long if all folders are watched."""
_INODE_MASK = (1 << 63) - 1
_SUFFIXES = (".jsonl", ".jsonl.zst")
_NO_TRANSCRIPTS = frozenset({"tool-results", "tool-outputs"})

Root = tuple[str, str]
"""An agent and one of its transcript folders."""

log = logging.getLogger(__name__)


def roots(folders: AgentFolders) -> tuple[Root, ...]:
    """Return the transcript folders with their agents, with symbolic links resolved and each folder once."""
    found = [
        (agent, home / name)
        for agent, homes in folders.items()
        for home in homes
        for name in (*sessions_of(agent).roots, sessions_of(agent).database_name)
        if name
    ]
    return tuple(dict.fromkeys((agent, os.path.realpath(folder)) for agent, folder in found))


@dataclass(slots=True)
class _Folder:
    """A folder of transcripts, or opencode's database; a home may have 300 000 files, so little is kept of each.

    Attributes:
        files: Hash of size, modification time and inode by name, as last read; None while the file waits to be read.
        mtime_ns: Modification time when it was last listed; None before that.
    """

    files: dict[str, int | None] = field(default_factory=dict)
    mtime_ns: int | None = None


class TranscriptScan:
    """Finds transcripts that have changed since they were last read. Its checks block.

    Args:
        places: The transcript folders, from :func:`roots`; they need not exist.
        known: Files read before: path, size, mtime_ns, inode.

    Attributes:
        live: Transcripts of running sessions, which are polled in every pass.
    """

    def __init__(self, places: Iterable[Root], known: Iterable[tuple[str, int, int, int]]) -> None:
        self.live: list[str] = []
        self.watches = FolderWatches()
        self._roots = {root: agent for agent, root in places}
        self._databases = {root for root, agent in self._roots.items() if sessions_of(agent).database_name}
        self._folders: dict[str, _Folder] = {}
        for path, *signature in known:
            folder, _, name = path.rpartition("/")
            self._folder(folder).files[name] = hash(tuple(signature))
        self._count = sum(len(folder.files) for folder in self._folders.values())
        self._queue: list[tuple[int, str, str]] = []
        self._taken: dict[str, tuple[int, str, str]] = {}
        self._gone: set[str] = set()
        self._hot: list[tuple[int, str]] = []
        self._hot_folders: deque[str] = deque(maxlen=HOT_FOLDERS_MAX)
        self._stamps: dict[str, object] = {}
        self._sessions: dict[str, TranscriptFile] = {}
        self._troubles: dict[str, str] = {}
        self._next_walk_s = self._next_poll_s = float("-inf")
        self._recent_ns = 0
        self._warned = False

    @property
    def waiting(self) -> bool:
        """True if there are files with unread bytes."""
        return bool(self._queue or self._taken)

    @property
    def is_watched(self) -> bool:
        """True if inotify reports the changes of all known transcripts; it shows no commit in opencode's database."""
        watches = self.watches
        return watches.handle >= 0 and not (watches.limit or self._sessions) and len(self._folders) < WATCHES_MAX

    @property
    def progress(self) -> tuple[int, int]:
        """The number of transcripts that are read, and of all."""
        return max(0, self._count - len(self._queue) - len(self._taken)), self._count

    @property
    def trouble(self) -> str:
        """Reason why transcripts are not listed, or empty."""
        return min(self._troubles.copy().values(), default="")

    def look(self, now: Now) -> list[str]:
        """Queue changed files, with a quick check or, if it is due, a full scan.

        Returns:
            Files that do not exist any more, until they are given to :meth:`forget`.
        """
        self._recent_ns = (now.wall_ms - 86_400_000) * 1_000_000
        notified = self._take_notifications()
        if now.steady_s >= self._next_walk_s or self.watches.overflowed:
            begun_s, self.watches.overflowed = time.thread_time(), False
            self._scan_all()
            watched = all(path in self.watches.watched or path in self._roots for path in self._folders)
            self._next_walk_s = now.steady_s + max(
                WALK_PERIOD_S, WALK_REST * (4 if watched else 1) * (time.thread_time() - begun_s)
            )
        elif now.steady_s >= self._next_poll_s:
            # Network disks accept watches, but do not report other machines' changes.
            self._next_poll_s = now.steady_s + WALK_PERIOD_S
            self._poll(notified, ())
        else:
            self._poll(notified, self.watches.watched)
        if self.watches.limit and not self._warned:
            self._warned = True
            log.warning(
                "the system's limit %s is reached; some transcripts are polled, so changes show later",
                self.watches.limit,
            )
        return list(self._gone)

    def _take_notifications(self) -> set[str]:
        """Check what inotify reports; returns the folders with such changes."""
        changes = dict.fromkeys(self.watches.changes())
        for folder, name, is_folder in changes:
            path = f"{folder}/{name}"
            if folder not in self._folders:
                continue
            if is_folder:
                self._walk(path, again=True)
                self._hot_folders.append(path)
            elif name.endswith(_SUFFIXES):
                self._check(path)
            elif (suffix := sessions_of(self._parts(folder)[0]).sidecar_suffix) and name.endswith(suffix):
                self.read_again(path.removesuffix(suffix) + ".jsonl")
        return {folder for folder, _, _ in changes}

    def _poll(self, notified: set[str], skipped: Container[str]) -> None:
        for path in {
            *self._roots,
            *notified.intersection(self._folders),
            *(path for path in self._hot_folders if path not in skipped),
        }:
            if path in self._databases:
                self._list_database(path, HOT_SESSIONS_MAX)
                continue
            folder, status = self._folders.get(path), _status(path)
            mtime_ns = status.st_mtime_ns if status else None
            if folder and status and path in notified:
                folder.mtime_ns = mtime_ns
            elif mtime_ns != (folder.mtime_ns if folder else None):
                self._hot_folders.extend(
                    [inner for inner in self._walk(path, again=False) if inner not in self._hot_folders]
                )
        for path in {*(path for _, path in self._hot if path.rpartition("/")[0] not in skipped), *self.live}:
            if path.endswith(_SUFFIXES):
                self._check(path)

    def _scan_all(self) -> None:
        self._troubles, self._stamps, self._hot = {}, {}, []
        seen = set()
        for root in self._roots:
            if root in self._databases:
                self._list_database(root, FILES_MAX)
                seen.add(root)
            else:
                seen.update(self._walk(root, again=True))
        for path in self._folders.keys() - seen:
            self._drop(path)
        newest = {path: folder.mtime_ns for path, folder in self._folders.items() if folder.mtime_ns is not None}
        self._hot_folders = deque(
            reversed(heapq.nlargest(HOT_FOLDERS_MAX, newest, key=newest.__getitem__)), HOT_FOLDERS_MAX
        )
        if len(newest) > WATCHES_MAX * 3 // 4:  # The rest is room for new folders.
            wanted = heapq.nlargest(
                WATCHES_MAX * 3 // 4, newest, key=lambda path: (len(self._parts(path)[1]) < 2, newest[path])
            )
            for path in (self.watches.watched.keys() & newest.keys()).difference(wanted):
                self.watches.remove(path)
            for path in wanted:
                self.watches.add(path)

    def _walk(self, top: str, *, again: bool) -> list[str]:
        """List a folder and its new subfolders, or with ``again`` all of them; returns those that exist."""
        pending, listed = deque([top]), []
        while pending:
            path = pending.popleft()
            agent, parts = self._parts(path)
            if not agent or len(parts) > sessions_of(agent).depth or (len(parts) > 1 and parts[-1] in _NO_TRANSCRIPTS):
                continue
            if path not in self._folders and len(self._folders) >= FOLDERS_MAX:
                self._troubles["folders"] = (
                    f"the agents have more than {FOLDERS_MAX} folders; further ones are left out"
                )
                continue
            try:
                inner = self._list(path)
            except OSError:
                self._drop(path)
                continue
            listed.append(path)
            pending += [
                folder
                for folder in inner
                if again or folder not in self._folders or self._folders[folder].mtime_ns is None
            ]
        return listed

    def _list(self, path: str) -> list[str]:
        """Check the files of one folder; returns its subfolders. The watch comes first, so that no change is missed."""
        if len(self.watches.watched) < WATCHES_MAX:
            self.watches.add(path)
        handle = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
        try:
            folder, inner = self._folder(path), []
            folder.mtime_ns = os.fstat(handle).st_mtime_ns
            missing = set(folder.files)
            with os.scandir(handle) as entries:
                for entry in entries:
                    name = entry.name
                    if entry.is_dir(follow_symlinks=False):
                        inner.append(f"{path}/{name}")
                    elif (
                        name.endswith(_SUFFIXES) and (status := _status(name, handle)) and stat.S_ISREG(status.st_mode)
                    ):
                        missing.discard(name)
                        self._consider(path, name, (status.st_size, status.st_mtime_ns, status.st_ino & _INODE_MASK))
                        self._heat(path, name, status.st_mtime_ns)
        finally:
            os.close(handle)
        self._lose(path, missing)
        return inner

    def _list_database(self, path: str, limit: int) -> None:
        """Check opencode's newest sessions if its database has changed, and once more: a write is visible only after
        its commit.
        """
        agent, stamp = self._roots[path], database_stamp(path)
        if self._stamps.get(path) == (stamp, True):
            return
        self._stamps[path] = (stamp, self._stamps.get(path) == (stamp, False))
        self.watches.add(os.path.dirname(path))
        try:
            sessions = sessions_of(agent).database().list_sessions(path, limit) if stamp else []
        except BadLine as error:
            self._troubles[path] = f"{title_of(agent)}'s sessions are left out: {escaped(error.message)}"
            return
        self._troubles.pop(path, None)
        files = self._folder(path).files
        for one in sessions:
            found = TranscriptFile.of_database(agent, path, one)
            self._consider(path, one.session, (found.size, found.mtime_ns, 0))
            if one.session in files:
                self._sessions[found.path] = found
        if limit == FILES_MAX:
            self._lose(path, files.keys() - {one.session for one in sessions})

    def _check(self, path: str) -> None:
        folder, _, name = path.rpartition("/")
        if folder in self._folders:
            status = _status(path)
            if status and stat.S_ISREG(status.st_mode):
                self._consider(folder, name, (status.st_size, status.st_mtime_ns, status.st_ino & _INODE_MASK))
            else:
                self._lose(folder, [name])

    def _consider(self, folder: str, name: str, signature: tuple[int, int, int]) -> None:
        """Queue a file if it is a transcript and its size, modification time or inode has changed."""
        files = self._folders[folder].files
        if name not in files:
            if folder not in self._databases and self._owner(f"{folder}/{name}")[1] is None:
                return
            if self._count >= FILES_MAX * (2 if signature[1] >= self._recent_ns else 1):
                self._troubles["files"] = f"the agents have more than {FILES_MAX} transcripts; older ones are left out"
                return
            self._count += 1
            self._gone.discard(f"{folder}/{name}")
        elif files[name] in (None, hash(signature)):
            return
        files[name] = None
        heapq.heappush(self._queue, (-signature[1], folder, name))

    def _heat(self, folder: str, name: str, mtime_ns: int) -> None:
        """Add a file to those that are polled in every pass, if it is among the newest."""
        if (len(self._hot) < HOT_FILES_MAX or mtime_ns > self._hot[0][0]) and (
            mtime_ns,
            f"{folder}/{name}",
        ) not in self._hot:
            (heapq.heappush if len(self._hot) < HOT_FILES_MAX else heapq.heapreplace)(
                self._hot, (mtime_ns, f"{folder}/{name}")
            )

    def _lose(self, folder: str, names: Iterable[str]) -> None:
        files = self._folders[folder].files if folder in self._folders else {}
        for name in names:
            if name in files:
                del files[name]
                self._count -= 1
                self._gone.add(f"{folder}/{name}")
                self._sessions.pop(f"{folder}/{name}", None)

    def _drop(self, path: str) -> None:
        self._lose(path, list(self._folder(path).files))
        del self._folders[path]
        self.watches.remove(path)

    def _folder(self, path: str) -> _Folder:
        return self._folders.get(path) or self._folders.setdefault(path, _Folder())

    def _parts(self, path: str) -> tuple[str, list[str]]:
        """Return the agent of a path, empty if it is in no transcript folder, and the names below that folder."""
        for root, agent in self._roots.items():
            if root not in self._databases and (path == root or path.startswith(root + "/")):
                return agent, path[len(root) :].encode(errors="backslashreplace").decode().split("/")[1:]
        return "", []

    def _owner(self, path: str) -> tuple[str, Owner | None]:
        agent, parts = self._parts(path)
        return agent, sessions_of(agent).owner_of(parts) if parts else None

    def _examine(self, path: str) -> TranscriptFile | None:
        """Describe a transcript as it is now; None if it is none, or in a folder that is no longer watched."""
        (agent, owner), status = self._owner(path), _status(path)
        if owner is None or status is None or not stat.S_ISREG(status.st_mode):
            return self._sessions.get(path)
        inode = status.st_ino & _INODE_MASK
        return TranscriptFile(
            path, agent, owner.session, owner.helper, status.st_dev, inode, status.st_size, status.st_mtime_ns
        )

    def next_files(self, limit: int, bytes_max: float = float("inf")) -> list[TranscriptFile]:
        """Return the files to read next, most recently changed first; they stay queued until :meth:`note_read`."""
        while self._taken:
            heapq.heappush(self._queue, self._taken.popitem()[1])
        files: list[TranscriptFile] = []
        while self._queue and len(files) < limit and bytes_max > 0:
            _, folder, name = entry = heapq.heappop(self._queue)
            found = self._examine(f"{folder}/{name}")
            if found is None:
                self._lose(folder, [name])
            elif found.path not in self._taken:
                self._taken[found.path] = entry
                files.append(found)
                bytes_max -= found.size if found.inode else 0
        return files

    def read_again(self, path: str) -> None:
        """Queue a known file although it has not changed."""
        folder, _, name = path.rpartition("/")
        if folder in self._folders and name in self._folders[folder].files:
            self._consider(folder, name, (-1, self._recent_ns, 0))

    def stands(self, path: str, inode: int) -> bool:
        """Return whether a path still refers to the same file."""
        found = self._examine(path)
        return found is not None and found.inode == inode

    def note_read(self, path: str, size: int, mtime_ns: int, inode: int, *, more: bool) -> None:
        """Record what was read of a file; one with more to read stays in the queue."""
        if not more:
            _, folder, name = self._taken.pop(path)
            if folder in self._folders and name in self._folders[folder].files:
                self._folders[folder].files[name] = hash((size, mtime_ns, inode))

    def forget(self, paths: Iterable[str]) -> None:
        """Confirm that the deletion of files is stored."""
        self._gone.difference_update(paths)


def _status(path: str, folder: int | None = None) -> os.stat_result | None:
    try:
        return os.lstat(path, dir_fd=folder)
    except (OSError, ValueError):
        return None
