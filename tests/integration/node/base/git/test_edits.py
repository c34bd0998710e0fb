"""Git makes the new version of a file from our delta."""

from __future__ import annotations

import random
import subprocess
from pathlib import Path

import pytest

from node.base.git.bare import make_bare, object_id, write_object
from node.base.git.edits import pack_edit


@pytest.mark.parametrize("sha256", [False, True])
def test_git_reads_each_delta(tmp_path: Path, sha256: bool):
    repo, chance = tmp_path / "repo", random.Random(1)
    make_bare(repo, sha256=sha256)

    def git(*args: str, feed: bytes = b"") -> bytes:
        words = ["git", "--git-dir", str(repo), "-c", "core.looseCompression=0", *args]
        return subprocess.run(words, input=feed, capture_output=True, check=True).stdout

    small, long = chance.randbytes(300_000), bytes(17 << 20)
    versions = [(small, small[150_000:] + small[:150_000]), (small, b"new"), (b"", b"new"), (long, long + b"more")]
    for _ in range(8):
        at = chance.randrange(len(small))
        versions.append((small, small[:at] + chance.randbytes(chance.randrange(300)) + small[at + 100 :]))
    for old, new in versions:
        old_id = write_object(repo, "blob", old, sha256=sha256)
        git("unpack-objects", "--strict", feed=pack_edit(bytes.fromhex(old_id), old, new))
        assert git("cat-file", "blob", object_id("blob", new, sha256=sha256)) == new


def test_a_copy_is_split_at_the_length_that_git_can_read():
    old = random.Random(1).randbytes(17 << 20)
    assert len(pack_edit(bytes(20), old, old)) < 100


@pytest.mark.parametrize("size_bytes", [100_000, 2 << 20])
def test_a_delta_that_needs_several_messages_is_left_to_git(size_bytes: int):
    assert pack_edit(bytes(20), b"old", random.Random(1).randbytes(size_bytes)) is None
