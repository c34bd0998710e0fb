"""Searches the commits of some work for the private files that were sent along, their copies and their secrets.

The search is that of the way out, which reads files. So the private files as they were sent, and all that the commits
add, are written into a scratch folder. The private files of the work tree count too: a session that does a job's step
has them, and so may a build that was sent.
"""

from __future__ import annotations

import os
import stat
import tempfile
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path

import trio
from trio.to_thread import run_sync

from mesh.base.errors import MeshError
from mesh.base.text import as_utf8
from node.base.git.command import GitFailed, split_paths
from node.base.git.repository import Repository
from node.base.git.stored_files import StoredFiles, list_stored, write_stored
from node.base.messages.extra_files import shown_path, stored_path
from node.base.system.files import read_plain
from node.tasks.agent.config import load_config
from node.tasks.apply.objects import GITLINK, LINK, Objects
from node.tasks.requester.files.extra_listing import Listing
from node.tasks.requester.files.ignored_here import SETTINGS_FORMATS, list_ignored
from node.tasks.requester.files.private_files import Origin, classify, has_private_name, is_database
from node.tasks.requester.files.secret_values import find_secret_values
from node.tasks.requester.files.tracked_files import TrackedFiles, read_blob_id
from node.tasks.requester.files.withheld_copies import NAMESAKE, SEARCHED_BYTES_MAX, SECRET, WithheldFiles, has_values
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.undo.build_output import TOOL_FOLDERS

WORK_BYTES_MAX = 1 << 30
"""Size of all files of some commits that are searched; further ones are held back."""
TEXT_BYTES_MAX = 8 << 20
"""Start of a private file from which secrets and lines are taken. A larger one is also known by its whole content."""
LINES_MIN = 3
"""Lines that an edited copy has of a private file, at least. It has most of them, and one that is not public."""
_NOT_ENCRYPTED = ("unspecified", "unset", "lfs")


@dataclass(slots=True)
class Leaks:
    """The paths of files, and the commits with a message, that have something of a private file."""

    paths: set[str] = field(default_factory=set)
    messages: set[str] = field(default_factory=set)


class SentSecrets:
    """The private files that some work had; add them, then search.

    Args:
        context: Shared dependencies of the task code.
        repository: The user's repository.
        objects: Has the work and the user's commits.
        scratch: A private folder.
    """

    def __init__(self, context: TaskContext, repository: Repository, objects: Objects, scratch: Path) -> None:
        self._context = context
        self._repository = repository
        self._objects = objects
        self._scratch = scratch
        self._files: list[str] = []
        self._values: dict[bytes, str] = {}
        self._lines: list[set[bytes]] = []
        self._extra_paths: set[str] = set()
        self._is_complete = True
        self._has_database = False

    async def add_trees(self, snapshots: Mapping[str, str]) -> None:
        """Add the private files of the work tree, and of snapshots, each with the user's commit below it or none."""
        git, top = self._context.own_git, self._repository.top
        listing = ["ls-files", "-z", "--stage", "-v"]
        try:
            rows = await git.run([*listing, "--recurse-submodules"], cwd=top)
        except GitFailed:  # A snapshot leaves out a damaged submodule too.
            rows = await git.run(listing, cwd=top)
        index = {}
        hidden = set()
        for row in split_paths(rows):
            head, _, path = row.partition("\t")
            index[path] = head.split()[2]
            if row.startswith(("S", "s", "h")):
                hidden.add(path)
        hidden |= _encrypted(await git.run(["check-attr", "-z", "--stdin", "filter"], cwd=top, feed=_feed(index)))
        ignored = await list_ignored(git, git, top)
        await run_sync(self._add_present, {path: index[path] for path in hidden}, ignored)
        for snapshot, head in snapshots.items():
            await self._add_snapshot(snapshot, head, index, hidden)

    def _add_present(self, hidden: Mapping[str, str], ignored: Iterable[str]) -> None:
        top = self._repository.top
        for path, stored_id in hidden.items():
            if read_blob_id(f"{top}/{path}", SEARCHED_BYTES_MAX) != stored_id:
                self._add(top / path, path, Origin.UNTRACKED, is_private=True)
        for path in ignored:
            if has_private_name(path, is_folder=False):
                self._add(top / path, path, Origin.IGNORED, was_sent=False)

    async def _add_snapshot(self, snapshot: str, head: str, index: Mapping[str, str], hidden: set[str]) -> None:
        objects = self._objects
        changes = await objects.changes(head or await objects.empty_tree(), snapshot)
        modules = tuple(f"{change.path}/" for change in changes if change.before and change.before.mode == GITLINK)
        ids = {}
        for path, _, after in changes:
            if after is None or after.mode in (LINK, GITLINK):
                continue
            if not (path.startswith(modules) and index.get(path) == after.id):
                ids[path] = after.id
        if not ids:
            return
        # The snapshot's own attributes, since the filter may have been removed meanwhile.
        filters = await objects.filters(snapshot, _feed(ids))
        hidden = hidden | _encrypted(filters)
        fields = split_paths(filters)
        for path, driver in zip(fields[0::3], fields[2::3], strict=True):
            if driver == "lfs" and path in index:
                del ids[path]
        folder = self._new_folder()
        await objects.export(set(ids.values()), folder)
        for path, blob in ids.items():
            await run_sync(partial(self._add, folder / blob, path, Origin.UNTRACKED, is_private=path in hidden))

    async def add_task(self, task: Task) -> None:
        """Add the private files that a task got by the clone's answer or by ``--with``."""
        context, extra = self._context, task.spec.extra_files
        if task.spec.agent_config and task.spec.agent_config.attached:
            for file in load_config(context, task).attached:
                place = self._new_folder() / "attached"
                await trio.Path(place).write_bytes(file.data)
                await run_sync(self._add, place, file.name, Origin.IGNORED)
        mirror = context.extra_mirror_of(task)
        if extra is None or mirror is None:
            return
        # The folder as it is has only files that were found not to be private.
        names = [name for name in extra.names if not (name == "." and extra.is_whole)]
        folder = self._new_folder()
        try:
            with context.mirrors.keeping(mirror.folder):
                stored = await list_stored(
                    context.isolated_git, mirror.folder, extra.commit, [*map(stored_path, names)]
                )
                entries = {path: entry for path, entry in stored.entries.items() if _may_be_private(path, entry)}
                await write_stored(context.isolated_git, mirror.folder, StoredFiles(entries, stored.pieces), folder)
        except (MeshError, OSError):
            await self._add_unchanged(task, names, extra.lasting_names)
            return
        await run_sync(self._add_extra, {shown_path(path): folder / path for path in entries}, extra.lasting_names)

    async def _add_unchanged(self, task: Task, names: Collection[str], agreed: Collection[str]) -> None:
        """Take a task's files that are no longer stored from the disk. If one has changed, its secrets are unknown."""
        listing = Listing(Path(os.fsdecode(task.origin)))
        try:
            for name in names:
                await listing.add(self._context.own_git, name)
        except (MeshError, OSError):
            self._is_complete = False
        files = {path: listing.top / path for path, state in listing.files.items() if stat.S_ISREG(state.st_mode)}
        for path in await run_sync(self._add_extra, files, agreed):
            if listing.files[path].st_ctime_ns > task.created_ms * 1_000_000:
                self._is_complete = False

    def _add_extra(self, files: Mapping[str, Path], agreed: Collection[str]) -> list[str]:
        """Add the private ones of some files, and return them. A file that needed a yes to its name is private."""
        private = []
        for path, place in files.items():
            origin = Origin.UNTRACKED if path.startswith("../") else Origin.IGNORED
            if self._add(place, path, origin, is_private=path in agreed):
                private.append(path)
        self._extra_paths.update(private)
        return private

    def _add(self, place: Path, path: str, origin: Origin, *, is_private: bool = False, was_sent: bool = True) -> bool:
        """Add a file if it is private, and return whether it is. It blocks."""
        content = read_plain(place, SEARCHED_BYTES_MAX, follow=True)
        if not content or not (is_private or classify(path, content, origin)):
            return False
        self._files.append(str(place))
        self._has_database |= was_sent and is_database(path, content)
        text = as_utf8(content[:TEXT_BYTES_MAX])
        if b"\0" in text:
            return True
        values = find_secret_values(text, is_settings=has_values(path, len(content), is_generated=False))
        self._values |= dict.fromkeys(values, path)
        # A copy of settings without their secrets is a template, such as `.env.example`.
        may_get_template = ".env" in os.path.basename(path) or (bool(values) and path.endswith(SETTINGS_FORMATS))
        if not may_get_template:
            self._lines.append(_lines(text))
        return True

    def _new_folder(self) -> Path:
        return Path(tempfile.mkdtemp(prefix="files-", dir=self._scratch))

    async def search(self, since: str, end: str, public: str) -> Leaks:
        """Search the commits after ``since`` up to ``end``. What the commit ``public`` has is no secret.

        Each of the three may be empty, for no commit.
        """
        leaks = Leaks()
        if not end or (self._is_complete and not self._files):
            return leaks
        objects = self._objects
        revisions = [end, "--not", *filter(None, [since])]
        versions = await objects.new_versions(revisions)
        messages = await objects.messages(revisions)
        if not self._is_complete:
            return Leaks({path for path, _ in versions}, set(messages))
        searched = await objects.sizes((blob for _, blob in versions), SEARCHED_BYTES_MAX, WORK_BYTES_MAX)
        folder = self._new_folder()
        await objects.export(searched, folder)
        index = {"GIT_INDEX_FILE": str(folder / "index")}
        await objects.run("read-tree", public or "--empty", env=index)

        def run_git(args: list[str], feed: bytes) -> bytes:
            with suppress(GitFailed):  # Nothing was found, or an object is missing. Then more is held back.
                return trio.from_thread.run(partial(objects.run, *args, feed=feed, env=index))
            return b""

        def search_files() -> None:
            for commit, message in messages.items():
                (folder / commit).write_bytes(message)
            tracked = cache(partial(TrackedFiles, "", run_git))
            found = self._search_files([folder / name for name in (*searched, *messages)], tracked)
            leaks.messages = found.intersection(messages)
            for path, blob in versions:
                is_sent_file = path in self._extra_paths and path not in tracked()
                if blob in found or blob not in searched or is_sent_file or self._may_be_dump(path, folder / blob):
                    leaks.paths.add(path)

        await run_sync(search_files)
        return leaks

    def _may_be_dump(self, path: str, file: Path) -> bool:
        """Check for any database or dump after a database was sent, since no search finds its rows. It blocks."""
        return self._has_database and is_database(path, read_plain(file, TEXT_BYTES_MAX) or b"")

    def _search_files(self, files: list[Path], tracked: Callable[[], TrackedFiles]) -> set[str]:
        """Return the names of those files that have something of a private one. It blocks."""
        private = WithheldFiles("", self._files, (), tracked, values=self._values)
        states = {str(file): file.stat() for file in files}
        found = set()
        for place, findings in private.search(states, states).items():
            if any(finding.why not in (NAMESAKE, SECRET) for finding in findings):
                found.add(os.path.basename(place))
        for file in files if self._lines else ():
            lines = _lines(as_utf8(read_plain(file, TEXT_BYTES_MAX) or b""))
            for original in self._lines:
                shared = lines & original
                is_alike = len(shared) >= LINES_MIN and len(shared) > len(original) / 2
                if is_alike and tracked().lacking(shared):
                    found.add(file.name)
        return found


def _lines(text: bytes) -> set[bytes]:
    return {line.strip() for line in text.splitlines()} - {b""}


def _feed(paths: Iterable[str]) -> bytes:
    return os.fsencode("".join(f"{path}\0" for path in paths))


def _encrypted(attributes: bytes) -> set[str]:
    """Read the output of ``git check-attr -z filter``."""
    fields = split_paths(attributes)
    return {path for path, driver in zip(fields[0::3], fields[2::3], strict=True) if driver not in _NOT_ENCRYPTED}


def _may_be_private(path: str, entry: str) -> bool:
    return not entry.startswith(LINK) and TOOL_FOLDERS.isdisjoint(path.split("/")[:-1])
