"""The choice of the files that a snapshot stores without compression."""

from __future__ import annotations

import random
import zlib
from pathlib import Path

import pytest

from node.base.git import compression
from node.base.git.compression import LARGE_BYTES, find_uncompressed, has_mostly_incompressible
from node.base.pieces import LARGE_FILE_BYTES

NOISE = random.Random(1).randbytes(LARGE_BYTES)


def test_files_that_do_not_shrink_and_large_ones_up_to_a_sum_are_stored_as_they_are(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(compression, "UNCOMPRESSED_BYTES_MAX", LARGE_FILE_BYTES)
    large = bytes(LARGE_FILE_BYTES)
    files = {"image": NOISE, "icon": NOISE[:-1], "text": bytes(LARGE_BYTES), "rows": large, "more": large}
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)
    assert find_uncompressed(tmp_path, map(str.encode, files)) == {b"image", b"rows"}


@pytest.mark.parametrize("shrinks", [False, True])
def test_an_object_that_git_has_compressed_does_not_count_as_incompressible(tmp_path: Path, shrinks: bool):
    (tmp_path / "objects/ab").mkdir(parents=True)
    stored = zlib.compress(NOISE.hex().encode(), 1) if shrinks else zlib.compress(NOISE, 0)
    (tmp_path / "objects/ab" / ("c" * 38)).write_bytes(stored)
    assert has_mostly_incompressible(tmp_path) != shrinks
