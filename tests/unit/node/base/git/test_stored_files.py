"""A large file that travels in pieces."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.git.bare import make_bare, object_id, write_object
from node.base.git.command import Git
from node.base.git.stored_files import StoredFiles, write_stored


async def test_pieces_are_written_only_if_they_make_their_file(tmp_path: Path):
    git, repo = Git(os.environ, time_limit_s=60, trusted_home=False), tmp_path / "repo"
    make_bare(repo, sha256=False)
    pieces = [write_object(repo, "blob", piece, sha256=False) for piece in (b"one", b"two")]
    whole = object_id("blob", b"onetwo", sha256=False)
    with pytest.raises(Refused, match="does not match its hash"):
        await write_stored(git, repo, StoredFiles({"large": f"100644 {whole}"}, {whole: pieces[::-1]}), tmp_path)
    assert not (tmp_path / "large").exists()
    await write_stored(git, repo, StoredFiles({"large": f"100644 {whole}"}, {whole: pieces}), tmp_path)
    assert (tmp_path / "large").read_bytes() == b"onetwo"
