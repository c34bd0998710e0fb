"""Copying the objects of a returning session into the user's repository."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from node.base.git.command import Git, GitFailed
from node.tasks.requester.received_objects import LOOSE_MAX, copy_missing
from tests.fakes.checkouts import User


async def test_a_git_that_ends_before_it_has_read_the_pack_is_reported(tmp_path: Path) -> None:
    user = User(tmp_path)
    far = user.repository(
        "far", files={str(number): random.Random(number).randbytes(4096).hex() for number in range(LOOSE_MAX)}
    )
    top = user.repository("home")
    (top / ".git/objects/pack").rmdir()
    (top / ".git/objects/pack").touch()
    git = Git(user.environ, time_limit_s=60, trusted_home=False)
    with pytest.raises(GitFailed):
        await copy_missing(git, git, far / ".git", top, ["HEAD"])
