"""The index of a work tree into which commits are to go."""

from __future__ import annotations

from pathlib import Path

from node.base.git.command import Git
from node.base.git.repository import find_repository
from node.tasks.apply.commits import staged_tree
from tests.support.fakes.desk import refused
from tests.support.fakes.trees import ENVIRON, git, make_repository


async def test_an_index_is_not_read_while_another_git_has_locked_it(tmp_path: Path):
    top = make_repository(tmp_path / "shop", {"a": "a"})
    own_git = Git(ENVIRON, time_limit_s=60, trusted_home=True)
    checkout = await find_repository(own_git, top)
    assert await staged_tree(own_git, checkout, tmp_path) == git(top, "rev-parse", "HEAD^{tree}")
    (top / ".git/index.lock").touch()
    with refused("busy"):
        await staged_tree(own_git, checkout, tmp_path)
    assert (top / ".git/index.lock").exists()
