"""Tests of the measuring of cached folders."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from node.base.system.cache import measure


def test_a_folder_is_measured_without_following_anything(tmp_path: Path):
    (tmp_path / "in" / "deep").mkdir(parents=True)
    (tmp_path / "large").write_bytes(bytes(1 << 20))
    (tmp_path / "in" / "deep" / "small").write_bytes(bytes(5_000))
    (tmp_path / "in" / "link").symlink_to(tmp_path / "large")
    assert 5_000 <= measure(tmp_path / "in").size_bytes < 20_000


def test_a_folder_deeper_than_programs_can_count_is_measured(tmp_path: Path):
    """What a set-up made is kept, and measured at every start of the node."""
    top = tmp_path / "made"
    top.mkdir()
    for _ in range(1_200):
        # Upwards, since the path of the innermost one is longer than one call takes.
        (tmp_path / "above").mkdir()
        top.rename(tmp_path / "above" / "d")
        (tmp_path / "above").rename(top)
    # Folders take no space on tmpfs. The file lies beyond Python's limit of recursion, but within a path's length.
    (top / ("d/" * min(1_100, os.pathconf(top, "PC_PATH_MAX") // 2 - 200)) / "file").write_bytes(bytes(5_000))
    try:
        assert measure(top).size_bytes >= 5_000
    finally:
        subprocess.run(["rm", "-r", str(top)], check=True)


def test_the_folder_behind_a_link_is_not_counted(tmp_path: Path):
    for name in ("in", "outside"):
        (tmp_path / name).mkdir()
    (tmp_path / "outside" / "large").write_bytes(os.urandom(100_000))
    (tmp_path / "in" / "link").symlink_to(tmp_path / "outside")
    assert measure(tmp_path / "in").size_bytes < 20_000
