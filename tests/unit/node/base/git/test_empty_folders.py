"""The empty folders that are sent with a work tree."""

from __future__ import annotations

import os
from pathlib import Path

from node.base.git.command import Git
from node.base.git.empty_folders import find_empty_folders


async def test_the_folders_behind_a_link_are_not_named(tmp_path: Path):
    git, top = Git(os.environ, time_limit_s=60, trusted_home=False), tmp_path / "shop"
    (top / "new/empty").mkdir(parents=True)
    (tmp_path / "outside/private").mkdir(parents=True)
    (top / "new/link").symlink_to(tmp_path / "outside")
    await git.run(["init", "-q"], cwd=top)
    assert await find_empty_folders(git, top, [b"new"], [b"new/link"], is_sparse=False) == [b"new/empty"]
