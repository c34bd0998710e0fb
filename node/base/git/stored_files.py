"""Reads the commit that holds a task's ignored files and those of ``--with``.

There, a large file is a folder with its pieces: ``PATH/.hivemesh-pieces-ID/NUMBER``, where ID is git's id of the whole
file. So git stores, sends and verifies each piece once, and the pieces go when their mirror or their last commit does.
"""

from __future__ import annotations

import hashlib
import re
import tempfile
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from os import fsencode
from pathlib import Path
from typing import NamedTuple

import trio
from trio.to_thread import run_sync

from mesh.base.errors import Refused
from node.base.git.command import Git
from node.base.git.unpack import TAKE_CONFIG, list_tree

_FEED_BYTES = 1 << 20
_MARK = "/.hivemesh-pieces-"
_PIECE = re.compile(rf"(?s)(.+){re.escape(_MARK)}([0-9a-f]{{40}})/[0-9]{{6}}")


class StoredFiles(NamedTuple):
    """The files of such a commit.

    Attributes:
        entries: Git's mode and id of each file, by its path.
        pieces: The ids of each large file's pieces, by its own id.
    """

    entries: dict[str, str]
    pieces: dict[str, list[str]]


def piece_path(path: str, file_id: str, number: int) -> str:
    """Return the path of a file's piece in the commit."""
    return f"{path}{_MARK}{file_id}/{number:06}"


def blob_hash(size_bytes: int) -> hashlib._Hash:
    """Start the hash that becomes git's id of a file."""
    return hashlib.sha1(b"blob %d\0" % size_bytes, usedforsecurity=False)


async def import_blobs(git: Git, repo: Path, blobs: Iterator[bytes], *, compress: bool) -> None:
    """Write blobs into one pack, which is later sent without being compressed again. A thread reads them."""
    config = {"fastimport.unpackLimit": "0", "pack.compression": "1" if compress else "0"}
    async with git.open(["fast-import", "--quiet", "--depth=0"], git_dir=repo, config=config) as process:
        assert process.stdin is not None
        with suppress(trio.BrokenResourceError):  # Git's exit code reports the reason.
            await run_sync(_feed, process.stdin, blobs)


def _feed(stream: trio.abc.SendStream, blobs: Iterator[bytes]) -> None:
    waiting = bytearray()
    for blob in blobs:
        waiting += b"blob\ndata %d\n%s" % (len(blob), blob)
        if len(waiting) >= _FEED_BYTES:
            trio.from_thread.run(stream.send_all, bytes(waiting))
            waiting.clear()
    trio.from_thread.run(stream.send_all, bytes(waiting))


async def list_stored(git: Git, repo: Path, commit: str, below: Collection[str] = (".",)) -> StoredFiles:
    """List the files at or below some paths; raises GitFailed."""
    stored = StoredFiles({}, {})
    for path, entry in (await list_tree(git, repo, commit, below)).items():
        piece = _PIECE.fullmatch(path) if _MARK in path else None
        if piece is None:
            stored.entries[path] = entry
            continue
        file, file_id = piece.groups()
        mode, piece_id = entry.split()
        if file not in stored.entries:
            stored.entries[file] = f"{mode} {file_id}"
            piece_ids = stored.pieces[file_id] = []
        piece_ids.append(piece_id)
    return stored


async def write_stored(git: Git, repo: Path, files: StoredFiles, folder: Path) -> None:
    """Write some files into a folder; each is a copy, which may be changed.

    Raises:
        GitFailed, OSError: An object is damaged, or the disk failed.
        Refused: Some pieces do not make their file.
    """
    large = {path: entry for path, entry in files.entries.items() if entry.split()[1] in files.pieces}
    piece_ids = {one for entry in large.values() for one in files.pieces[entry.split()[1]]}
    with tempfile.TemporaryDirectory(prefix="pieces-", dir=folder) as name:
        scratch = Path(name)
        lines = [f"{entry}\t{path}\0" for path, entry in files.entries.items() if path not in large]
        lines += [f"100644 {one}\t{scratch.name}/{one}\0" for one in piece_ids]
        env = {"GIT_DIR": str(repo), "GIT_WORK_TREE": str(folder), "GIT_INDEX_FILE": str(scratch / "index")}
        await git.run(["update-index", "-z", "--index-info"], cwd=folder, env=env, feed=fsencode("".join(lines)))
        await git.run(["checkout-index", "-a"], cwd=folder, env=env, config=TAKE_CONFIG)
        for path, entry in large.items():
            await run_sync(_join, scratch, files.pieces, entry.split()[1], folder / path)


def _join(scratch: Path, pieces: Mapping[str, list[str]], file_id: str, file: Path) -> None:
    sources = [scratch / one for one in pieces[file_id]]
    whole = blob_hash(sum(source.stat().st_size for source in sources))
    joined = scratch / "joined"
    with joined.open("wb") as out:
        for source in sources:
            with source.open("rb") as piece:
                while data := piece.read(1 << 20):
                    whole.update(data)
                    out.write(data)
    if whole.hexdigest() != file_id:
        raise Refused("a large file does not match its hash", reason="bad_tree")
    file.parent.mkdir(parents=True, exist_ok=True)
    joined.rename(file)
