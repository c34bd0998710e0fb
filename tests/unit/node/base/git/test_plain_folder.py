"""The files that are sent of a folder without git."""

from __future__ import annotations

import os
from pathlib import Path

from node.base.git.command import Git
from node.base.git.plain_folder import list_unignored, make_private_repository
from tests.support.fakes.trees import write


async def test_ignored_files_stay_here(tmp_path: Path):
    top, git_dir = tmp_path / "notes", tmp_path / "private"
    write(top, {".gitignore": "diary", "diary": "", "plan": ""})
    make_private_repository(git_dir)
    git = Git(os.environ, time_limit_s=60, trusted_home=False).for_folder(top, git_dir)
    assert await list_unignored(git, top, git_dir) == [".gitignore", "plan"]
