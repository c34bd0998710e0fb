"""A received tree is checked before a mirror gets any of it. The packs are written by hand."""

from __future__ import annotations

import hashlib
import os
import zlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from mesh.base.names import OwnerId
from node.base.git import unpack
from node.base.git.command import Git
from node.base.git.mirror import Mirror, Mirrors
from node.base.git.tree_check import BadTree
from node.base.git.unpack import check_out, take_tree_untrusted


class Pack:
    def __init__(self) -> None:
        self._objects: list[bytes] = []
        self.file = self._add(3, b"blob", b"content")

    def _add(self, number: int, kind: bytes, content: bytes) -> bytes:
        head = bytes([0x80 | number << 4 | len(content) & 15, len(content) >> 4])
        self._objects.append(head + zlib.compress(content))
        return hashlib.sha1(b"%s %d\0%s" % (kind, len(content), content)).digest()

    def tree(self, mode: bytes, target: bytes, names: str) -> bytes:
        return self._add(2, b"tree", b"".join(b"%s %s\0%s" % (mode, name.encode(), target) for name in names))

    def commit(self, tree: bytes, parent: str = "") -> str:
        lines = [f"tree {tree.hex()}", *([f"parent {parent}"] if parent else [])]
        lines += [f"{role} Ana <ana@example.invalid> 1 +0000" for role in ("author", "committer")]
        return self._add(1, b"commit", "\n".join([*lines, "", "one", ""]).encode()).hex()

    def of_files(self, names: str, parent: str = "") -> str:
        return self.commit(self.tree(b"100644", self.file, names), parent)

    async def chunks(self, is_empty: bool = False) -> AsyncIterator[bytes]:
        data = b"PACK\0\0\0\2" + len(self._objects).to_bytes(4) + b"".join(self._objects)
        if not is_empty:
            yield data + hashlib.sha1(data).digest()


@pytest.fixture
def git() -> Git:
    return Git(os.environ, time_limit_s=60, trusted_home=False)


@pytest.fixture
async def mirror(tmp_path: Path) -> Mirror:
    mirrors = Mirrors(tmp_path / "repos")
    async with mirrors.holding(mirrors.named(OwnerId(bytes(16)), bytes(16)), dict, sha256=False) as held:
        return held


async def take(git: Git, folder: Path, pack: Pack, commit: str, mirror: Mirror | None, is_empty: bool = False):
    chunks = pack.chunks(is_empty)
    try:
        await take_tree_untrusted(git, folder, commit, chunks, mirror)
    finally:
        await chunks.aclose()


async def test_a_valid_tree_is_kept_and_its_private_files_are_checked_out_as_such(git, tmp_path, mirror):
    pack = Pack()
    commit = pack.of_files("a")
    await take(git, tmp_path, pack, commit, mirror)
    assert mirror.has_tree(commit)
    (tmp_path / "tree").mkdir()
    await check_out(git, tmp_path, commit, mask=0o055)
    assert (tmp_path / "tree/a").read_text() == "content"
    assert (tmp_path / "tree/a").stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("has_mirror", [True, False])
async def test_a_small_pack_with_a_million_files_is_refused_and_not_kept(git, tmp_path, mirror, has_mirror):
    pack = Pack()
    tree = pack.tree(b"100644", pack.file, "0123456789")
    for _ in range(5):
        tree = pack.tree(b"40000", tree, "0123456789")
    commit = pack.commit(tree)
    with pytest.raises(BadTree, match="the limit is"):
        await take(git, tmp_path, pack, commit, mirror if has_mirror else None)
    assert not mirror.has_tree(commit)
    assert list(mirror.objects.glob("pack/*")) == []


async def test_a_commit_whose_history_is_missing_is_refused(git, tmp_path, mirror):
    pack = Pack()
    with pytest.raises(Refused, match="damaged or not valid"):
        await take(git, tmp_path, pack, pack.of_files("a", parent="1" * 40), mirror)


async def test_only_a_tree_that_the_mirror_has_checked_needs_no_pack(git, tmp_path, mirror):
    pack = Pack()
    with pytest.raises(BadTree, match="incomplete"):
        await take(git, tmp_path, pack, pack.of_files("a"), mirror, is_empty=True)


@pytest.mark.parametrize("limit", ["PACK_BYTES_MAX", "TREES_BYTES_MAX"])
async def test_a_pack_beyond_a_limit_is_refused(git, tmp_path, mirror, monkeypatch, limit):
    monkeypatch.setattr(unpack, limit, 100)
    pack = Pack()
    with pytest.raises((Refused, BadTree), match=r"maximum allowed size|too large"):
        await take(git, tmp_path, pack, pack.of_files("abc"), mirror)


async def test_names_that_would_overwrite_each_other_on_this_disk_are_refused(git, tmp_path, mirror, monkeypatch):
    monkeypatch.setattr(unpack, "is_case_sensitive", lambda folder: False)
    pack = Pack()
    with pytest.raises(Refused, match="differ only by case"):
        await take(git, tmp_path, pack, pack.of_files("Aa"), mirror)


async def test_the_reading_of_a_tree_ends_at_too_many_entries(git, tmp_path, mirror, monkeypatch):
    monkeypatch.setattr(unpack, "ENTRIES_MAX", 2)
    pack = Pack()
    commit = pack.of_files("abc")
    with pytest.raises(BadTree, match="over 2 files and folders"):
        await take(git, tmp_path, pack, commit, mirror)
    assert not mirror.has_tree(commit)


@pytest.mark.parametrize(
    "output",
    [b"1" * 40 + b" blob 0\n\n", b"1" * 64 + b" tree 0\n\n", b"1" * 40 + b" tree 0\n"],
    ids=["file", "long id", "cut"],
)
def test_only_a_whole_tree_is_taken_for_a_folder(output: bytes):
    assert unpack._read_trees_untrusted(b"1" * 40 + b" tree 0\n\n", 20) == {b"\x11" * 20: []}
    with pytest.raises(BadTree, match="incomplete"):
        unpack._read_trees_untrusted(output, 20)
