"""Tests of the refs that a requester sends with a tree: names cannot leave the task's repository."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.base.messages.transfer import PackEnd, TreeRef
from node.tasks.worker.tree_refs import create_tree_refs
from tests.support.fakes.trees import git, make_repository


@pytest.mark.parametrize(
    "name",
    [
        "refs/tags/../../config",
        "refs/heads/main",
        "refs/tags/.x",
        "refs/tags/x.lock",
        "refs/tags//x",
        "refs/tags/x.",
        "config",
        "refs/tags/a\nb",
        "refs/tags",
    ],
)
def test_invalid_names_are_left_out(tmp_path: Path, name: str):
    repository = make_repository(tmp_path / "shop", {"a": "a"}) / ".git"
    commit = git(repository, "rev-parse", "HEAD")
    before = {path: path.read_bytes() for path in repository.rglob("*") if path.is_file()}
    create_tree_refs(
        repository,
        PackEnd(refs=(TreeRef(name, bytes.fromhex(commit)), TreeRef(name, bytes.fromhex(commit), 9))),
        commit,
    )
    after = {path: path.read_bytes() for path in repository.rglob("*") if path.is_file()}
    assert after == {**before, repository / "identity": b"[user]\n"}


def test_annotated_tags_are_valid_objects(tmp_path: Path):
    repository = make_repository(tmp_path / "shop", {"a": "a"})
    commit = git(repository, "rev-parse", "HEAD")
    create_tree_refs(
        repository / ".git",
        PackEnd(refs=(TreeRef("refs/tags/web/v1.0", bytes.fromhex(commit), 1_700_000_000),)),
        commit,
    )
    assert git(repository, "describe") == "web/v1.0"
    assert git(repository, "fsck", "--strict") == ""
