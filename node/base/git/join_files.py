"""Makes a snapshot from its commit in pieces (:mod:`node.base.git.split_files`), which may come from another machine.

The whole files go only into a short-lived repository, never into a mirror.
"""

from __future__ import annotations

import os
import re
import shutil
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import IO

import trio

from mesh.base.codec import decode_untrusted
from mesh.base.errors import MeshError, PeerFault, Refused
from node.base.git.bare import list_loose, write_large_blob, write_object
from node.base.git.command import Git, GitFailed, feed_all, last_line
from node.base.git.state_commit import read_bounded
from node.base.git.tree_check import BadTree, check_path
from node.base.git.unpack import TAKE_CONFIG, limits
from node.base.messages.large_files import MANIFEST_BYTES_MAX, SPLIT_BYTES_MAX, Manifest, SplitFile
from node.base.system.free_space import DISK_FREE_BYTES_MIN

TRAILER = "In-pieces: "
"""Start of the last line of a commit in pieces; the id of its snapshot follows."""
MANIFEST = "manifest"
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
        raise BadTree("the files in pieces are too large")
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


async def join_files(git: Git, repo: Path, commit: str) -> str:
    """Give a repository the snapshot that a commit in pieces stands for.

    Args:
        git: Git without any user's configuration.
        repo: A repository that reads that commit, and to which no task can write.
        commit: The commit in pieces, whose tree was checked.

    Returns:
        The id of the snapshot. The caller checks its tree.

    Raises:
        Refused: The pieces do not make it (``bad_tree``), or there is no room for it (``disk_full``).
    """
    try:
        return await _join(git, repo, commit)
    except GitFailed as failed:
        raise Refused(f"a large file cannot be joined: {last_line(failed.text)}", reason="bad_tree") from failed
    except PeerFault as fault:
        raise Refused(f"a large file cannot be joined: {fault.message}", reason="bad_tree") from fault
    except OSError as error:
        raise Refused(f"a large file cannot be stored: {error.strerror}", reason="disk_full") from error


async def _join(git: Git, repo: Path, commit: str) -> str:
    found = _COMMIT.fullmatch(await read_bounded(git, repo, ["cat-file", "commit", commit]))
    if found is None:
        raise BadTree("its commit names no snapshot")
    snapshot = found[2].decode()
    folder = pieces_folder(snapshot)
    listed = await read_bounded(git, repo, ["cat-file", "blob", f"{commit}:{folder}/{MANIFEST}"])
    manifest = parse_manifest_untrusted(listed, id_chars=len(commit))
    await _write_missing(git, repo, manifest.files)
    names = {MANIFEST, *(part.blob.hex() for file in manifest.files for part in file.parts)}
    entries: dict[bytes, str | None] = {f"{folder}/{name}".encode(): None for name in names}
    for file in manifest.files:
        mode = "100755" if file.is_executable else "100644"
        entries[file.path] = f"{mode} {file.blob.hex()}"
    tree = await edit_tree(git, repo, commit, entries)
    if write_object(repo, "commit", b"tree %s\n%s" % (tree.encode(), found[1]), sha256=len(commit) == 64) != snapshot:
        raise BadTree("the files do not make their snapshot")
    return snapshot


async def _write_missing(git: Git, repo: Path, files: Iterable[SplitFile]) -> None:
    by_id = {file.blob.hex(): file for file in files}
    known = await git.run(["cat-file", "--buffer", "--batch-check"], git_dir=repo, feed=_lines(by_id))
    missing = [by_id[line.split()[0]] for line in known.decode().splitlines() if line.endswith(" missing")]
    if not missing:
        return
    # The blobs that the parts come from need about as much room again, for a moment.
    room_bytes = shutil.disk_usage(repo).free - DISK_FREE_BYTES_MIN
    size_bytes = sum(file.size_bytes for file in missing)
    if room_bytes < 2 * size_bytes:
        raise Refused("the disk has no room to join a large file; free some space there", reason="disk_full")
    sources = {part.blob.hex() for file in missing for part in file.parts}
    with tempfile.TemporaryFile(dir=repo) as blobs:
        wrap = limits(min(SPLIT_BYTES_MAX + MANIFEST_BYTES_MAX, room_bytes - size_bytes))
        args = ["cat-file", "--buffer", "--batch"]
        async with git.open(args, git_dir=repo, config=TAKE_CONFIG, stdout=blobs.fileno(), wrap=wrap) as process:
            await feed_all(process, _lines(sources))
        places = await trio.to_thread.run_sync(_find_blobs, blobs)
        for file in missing:
            await trio.to_thread.run_sync(_write_blob, repo, file, blobs, places)


def _lines(ids: Iterable[str]) -> bytes:
    return "".join(f"{one}\n" for one in ids).encode()


def _find_blobs(blobs: IO[bytes]) -> dict[str, range]:
    """Return where each blob is in the output of ``git cat-file --batch``."""
    places = {}
    blobs.seek(0)
    while line := blobs.readline():
        if (found := _BLOB_LINE.fullmatch(line)) is None:
            raise BadTree("a piece is missing")
        start = blobs.tell()
        place = places[found[1].decode()] = range(start, start + int(found[2]))
        blobs.seek(place.stop + 1)
    return places


def _write_blob(repo: Path, file: SplitFile, blobs: IO[bytes], places: Mapping[str, range]) -> None:
    def read() -> Iterator[bytes]:
        for part in file.parts:
            place = places[part.blob.hex()][part.start : part.start + part.size_bytes]
            for at in place[::_READ_BYTES]:
                trio.from_thread.check_cancelled()
                yield os.pread(blobs.fileno(), min(_READ_BYTES, place.stop - at), at)

    with suppress(ValueError):
        if write_large_blob(repo, file.size_bytes, read(), sha256=len(file.blob) == 32) == file.blob.hex():
            return
    raise BadTree("its pieces have another content")


async def join_from(git: Git, repo: Path, lender: Path, snapshot: str | None) -> None:
    """Make a snapshot, or with None all, from the pieces in a mirror or a task's ``sent``, without the task's record.

    Those that cannot be made are left out.
    """
    own = [name for name, file in list_loose(lender).items() if file.stat().st_size <= _COMMIT_FILE_BYTES_MAX]
    search = ["rev-list", "--all", "--stdin", f"--grep=^{TRAILER}{snapshot or ''}"]
    with suppress(MeshError):
        for commit in (await git.run(search, git_dir=lender, feed=_lines(own))).decode().split():
            with suppress(Refused):
                await join_files(git, repo, commit)
