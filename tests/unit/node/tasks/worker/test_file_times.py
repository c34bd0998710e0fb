"""The times that checked-out files get."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from node.tasks.worker.file_times import set_source_times
from tests.support.fakes.trees import write


def test_a_file_that_has_just_become_a_link_passes_no_time_to_its_target(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    write(tmp_path, {"tree/a.c": "", "key": ""})
    (tmp_path / "tree/b.c").symlink_to("../key")
    before_ns = (tmp_path / "key").stat().st_mtime_ns
    with monkeypatch.context() as patch:
        patch.setattr(os, "lstat", os.stat)  # The check still sees a regular file.
        set_source_times(tmp_path, {"a.c": 10**9, "b.c": 10**9}, 20)
    assert [(tmp_path / name).stat().st_mtime_ns for name in ("tree/a.c", "key")] == [10**9, before_ns]
