"""Git on the objects of the user's repository, without its configuration, attributes, index or work tree.

Commands run in an empty bare repository whose object folder is the user's. So no hook, merge driver, filter or
attribute applies, whatever a result contains, and new objects need not be copied.
"""

from __future__ import annotations

import os
import re
from collections.abc import AsyncIterator, Collection, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import NamedTuple

import trio

from mesh.base.names import base32
from node.base.git.bare import make_bare
from node.base.git.command import Git, GitFailed
from node.base.git.unpack import TAKE_CONFIG
from node.base.system.remove import remove_folder
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import folders_of
from node.tasks.state.task import FOLDER_CHARS

TEXT_BYTES_MAX = 1 << 20
"""Size of a file whose content is examined; a larger one is compared by its id only."""
TEXTS_BYTES_MAX = 16 << 20
"""Size of all files that are read at once; further ones are compared by their ids only."""
DURABLE = {"core.fsync": "loose-object,reference"}
LINK = "120000"
GITLINK = "160000"
_CONFIG = {**TAKE_CONFIG, "merge.directoryRenames": "false", "core.quotePath": "false"}
_CONFLICT = 1
_SIDES = ("line", "step")
_SIGNED = re.compile(rb"^author (.*) <(.*)> ([0-9]{1,15}) [+-][0-9]{4}$", re.MULTILINE)


class Entry(NamedTuple):
    """A file in a tree."""

    mode: str
    id: str


class Change(NamedTuple):
    """A file that differs between two trees; an absent side is None."""

    path: str
    before: Entry | None
    after: Entry | None


class Signature(NamedTuple):
    """Author and time of a commit."""

    name: str
    email: str
    at_s: int

    def variables(self) -> dict[str, str]:
        """Return the environment that gives it to a new commit."""
        values = {"NAME": self.name, "EMAIL": self.email, "DATE": f"@{self.at_s} +0000"}
        roles = ("AUTHOR", "COMMITTER")
        return {f"GIT_{role}_{name}": value for role in roles for name, value in values.items() if value}


class Commit(NamedTuple):
    """The parts of a commit that are used again."""

    tree: str
    signature: Signature
    message: str


@asynccontextmanager
async def open_scratch(context: TaskContext) -> AsyncIterator[Path]:
    """Make a private folder for the block. It is named like a task's, so the node's next start deletes one that a crash
    left.
    """
    folder = context.folder / base32(context.entropy(16))[:FOLDER_CHARS]
    folder.mkdir(mode=0o700)
    try:
        yield folder
    finally:
        with trio.CancelScope(shield=True):
            await remove_folder(folder)


class Objects:
    """Reads and writes trees and commits.

    Args:
        context: Shared dependencies of the task code.
        scratch: Folder from :func:`open_scratch`.
        folder: The folder of objects.
        sha256: True for SHA-256 object ids.
    """

    def __init__(self, context: TaskContext, scratch: Path, folder: Path, *, sha256: bool) -> None:
        self._git = Git(context.environment, time_limit_s=context.times.git_s, trusted_home=False, user_files=True)
        self._bare = scratch / base32(context.entropy(5))
        self._env = {"GIT_DIR": str(self._bare), "GIT_OBJECT_DIRECTORY": str(folder)}
        self._absent = Entry("0", "0" * (64 if sha256 else 40))
        make_bare(self._bare, sha256=sha256)
        (self._bare / "refs" / "heads").mkdir()

    async def run(
        self, *args: str, feed: bytes = b"", env: Mapping[str, str] | None = None, is_durable: bool = False
    ) -> bytes:
        """Run a git command, and return its output."""
        config = _CONFIG | DURABLE if is_durable else _CONFIG
        return await self._git.run(
            list(args), cwd=self._bare, env={**self._env, **(env or {})}, config=config, feed=feed
        )

    async def _id(
        self, *args: str, feed: bytes = b"", env: Mapping[str, str] | None = None, is_durable: bool = True
    ) -> str:
        return (await self.run(*args, feed=feed, env=env, is_durable=is_durable)).decode().strip()

    async def read_commit(self, commit: str) -> Commit:
        """Read a commit."""
        head, _, message = (await self.run("cat-file", "commit", commit)).partition(b"\n\n")
        signed = _SIGNED.search(head)
        signature = (
            Signature(os.fsdecode(signed[1]), os.fsdecode(signed[2]), int(signed[3]))
            if signed
            else Signature("", "", 0)
        )
        return Commit(head[5 : head.index(b"\n")].decode(), signature, message.decode("utf-8", "replace"))

    async def write_commit(self, tree: str, parents: Iterable[str], message: str, signature: Signature) -> str:
        """Write a commit; equal arguments give the same one."""
        text = message.replace("\0", "").strip() + "\n"
        return await self._id(
            "commit-tree",
            tree,
            *(word for one in parents for word in ("-p", one)),
            feed=text.encode("utf-8", "replace"),
            env=signature.variables(),
        )

    async def write_blob(self, content: bytes) -> str:
        """Write the content of a file."""
        return await self._id("hash-object", "-w", "--no-filters", "--stdin", feed=content)

    async def empty_tree(self) -> str:
        """Write the tree without files."""
        return await self._id("mktree")

    async def files(self, tree: str) -> dict[str, Entry]:
        """List the files of a tree or commit."""
        rows = (
            row.partition("\t") for row in os.fsdecode(await self.run("ls-tree", "-r", "-z", tree)).split("\0") if row
        )
        return {path: Entry(head[:6], head.rpartition(" ")[2]) for head, _, path in rows}

    async def changes(self, before: str, after: str, *options: str) -> list[Change]:
        """List the files that differ between two trees or commits."""
        return await self._diff(*options, before, after)

    async def new_versions(self, revisions: Sequence[str]) -> set[tuple[str, str]]:
        """List the path and id of each file that some commits add or change, given the arguments of ``rev-list``."""
        commits = await self.run("rev-list", *revisions)
        changes = await self._diff("--stdin", "-m", "--root", "--no-commit-id", feed=commits)
        return {(path, after.id) for path, _, after in changes if after is not None and after.mode != GITLINK}

    async def messages(self, revisions: Sequence[str]) -> dict[str, bytes]:
        """Read the messages of the same commits, by their ids."""
        fields = (await self.run("log", "-z", "--format=%H%x00%B", *revisions)).split(b"\0")
        return dict(zip(map(os.fsdecode, fields[0::2]), fields[1::2], strict=False))

    async def _diff(self, *args: str, feed: bytes = b"") -> list[Change]:
        output = await self.run("diff-tree", "-r", "-z", "--raw", "--no-renames", *args, feed=feed)
        fields = os.fsdecode(output).split("\0")
        found = []
        for head, path in zip(fields[0::2], fields[1::2], strict=False):
            old_mode, new_mode, old_id, new_id, _ = head[1:].split(" ")
            found.append(
                Change(
                    path,
                    Entry(old_mode, old_id) if int(old_mode) else None,
                    Entry(new_mode, new_id) if int(new_mode) else None,
                )
            )
        return found

    async def changed_paths(self, before: str, after: str) -> set[str]:
        """List the paths of the files that differ between two trees or commits."""
        return {one.path for one in await self.changes(before, after)}

    async def filters(self, tree: str, paths: bytes) -> bytes:
        """Run ``git check-attr -z filter`` with the attributes in a tree."""
        env = {"GIT_INDEX_FILE": str(self._bare / "index")}
        await self.run("read-tree", tree, env=env)
        return await self.run("check-attr", "--cached", "-z", "--stdin", "filter", feed=paths, env=env)

    async def renames(self, before: str, after: str) -> list[tuple[str, str]]:
        """List the old and the new path of each file that was renamed between two trees or commits."""
        fields = os.fsdecode(
            await self.run("diff-tree", "-r", "-z", "--name-status", "-M", "--diff-filter=R", before, after)
        ).split("\0")
        return list(zip(fields[1::3], fields[2::3], strict=False))

    async def texts(self, entries: Iterable[Entry | None]) -> dict[str, str]:
        """Read files by their ids; those beyond TEXT_BYTES_MAX or TEXTS_BYTES_MAX are left out."""
        ids = dict.fromkeys(entry.id for entry in entries if entry is not None and entry.mode != GITLINK)
        if not ids:
            return {}
        sizes = await self.sizes(ids, TEXT_BYTES_MAX, TEXTS_BYTES_MAX)
        output, at, found = await self.run("cat-file", "--batch=", feed=_lines(sizes)), 1, {}
        for one, size_bytes in sizes.items():
            found[one] = output[at : at + size_bytes].decode("utf-8", "surrogateescape")
            at += size_bytes + 2
        return found

    async def sizes(self, ids: Iterable[str], bytes_max: int, total_bytes_max: int) -> dict[str, int]:
        """Return the sizes of files by their ids, without those that are missing or beyond the limits."""
        sizes: dict[str, int] = {}
        left = total_bytes_max
        rows = await self.run("cat-file", "--batch-check=%(objectname) %(objectsize)", feed=_lines(dict.fromkeys(ids)))
        for row in rows.decode().splitlines():
            blob, size = row.split(" ")
            if size.isdigit() and int(size) <= min(bytes_max, left):
                sizes[blob] = int(size)
                left -= int(size)
        return sizes

    async def export(self, ids: Iterable[str], folder: Path) -> None:
        """Write files into an empty folder, each with its id as its name."""
        env = {"GIT_INDEX_FILE": str(self._bare / "index"), "GIT_WORK_TREE": str(folder)}
        files = {blob: Entry("100644", blob) for blob in ids}
        await self.run("read-tree", "--empty", env=env)
        await self.run("update-index", "-z", "--index-info", feed=index_info(files, self._absent), env=env)
        await self.run("checkout-index", "-a", env=env)

    async def with_files(self, tree: str, files: Mapping[str, Entry | None]) -> str:
        """Write a tree in which some files of a tree or commit are replaced, added, or removed (None)."""
        env = {"GIT_INDEX_FILE": str(self._bare / "index")}
        await self.run("read-tree", tree, env=env)
        await self.run("update-index", "-z", "--index-info", feed=index_info(files, self._absent), env=env)
        return await self._id("write-tree", "--missing-ok", env=env)

    async def merge(self, base: str, ours: str, theirs: str) -> tuple[str, tuple[str, ...]]:
        """Merge two changes of one tree, whatever their histories are.

        Args:
            base: Id of the tree before both changes.
            ours: Id of the tree of one side; markers call it ``line``.
            theirs: Id of the tree of the other side; markers call it ``step``.

        Returns:
            The tree, which has markers if there are conflicts, and the paths of the conflicts.
        """
        if base in (ours, theirs) or ours == theirs:
            return theirs if base == ours else ours, ()
        # Changes of different files need no merge-tree, which git has only since 2.38.
        left = await self.changed_paths(base, ours)
        right = {one.path: one.after for one in await self.changes(base, theirs)}
        if left.isdisjoint(folders_of(right)) and (left | folders_of(left)).isdisjoint(right):
            return await self.with_files(ours, right), ()
        dated = dict.fromkeys(("GIT_AUTHOR_DATE", "GIT_COMMITTER_DATE"), "@1 +0000")
        root = await self._id("commit-tree", base, "-m", "base", env=dated, is_durable=False)
        for name, tree in zip(_SIDES, (ours, theirs), strict=True):
            side = await self._id("commit-tree", tree, "-p", root, "-m", name, env=dated, is_durable=False)
            (self._bare / "refs" / "heads" / name).write_text(side + "\n")
        try:
            output = await self.run(
                "merge-tree", "--write-tree", "-z", "--name-only", "--no-messages", *_SIDES, is_durable=True
            )
        except GitFailed as failed:
            if failed.code != _CONFLICT or not failed.output:
                raise
            output = failed.output
        merged, *paths = os.fsdecode(output).split("\0")
        return merged.strip(), tuple(dict.fromkeys(path for path in paths if path))


def conflict_paths(paths: Collection[str]) -> list[str]:
    """Return the paths of conflicts as the sides have them; git renames a file to ``PATH~SIDE`` where the other side
    has a folder.
    """
    return list(dict.fromkeys(path.removesuffix(f"~{_SIDES[0]}").removesuffix(f"~{_SIDES[1]}") for path in paths))


def index_info(files: Mapping[str, Entry | None], absent: Entry) -> bytes:
    """Format files as input of ``git update-index -z --index-info``, removals first."""
    ordered = sorted(files.items(), key=lambda item: item[1] is not None)
    return os.fsencode("".join(f"{(entry or absent).mode} {(entry or absent).id}\t{path}\0" for path, entry in ordered))


def _lines(words: Iterable[str]) -> bytes:
    return "".join(f"{word}\n" for word in words).encode()
