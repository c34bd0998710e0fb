"""Receives a tree from another machine: checks its pack with limits on memory, time and size, and checks the tree out.

Each task has a temporary repository of its own, so changes that a task makes there reach no other task. After the
checkout, the node never runs git there again (threats.md, "How a tree comes in").
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from binascii import hexlify, unhexlify
from collections.abc import AsyncGenerator, AsyncIterator, Collection, Iterable, Mapping
from contextlib import suppress
from functools import partial
from itertools import islice
from pathlib import Path

import trio

from mesh.base.errors import Refused
from node.base.git.bare import cut_history, make_bare, set_work_tree
from node.base.git.command import Git, GitFailed, last_line, split_paths
from node.base.git.compression import NO_COMPRESSION
from node.base.git.mirror import Mirror
from node.base.git.parallel import run_both
from node.base.git.tree_check import (
    DEPTH_MAX,
    ENTRIES_MAX,
    BadTree,
    TreeEntry,
    TreeTotals,
    is_commit_id,
    measure,
    parse_tree_untrusted,
    refuse_clashes,
)
from node.base.messages.transfer import PACK_BYTES_MAX

UNPACK_MEMORY_KIB_MAX = 2 << 20
"""Memory that git may use to check a received pack (Linux); with more, git fails and the tree is refused."""
UNPACK_CPU_S_MAX = 300
"""Processor time that git may use to check a received pack; with more, git is killed and the tree is refused."""
TREES_BYTES_MAX = 64 << 20
"""Total size of the tree objects of a received tree; a tree with more is refused."""
MEASURED_MAX = 20_000
"""Folders whose totals are remembered, so that only changed ones are read for the next task; with more, all are
forgotten.
"""
ARRIVAL_S_MAX = 6 * 3600.0
"""Longest time to receive a pack, enough for slow connections; the receiver gives up much sooner if no more data
arrives.
"""
_HARMLESS = (
    "badEmail",
    "badTimezone",
    "missingEmail",
    "missingNameBeforeEmail",
    "missingSpaceBeforeDate",
    "missingSpaceBeforeEmail",
    "multipleAuthors",
    "nulInCommit",
    "zeroPaddedDate",
    "zeroPaddedFilemode",
    "gitmodulesParse",
    "extraHeaderEntry",
)
"""Errors in old commits of real repositories that do no harm, because the tree is only checked out."""

FOLDER_MODE = 0o755
FILE_MODE = 0o644
"""Permissions in a task's tree, as in an ordinary checkout. The task's folder keeps other users out."""

TAKE_CONFIG = {
    "core.bigFileThreshold": "16m",
    "core.deltaBaseCacheLimit": "64m",
    "core.packedGitLimit": "512m",
    "pack.threads": "1",
    "checkout.workers": "0",
    "core.protectHFS": "true",
    "core.protectNTFS": "true",
    "core.symlinks": "true",
    "core.autocrlf": "false",
}
_TREE_LINE = re.compile(rb"([0-9a-f]{40,64}) tree ([0-9]{1,12})\n")
_OBJECT_LINE = re.compile(rb"([0-9a-f]{40,64}) [a-z]+ ([0-9]{1,12})\n")
_CHUNK_BYTES = 1 << 20
_IDS_PER_WRITE = 60
"""So many ids fit into the smallest pipe, so writing them cannot block while git waits for its answers to be read."""


def limits(bytes_max: int) -> tuple[str, ...]:
    """Return a shell command that limits memory, time and file size, and then executes the command after it."""
    memory = f"ulimit -v {UNPACK_MEMORY_KIB_MAX}; " if sys.platform == "linux" else ""
    blocks = bytes_max // 512 + 2_048
    return ("sh", "-c", f'{memory}ulimit -t {UNPACK_CPU_S_MAX}; ulimit -f {blocks}; exec "$@"', "sh")


async def take_tree_untrusted(
    git: Git,
    folder: Path,
    commit: str,
    chunks: AsyncIterator[bytes],
    mirror: Mirror | None = None,
    boundary: tuple[bytes, ...] = (),
) -> None:
    """Receive a pack, and check the tree that it contains or completes.

    Args:
        git: Git without any user's configuration.
        folder: The task's folder; its ``repo`` is made.
        commit: Commit named by the offer, 40 or 64 hexadecimal digits.
        chunks: Chunks of the pack; none if everything is already here.
        mirror: Objects that the owner's machines sent earlier. Received objects are added once they passed all checks;
            a refused pack adds nothing.
        boundary: Commits whose parents may be missing; the mirror must have the same.

    Raises:
        Refused: The pack is damaged, incomplete or too large, or names differ only by case on a disk that ignores it.
        BadTree: The tree contains forbidden names or entries.

    If cancelled: the folder contains a part of the repository; nothing in it was executed.
    """
    if not is_commit_id(commit):
        raise BadTree("the offer's tree is not a commit id")
    if any(2 * len(one) != len(commit) for one in boundary):
        raise BadTree("the boundary of the offer's history is not a list of commit ids")
    await git.check_version()
    repo = folder / "repo"
    try:
        make_bare(repo, sha256=len(commit) == 64, alternates=[mirror.objects] if mirror else [])
        cut_history(repo, boundary)
        # Git copies the base of each delta into the pack. Compressing a large one would cost more than all the rest.
        received = await index_pack(git, repo, chunks, NO_COMPRESSION)
        if not received and mirror is not None and mirror.has_tree(commit):
            return
        if mirror is not None and mirror.is_intact():
            # Git has checked that all objects exist to which the new ones refer, as it did for each earlier pack.
            totals = await count_tree(git, repo, commit)
        else:
            # The walk finds objects that the mirror has lost, also in folders that are not measured again.
            walk = ["rev-list", "--objects", "--quiet", "--no-walk", commit]
            _, totals = await run_both(partial(git.run, walk, git_dir=repo), partial(count_tree, git, repo, commit))
        refuse_clashes(totals, case_sensitive=is_case_sensitive(folder))
        if mirror is not None:
            mirror.store_pack(repo, commit)
    except GitFailed as failed:
        raise Refused(
            f"the received tree is damaged or not valid: {_complaint(failed.text)}", reason="bad_tree"
        ) from failed
    except OSError as error:
        raise Refused(
            f"the machine that runs the task cannot store the tree on its disk: {error.strerror}", reason="disk_full"
        ) from error


def _complaint(text: str) -> str:
    """Return git's error about a particular object if there is one, else its last error."""
    return next((line[:200] for line in text.splitlines() if line.startswith("error: object ")), last_line(text))


async def read_chunks(fd: int, at: int) -> AsyncGenerator[bytes, None]:
    """Read a file in chunks from a position on."""
    while chunk := await trio.to_thread.run_sync(os.pread, fd, _CHUNK_BYTES, at):
        yield chunk
        at += len(chunk)


async def index_pack(git: Git, repo: Path, chunks: AsyncIterator[bytes], config: Mapping[str, str] = {}) -> bool:
    """Unpack a pack from another machine into a repository for such objects, with strict checks and limits.

    An incomplete pack is detected by its number of objects and its final hash.

    Args:
        git: Git without any user's configuration.
        repo: The repository; the pack may refer to objects in it and in its alternates.
        chunks: Chunks of the pack.
        config: Further settings of git.

    Returns:
        True if any data arrived.

    Raises:
        GitFailed: The pack is damaged or incomplete.
    """
    first = await anext(chunks, b"")
    if not first:
        return False
    strict = "--strict=" + ",".join(f"{name}=ignore" for name in _HARMLESS)
    args = ["index-pack", "--stdin", "--fix-thin", strict, f"--max-input-size={PACK_BYTES_MAX}"]
    wrap = limits(PACK_BYTES_MAX)
    config = {**TAKE_CONFIG, **config}
    async with git.open(args, git_dir=repo, config=config, wrap=wrap, time_limit_s=ARRIVAL_S_MAX) as process:
        assert process.stdin is not None
        # If git ended early, its exit code reports the reason.
        with suppress(trio.BrokenResourceError):
            await process.stdin.send_all(first)
            async for chunk in chunks:
                await process.stdin.send_all(chunk)
    return True


async def count_tree(git: Git, repo: Path, top: str, *, kind: bytes = b"commit") -> TreeTotals:
    """Measure the tree of a commit without checking it out.

    Folders that were measured before are not read, so this does not prove that their objects are in the repository.

    Args:
        git: Git without any user's configuration.
        repo: Repository that contains all its objects.
        top: Id of a commit or a tree.
        kind: The expected type of that object.

    Returns:
        Totals of the tree.

    Raises:
        BadTree: The tree is incomplete, contains a forbidden entry, or exceeds a limit.
        GitFailed: The repository cannot be read.
    """
    async with git.open(["cat-file", "--batch"], git_dir=repo, stdout=subprocess.PIPE) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        async with process.stdout:
            reader = _ObjectReader(process.stdin, process.stdout)
            root = await reader.root_tree(top, kind)
            trees, totals = await _read_new_trees(reader, root, git.measured)
    files = {entry.object_id for entries in trees.values() for entry in entries if not entry.is_tree}
    lines = await git.run(["cat-file", "--buffer", "--batch-check"], git_dir=repo, feed=_id_lines(files))
    sizes = {unhexlify(name): int(size) for name, size in _OBJECT_LINE.findall(lines)}
    found = await trio.to_thread.run_sync(measure, root, trees, sizes, totals)
    if len(git.measured) + len(totals) > MEASURED_MAX:
        git.measured.clear()
    git.measured.update(islice(((tree, one) for tree, one in totals.items() if not one.clashes), MEASURED_MAX))
    return found


def _id_lines(ids: Iterable[bytes]) -> bytes:
    return b"".join(hexlify(one) + b"\n" for one in ids)


class _ObjectReader:
    """Reads objects from a running ``git cat-file --batch``, at most TREES_BYTES_MAX in all."""

    def __init__(self, requests: trio.abc.SendStream, answers: trio.abc.ReceiveStream) -> None:
        self._requests = requests
        self._answers = answers
        self._left_bytes = TREES_BYTES_MAX

    async def root_tree(self, top: str, kind: bytes) -> bytes:
        """Check the type of a commit or tree, and return the id of its tree."""
        header, _, body = (await self.read([bytes.fromhex(top)])).partition(b"\n")
        tree = body.removeprefix(b"tree ")[: len(top)].decode("ascii", "replace") if kind == b"commit" else top
        if not header.startswith(b"%s %s " % (top.encode(), kind)) or not is_commit_id(tree):
            raise BadTree(f"{top} is not a {kind.decode()}")
        return bytes.fromhex(tree)

    async def read(self, ids: list[bytes]) -> bytes:
        """Return git's output for the objects.

        Raises:
            BadTree: One is missing, or they are too large.
        """
        content, at = bytearray(), 0
        for number in range(len(ids)):
            if number % _IDS_PER_WRITE == 0:
                # If git ended early, its output ends too.
                with suppress(trio.BrokenResourceError):
                    await self._requests.send_all(_id_lines(ids[number : number + _IDS_PER_WRITE]))
            while content.find(b"\n", at) < 0:
                content += await self._receive()
            if (found := _OBJECT_LINE.match(content, at)) is None:
                raise BadTree("the tree is incomplete")
            self._left_bytes -= int(found[2])
            if self._left_bytes < 0:
                raise BadTree("the tree's folders are too large")
            at = found.end() + int(found[2]) + 1
            while len(content) < at:
                content += await self._receive()
        return bytes(content)

    async def _receive(self) -> bytes | bytearray:
        if data := await self._answers.receive_some():
            return data
        raise BadTree("the tree is incomplete")


async def _read_new_trees(
    reader: _ObjectReader, root: bytes, measured: Mapping[bytes, TreeTotals]
) -> tuple[dict[bytes, list[TreeEntry]], dict[bytes, TreeTotals]]:
    """Read a tree level by level, and return the entries of its new folders and the totals of those measured before."""
    trees: dict[bytes, list[TreeEntry]] = {}
    totals: dict[bytes, TreeTotals] = {}
    level = {root}
    for _ in range(DEPTH_MAX + 1):
        totals.update((tree, measured[tree]) for tree in level if tree in measured)
        if not (wanted := [tree for tree in level if tree not in totals and tree not in trees]):
            return trees, totals
        new = await trio.to_thread.run_sync(_read_trees_untrusted, await reader.read(wanted), len(root))
        trees.update(new)
        if sum(map(len, trees.values())) > ENTRIES_MAX:
            raise BadTree(f"the tree has over {ENTRIES_MAX} files and folders")
        level = {entry.object_id for entries in new.values() for entry in entries if entry.is_tree}
    raise BadTree(f"the tree is deeper than {DEPTH_MAX} folders")


def _read_trees_untrusted(content: bytes, id_bytes: int) -> dict[bytes, list[TreeEntry]]:
    """Parse trees from the output of ``git cat-file --batch``.

    Raises:
        BadTree: A tree is missing, incomplete or not valid.
    """
    trees: dict[bytes, list[TreeEntry]] = {}
    at = 0
    while at < len(content):
        found = _TREE_LINE.match(content, at)
        start = at if found is None else found.end()
        if found is None or len(found[1]) != 2 * id_bytes or start + int(found[2]) >= len(content):
            raise BadTree("the tree is incomplete")
        at = start + int(found[2]) + 1
        trees[bytes.fromhex(found[1].decode())] = parse_tree_untrusted(content[start : at - 1], id_bytes=id_bytes)
    return trees


async def list_tree(git: Git, repo: Path, commit: str, below: Collection[str]) -> dict[str, str]:
    """Return mode and id, separated by a space, of each file of a checked commit at or below some paths.

    Raises:
        GitFailed: The repository cannot be read.
    """
    if not below:
        return {}
    listed = await git.run(
        ["ls-tree", "-r", "-z", commit, "--", *below], git_dir=repo, env={"GIT_LITERAL_PATHSPECS": "1"}
    )
    entries = (entry.partition("\t") for entry in split_paths(listed))
    return {path: head.replace(" blob ", " ") for head, _, path in entries}


async def check_out(git: Git, folder: Path, commit: str, only: Collection[str] | None = None, mask: int = 0) -> None:
    """Check the commit out into the task's ``tree``. The node never runs git there again.

    Args:
        git: Git without any user's configuration.
        folder: The task's folder, with ``repo`` from :func:`take_tree_untrusted` and an empty ``tree``.
        commit: The received commit.
        only: The files to write, if tree and index have all others already.
        mask: Rights that the written files do not get.

    Raises:
        Refused: Git failed.

    If cancelled: ``tree`` contains a part of the files.
    """
    repo, tree = folder / "repo", folder / "tree"
    env = {"GIT_DIR": str(repo), "GIT_WORK_TREE": str(tree), "GIT_LITERAL_PATHSPECS": "1"}
    try:
        # A sandbox shows the tree under a second path, where git would take a subfolder for the top if the first one
        # were stated.
        set_work_tree(repo, None, sha256=len(commit) == 64)
        (repo / "HEAD").write_text(f"{commit}\n")
        tree.chmod(FOLDER_MODE)
        run = partial(git.for_checkout(mask).run, cwd=tree, env=env, config=TAKE_CONFIG)
        if only is None:
            await run(["read-tree", "-u", "--reset", commit])
        elif only:
            args = ["checkout", "-q", "--pathspec-from-file=-", "--pathspec-file-nul", f"{commit}^{{tree}}"]
            await run(args, feed=os.fsencode("\0".join(only) + "\0"))
    except GitFailed as failed:
        raise Refused(f"the tree cannot be checked out: {last_line(failed.text)}", reason="checkout") from failed
    # By this file the command finds the repository.
    (tree / ".git").write_bytes(b"gitdir: " + os.fsencode(repo) + b"\n")
    (tree / ".git").chmod(FILE_MODE)


def is_case_sensitive(folder: Path) -> bool:
    """Check whether the disk of a folder distinguishes names by case."""
    probe = folder / "Case"
    probe.touch()
    try:
        return not (folder / "case").exists()
    finally:
        probe.unlink()
