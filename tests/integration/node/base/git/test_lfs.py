"""Tests of Git LFS files in a sent tree, without git-lfs installed."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from node.base.git import lfs as largefiles
from tests.integration.node.base.git.test_repository import make, sh, snap, unpack

ATTRIBUTES = "*.bin filter=lfs diff=lfs merge=lfs -text\n"


def pointer(content: bytes) -> str:
    return (
        f"version https://git-lfs.github.com/spec/v1\noid sha256:{hashlib.sha256(content).hexdigest()}\n"
        f"size {len(content)}\n"
    )


def store(folder: Path, content: bytes) -> None:
    name = hashlib.sha256(content).hexdigest()
    place = folder / ".git" / "lfs" / "objects" / name[:2] / name[2:4]
    place.mkdir(parents=True)
    (place / name).write_bytes(content)


async def test_lfs_content_on_this_machine_is_sent(tmp_path: Path):
    """Content is taken from the LFS store or from a checked-out file; otherwise the file stays a pointer and is
    named.
    """
    contents = {"kept.bin": b"in the store\n", "seen it.bin": b"in the work tree\n", "gone.bin": b"nowhere\n"}
    folder = make(
        tmp_path / "r",
        {
            ".gitattributes": ATTRIBUTES,
            "x": "1\n",
            "plain.bin": "no pointer\n",
            **{name: pointer(one) for name, one in contents.items()},
        },
    )
    store(folder, contents["kept.bin"])
    # As git-lfs checks a file out: the index knows the pointer, and takes the content for unchanged.
    (folder / "seen it.bin").write_bytes(contents["seen it.bin"])
    blob = sh(folder, "rev-parse", "HEAD:seen it.bin")
    (tmp_path / "pointer").write_text(pointer(contents["seen it.bin"]))
    sh(folder, "-c", f"filter.lfs.clean=cat {tmp_path}/pointer", "update-index", "--add", "seen it.bin")
    assert sh(folder, "ls-files", "-s", "seen it.bin").split()[1] == blob
    snapshot = await snap(folder)
    assert snapshot.notes == (
        "1 Git LFS files are sent as pointers because their content is not on this machine: gone.bin",
    )
    files = await unpack(snapshot, tmp_path / "there")
    assert (files["kept.bin"], files["seen it.bin"], files["plain.bin"]) == (
        "in the store",
        "in the work tree",
        "no pointer",
    )
    assert files["gone.bin"].startswith("version https://git-lfs")
    committed = await snap(folder, ref="HEAD")
    assert "gone.bin" in committed.notes[0]
    assert (await unpack(committed, tmp_path / "again"))["kept.bin"] == "in the store"


async def test_the_amount_of_lfs_content_is_limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(largefiles, "LARGE_BYTES_MAX", 10)
    folder = make(
        tmp_path / "r", {".gitattributes": ATTRIBUTES, "a.bin": pointer(b"12345678"), "b.bin": pointer(b"abc")}
    )
    store(folder, b"12345678")
    store(folder, b"abc")
    snapshot = await snap(folder)
    assert "b.bin" in snapshot.notes[0]
    assert (await unpack(snapshot, tmp_path / "there"))["a.bin"] == "12345678"
