"""Tests of cache cleanup: the least recently used entries are deleted, and no more than necessary."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from node.base.system.cache import CacheEntry, kept_at, superfluous

KEPT = [
    CacheEntry(Path(name), used_s, size)
    for name, used_s, size in (("young", 30, 50), ("old", 10, 40), ("middle", 20, 100))
]


@pytest.mark.parametrize(
    ("bytes_max", "before_s", "gone"),
    [
        (190, 0, ""),
        (189, 0, "old"),
        (150, 0, "old"),
        (149, 0, "old middle"),
        (0, 0, "old middle young"),
        (1000, 11, "old"),
        (1000, 99, "old middle young"),
    ],
)
def test_the_longest_unused_go_first(bytes_max: int, before_s: int, gone: str):
    assert " ".join(str(one.folder) for one in superfluous(KEPT, bytes_max=bytes_max, before_s=before_s)) == gone


def test_a_folder_is_measured_without_following_anything(tmp_path: Path):
    (tmp_path / "in" / "deep").mkdir(parents=True)
    (tmp_path / "large").write_bytes(bytes(1 << 20))
    (tmp_path / "in" / "deep" / "small").write_bytes(bytes(5_000))
    (tmp_path / "in" / "link").symlink_to(tmp_path / "large")
    assert 5_000 <= kept_at(tmp_path / "in").size_bytes < 20_000


def test_a_folder_deeper_than_programs_can_count_is_measured(tmp_path: Path):
    """What a set-up made is kept, and measured at every start of the node."""
    top = tmp_path / "made"
    top.mkdir()
    for _ in range(1_200):
        # Upwards, since the path of the innermost one is longer than one call takes.
        (tmp_path / "above").mkdir()
        top.rename(tmp_path / "above" / "d")
        (tmp_path / "above").rename(top)
    try:
        assert kept_at(top).size_bytes > 0
    finally:
        subprocess.run(["rm", "-r", str(top)], check=True)
