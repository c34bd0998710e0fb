"""The git state of another machine names nothing outside its tree and its branches."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

import pytest

from mesh.base.codec import encode
from node.base.git.bare import make_bare
from node.base.git.command import Git
from node.base.git.state_commit import parse_state_untrusted, read_state_commit, write_commit, write_state_commit
from node.base.git.tree_check import BadTree
from node.base.messages.git_state import Branch, CheckoutState, GitState

TOP = CheckoutState(b"", "1" * 40, Branch(b"refs/heads/main"), b"? notes\0")


@pytest.mark.parametrize(
    "checkouts",
    [
        (replace(TOP, entries=b"? ../notes\0"),),
        (TOP, replace(TOP, path=b"../beside")),
        (TOP, replace(TOP, path=b"twice"), replace(TOP, path=b"twice")),
        (replace(TOP, branch=Branch(b"refs/heads/../../config")),),
        (replace(TOP, branch=Branch(b"hooks/pre-commit")),),
        (replace(TOP, head="--help"),),
    ],
)
def test_a_state_with_a_forbidden_path_ref_or_id_is_refused(checkouts: tuple[CheckoutState, ...]):
    assert parse_state_untrusted(encode(GitState((TOP,))), id_chars=40) == GitState((TOP,))
    with pytest.raises(BadTree):
        parse_state_untrusted(encode(GitState(checkouts)), id_chars=40)


async def test_a_state_with_another_tree_than_the_checked_one_is_refused(tmp_path: Path):
    git, repo, state = Git(os.environ, time_limit_s=60, trusted_home=False), tmp_path / "repo", GitState((TOP,))
    make_bare(repo, sha256=False)
    snapshot = write_commit(repo, "a" * 40, (), b"one", 1)
    assert await read_state_commit(git, repo, write_state_commit(repo, state, snapshot, "a" * 40, 1), snapshot) == state
    with pytest.raises(BadTree, match="another tree"):
        await read_state_commit(git, repo, write_state_commit(repo, state, snapshot, "b" * 40, 1), snapshot)


@pytest.mark.parametrize("entries", [b"? notes", b"H 100644 " + b"1" * 64 + b" 0\tnotes\0"], ids=["cut", "long id"])
def test_a_state_with_an_invalid_index_entry_is_refused(entries: bytes):
    with pytest.raises(BadTree, match="invalid index entry"):
        parse_state_untrusted(encode(GitState((replace(TOP, entries=entries),))), id_chars=40)


async def test_a_state_that_is_no_commit_or_too_large_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    git, repo = Git(os.environ, time_limit_s=60, trusted_home=False), tmp_path / "repo"
    make_bare(repo, sha256=False)
    snapshot = write_commit(repo, "a" * 40, (), b"one", 1)
    with pytest.raises(BadTree, match="not a commit"):
        await read_state_commit(git, repo, "c" * 40, snapshot)
    monkeypatch.setattr("node.base.git.state_commit._OUTPUT_BYTES_MAX", 100)
    with pytest.raises(BadTree, match="too large"):
        await read_state_commit(git, repo, write_state_commit(repo, GitState((TOP,)), snapshot, "a" * 40, 1), snapshot)
