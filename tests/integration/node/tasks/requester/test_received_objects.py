"""Copying the objects of a returning session into the user's repository."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from node.base.git.command import Git, GitFailed
from node.tasks.requester.received_objects import LOOSE_MAX, copy_missing
from tests.integration.node.base.git.test_repository import make, own_git, sh
from tests.integration.node.base.git.test_snapshot import shell
from tests.support.fakes.checkouts import User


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


async def test_commits_are_copied_whole_after_every_kind_of_change(tmp_path: Path) -> None:
    far = make(tmp_path / "far", {"file": "1", "folder/a": "2", "same/b": "3", "odd/:\n\tname": "4"})
    top, git = make(tmp_path / "home", {"other": ""}), own_git(tmp_path)
    for change in (
        "rm -r file folder; mkdir -p file/deep; echo 5 >file/deep/c; echo 6 >folder",
        "mv same moved; ln -sf moved folder; echo 7 | tee odd/*; chmod +x file/deep/c",
    ):
        shell(far, change)
        sh(far, "add", "-A")
        sh(far, "commit", "-qm", "next")
    shell(far, "echo 8 >only-merged")
    sh(far, "add", "-A")
    merge = sh(far, "commit-tree", sh(far, "write-tree"), "-p", "HEAD~2", "-p", "HEAD", "-m", "merge")
    await copy_missing(git, git, far / ".git", top, [merge])
    assert sh(top, "rev-list", "--objects", merge) == sh(far, "rev-list", "--objects", merge)
