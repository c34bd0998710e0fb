"""Expands the paths of ``--with`` into files and their sizes, without reading them."""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import trio

from mesh.base.errors import Refused
from mesh.base.printable import escaped_exactly
from node.base.git.command import Git, GitFailed, split_paths
from node.base.git.repository import find_repository
from node.base.git.tree_check import is_git_name
from node.base.git.untracked import UntrackedFile, may_encrypt
from node.base.messages.extra_files import EXTRA_BYTES_MAX, EXTRA_FILES_MAX, MACHINE_BOUND, NO_VERSION, TIMES

_PIECE_LINES = 2_000
"""Lines of a file in TIMES. After an edit, only one of these files is stored and sent again."""


@dataclass(slots=True)
class Listing:
    """Files to send, by their paths relative to the top of a work tree.

    Attributes:
        top: That top, without links.
        optional: Files that nobody named. One that changes while it is read is taken out of ``files``.
        sources: The lines for TIMES of the tree's files; None if the commit gets no such folder.
        in_tree: Files to leave out, because the tree has them.
        files: States of the files, links and empty folders.
        skipped: Dependency folders, repositories' own folders, sockets and devices, which are not sent.
        tracked: The files that sibling repositories track.
        unrecorded: Their files that may be decrypted or hidden from git.
        untracked: Those files of sibling repositories that git neither tracks nor ignores.
    """

    top: Path
    in_tree: Collection[str] = ()
    files: dict[str, os.stat_result] = field(default_factory=dict)
    skipped: list[str] = field(default_factory=list)
    tracked: set[str] = field(default_factory=set)
    unrecorded: set[str] = field(default_factory=set)
    untracked: list[UntrackedFile] = field(default_factory=list)
    size_bytes: int = 0
    optional: set[str] = field(default_factory=set)
    sources: Collection[str] | None = None

    async def add(self, git: Git, name: str) -> None:
        """Add a file or folder; of another repository, only what git does not ignore. Only a link at ``name`` itself
        is followed.

        Raises:
            Refused: A limit is exceeded (``limit``), or git cannot use that repository.
            OSError, GitFailed: A folder cannot be read.
        """
        if name.startswith("../") and await _is_under_git(git, self.top / name):
            await self._add_repository(git, name)
        else:
            await trio.to_thread.run_sync(self._walk, name)

    def list_times(self) -> dict[str, bytes]:
        """Return the contents of the files in TIMES, by their paths in the commit with a leading slash."""
        if self.sources is None:
            return {}
        lines = list(self.sources)
        lines += (f"{state.st_mtime_ns:020} {NO_VERSION} {path}\0" for path, state in self.files.items())
        starts = range(0, len(lines), _PIECE_LINES)
        return {f"/{TIMES}/{at}": os.fsencode("".join(lines[at : at + _PIECE_LINES])) for at in starts}

    def read_times(self, sources: Mapping[str, str]) -> dict[str, str]:
        """Return the lines for TIMES of some files of the tree, given git's mode and id of each. It blocks."""
        top, lines = str(self.top), {}
        for path, entry in sources.items():
            with suppress(OSError):  # A commit or a sparse checkout has files that are not here.
                lines[path] = f"{os.lstat(f'{top}/{path}').st_mtime_ns:020} {entry[-8:]} {path}\0"
        return lines

    async def _add_repository(self, git: Git, name: str) -> None:
        listed = await git.run(["ls-files", "-z", "-t", "-c", "-o", "--exclude-standard"], cwd=self.top / name)
        tags = {f"{name}/{entry[2:].rstrip('/')}": entry[0] for entry in split_paths(listed)}
        if not tags:
            self._record(name, os.stat(self.top / name))
        for folder in await trio.to_thread.run_sync(self.add_files, tags):
            if await trio.Path(self.top, folder, ".git").exists():
                await self._add_repository(git, folder)
        for path, tag in tags.items():
            if tag != "?":
                self.tracked.add(path)
            elif path in self.files:
                self.untracked.append(UntrackedFile(path, self.files[path].st_size))
        self.unrecorded.update(f"{name}/{path}" for path in await list_unrecorded(git, self.top / name))

    def add_files(self, paths: Iterable[str]) -> list[str]:
        """Add the existing files among some paths, and return the folders among them; call it in a thread."""
        folders = []
        for path in paths:
            try:
                found = os.lstat(f"{self.top}/{path}")
            except (FileNotFoundError, NotADirectoryError):
                continue
            if stat.S_ISDIR(found.st_mode):
                folders.append(path)
            else:
                self._record(path, found)
        return folders

    def _walk(self, name: str) -> None:
        waiting = [(name, os.stat(self.top / name))]
        while waiting:
            path, found = waiting.pop()
            if not stat.S_ISDIR(found.st_mode) or not (names := os.listdir(f"{self.top}/{path}")):
                self._record(path, found)
                continue
            for child in names:
                trio.from_thread.check_cancelled()
                inner = f"{path}/{child}".removeprefix("./")
                if child in MACHINE_BOUND or is_git_name(os.fsencode(child)):
                    self.skipped.append(inner)
                elif stat.S_ISDIR((state := os.lstat(f"{self.top}/{inner}")).st_mode):
                    waiting.append((inner, state))
                else:
                    self._record(inner, state)

    def _record(self, path: str, found: os.stat_result) -> None:
        if path in self.in_tree or path in self.files:
            return
        if stat.S_IFMT(found.st_mode) not in (stat.S_IFREG, stat.S_IFLNK, stat.S_IFDIR):
            self.skipped.append(path)
            return
        self.files[path] = found
        if stat.S_ISREG(found.st_mode):
            self.size_bytes += found.st_size
        if self.size_bytes > EXTRA_BYTES_MAX:
            raise _limit_error(f"{EXTRA_BYTES_MAX >> 30} GiB", path)
        if len(self.files) > EXTRA_FILES_MAX:
            raise _limit_error(f"{EXTRA_FILES_MAX:,} files", path)


async def list_unrecorded(git: Git, folder: Path) -> list[str]:
    """List a folder's files that have a filter other than Git LFS, or whose edits git does not show."""
    listed = await git.run(["ls-files", "-z", "-v", "-c", "-o", "--exclude-standard"], cwd=folder)
    tags = {entry[2:]: entry[0] for entry in split_paths(listed)}
    feed = os.fsencode("".join(f"{path}\0" for path in tags))
    fields = split_paths(await git.run(["check-attr", "-z", "--stdin", "filter"], cwd=folder, feed=feed))
    filters = dict(zip(fields[0::3], fields[2::3], strict=False))
    unrecorded = []
    for path, tag in tags.items():
        driver = filters.get(path, "")
        is_encrypted = driver not in ("unspecified", "unset", "lfs") and may_encrypt(path, driver)
        if is_encrypted or tag == "S" or tag.islower():
            unrecorded.append(path)
    return unrecorded


def _limit_error(limit: str, path: str) -> Refused:
    return Refused(
        f"--with sends at most {limit}, and with {escaped_exactly(path)} it is more",
        reason="limit",
        hint="keep the data on that machine, and use its path there with run --as-me; "
        "if the clone's answer names it, --ask-setup asks again",
    )


async def _is_under_git(git: Git, folder: Path) -> bool:
    """Check whether a path is a folder of a repository that does not ignore it."""
    real = Path(await trio.Path(folder).resolve())
    if not await trio.Path(real).is_dir() or (repository := await find_repository(git, real)) is None:
        return False
    if repository.top == real:
        return True
    try:
        await git.run(["check-ignore", "-q", f"./{real.name}"], cwd=real.parent)
    except GitFailed as failed:
        if failed.code != 1:
            raise
        return True
    return False
