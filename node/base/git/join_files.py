"""Makes a snapshot from its commit in pieces (:mod:`node.base.git.split_files`), which may come from another machine.

The whole files go only into a short-lived repository, never into a mirror.
"""

from __future__ import annotations

import errno
import os
import re
import shutil
import tempfile
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import IO

import trio

from mesh.base.codec import decode_untrusted
from mesh.base.errors import MeshError, PeerFault, Refused
from mesh.base.recent import put_newest
from node.base.git.bare import list_loose, loose_path, write_large_blob, write_object
from node.base.git.command import Git, GitFailed, feed_all, last_line
from node.base.git.state_commit import read_bounded
from node.base.git.tree_check import BadTree, check_path
from node.base.git.unpack import TAKE_CONFIG, limits
from node.base.messages.large_files import MANIFEST_BYTES_MAX, SPLIT_BYTES_MAX, FilePart, Manifest, SplitFile
from node.base.pieces import PIECE_BYTES
from node.base.system.files import inner_place, opened_folder
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.base.system.open_at import open_file

TRAILER = "In-pieces: "
"""Start of the last line of a commit in pieces; the id of its snapshot follows."""
MANIFEST = "manifest"
JOINED_MAX = 32
"""Files whose last parts are remembered; another one is made from git's objects alone."""
_COMMIT = re.compile(rb"(?s)tree [0-9a-f]+\n(.*\n)\n%s([0-9a-f]{40}|[0-9a-f]{64})\n" % TRAILER.encode())
_BLOB_LINE = re.compile(rb"([0-9a-f]+) blob ([0-9]+)\n")
_COMMIT_FILE_BYTES_MAX = 1_024
_READ_BYTES = 1 << 20


def pieces_folder(snapshot: str) -> str:
    """Name the folder with the pieces and the manifest. No tree can have a name with its own commit's id."""
    return f".hivemesh-pieces-{snapshot}"


def parse_manifest_untrusted(data: bytes, *, id_chars: int) -> Manifest:
    """Decode a manifest, and check its paths, ids and sizes.

    Raises:
        PeerFault: It is not valid.
    """
    manifest = decode_untrusted(Manifest, data, bytes_max=MANIFEST_BYTES_MAX)
    for file in manifest.files:
        check_path(file.path)
        ids = [file.blob, *(part.blob for part in file.parts)]
        if any(2 * len(blob) != id_chars for blob in ids):
            raise BadTree("a large file has an invalid id")
    if sum(file.size_bytes for file in manifest.files) > SPLIT_BYTES_MAX:
        raise BadTree("the large files exceed the total size limit")
    return manifest


async def edit_tree(git: Git, repo: Path, tree: str, entries: Mapping[bytes, str | None]) -> str:
    """Write a tree in which some paths have another mode and id, or with None are gone, and return its id."""
    gone = f"0 {'0' * len(tree)}"
    feed = b"".join(b"%s\t%s\0" % ((entry or gone).encode(), path) for path, entry in entries.items())
    with tempfile.TemporaryDirectory(prefix="index-", dir=repo) as folder:
        env = {"GIT_INDEX_FILE": f"{folder}/index"}
        await git.run(["read-tree", tree], git_dir=repo, env=env)
        await git.run(["update-index", "-z", "--index-info"], git_dir=repo, env=env, feed=feed)
        return (await git.run(["write-tree"], git_dir=repo, env=env)).decode().strip()


async def join_files(git: Git, repo: Path, commit: str, kept_tree: Path | None = None) -> str:
    """Give a repository the snapshot that a commit in pieces stands for.

    Args:
        git: Git without any user's configuration.
        repo: A repository that reads that commit, and to which no task can write.
        commit: The commit in pieces, whose tree was checked.
        kept_tree: A work tree that may have other versions of the files. It is not trusted, and only saves time.

    Returns:
        The id of the snapshot. The caller checks its tree.

    Raises:
        Refused: The pieces do not make it (``bad_tree``), or there is no room for it (``disk_full``).
    """
    try:
        return await _join(git, repo, commit, kept_tree)
    except GitFailed as failed:
        raise Refused(f"a large file cannot be joined: {last_line(failed.text)}", reason="bad_tree") from failed
    except PeerFault as fault:
        raise Refused(f"a large file cannot be joined: {fault.message}", reason="bad_tree") from fault
    except OSError as error:
        raise Refused(f"a large file cannot be stored: {error.strerror}", reason="disk_full") from error


async def _join(git: Git, repo: Path, commit: str, kept_tree: Path | None) -> str:
    found = _COMMIT.fullmatch(await read_bounded(git, repo, ["cat-file", "commit", commit]))
    if found is None:
        raise BadTree("its commit names no snapshot")
    snapshot = found[2].decode()
    folder = pieces_folder(snapshot)
    listed = await read_bounded(git, repo, ["cat-file", "blob", f"{commit}:{folder}/{MANIFEST}"])
    manifest = parse_manifest_untrusted(listed, id_chars=len(commit))
    by_id = {file.blob.hex(): file for file in manifest.files}
    known = await git.run(["cat-file", "--buffer", "--batch-check"], git_dir=repo, feed=_lines(by_id))
    for line in known.decode().splitlines():
        if line.endswith(" missing"):
            await _join_file(git, repo, by_id[line.split()[0]], kept_tree)
    names = {MANIFEST, *(part.blob.hex() for file in manifest.files for part in file.parts)}
    entries: dict[bytes, str | None] = {f"{folder}/{name}".encode(): None for name in names}
    for file in manifest.files:
        mode = "100755" if file.is_executable else "100644"
        entries[file.path] = f"{mode} {file.blob.hex()}"
    tree = await edit_tree(git, repo, commit, entries)
    if write_object(repo, "commit", b"tree %s\n%s" % (tree.encode(), found[1]), sha256=len(commit) == 64) != snapshot:
        raise BadTree("the received files do not match the snapshot's hash")
    return snapshot


async def _join_file(git: Git, repo: Path, file: SplitFile, kept_tree: Path | None) -> None:
    """Write a file's blob. Copying its parts from a kept version is much faster than decompressing them."""
    if kept_tree is not None:
        last = git.joined.get(file.path)
        put_newest(git.joined, file.path, file, JOINED_MAX)
        with (
            suppress(OSError, BadTree),
            opened_folder(kept_tree) as top,
            inner_place(top, file.path) as (at, name),
            open(open_file(at, os.fsdecode(name)), "rb") as kept,  # noqa: ASYNC230 - only wraps the descriptor
        ):
            size_bytes = os.fstat(kept.fileno()).st_size
            if last is not None and last.size_bytes == size_bytes:
                kept_parts = last.parts
            else:  # It may be the committed version, which only a part that is longer than a piece is sure to name.
                kept_parts = tuple(
                    FilePart(part.blob, 0, size_bytes) for part in file.parts if part.size_bytes > 4 * PIECE_BYTES
                )[:1]
            starts = find_parts(file.parts, kept_parts)
            await _write_blob(git, repo, file, {part: (kept.fileno(), start) for part, start in starts.items()})
            return
    await _write_blob(git, repo, file, {})


def find_parts(wanted: Iterable[FilePart], parts: Iterable[FilePart]) -> dict[FilePart, int]:
    """Return where a file that consists of some parts has those of the wanted ones that lie within one of them."""
    placed, at = [], 0
    for part in parts:
        placed.append((part.blob, part.start, part.start + part.size_bytes, at))
        at += part.size_bytes
    placed.sort()
    starts = {}
    for part in wanted:
        if number := bisect_left(placed, (part.blob, part.start + 1)):
            blob, start, end, at = placed[number - 1]
            if blob == part.blob and part.start + part.size_bytes <= end:
                starts[part] = at + part.start - start
    return starts


async def _write_blob(git: Git, repo: Path, file: SplitFile, places: dict[FilePart, tuple[int, int]]) -> None:
    """Write a file's blob, given a descriptor and a position for some parts; git has the others."""
    room_bytes = shutil.disk_usage(repo).free - DISK_FREE_BYTES_MIN - file.size_bytes
    if room_bytes < file.size_bytes:  # The blobs with its parts need about as much again, for a moment.
        raise Refused("the disk has no room to join a large file; free some space there", reason="disk_full")
    others = set(file.parts).difference(places)

    def read() -> Iterator[bytes]:
        for part in file.parts:
            handle, start = places[part]
            for done in range(0, part.size_bytes, _READ_BYTES):
                trio.from_thread.check_cancelled()
                yield os.pread(handle, min(_READ_BYTES, part.size_bytes - done), start + done)

    with tempfile.TemporaryFile(dir=repo) as blobs:
        args, wrap = ["cat-file", "--buffer", "--batch"], limits(min(SPLIT_BYTES_MAX + MANIFEST_BYTES_MAX, room_bytes))
        async with git.open(args, git_dir=repo, config=TAKE_CONFIG, stdout=blobs.fileno(), wrap=wrap) as process:
            await feed_all(process, _lines({part.blob.hex() for part in others}))
        starts = await trio.to_thread.run_sync(_find_blobs, blobs)
        places |= {part: (blobs.fileno(), starts[part.blob.hex()] + part.start) for part in others}
        write = partial(write_large_blob, repo, file.size_bytes, read(), sha256=len(file.blob) == 32)
        with suppress(ValueError):
            if (blob := await trio.to_thread.run_sync(write)) == file.blob.hex():
                return
            loose_path(repo, blob).unlink()
    raise BadTree("a large file does not match its hash")


def _lines(ids: Iterable[str]) -> bytes:
    return "".join(f"{one}\n" for one in ids).encode()


def _find_blobs(blobs: IO[bytes]) -> dict[str, int]:
    """Return where each blob starts in the output of ``git cat-file --batch``."""
    starts = {}
    blobs.seek(0)
    while line := blobs.readline():
        if (found := _BLOB_LINE.fullmatch(line)) is None:
            raise BadTree("a piece is missing")
        starts[found[1].decode()] = blobs.tell()
        blobs.seek(int(found[2]) + 1, os.SEEK_CUR)
    return starts


async def join_from(git: Git, repo: Path, lender: Path, snapshot: str | None) -> None:
    """Make a snapshot, or with None all, from the pieces in a mirror or a task's ``sent``, without the task's record.

    Those whose pieces are missing or invalid are left out.

    Raises:
        OSError: There is no room. A result that is saved without its snapshot could never be read.
    """
    own = [name for name, file in list_loose(lender).items() if file.stat().st_size <= _COMMIT_FILE_BYTES_MAX]
    search = ["rev-list", "--all", "--stdin", f"--grep=^{TRAILER}{snapshot or ''}"]
    with suppress(MeshError):
        for commit in (await git.run(search, git_dir=lender, feed=_lines(own))).decode().split():
            try:
                await join_files(git, repo, commit)
            except Refused as refused:
                if refused.reason == "disk_full":
                    raise OSError(errno.ENOSPC, "there is no room to join a large file") from refused
