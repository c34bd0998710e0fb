"""Finds what a snapshot changes in the one before it, without reading the unchanged folders.

A small edit in a large file gets its delta here (gitformat-pack), in half the time that git takes for it.
"""

from __future__ import annotations

import os
import re
import zlib
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from trio.to_thread import run_sync

from mesh.base.errors import MeshError
from node.base.git.bare import list_loose, quoted, with_checksum
from node.base.git.command import Git
from node.base.messages.transfer import EDIT_HEADER, EDITED_BYTES_MAX, EDITS_MAX, PACK_CHUNK_BYTES_MAX
from node.base.pieces import LARGE_FILE_BYTES, piece_id

_PIECE_BYTES = 8 << 10
_DELTA_BYTES_MAX = 1 << 20
"""Size from which a delta will hardly fit into one message."""
_COPY_BYTES = 8 << 20
"""Length from which a copy instruction is not extended; it can state less than twice as much."""
_INSERT_BYTES_MAX = 127
_HEAD = re.compile(rb"commit \d+\0tree (\w+)\n((?:parent \w+\n)*)")


class OwnCommit(NamedTuple):
    """A commit that was written for a snapshot."""

    tree: str
    parents: list[str]


def _loose(sent: Path, object_id: str) -> Path:
    return sent / "objects" / object_id[:2] / object_id[2:]


def read_own_commit(sent: Path, commit: str) -> OwnCommit | None:
    """Read a commit without running git; None if it was not written for the snapshot in this repository."""
    try:
        found = _HEAD.match(zlib.decompress(_loose(sent, commit).read_bytes()))
    except (OSError, zlib.error):
        return None
    return OwnCommit(found[1].decode(), found[2].decode().split()[1::2]) if found else None


def parent_of(sent: Path, commit: str) -> bytes | None:
    """Return a snapshot's first parent: empty if it has none, and None if the commit is one of the user's."""
    own = read_own_commit(sent, commit)
    if own is None:
        return None
    return bytes.fromhex(own.parents[0]) if own.parents else b""


def borrowing(sent: Path, others: Sequence[Path]) -> dict[str, str]:
    """Return the environment in which git works in a snapshot's repository, and also reads some others."""
    borrowed = b":".join(quoted(repo / "objects") for repo in others)
    return {"GIT_DIR": str(sent), "GIT_ALTERNATE_OBJECT_DIRECTORIES": os.fsdecode(borrowed)}


async def list_edits(
    git: Git, sent: Path, commit: str, earlier: Sequence[Path], last: str, env: Mapping[str, str]
) -> bytes:
    """Return the input for ``git pack-objects`` that completes a snapshot for a receiver that has the last one.

    Args:
        git: Git without any user's configuration.
        sent: Repository of the snapshot.
        commit: Its commit, or its state commit.
        earlier: Repositories of the last few snapshots, the newest first.
        last: The commit that was sent of the newest.
        env: Lets git read both repositories.

    Returns:
        Nothing unless files were only edited or deleted. The receiver may have a file that was moved or restored, which
        only a walk of its whole tree shows.

    Raises:
        GitFailed: Objects are missing.
    """
    new, old = read_own_commit(sent, commit), read_own_commit(earlier[0], last)
    if new is None:
        return b""
    known = {last, *(old.parents if old else ())}
    commits = [commit, *(one for one in new.parents if one not in known)]
    for parent in (read_own_commit(sent, one) for one in commits[1:]):
        if parent is None or parent.tree != new.tree or not known.issuperset(parent.parents):
            return b""
    # The first line names the tree whose files may be the bases of deltas, and a path tells git which file to try.
    lines = [f"-{last}", *commits, f"{new.tree} "]
    listed = await git.run(["diff-tree", "-r", "-t", "-z", "--no-renames", last, commit], cwd=sent, env=env)
    fields = os.fsdecode(listed).split("\0")
    for head, path in zip(fields[::2], fields[1::2], strict=False):
        _, mode, _, object_id, kind = head.split()
        if kind == "D":
            continue
        if kind != "M" or "\n" in path or not (mode == "040000" or _loose(sent, object_id).exists()):
            return b""
        if mode != "040000" and any(_loose(one, object_id).exists() for one in earlier[1:]):
            return b""
        lines.append(f"{object_id} {path}")
    return os.fsencode("".join(f"{line}\n" for line in lines))


async def pack_large_edits(git: Git, sent: Path, commit: str, earlier: Mapping[bytes, Path]) -> dict[bytes, bytes]:
    """Return a thin pack for each large file with few edits, by its new id. Git packs all the others.

    Args:
        git: Git without any user's configuration.
        sent: Repository of the snapshot.
        commit: Its commit, or its state commit.
        earlier: Snapshots that the receiver has, each with its repository; the oldest first.
    """
    packs: dict[bytes, bytes] = {}
    large = {name for name, file in list_loose(sent).items() if file.stat().st_size >= LARGE_FILE_BYTES}
    if not large or not earlier:
        return packs
    *_, last = earlier
    run = partial(git.run, cwd=sent, env=borrowing(sent, [earlier[last]]), stdout_bytes_max=EDITED_BYTES_MAX)
    with suppress(MeshError):  # That snapshot is gone, or a file is too large.
        for line in (await run(["diff-tree", "-r", "--diff-filter=M", last.hex(), commit])).decode().splitlines():
            old, new = line.split()[2:4]
            if new in large and len(packs) < EDITS_MAX:
                before, after = [await run(["cat-file", "blob", one]) for one in (old, new)]
                if pack := await run_sync(pack_edit, bytes.fromhex(old), before, after):
                    packs[bytes.fromhex(new)] = pack
    return packs


def pack_edit(old_id: bytes, old: bytes, new: bytes) -> bytes | None:
    """Return a pack with the delta between two versions, if it fits into one message."""
    from pyfastcdc import FastCDC

    cut = FastCDC(_PIECE_BYTES).cut_buf
    starts = {piece_id(piece.data): piece.offset for piece in cut(old)}
    delta = bytearray(_varint(len(old)) + _varint(len(new)))
    copied = range(0)
    for piece in cut(new):
        start = starts.get(piece_id(piece.data))
        if start is None:
            copied = range(0)
            for at in range(0, piece.length, _INSERT_BYTES_MAX):
                part = piece.data[at : at + _INSERT_BYTES_MAX]
                delta += len(part).to_bytes() + part
            if len(delta) > _DELTA_BYTES_MAX:
                return None
            continue
        end = start + piece.length
        if 0 < len(copied) < _COPY_BYTES and copied.stop == start:
            start = copied.start
            del delta[-8:]
        copied = range(start, end)
        delta += b"\xff" + start.to_bytes(4, "little") + len(copied).to_bytes(3, "little")
    # The first byte has the type, which is a delta against an id, and the lowest four bits of the size.
    size = (0xF0 | len(delta) & 15).to_bytes() + _varint(len(delta) >> 4)
    pack = with_checksum(EDIT_HEADER + size + old_id + zlib.compress(delta), len(old_id))
    return pack if len(pack) <= PACK_CHUNK_BYTES_MAX else None


def _varint(number: int) -> bytes:
    if number < 128:
        return number.to_bytes()
    return (128 | number & 127).to_bytes() + _varint(number >> 7)
