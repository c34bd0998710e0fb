"""Splits the large files that a snapshot has edited, so that only their new pieces are stored and sent.

The snapshot keeps its id and its meaning. In its place travels a commit in pieces, with the same parent. Its tree lacks
those files, and has a folder with their new pieces and a manifest. What the committed version has already is only
named, as a range of it. :mod:`node.base.git.join_files` makes the snapshot again wherever git needs the files.
"""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import AsyncIterator, Collection, Iterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import IO, NamedTuple

import trio

from mesh.base.codec import encode
from mesh.base.recent import put_newest
from node.base.git.bare import loose_path, object_id, write_object
from node.base.git.command import Git, feed_all
from node.base.git.compression import is_incompressible
from node.base.git.join_files import MANIFEST, TRAILER, edit_tree, pieces_folder
from node.base.git.record_state import SnapshotCommit
from node.base.git.repository import Repository
from node.base.git.stored_files import import_blobs
from node.base.git.tree_check import PATH_BYTES_MAX
from node.base.messages.large_files import SPLIT_BYTES_MAX, SPLIT_FILES_MAX, FilePart, Manifest, SplitFile
from node.base.pieces import LARGE_FILE_BYTES, cut

SHARED_PACKS_MAX = 50
"""Packs of pieces that a snapshot takes over from the one before; with more, it stores all pieces anew."""
CUT_VERSIONS_MAX = 16
"""Committed versions whose pieces are remembered; another one is read again."""
_RECORD = "large-files"


@dataclass(slots=True)
class _Record:
    """The record of a snapshot's large files, which the next snapshot reads.

    Attributes:
        blobs: The id of each large file that differs from HEAD, by its path.
        split: The ids of those that are in pieces.
        whole: The ids of the last few that went whole, also with earlier snapshots.
        packs: The ids of the pieces in each pack, by its name.
    """

    blobs: dict[str, str] = field(default_factory=dict)
    split: list[str] = field(default_factory=list)
    whole: list[str] = field(default_factory=list)
    packs: dict[str, list[str]] = field(default_factory=dict)


class _Edit(NamedTuple):
    """A file that differs from HEAD; ``base`` is the id of its committed version, or empty."""

    path: bytes
    mode: str
    blob: str
    base: str


async def split_files(
    git: Git,
    repository: Repository,
    sent: Path,
    made: SnapshotCommit,
    earlier: Path | None,
    *,
    sends_head: bool,
    submodules: Collection[bytes],
    converted: Collection[bytes],
) -> SnapshotCommit | None:
    """Write the commit in pieces of a snapshot; None if no file needs it.

    Args:
        git: Runs git with the user's own configuration.
        repository: The user's repository.
        sent: Repository of the snapshot.
        made: Its commit.
        earlier: Repository of the snapshot before; pieces in both are stored once.
        sends_head: The files of HEAD may be sent, so that parts may be ranges of them.
        submodules: Their files stay whole, since a submodule on the worker reads only the mirror.
        converted: Files that are committed in another form, such as encrypted.

    Raises:
        GitFailed, OSError: An object is missing, or the disk failed.
    """
    if made.commit == repository.head:
        return None
    edits = await _list_edits(git, repository, sent, made)
    edits = [edit if sends_head and edit.path not in converted else edit._replace(base="") for edit in edits]
    large = await trio.to_thread.run_sync(_find_large, repository.top, edits, submodules)
    if not large:
        return None
    before = _read_record(earlier)
    chosen = await _choose(git, sent, large, before)
    record = _Record({os.fsdecode(edit.path): edit.blob for edit in large}, [edit.blob for edit in chosen])
    whole = [blob for blob in record.blobs.values() if blob not in record.split]
    record.whole = list(dict.fromkeys([*whole, *before.whole]))[:SPLIT_FILES_MAX]
    if chosen and earlier:
        record.packs = _link_packs(earlier, sent, before.packs)
    files = [await _split(git, repository, sent, edit, record.packs) for edit in chosen]
    pieces = {part.blob.hex() for file in files for part in file.parts}
    if made.has_history:  # Else nothing but the folder of pieces is sure to bring the committed versions.
        pieces.difference_update(edit.base for edit in chosen)
    for name, ids in list(record.packs.items()):
        if pieces.isdisjoint(ids):
            del record.packs[name]
            for file in _pack_files(sent, name):
                file.unlink()
    (sent / _RECORD).write_text(json.dumps(asdict(record)))
    return await _commit(git, sent, made, Manifest(tuple(files)), pieces) if files else None


def drop_whole_files(sent: Path, repo: Path | None = None) -> None:
    """Delete the split files of a snapshot from its repository, or from one in which they were joined."""
    for blob in _read_record(sent).split:
        with suppress(OSError):
            loose_path(repo or sent, blob).unlink()


def _read_record(sent: Path | None) -> _Record:
    if sent is not None:
        with suppress(OSError, ValueError, TypeError):
            return _Record(**json.loads((sent / _RECORD).read_bytes()))
    return _Record()


async def _list_edits(git: Git, repository: Repository, sent: Path, made: SnapshotCommit) -> list[_Edit]:
    head = repository.head or object_id("tree", b"", sha256=repository.sha256)
    args = ["diff-tree", "-r", "-z", "--no-renames", "--diff-filter=AMT", head, made.tree]
    fields = (await git.run(args, git_dir=sent)).split(b"\0")
    edits = []
    for change, path in zip(fields[::2], fields[1::2], strict=False):
        _, mode, base, blob, kind = change.decode().split()
        edits.append(_Edit(path, mode, blob, base if kind == "M" else ""))
    return edits


def _find_large(top: Path, edits: list[_Edit], submodules: Collection[bytes]) -> list[_Edit]:
    """Select the large files whose content no other path needs whole."""
    inside, large, whole = tuple(path + b"/" for path in submodules), [], set()
    for edit in edits:
        size_bytes = 0
        if edit.mode.startswith("100") and len(edit.path) <= PATH_BYTES_MAX and not edit.path.startswith(inside):
            with suppress(OSError):
                size_bytes = os.lstat(os.fsencode(top) + b"/" + edit.path).st_size
        if size_bytes >= LARGE_FILE_BYTES:
            large.append(edit)
        else:
            whole.add(edit.blob)
    return [edit for edit in large if edit.blob not in whole]


async def _choose(git: Git, sent: Path, large: list[_Edit], before: _Record) -> list[_Edit]:
    """Choose the files to split.

    One without a large committed version goes whole until it is seen to change. As long as it stays the same, that
    costs a worker nothing, while pieces are joined for each task.
    """
    feed = "".join(f"{one}\n" for edit in large for one in (edit.blob, edit.base) if one).encode()
    listed = await git.run(["cat-file", "--batch-check=%(objectname) %(objectsize)"], git_dir=sent, feed=feed)
    sizes = {blob: int(size) for blob, size in map(str.split, listed.decode().splitlines()) if size.isdigit()}
    chosen: list[_Edit] = []
    whole, left_bytes = set(), SPLIT_BYTES_MAX
    for edit in large:
        base_bytes = sizes.get(edit.base, 0)
        has_base = base_bytes >= LARGE_FILE_BYTES // 2
        is_new = edit.blob not in before.whole
        is_changing = is_new and (edit.blob in before.split or os.fsdecode(edit.path) in before.blobs)
        needed_bytes = sizes.get(edit.blob, SPLIT_BYTES_MAX + 1) + base_bytes
        fits = needed_bytes <= left_bytes and len(chosen) < SPLIT_FILES_MAX
        if fits and edit.blob != edit.base and (has_base or is_changing):
            chosen.append(edit if has_base else edit._replace(base=""))
            left_bytes -= needed_bytes
        else:
            whole.add(edit.blob)
    return [edit for edit in chosen if edit.blob not in whole]


def _pack_files(repo: Path, name: str) -> list[Path]:
    return [repo / "objects" / "pack" / f"{name}.{ending}" for ending in ("pack", "idx")]


def _link_packs(earlier: Path, sent: Path, packs: Mapping[str, list[str]]) -> dict[str, list[str]]:
    """Hard-link the packs of an earlier snapshot, and return those that it still had."""
    linked = {}
    for name in packs if len(packs) <= SHARED_PACKS_MAX else ():
        with suppress(OSError):
            for source, target in zip(_pack_files(earlier, name), _pack_files(sent, name), strict=True):
                os.link(source, target)
            linked[name] = packs[name]
    return linked


@asynccontextmanager
async def _open_blob(git: Git, sent: Path, blob: str) -> AsyncIterator[IO[bytes]]:
    with tempfile.TemporaryFile(dir=sent) as file:
        async with git.open(["cat-file", "blob", blob], git_dir=sent, stdout=file.fileno()) as process:
            await feed_all(process, b"")
        file.seek(0)
        yield file


async def _find_starts(git: Git, sent: Path, base: str) -> dict[str, int]:
    """Return the position of each piece of a committed version, by the piece's id."""

    def find(file: IO[bytes]) -> dict[str, int]:
        starts, at = {}, 0
        for piece in cut(file):
            trio.from_thread.check_cancelled()
            starts[object_id("blob", piece, sha256=len(base) == 64)] = at
            at += len(piece)
        return starts

    if (starts := git.piece_starts.get(base)) is None:
        async with _open_blob(git, sent, base) as file:
            starts = await trio.to_thread.run_sync(find, file)
    put_newest(git.piece_starts, base, starts, CUT_VERSIONS_MAX)
    return starts


async def _split(git: Git, repository: Repository, sent: Path, edit: _Edit, packs: dict[str, list[str]]) -> SplitFile:
    """Store the new pieces of a file in a pack, and add that to ``packs``."""
    starts = await _find_starts(git, sent, edit.base) if edit.base else {}
    stored = {piece for ids in packs.values() for piece in ids}
    parts: list[FilePart] = []
    new: list[str] = []

    def new_pieces(file: IO[bytes]) -> Iterator[bytes]:
        for piece in cut(file):
            trio.from_thread.check_cancelled()
            piece_id = object_id("blob", piece, sha256=repository.sha256)
            if piece_id in starts:
                _add_range(parts, FilePart(bytes.fromhex(edit.base), starts[piece_id], len(piece)))
                continue
            parts.append(FilePart(bytes.fromhex(piece_id), 0, len(piece)))
            if piece_id not in stored:
                new.append(piece_id)
                yield piece

    as_it_is = await trio.to_thread.run_sync(is_incompressible, repository.top / os.fsdecode(edit.path))
    # Git's version is read, and not the file: git may have converted it, and the file may have changed since.
    async with _open_blob(git, sent, edit.blob) as file:
        await import_blobs(git, sent, new_pieces(file), compress=not as_it_is)
    for index in (sent / "objects" / "pack").glob("*.idx"):
        packs.setdefault(index.stem, new)
    return SplitFile(edit.path, edit.mode == "100755", bytes.fromhex(edit.blob), tuple(parts))


def _add_range(parts: list[FilePart], part: FilePart) -> None:
    if parts and parts[-1].blob == part.blob and parts[-1].start + parts[-1].size_bytes == part.start:
        parts[-1] = replace(parts[-1], size_bytes=parts[-1].size_bytes + part.size_bytes)
    else:
        parts.append(part)


async def _commit(
    git: Git, sent: Path, made: SnapshotCommit, manifest: Manifest, pieces: Collection[str]
) -> SnapshotCommit:
    sha256, folder = len(made.commit) == 64, pieces_folder(made.commit)
    blobs = {piece: piece for piece in pieces}
    blobs[MANIFEST] = write_object(sent, "blob", encode(manifest), sha256=sha256)
    entries: dict[bytes, str | None] = {file.path: None for file in manifest.files}
    entries |= {f"{folder}/{name}".encode(): f"100644 {blob}" for name, blob in blobs.items()}
    tree = await edit_tree(git, sent, made.tree, entries)
    _, _, rest = (await git.run(["cat-file", "commit", made.commit], git_dir=sent)).partition(b"\n")
    text = b"tree %s\n%s\n%s%s\n" % (tree.encode(), rest, TRAILER.encode(), made.commit.encode())
    return replace(made, commit=write_object(sent, "commit", text, sha256=sha256), tree=tree)
