"""The settings with which git runs, and its end."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import trio

from node.base.git.command import Git


async def test_the_users_settings_do_not_apply_to_another_machines_objects(tmp_path: Path):
    (tmp_path / ".gitconfig").write_text("[user]\nname = Ana\n")
    for trusted_home in (True, False):
        git = Git({"PATH": os.environ["PATH"], "HOME": str(tmp_path)}, time_limit_s=60, trusted_home=trusted_home)
        assert (b"user.name=Ana" in await git.run(["config", "--list"], cwd=tmp_path)) is trusted_home


async def test_a_cancelled_command_leaves_no_child(tmp_path: Path):
    git, config = Git(os.environ, time_limit_s=60, trusted_home=False), {"alias.slow": "!sleep 20 & echo; wait"}
    with trio.CancelScope() as scope:
        async with git.open(["slow"], cwd=tmp_path, config=config, stdout=subprocess.PIPE) as process:
            await process.stdout.receive_some()
            scope.cancel()
    with trio.fail_after(10):
        async with process.stdout:
            assert await process.stdout.receive_some() == b"", "the child would keep the pipe open"
