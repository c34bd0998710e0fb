"""The access times that show which files a setup has read."""

from __future__ import annotations

import os
from pathlib import Path

from node.tasks.worker.setup_sources import forget_reads
from tests.support.fakes.trees import write


def test_the_reads_of_a_link_are_forgotten_and_its_target_keeps_its_times(tmp_path: Path):
    write(tmp_path, {"tree/a": "", "key": ""})
    (tmp_path / "tree/link").symlink_to("../key")
    for name in ("tree/a", "tree/link", "key"):
        os.utime(tmp_path / name, (3, 2), follow_symlinks=False)
    forget_reads(tmp_path / "tree", b"\0".join([b"100644 blob 1\ta", b"120000 blob 2\tlink", b""]))
    assert [os.lstat(tmp_path / name).st_atime for name in ("tree/a", "tree/link", "key")] == [0, 0, 3]
