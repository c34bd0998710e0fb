"""Putting a copy back saves what it replaces, follows no link and moves no branch."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from mesh.base.errors import OurFault, Refused
from node.undo.folders import Parents
from node.undo.loss import Loss
from node.undo.restore import restore
from node.undo.save import set_aside
from node.undo.store import Copy
from tests.support.fakes.recorded_calls import texts
from tests.support.fakes.trees import git, make_repository, write


def saved(top: Path, files: dict[str, str]) -> tuple[str, Copy]:
    write(top, files)
    store = str(top.with_name("undo"))
    return store, set_aside(store, Loss([str(top / name) for name in files]), what="rm", by="you")


def test_what_a_copy_replaces_is_saved_first(tmp_path):
    top = tmp_path / "shop"
    store, copy = saved(top, {"a": "old", "b": "old"})
    (top / "b").unlink()
    write(top, {"a": "new", "b/node_modules/patched": "new"})
    replaced = restore(store, copy).replaced
    assert texts(top) == {"a": "old", "b": "old"}
    assert texts(f"{replaced.folder}/files") == {"a": "new", "b/node_modules/patched": "new"}


def test_nothing_is_written_through_a_link_that_replaced_the_project(tmp_path):
    top = tmp_path / "shop"
    store, copy = saved(top, {"a": "old"})
    write(top, {"a": "new"})
    top.symlink_to(top.rename(tmp_path / "other"))
    with pytest.raises(Refused, match="through a link"):
        restore(store, copy)
    with pytest.raises(OSError, match="shop"):
        Parents().of(str(top / "a"))
    assert top.is_symlink()
    assert texts(tmp_path / "other") == {"a": "new"}


def test_a_copy_that_lacks_a_file_changes_nothing(tmp_path):
    top = tmp_path / "shop"
    store, copy = saved(top, {"a": "old", "b": "old"})
    write(top, {"a": "new"})
    (top / "b").unlink()
    Path(copy.folder, "files/b").unlink()
    with pytest.raises(OurFault):
        restore(store, copy)
    assert texts(top) == {"a": "new"}


def test_a_saved_git_folder_moves_no_branch_of_a_present_one(tmp_path):
    top = tmp_path / "shop"
    files = {"x.git/HEAD": "ref", "x.git/objects/a": "object", "x.git/refs/heads/main": "old", "notes": "mine"}
    store, copy = saved(top, files)
    write(top, {"x.git/refs/heads/main": "later"})
    restore(store, copy)
    assert (top / "x.git/refs/heads/main").read_text() == "later"
    shutil.rmtree(top)
    restore(store, copy)
    assert texts(top) == files


def test_a_deleted_branch_comes_back_beside_a_new_one_of_its_name(tmp_path):
    top, store = make_repository(tmp_path / "shop", {"a": "a"}), str(tmp_path / "undo")
    work = git(top, "commit-tree", "HEAD^{tree}", "-m", "work")
    git(top, "branch", "topic", work)
    copy = set_aside(store, Loss(work_tree=str(top), refs=["refs/heads/topic"]), what="git branch -D", by="you")
    git(top, "branch", "-f", "topic", "main")
    (top / ".git/objects" / work[:2] / work[2:]).unlink()
    assert not restore(store, copy).problems
    listed = git(top, "branch", "--format=%(refname:short) %(subject)")
    assert listed.splitlines() == ["main one", "topic one", f"topic-{copy.id} work"]


def test_a_link_in_the_place_of_a_saved_file_is_not_read(tmp_path):
    top = tmp_path / "shop"
    store, copy = saved(top, {"a": "old"})
    (top / "a").unlink()
    write(tmp_path, {"outside": "secret"})
    Path(copy.folder, "files/a").unlink()
    Path(copy.folder, "files/a").symlink_to(tmp_path / "outside")
    with pytest.raises(OurFault, match="symbolic links"):
        restore(store, copy)
    assert texts(top) == {}


def test_nothing_is_written_through_a_link_that_appears_during_the_restore(tmp_path, monkeypatch):
    top = tmp_path / "shop"
    store, copy = saved(top, {"a": "old"})
    (top / "a").unlink()
    write(tmp_path, {"outside": "mine"})
    monkeypatch.setattr("node.undo.restore.set_aside", lambda *_, **__: (top / "a").symlink_to(tmp_path / "outside"))
    with pytest.raises(OurFault, match="File exists"):
        restore(store, copy)
    assert (tmp_path / "outside").read_text() == "mine"
