"""Packs from other machines, valid and hostile ones."""

from __future__ import annotations

import hashlib
import os
import struct
import sys
import zlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trio

from mesh.base.errors import MeshError, Refused
from node.base.git.command import Git
from node.base.git.unpack import check_out, count_tree, take_tree_untrusted

GIT = Git(os.environ, time_limit_s=60, trusted_home=False)
COMMIT, TREE, BLOB = 1, 2, 3


def pack_of(*objects: tuple[int, bytes], count: int | None = None) -> bytes:
    """Write a pack by hand."""
    body = b"PACK" + struct.pack(">II", 2, len(objects) if count is None else count)
    for kind, data in objects:
        size = len(data)
        head = bytearray([kind << 4 | size & 15])
        size >>= 4
        while size:
            head[-1] |= 0x80
            head.append(size & 127)
            size >>= 7
        body += bytes(head) + zlib.compress(data, 9)
    return body + hashlib.sha1(body).digest()


def object_id(kind: int, data: bytes) -> bytes:
    return hashlib.sha1({1: b"commit", 2: b"tree", 3: b"blob"}[kind] + b" %d\0" % len(data) + data).digest()


def commit_of(tree: bytes) -> bytes:
    return (
        b"tree " + object_id(TREE, tree).hex().encode() + b"\nauthor a <a@b> 1 +0000\ncommitter a <a@b> 1 +0000\n\nx\n"
    )


def line(mode: bytes, name: bytes, target: bytes) -> bytes:
    return mode + b" " + name + b"\0" + target


class Chunks:
    """The chunks of a received pack."""

    def __init__(self, data: bytes) -> None:
        self._rest = data

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self

    async def __anext__(self) -> bytes:
        if not self._rest:
            raise StopAsyncIteration
        chunk, self._rest = self._rest[:50_000], self._rest[50_000:]
        return chunk


async def take(folder: Path, commit: bytes | str, pack: bytes) -> None:
    os.makedirs(folder / "tree", exist_ok=True)
    name = commit if isinstance(commit, str) else object_id(COMMIT, commit).hex()
    await take_tree_untrusted(GIT, folder, name, Chunks(pack))


BODY = b"hello\n"
SOUND = (
    line(b"100644", b"a", object_id(BLOB, BODY))
    + line(b"120000", b"link", object_id(BLOB, BODY))
    + line(b"100755", b"run", object_id(BLOB, BODY))
)
SOUND_COMMIT = commit_of(SOUND)
SOUND_PACK = pack_of((BLOB, BODY), (TREE, SOUND), (COMMIT, SOUND_COMMIT))


async def test_a_valid_pack_is_checked_out(tmp_path: Path):
    folder = tmp_path / "t"
    await take(folder, SOUND_COMMIT, SOUND_PACK)
    await check_out(GIT, folder, object_id(COMMIT, SOUND_COMMIT).hex())
    tree = folder / "tree"
    assert (tree / "a").read_bytes() == BODY
    assert os.readlink(tree / "link") == "hello\n"
    assert os.access(tree / "run", os.X_OK)
    status = await trio.run_process(["git", "status", "--porcelain"], cwd=tree, capture_stdout=True)
    assert status.stdout == b"", "the command finds a clean work tree with its history"


def evil_tree(name: bytes, mode: bytes = b"100644") -> bytes:
    return line(mode, name, object_id(BLOB, BODY))


@pytest.mark.parametrize(
    "tree",
    [
        evil_tree(b".git"),
        evil_tree(b".GIT"),
        evil_tree(b"git~1"),
        evil_tree(b".."),
        evil_tree(b"a/b"),
        evil_tree(b"x", b"160000"),
        evil_tree(b"x" * 300),
        evil_tree(".g\u200cit".encode()),
    ],
)
async def test_dangerous_trees_are_refused_before_the_checkout(tmp_path: Path, tree: bytes):
    """`.git` in every disguise, paths that lead outside, submodules."""
    commit = commit_of(tree)
    with pytest.raises(MeshError):
        await take(tmp_path / "t", commit, pack_of((BLOB, BODY), (TREE, tree), (COMMIT, commit)))
    assert not list((tmp_path / "t" / "tree").iterdir())


async def test_a_tree_bomb_is_refused_at_once(tmp_path: Path):
    """Under a kilobyte that would become 10^10 files."""
    objects: list[tuple[int, bytes]] = [(BLOB, BODY)]
    tree = b"".join(line(b"100644", b"f%d" % n, object_id(BLOB, BODY)) for n in range(10))
    objects.append((TREE, tree))
    for _ in range(9):
        tree = b"".join(line(b"40000", b"d%d" % n, object_id(TREE, tree)) for n in range(10))
        objects.append((TREE, tree))
    commit = commit_of(tree)
    pack = pack_of(*objects, (COMMIT, commit))
    assert len(pack) < 2_500
    with pytest.raises(MeshError, match="files and folders"):
        await take(tmp_path / "t", commit, pack)


TAKE_ALONE = """
import pathlib, resource, sys, trio
from tests.integration.node.base.git.test_unpack import MeshError, take
try:
    trio.run(take, pathlib.Path(sys.argv[1]), bytes.fromhex(sys.argv[2]), sys.stdin.buffer.read())
except MeshError as refused:
    print(refused.message)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
"""
"""A process of its own: the peak of a process's children includes its own size, and the children of all earlier tests.
"""


async def test_a_zlib_bomb_costs_neither_memory_nor_disk(tmp_path: Path):
    """1 MB that unpacks to a gigabyte, several times in one tree."""
    zeros = bytes(16 << 20)
    target = object_id(BLOB, zeros)
    tree = b"".join(line(b"100644", b"f%03d" % n, target) for n in range(300))
    commit = commit_of(tree)
    pack = pack_of((BLOB, zeros), (TREE, tree), (COMMIT, commit))
    taken = await trio.run_process(
        [sys.executable, "-c", TAKE_ALONE, tmp_path / "t", commit.hex()],
        stdin=pack,
        capture_stdout=True,
        cwd=Path(__file__).parents[5],
    )
    refusal, peak_kb = taken.stdout.decode().splitlines()
    assert "bytes" in refusal
    assert sum(path.stat().st_size for path in (tmp_path / "t").rglob("*") if path.is_file()) < 1 << 20
    assert int(peak_kb) < 200_000


async def test_a_deep_tree_is_refused(tmp_path: Path):
    objects: list[tuple[int, bytes]] = [(BLOB, BODY)]
    tree = line(b"100644", b"f", object_id(BLOB, BODY))
    objects.append((TREE, tree))
    for _ in range(3_000):
        tree = line(b"40000", b"d", object_id(TREE, tree))
        objects.append((TREE, tree))
    commit = commit_of(tree)
    with pytest.raises(MeshError):
        await take(tmp_path / "t", commit, pack_of(*objects, (COMMIT, commit)))


@pytest.mark.parametrize(
    "pack",
    [
        b"",
        b"garbage" * 100,
        SOUND_PACK[:-1],
        pack_of((TREE, SOUND), (COMMIT, SOUND_COMMIT)),
        pack_of((BLOB, BODY), (TREE, SOUND), count=3),
        pack_of((BLOB, BODY), (TREE, SOUND), (COMMIT, b"tree nonsense")),
    ],
)
async def test_packs_that_differ_from_the_offer_are_refused(tmp_path: Path, pack: bytes):
    """Incomplete, torn, shorter, or without the objects it needs."""
    with pytest.raises(MeshError):
        await take(tmp_path / "t", SOUND_COMMIT, pack)


@pytest.mark.parametrize(
    "commit", ["", "HEAD", "--help", "0" * 40, "z" * 40, "A" * 40, "ab" * 40, object_id(TREE, SOUND).hex()]
)
async def test_only_a_commit_in_the_pack_is_accepted(tmp_path: Path, commit: str):
    with pytest.raises(MeshError):
        await take(tmp_path / "t", commit, SOUND_PACK)


async def test_a_bit_flipped_anywhere_is_noticed(tmp_path: Path):
    for n, at in enumerate(range(0, len(SOUND_PACK), 17)):
        broken = bytearray(SOUND_PACK)
        broken[at] ^= 1
        with pytest.raises(MeshError):
            await take(tmp_path / f"t{n}", SOUND_COMMIT, bytes(broken))


async def test_filters_named_by_the_tree_do_not_run(tmp_path: Path):
    attributes = b"* filter=evil diff=evil merge=evil ident\n"
    tree = line(b"100644", b".gitattributes", object_id(BLOB, attributes)) + line(
        b"100644", b"a", object_id(BLOB, BODY)
    )
    commit = commit_of(tree)
    await take(tmp_path / "t", commit, pack_of((BLOB, BODY), (BLOB, attributes), (TREE, tree), (COMMIT, commit)))
    await check_out(GIT, tmp_path / "t", object_id(COMMIT, commit).hex())
    assert (tmp_path / "t" / "tree" / "a").read_bytes() == BODY


async def test_only_changed_folders_are_read_and_all_are_counted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """There are more folders than git's input and output hold at once."""
    folders = [evil_tree(b"%0100d" % number) for number in range(3_000)]
    wide = b"".join(line(b"40000", b"%04d" % number, object_id(TREE, one)) for number, one in enumerate(folders))
    top = b"".join(line(b"40000", name, object_id(TREE, wide)) for name in (b"a", b"b"))
    trees = [(TREE, one) for one in (*folders, wide, top)]
    await take(tmp_path, commit_of(wide), pack_of((BLOB, BODY), *trees, (COMMIT, commit_of(wide))))
    args = tmp_path / "repo", object_id(TREE, top).hex()
    monkeypatch.setattr("node.base.git.unpack.TREES_BYTES_MAX", 1_000)
    totals = await count_tree(GIT, *args, kind=b"tree")
    assert (totals.entries, totals.file_bytes, totals.depth) == (12_002, 6_000 * len(BODY), 3)
    with pytest.raises(MeshError, match="folders are too large"):
        await count_tree(Git(os.environ, time_limit_s=60, trusted_home=False), *args, kind=b"tree")


async def test_a_missing_git_is_refused(tmp_path: Path):
    (tmp_path / "t").mkdir()
    with pytest.raises(Refused) as refused:
        await take_tree_untrusted(
            Git({"PATH": str(tmp_path)}, time_limit_s=5, trusted_home=False), tmp_path / "t", "0" * 40, Chunks(b"x")
        )
    assert refused.value.reason == "no_git"
