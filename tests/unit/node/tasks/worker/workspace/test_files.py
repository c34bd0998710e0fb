"""Output in a workspace whose sources were deleted."""

from __future__ import annotations

import os
from pathlib import Path

from node.tasks.worker.workspace.files import outdate_outputs
from tests.support.fakes.trees import write


def test_an_object_file_that_is_a_link_does_not_backdate_its_target(tmp_path: Path):
    write(tmp_path, {"tree/a.o": "", "key": ""})
    (tmp_path / "tree/b.o").symlink_to("../key")
    files = [tmp_path / "tree/a.o", tmp_path / "key"]
    for file in files:
        os.utime(file, (2 * 10**9, 2 * 10**9))
    outdate_outputs(tmp_path / "tree", ["gone.h"], (), lambda paths: None)
    assert [file.stat().st_mtime < 2 * 10**9 for file in files] == [True, False]
