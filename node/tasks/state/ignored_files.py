"""Finds the ignored files that may change a command's result: all but known caches, dependencies and build output.

Both ends of a run apply this one rule, the requester to its work tree and the worker to its workspace. No link is
followed.
"""

from __future__ import annotations

import hashlib
import os
import re
import stat
import time
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from pathlib import Path

from node.base.agents.catalog import TASK_AGENTS
from node.base.agents.registry import get_agent
from node.base.system.disk import read_start
from node.tasks.state.builds import is_configured_build
from node.tasks.state.differences import IgnoredFile
from node.tasks.state.left_output import parents
from node.undo.build_output import (
    TOOL_FOLDERS,
    is_named_like_output,
    is_output_file,
    is_output_folder,
    is_tool_file,
    is_tool_folder,
)

FOLDER_FILES_MAX = 1_000
"""Files in one ignored folder that are compared; a larger folder is only named."""
FILES_MAX = 10_000
"""Files after which further ignored folders are only named."""
HASHED_BYTES_MAX = 4 << 20
"""Size of an ignored file whose content is compared; a larger one that both machines have is named."""
READ_BYTES_MAX = 64 << 20
"""Bytes that one search reads; the next one goes on with the other files."""
HASHES_MAX = 2 * FILES_MAX
SETTLED_NS = 2_000_000_000
"""Age below which a file is read again by the next task: on some disks, a further change would not alter its time."""
OF_EDITOR = re.compile(r"\..*\.sw[a-px]|4913|.*~|\.#.*|#.*#|.*___jb_(tmp|old)___|\.DS_Store")
"""Swap, lock and backup files, which change while a person only types."""
EDITORS_FOLDERS = (".idea", ".vscode", ".vs", ".zed", ".history", ".metals", ".bloop", ".bsp", ".ropeproject")
_INDEX = re.compile(
    r"(^|/)(\.ipynb_checkpoints|\.clangd|\.aider\.[^/]*|\.dmypy\.json|\.yarn/install-state\.gz|\.nx/workspace-data|"
    r"compile_commands\.json|coverage\.xml|\.[^/]*\.cache|"
    r"G(R?TAGS|PATH)|cscope\.(files|(in\.|po\.)?out)|Thumbs\.db|Session\.vim)(/|$)"
)
"""These stand here and not among the known caches, because undo must still save them."""
_TAGS_STARTS = (b"!_TAG_", b"\x0c\n")

Hashes = dict[tuple[int, ...], bytes]
"""Hashes of files by their states, so that an unchanged file is read once."""


def find_ignored(
    top: Path, listed: Iterable[str], hashes: Hashes, is_sent: Callable[[str], bool]
) -> dict[str, IgnoredFile]:
    """Describe the files that count, by their paths; call it in a thread.

    Args:
        top: Top of the tree.
        listed: Ignored files, and folders with a final slash, as ``git ls-files --directory`` prints them.
        hashes: Is used and extended.
        is_sent: Tells whether a file, or a whole folder, is the same at both ends because it was sent.
    """
    search = _Search(top, hashes, is_sent)
    folder = None
    for root in sorted(listed):
        # Git lists a folder that has only ignored files, and those files too.
        if folder is not None and root.startswith(folder):
            continue
        if root.endswith("/"):
            folder = root
        search.add(root)
    return search.files


def is_environment(folder: str) -> bool:
    """Check for a virtual environment of Python that holds no project."""
    is_marked = os.path.lexists(f"{folder}/pyvenv.cfg") and os.path.lexists(f"{folder}/bin/python")
    return is_marked and is_tool_folder(folder)


def is_of_editor(path: str) -> bool:
    """Check whether an ignored path belongs to an editor, a tool's index or an agent, which gets its files anyway."""
    return not private_names().isdisjoint(path.split("/")) or _INDEX.search(path) is not None


@cache
def private_names() -> set[str]:
    """Return the names of the editors' and the agents' own files and folders."""
    agents = map(get_agent, TASK_AGENTS)
    return {*EDITORS_FOLDERS, *(name for agent in agents for name in (agent.folder, *agent.instruction_files))}


def unread_file(root: str, state: os.stat_result) -> IgnoredFile:
    """Describe a file or folder without its content."""
    return IgnoredFile(root, b"", b"%d %d" % (state.st_size, state.st_mtime_ns), is_plain=False)


class _NotSearched(Exception):
    """A folder is too large, or has a repository of its own."""


class _Search:
    """One search of a tree, within the limits."""

    def __init__(self, top: Path, hashes: Hashes, is_sent: Callable[[str], bool]) -> None:
        self.files: dict[str, IgnoredFile] = {}
        self._top = top
        self._hashes = hashes
        self._is_sent = is_sent
        self._is_environment = cache(is_environment)
        self._left_bytes = READ_BYTES_MAX
        self._settled_ns = time.time_ns() - SETTLED_NS

    def add(self, root: str) -> None:
        """Add one of git's entries."""
        if is_tool_file(root) or is_of_editor(root) or not TOOL_FOLDERS.isdisjoint(root.split("/")[:-1]):
            return
        if any(self._is_environment(f"{self._top}/{folder}") for folder in parents(root.removesuffix("/"))):
            return
        try:
            states = dict(self._walk(root.removesuffix("/")))
        except (_NotSearched, OSError):
            if (state := self._state(root)) is not None:
                self.files[root] = unread_file(root, state)
            return
        for path, state in states.items():
            content = self._content(path, state)
            stamp = content or unread_file(root, state).stamp
            self.files[path] = IgnoredFile(root, content, stamp, stat.S_ISREG(state.st_mode))

    def _walk(self, start: str) -> Iterator[tuple[str, os.stat_result]]:
        waiting = [start]
        left = FOLDER_FILES_MAX if len(self.files) < FILES_MAX else 0
        while waiting:
            path = waiting.pop()
            if is_tool_file(path) or self._is_sent(path):
                continue
            state = self._state(path)
            if state is None or self._is_known(path, state.st_mode):
                continue
            if not stat.S_ISDIR(state.st_mode):
                yield path, state
                continue
            with os.scandir(f"{self._top}/{path}") as entries:
                for entry in entries:
                    inner = f"{path}/{entry.name}"
                    if self._is_sent(inner):
                        continue
                    if is_named_like_output(entry.name) and not entry.is_dir(follow_symlinks=False):
                        continue
                    left -= 1
                    if left < 0 or entry.name == ".git":
                        raise _NotSearched
                    waiting.append(inner)

    def _state(self, path: str) -> os.stat_result | None:
        try:
            return os.lstat(f"{self._top}/{path}")
        except OSError:
            return None

    def _is_known(self, path: str, mode: int) -> bool:
        """Check for a cache, a dependency, build output, or something that is no file."""
        place = f"{self._top}/{path}"
        name = os.path.basename(path)
        if _INDEX.search(path):
            return True
        if name.lower() in ("tags", ".tags") and stat.S_ISREG(mode):
            return (read_start(place, 6) or b"").startswith(_TAGS_STARTS)
        if stat.S_ISDIR(mode):
            is_output = is_output_folder(place) or is_configured_build(Path(place))
            return is_output or name.lower().endswith("cache")
        if OF_EDITOR.fullmatch(name):
            return True
        if stat.S_ISLNK(mode):
            return name in TOOL_FOLDERS or is_named_like_output(name) or is_named_like_output(f"{name}/")
        return not stat.S_ISREG(mode) or (not name.startswith(".env") and is_output_file(place, mode))

    def _content(self, path: str, state: os.stat_result) -> bytes:
        """Return the hash of a file or link; empty if it is not read."""
        key = (state.st_dev, state.st_ino, state.st_size, state.st_mtime_ns, state.st_ctime_ns)
        if known := self._hashes.get(key):
            return known
        # Without mounts of its own, a sandbox could make a hard link to a file that it may not read.
        if state.st_size > min(HASHED_BYTES_MAX, self._left_bytes) or state.st_nlink > 1:
            return b""
        self._left_bytes -= state.st_size
        try:
            content = _hash(f"{self._top}/{path}", state)
        except OSError:
            return b""
        if len(self._hashes) >= HASHES_MAX:
            self._hashes.clear()
        if state.st_ctime_ns < self._settled_ns:
            self._hashes[key] = content
        return content


def _hash(place: str, state: os.stat_result) -> bytes:
    if stat.S_ISLNK(state.st_mode):
        return hashlib.blake2b(os.fsencode(os.readlink(place)), digest_size=16, person=b"link").digest()
    with open(os.open(place, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        if not os.path.samestat(state, os.fstat(file.fileno())):
            return b""
        kind = b"program" if state.st_mode & stat.S_IXUSR else b"file"
        return hashlib.blake2b(file.read(HASHED_BYTES_MAX + 1), digest_size=16, person=kind).digest()
