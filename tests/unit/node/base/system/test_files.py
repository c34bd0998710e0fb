"""Tests of opening files below a directory without leaving it."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from node.base.system.files import inner_place, opened_folder


def test_folders_on_the_way_are_made_and_links_are_not_followed(tmp_path: Path):
    (tmp_path / "in").mkdir()
    (tmp_path / "out").mkdir()
    (tmp_path / "in" / "link").symlink_to(tmp_path / "out")
    with opened_folder(tmp_path / "in") as at:
        with inner_place(at, b"a/b/c", make=True) as (inside, name):
            os.mkdir(name, dir_fd=inside)
        for path in (b"link/x", b"../x", b"a//x", b"", b"none/x", b"a/./x"):
            with pytest.raises(OSError), inner_place(at, path):  # noqa: PT011 - which one is the kernel's word
                pass
    assert (tmp_path / "in" / "a" / "b" / "c").is_dir()
    assert os.listdir(tmp_path / "out") == []
    with pytest.raises(OSError), opened_folder(tmp_path / "in" / "link"):  # noqa: PT011
        pass
