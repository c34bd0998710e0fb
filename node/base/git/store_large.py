"""Stores the edited large files of a work tree as blobs, five times as fast as git, which hashes each of them twice."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import trio

from node.base.git.bare import loose_path, write_large_blob
from node.base.git.command import Git, GitFailed
from node.base.git.lfs import RunGit
from node.base.git.repository import Repository
from node.base.messages.large_files import SPLIT_FILES_MAX
from node.base.pieces import LARGE_FILE_BYTES
from node.base.system.files import open_plain

_READ_BYTES = 1 << 20
_OF_LINE_ENDS = (b"text", b"eol", b"crlf")
_OF_CONTENT = (b"filter", b"ident", b"working-tree-encoding")
"""The attributes by which git converts a file (gitattributes, "Checking-out and checking-in")."""


class _LeftToGit(Exception):
    """Git may convert the file."""


async def store_large(
    git: Git, run: RunGit, repository: Repository, sent: Path, edited: Collection[bytes]
) -> set[bytes]:
    """Stage those of some edited tracked files that are large and that git would not convert, and return them.

    Args:
        git: Runs git with the user's own configuration.
        run: Runs git on the copy of the index.
        repository: The user's repository.
        sent: Repository that gets the blobs. They are not compressed, since they are split and deleted soon.
        edited: Their paths.
    """
    large = await trio.to_thread.run_sync(_find_large, repository.top, edited)
    if not large:
        return set()
    asking = ("check-attr", "-z", "--stdin", *map(bytes.decode, (*_OF_LINE_ENDS, *_OF_CONTENT)))
    fields = (await run(*asking, feed=b"\0".join(large) + b"\0")).split(b"\0")
    attributes = dict(zip(zip(fields[0::3], fields[1::3], strict=False), fields[2::3], strict=False))
    # Git knows the mode, also on a disk that has none.
    fields = (await run("diff-files", "-z", "--", *(f":(literal){os.fsdecode(path)}" for path in large))).split(b"\0")
    modes = {path: change.split()[1] for change, path in zip(fields[0::2], fields[1::2], strict=False)}
    autocrlf = b"false"
    with suppress(GitFailed):  # It is not set.
        autocrlf = (await run("config", "--get", "core.autocrlf")).strip()
    blobs = {}
    for path in large:
        given = {name for name in (*_OF_LINE_ENDS, *_OF_CONTENT) if attributes.get((path, name)) != b"unspecified"}
        if not given.isdisjoint(_OF_CONTENT) or not modes.get(path, b"").startswith(b"100"):
            continue
        keeps_line_ends = attributes[path, b"text"] == b"unset" or (not given and autocrlf == b"false")
        store = partial(_store, repository, sent, path, keeps_line_ends=keeps_line_ends)
        if blob := await trio.to_thread.run_sync(store):
            blobs[path] = blob
    # Like git, keep no second copy of what the user's repository has, as after a mere `touch`.
    feed = "".join(f"{blob}\n" for blob in set(blobs.values())).encode()
    for line in (await git.run(["cat-file", "--batch-check"], cwd=repository.top, feed=feed)).decode().splitlines():
        if not line.endswith(" missing"):
            loose_path(sent, line.split()[0]).unlink()
    entries = [b"%s %s\t%s\0" % (modes[path], blob.encode(), path) for path, blob in blobs.items()]
    await run("update-index", "-z", "--index-info", feed=b"".join(entries))
    return set(blobs)


def _find_large(top: Path, paths: Collection[bytes]) -> list[bytes]:
    large = []
    for path in paths:
        with suppress(OSError):
            if os.lstat(top / os.fsdecode(path)).st_size >= LARGE_FILE_BYTES:
                large.append(path)
    return large[:SPLIT_FILES_MAX]


def _store(repository: Repository, sent: Path, path: bytes, *, keeps_line_ends: bool) -> str:
    """Return the id of a stored file; empty if git must read it, also to say what is wrong with it."""

    def read(handle: int) -> Iterator[bytes]:
        while data := os.read(handle, _READ_BYTES):
            trio.from_thread.check_cancelled()
            if not keeps_line_ends and b"\r" in data:
                raise _LeftToGit
            yield data

    with suppress(OSError, ValueError, _LeftToGit):
        if (handle := open_plain(repository.top / os.fsdecode(path))) is not None:
            try:
                return write_large_blob(sent, os.fstat(handle).st_size, read(handle), sha256=repository.sha256)
            finally:
                os.close(handle)
    return ""
