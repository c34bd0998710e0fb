"""The time at which a build was last written."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from node.tasks.state.builds import last_writes
from tests.support.fakes.trees import write


@pytest.mark.parametrize("target", ["outside", "outside/new"])
def test_nothing_behind_a_link_makes_a_build_look_new(tmp_path: Path, target: str):
    write(tmp_path, {"build/app": "", "outside/new": ""})
    (tmp_path / "build/link").symlink_to(tmp_path / target)
    os.utime(tmp_path / "build/link", ns=(10**9, 10**9), follow_symlinks=False)
    os.utime(tmp_path / "build/app", ns=(2 * 10**9, 2 * 10**9))
    assert last_writes(tmp_path, ["build"]) == {"build": 2 * 10**9}
