"""A snapshot in pieces is the one that git makes of the same files, and nothing else is joined from its pieces."""

from __future__ import annotations

import random
import subprocess
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.git import join_files as joining
from node.base.git import split_files, store_large
from node.base.git.bare import list_loose, make_bare
from node.base.git.join_files import join_files, join_from
from node.base.git.snapshot import Snapshot, take_snapshot
from node.base.git.split_files import drop_whole_files
from node.base.messages.large_files import Manifest
from tests.integration.node.base.git.test_repository import ENV, find, make, own_git, sh

CONTENT = random.Random(1).randbytes(200_000).hex("\n", 20) + "\n"


@pytest.fixture(autouse=True)
def lower_threshold(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (split_files, store_large):
        monkeypatch.setattr(module, "LARGE_FILE_BYTES", 300_000)


def edited(tmp_path: Path, script: str = "true") -> Path:
    top = make(tmp_path / "shop", {"data/rows": CONTENT, "a": "1\n"})
    subprocess.run(["sh", "-ec", f"echo more >>data/rows; {script}"], cwd=top, env=ENV, check=True)
    return top


async def snap(top: Path, name: str, **options) -> Snapshot:
    return await take_snapshot(own_git(top.parent), await find(top), top.parent / name, yes=True, **options)


def receive(tmp_path: Path, name: str, snapshot: Snapshot) -> Path:
    """Give a new repository what a worker gets."""
    sent, there = tmp_path / name, tmp_path / f"{name}-there"
    drop_whole_files(sent)
    make_bare(there, sha256=len(snapshot.commit) == 64)
    packed = snapshot.git_state or snapshot.pieces or snapshot.commit
    sh(sent, "pack-objects", "-q", "--revs", f"{there}/objects/pack/pack", stdin=f"{packed}\n")
    return there


@pytest.mark.parametrize(
    "script",
    [
        "chmod +x data/rows; cp data/rows copy; git add copy",
        "chmod +x data/rows; git config core.fileMode false",
        "printf 'a\\r\\n' >>data/rows; git config core.autocrlf input",
        "printf 'a\\r\\n' >>data/rows; echo '* text' >.gitattributes",
        "printf 'a\\r\\n' >>data/rows; echo '* -text' >.gitattributes",
        "echo '$Id: 1 $' >>data/rows; echo '* ident' >.gitattributes",
        "echo 'rows filter=lfs' >.gitattributes",
        "echo 'rows filter=crypt' >.gitattributes; git config filter.crypt.clean rev",
        "git update-index --assume-unchanged data/rows",
        "git checkout -q .; touch -d 2001-01-01T00:00:00 data/rows; echo 2 >a",
        "rm -rf .git; git init -q --object-format=sha256; git add .; git commit -qm a; echo >>data/rows",
    ],
)
async def test_the_joined_snapshot_is_the_one_that_git_makes(tmp_path: Path, script: str):
    top = edited(tmp_path, script)
    whole, split = await snap(top, "whole"), await snap(top, "split", in_pieces=True, keep_dirty=True)
    assert split.commit == whole.commit
    there = receive(tmp_path, "split", split)
    is_first_sight = "crypt" in script or "cp " in script
    assert bool(split.pieces) == (not is_first_sight and "touch" not in script)
    if not is_first_sight:
        assert sum(file.stat().st_size for file in list_loose(tmp_path / "split").values()) < 5_000
    if split.pieces:
        assert await join_files(own_git(tmp_path), there, split.pieces) == whole.commit
    sh(there, "fsck", "--no-dangling", whole.commit)


@pytest.mark.parametrize("keep_dirty", [True, False])
async def test_without_history_a_committed_version_goes_only_with_the_files_of_head(tmp_path: Path, keep_dirty: bool):
    top, options = edited(tmp_path), {"in_pieces": True, "history": "none", "keep_dirty": keep_dirty}
    await snap(top, "first", **options)
    (top / "data/rows").write_text(f"{CONTENT}other\n")
    second = await snap(top, "second", earlier=tmp_path / "first", **options)
    there = receive(tmp_path, "second", second)
    objects = sh(there, "cat-file", "--batch-all-objects", "--batch-check")
    assert (sh(top, "rev-parse", "HEAD:data/rows") in objects) == keep_dirty
    await join_files(own_git(tmp_path), there, second.pieces)
    assert sh(there, "show", f"{second.commit}:data/rows") == f"{CONTENT}other"


async def test_a_snapshot_is_joined_without_the_record_of_its_task(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    split = await snap(edited(tmp_path), "sent", in_pieces=True)
    mirror = receive(tmp_path, "sent", split)
    sh(mirror, "update-ref", "refs/trees/one", split.pieces)
    for lender, snapshot in ((tmp_path / "sent", split.commit), (mirror, None)):
        make_bare(repo := tmp_path / f"{lender.name}-rescue", sha256=False, alternates=[lender / "objects"])
        with monkeypatch.context() as full_disk:
            full_disk.setattr(joining, "DISK_FREE_BYTES_MIN", 1 << 60)
            with pytest.raises(OSError, match="no room"):
                await join_from(own_git(tmp_path), repo, lender, snapshot)
        await join_from(own_git(tmp_path), repo, lender, snapshot)
        assert sh(repo, "show", f"{split.commit}:data/rows") == f"{CONTENT}more"


@pytest.mark.parametrize("is_altered", [False, True])
async def test_a_kept_version_gives_its_parts_unless_it_was_altered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_altered: bool
):
    top, git, kept, read = edited(tmp_path), own_git(tmp_path), tmp_path / "kept", []
    (kept / "data").mkdir(parents=True)
    find_blobs = joining._find_blobs
    monkeypatch.setattr(joining, "_find_blobs", lambda blobs: read.append(find_blobs(blobs)) or read[-1])
    versions = [CONTENT, f"first\n{CONTENT}", f"first\n{CONTENT}last\n"]
    for number, (before, now) in enumerate(pairwise(versions)):
        (kept / "data/rows").write_text(before.upper() if is_altered else before)
        (top / "data/rows").write_text(now)
        split = await snap(top, str(number), in_pieces=True)
        there = receive(tmp_path, str(number), split)
        await join_files(git, there, split.pieces, kept)
        assert sh(there, "show", f"{split.commit}:data/rows") == now.strip()
        assert (sh(top, "rev-parse", "HEAD:data/rows") in read[-1]) == is_altered


@pytest.mark.parametrize(
    ("harm", "why"),
    [
        ({"start": 1}, "does not match its hash"),
        ({"size_bytes": 1 << 20}, "does not match its hash"),
        ({"blob": bytes(20)}, "missing"),
        ({"blob": bytes(32)}, "invalid id"),
        ({"size_bytes": 2 << 30}, "size limit"),
        ({"path": b".git/config"}, "forbidden"),
        ({"path": b"other"}, "do not match the snapshot"),
    ],
)
async def test_a_wrong_manifest_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, harm: dict, why: str):
    def encode_wrongly(manifest: Manifest) -> bytes:
        [file] = manifest.files
        changes = harm if "path" in harm else {"parts": (replace(file.parts[0], **harm), *file.parts[1:])}
        return encode(Manifest((replace(file, **changes),)))

    encode = split_files.encode
    monkeypatch.setattr(split_files, "encode", encode_wrongly)
    split = await snap(edited(tmp_path), "sent", in_pieces=True)
    with pytest.raises(Refused, match=why) as refused:
        await join_files(own_git(tmp_path), receive(tmp_path, "sent", split), split.pieces)
    assert refused.value.reason == "bad_tree"


async def test_no_file_is_joined_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    split = await snap(edited(tmp_path), "sent", in_pieces=True)
    monkeypatch.setattr(joining, "DISK_FREE_BYTES_MIN", 1 << 60)
    with pytest.raises(Refused, match="no room"):
        await join_files(own_git(tmp_path), receive(tmp_path, "sent", split), split.pieces)
