"""Finds the agents' transcript files and their changes, without following symbolic links.

A quick check covers recently changed files and folders. A full scan finds the rest; the longer it takes, the less
often it runs. Only transcripts are listed, so the key files beside Claude Code's status files are never opened.
"""

from __future__ import annotations

import heapq
import os
import stat
import time
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from mesh.base.clock import Now
from node.agents.formats import FORMATS
from node.sessions.reader import TranscriptFile

DEPTH_MAX = 5
"""Depth of folders below an agent's transcript folder that are scanned; deeper ones are ignored."""
FILES_MAX = 200_000
"""Transcripts that are tracked; further ones are ignored."""
HOT_FILES_MAX = 300
"""Most recently changed transcripts that are checked in every pass; others are checked in the next full scan."""
HOT_FOLDERS_MAX = 200
"""Most recently changed folders that are checked for new files in every pass; others are checked in the next full scan."""
WALK_PERIOD_S = 5.0
"""Least time between two full scans, in seconds; after a slow one the pause is longer."""
WALK_REST = 100
"""Pause after a full scan, as a multiple of its duration."""
_INODE_MASK = (1 << 63) - 1


def roots(claude_dirs: Iterable[Path], codex_dirs: Iterable[Path]) -> tuple[tuple[str, str], ...]:
    """Return the transcript folders with their agents, with symbolic links resolved and each folder once."""
    found = [("claude", folder / "projects") for folder in claude_dirs]
    found += [("codex", folder / name) for folder in codex_dirs for name in ("sessions", "archived_sessions")]
    return tuple(dict.fromkeys((agent, os.path.realpath(folder)) for agent, folder in found))


def walk(agent: str, root: str, folder: str, folders: dict[str, int]) -> Iterator[TranscriptFile]:
    """List the transcripts in a folder and its subfolders.

    Args:
        agent: Name of the agent.
        root: The agent's transcript folder.
        folder: Folder to start from, within the transcript folder.
        folders: Filled with the modification time of each folder.

    Returns:
        The regular files whose names are those of transcripts; links and unreadable folders are skipped.
    """
    pending = [folder]
    while pending:
        here = pending.pop()
        try:
            folders[here] = os.lstat(here).st_mtime_ns
            with os.scandir(here) as entries:
                for entry in entries:
                    if entry.is_dir(follow_symlinks=False):
                        if _depth(root, here) < DEPTH_MAX and entry.name != "tool-results":
                            pending.append(entry.path)
                    elif entry.name.endswith((".jsonl", ".jsonl.zst")):
                        found = look(agent, root, entry.path)
                        if found is not None:
                            yield found
        except OSError:
            folders.pop(here, None)


def _depth(root: str, folder: str) -> int:
    return folder.count(os.sep) - root.count(os.sep)


def look(agent: str, root: str, path: str) -> TranscriptFile | None:
    """Examine one file.

    Args:
        agent: Name of the agent.
        root: The agent's transcript folder.
        path: The file.

    Returns:
        The file, or None if it is not a regular file with the name of a transcript.
    """
    try:
        status = os.lstat(path)
    except OSError:
        return None
    if not stat.S_ISREG(status.st_mode):
        return None
    session, helper = _session_in_path(agent, root, path)
    if session is None:
        return None
    inode = status.st_ino & _INODE_MASK
    return TranscriptFile(path, agent, session, helper, status.st_dev, inode, status.st_size, status.st_mtime_ns)


def _session_in_path(agent: str, root: str, path: str) -> tuple[str | None, bool]:
    """Return the session id from a file's path (empty if only its lines contain it), and whether it is a helper's."""
    parts = os.path.relpath(path, root).encode(errors="backslashreplace").decode().split(os.sep)
    owner = FORMATS[agent].owner_of(parts)
    return (None, False) if owner is None else (owner.session, owner.helper)


class TranscriptScan:
    """Finds transcripts that have changed since they were last read. Its checks run in a worker thread.

    Args:
        claude_dirs: Claude Code's folders.
        codex_dirs: Codex's folders.
        known: Files read before: path, size, mtime_ns, inode.

    Attributes:
        live: Transcripts of running sessions, which are checked in every pass; set by the watcher.
    """

    def __init__(self, claude_dirs: Sequence[Path], codex_dirs: Sequence[Path], known: Iterable[tuple[str, int, int, int]]) -> None:
        self.live: list[str] = []
        self._roots = roots(claude_dirs, codex_dirs)
        self._files = {path: (size, mtime_ns, inode) for path, size, mtime_ns, inode in known}
        self._folders: list[dict[str, int]] = [{} for _ in self._roots]
        self._hot_folders: list[list[str]] = [[root] for _, root in self._roots]
        self._hot: list[str] = []
        self._backlog: dict[str, TranscriptFile] = {}
        self._next_walk_s = float("-inf")

    @property
    def waiting(self) -> bool:
        """True if there are files with unread bytes."""
        return bool(self._backlog)

    def look(self, now: Now) -> list[str]:
        """Find changed files, with a quick check or, if it is due, a full scan.

        Returns:
            Files that do not exist any more; only a full scan finds them.
        """
        if now.steady_s >= self._next_walk_s:
            return self._walk_all(now)
        for index, (agent, root) in enumerate(self._roots):
            folders = self._folders[index]
            changed = [folder for folder in self._hot_folders[index] if _mtime_ns(folder) != folders.get(folder)]
            for folder in changed:
                for found in walk(agent, root, folder, folders):
                    self._consider(found)
            if changed:
                self._hot_folders[index] = _hot_folders(root, folders)
        for path in [*self._hot, *self.live]:
            found_now = self._look_at(path)
            if found_now is not None:
                self._consider(found_now)
        return []

    def _walk_all(self, now: Now) -> list[str]:
        begun_s = time.monotonic()
        seen: dict[str, int] = {}
        for index, (agent, root) in enumerate(self._roots):
            folders: dict[str, int] = {}
            for found in walk(agent, root, root, folders):
                if len(seen) < FILES_MAX:
                    seen[found.path] = found.mtime_ns
                    self._consider(found)
            self._folders[index], self._hot_folders[index] = folders, _hot_folders(root, folders)
        self._hot = heapq.nlargest(HOT_FILES_MAX, seen, key=seen.__getitem__)
        self._next_walk_s = now.steady_s + max(WALK_PERIOD_S, WALK_REST * (time.monotonic() - begun_s))
        return [path for path in self._files if path not in seen]

    def _look_at(self, path: str) -> TranscriptFile | None:
        """Examine one file; None if it is no transcript, or in a folder that is no longer watched."""
        place = next((place for place in self._roots if path.startswith(place[1] + os.sep)), None)
        return None if place is None else look(*place, path)

    def _consider(self, found: TranscriptFile) -> None:
        if self._files.get(found.path) != (found.size, found.mtime_ns, found.inode):
            self._backlog[found.path] = found

    def next_files(self, limit: int) -> list[TranscriptFile]:
        """Return the files to read next, most recently changed first."""
        return heapq.nlargest(limit, self._backlog.values(), key=lambda found: found.mtime_ns)

    def stands(self, path: str, inode: int) -> bool:
        """Return whether a path still refers to the same file."""
        found = self._look_at(path)
        return found is not None and found.inode == inode

    def note_read(self, path: str, size: int, mtime_ns: int, inode: int, *, more: bool) -> None:
        """Record what was read of a file; one with more to read stays in the queue."""
        if path not in self._files and len(self._hot) < 2 * HOT_FILES_MAX:
            self._hot.append(path)
        self._files[path] = (size, mtime_ns, inode)
        if not more:
            self._backlog.pop(path, None)

    def forget(self, paths: Iterable[str]) -> None:
        """Stop tracking files that were deleted or renamed."""
        for path in paths:
            self._files.pop(path, None)


def _hot_folders(root: str, folders: dict[str, int]) -> list[str]:
    """Return the folders to check in every pass: the root and the most recently changed ones."""
    return [root, *heapq.nlargest(HOT_FOLDERS_MAX, folders, key=folders.__getitem__)]


def _mtime_ns(folder: str) -> int | None:
    try:
        return os.lstat(folder).st_mtime_ns
    except OSError:
        return None
