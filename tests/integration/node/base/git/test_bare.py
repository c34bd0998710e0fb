"""Repositories made without git are valid for git, in any folder."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.base.git.bare import make_bare, quoted, set_work_tree, update_alternates
from tests.integration.node.base.git.test_repository import make, sh


@pytest.mark.parametrize("name", ["plain", 'a "quoted" \\ place', "with\nbreak", "# ümläut;"])
def test_git_reads_what_was_written(tmp_path: Path, name: str):
    source = make(tmp_path / name / "source", {"a": "1\n"})
    bare, tree = tmp_path / name / "bare", tmp_path / name / "tree"
    make_bare(bare, sha256=False, alternates=[source / ".git" / "objects"])
    head = sh(source, "rev-parse", "HEAD")
    assert sh(bare, "rev-parse", "--is-bare-repository", "--show-object-format") == "true\nsha1"
    assert sh(bare, "cat-file", "-t", head) == "commit"
    tree.mkdir()
    set_work_tree(bare, tree, sha256=False)
    (bare / "HEAD").write_text(f"{head}\n")
    sh(tree, f"--git-dir={bare}", "reset", "-q", "--hard")
    assert (tree / "a").read_text() == "1\n"


def test_objects_named_by_sha256(tmp_path: Path):
    make_bare(tmp_path / "bare", sha256=True)
    assert sh(tmp_path / "bare", "rev-parse", "--show-object-format") == "sha256"


def test_a_list_of_alternates_of_an_earlier_version_is_updated(tmp_path: Path):
    """It quoted all paths."""
    before, now = tmp_path / 'a "b" \\n', tmp_path / "now"
    source = make(before, {"a": "1\n"})
    make_bare(tmp_path / "bare", sha256=False)
    (tmp_path / "bare" / "objects" / "info" / "alternates").write_bytes(quoted(source / ".git" / "objects") + b"\n")
    head = sh(source, "rev-parse", "HEAD")
    assert sh(tmp_path / "bare", "cat-file", "-t", head) == "commit"
    before.rename(now)
    update_alternates(tmp_path / "bare", before, now)
    assert sh(tmp_path / "bare", "cat-file", "-t", head) == "commit"
