"""A worker checks only the tree of a state commit, so it must be that of the snapshot."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from node.base.git.command import Git
from node.base.git.state_commit import read_state_commit, write_state_commit
from node.base.git.tree_check import BadTree
from node.base.messages.git_state import Branch, CheckoutState, GitState
from tests.support.fakes.trees import git, make_repository


async def test_a_state_commit_with_another_tree_is_refused(tmp_path: Path):
    repository = make_repository(tmp_path / "shop", {"dir/a": "a"}) / ".git"
    head, tree, other = git(repository, "rev-parse", "HEAD", "HEAD:", "HEAD:dir").split()
    state = GitState((CheckoutState(b"", head, Branch(b"refs/heads/main"), b"? dir/a\0"),))
    run = Git(os.environ, time_limit_s=60, trusted_home=False)
    assert await read_state_commit(run, repository, write_state_commit(repository, state, head, tree, 0), head) == state
    for commit in (write_state_commit(repository, state, head, other, 0), head, tree):
        with pytest.raises(BadTree):
            await read_state_commit(run, repository, commit, head)
