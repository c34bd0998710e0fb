"""What exists nowhere else is found and saved, privately and within bounds, or the caller learns that it was not."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.tasks.state.set_aside import has_only_copies
from node.undo import only_copies, save
from node.undo.history import list_entries
from node.undo.loss import EDITED, Limits, Loss, NotSaved
from node.undo.only_copies import find_only_copies
from node.undo.restore import restore
from node.undo.save import save_only_copies, set_aside
from node.undo.snapshots import tree_store
from node.undo.snapshots.recorder import Recorder
from node.undo.store import list_copies
from tests.fakes.recorded_calls import Project, texts
from tests.fakes.trees import git, make_repository, write


def lost(top: Path, *names: str) -> list[str]:
    return find_only_copies(Loss([str(top / name) for name in names or [""]])).names(str(top))


def test_edits_staged_versions_ignored_files_and_unpushed_history_are_only_copies(tmp_path):
    top = make_repository(tmp_path / "shop", {"edited": "aaa", "staged": "a", ".gitignore": "data\nnode_modules\n"})
    write(top, {"staged": "only in the index"})
    git(top, "add", "staged")
    (top / "staged").unlink()
    write(top, {"edited": "bbb", "new": "", "data/rows": "", "node_modules/.env": "", "node_modules/a.js": ""})
    write(top, {"lib/CMakeCache.txt": "", "lib/CMakeLists.txt": ""})
    found = set(lost(top))
    assert found >= {"edited", "staged", "new", "data/rows", "node_modules/.env", "lib/CMakeLists.txt", ".git/"}
    assert "node_modules/a.js" not in found
    assert lost(top, "edited", ".gitignore") == ["edited"]


def test_a_clean_clone_counts_until_it_is_pushed(tmp_path):
    top = make_repository(tmp_path / "all/shop", {"a": "a"})
    assert "shop/.git/" in lost(top.parent)
    git(top, "update-ref", "refs/remotes/origin/main", "HEAD")
    assert lost(top.parent) == []


def test_the_commit_of_a_detached_work_tree_is_an_only_copy(tmp_path):
    top = make_repository(tmp_path / "shop", {"a": "a"})
    commit = git(top, "commit-tree", "HEAD^{tree}", "-m", "work")
    git(top, "worktree", "add", "-q", "--detach", "../linked", commit)
    assert lost(tmp_path / "linked") == [f"commit {commit[:12]}"]


def test_all_files_of_a_repository_that_git_cannot_read_are_only_copies(tmp_path):
    write(tmp_path, {".git/HEAD": "damaged", "a": "a"})
    assert lost(tmp_path) == [".git/", "a"]


def test_the_repository_of_a_sandbox_vouches_for_no_file(tmp_path):
    top = make_repository(tmp_path / "shop", {"a": "committed"})
    assert find_only_copies(Loss([str(top / "a")], ignored=())).names(str(top)) == ["a"]


def test_folders_that_are_nested_too_deep_are_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(only_copies, "DEPTH_MAX", len(tmp_path.parts))
    write(tmp_path, {"a/b/c/d": ""})
    with pytest.raises(NotSaved, match="nested"):
        lost(tmp_path)


def test_a_file_that_cannot_be_read_stops_the_deletion(tmp_path, monkeypatch):
    def deny(*_: object) -> int:
        raise PermissionError  # Permissions do not stop root.

    write(tmp_path, {"shop/a": "a"})
    monkeypatch.setattr(save, "open_file", deny)
    with pytest.raises(NotSaved, match="cannot be read"):
        set_aside(str(tmp_path / "undo"), Loss([str(tmp_path / "shop")]), what="rm", by="you")


def test_a_store_that_cannot_be_written_stops_the_deletion(tmp_path):
    write(tmp_path, {"shop/a": "a", "undo": "a file"})
    with pytest.raises(NotSaved, match="cannot be made"):
        set_aside(str(tmp_path / "undo"), Loss([str(tmp_path / "shop")]), what="rm", by="you")


def test_a_copy_is_private_and_does_not_change_with_its_original(tmp_path):
    store, file = str(tmp_path / "undo"), tmp_path / "key"
    file.write_text("first")
    first = set_aside(store, Loss([str(file)]), what="rm", by="you")
    file.write_text("the second")
    os.link(file, tmp_path / "another name")
    second = set_aside(store, Loss([str(file)]), what="rm", by="you", link=True)
    file.write_text("third")
    assert [texts(f"{copy.folder}/files") for copy in (first, second)] == [{"key": "first"}, {"key": "the second"}]
    assert [os.stat(path).st_mode & 0o077 for path in (first.folder, f"{first.folder}/files/key")] == [0, 0]


def test_a_hook_saves_within_its_size_its_store_and_the_free_space(tmp_path, monkeypatch):
    write(tmp_path, {"shop/small": "s", "shop/large": "l" * 100})
    store, loss = str(tmp_path / "undo"), Loss([str(tmp_path / "shop")], ignored=())

    def left_out(limits: Limits) -> list[str]:
        return list(save_only_copies(store, loss, what="rm", by="claude", limits=limits).left_out.values())

    with pytest.raises(NotSaved, match="copies_bytes_max"):
        left_out(Limits(1_000, 600, space_bytes=10))
    assert list_copies(store) == []
    assert left_out(Limits(50, 600)) == ["too_large"]
    monkeypatch.setattr(save, "spare_bytes", lambda folder: 50)
    assert left_out(Limits(1_000, 600)) == ["no_space"]


def test_a_snapshot_does_not_fill_the_disk(tmp_path, monkeypatch):
    monkeypatch.setattr(tree_store, "spare_bytes", lambda folder: 1_000)
    shop = Project(tmp_path, {"small": "s", "large": "l" * 2_000})
    id_ = shop.begin().partition("-")[2]
    assert shop.reversal(id_).saved_paths() == {str(shop.top / "small")}


def test_a_snapshot_leaves_out_the_home_with_its_keys(tmp_path):
    shop = Project(tmp_path, {"a": "a", "home/identity/node.key": "secret"})
    shop.store = str(shop.top / "home/undo")
    id_ = shop.begin().partition("-")[2]
    assert shop.reversal(id_).saved_paths() == {str(shop.top / "a")}


def test_what_vanishes_between_calls_is_listed(tmp_path):
    shop = Project(tmp_path, {"a": "work"})
    with shop.call():
        pass
    (shop.top / "a").unlink()
    shop.begin()
    assert [entry.destroyed for entry in list_entries(shop.store) if entry.has_destroyed] == [["a"]]


def test_only_one_hook_at_a_time_writes_the_snapshots_of_a_project(tmp_path):
    shop = Project(tmp_path, {"a": "a"})
    with shop.recorder() as first:
        first.look()
        with pytest.raises(NotSaved), Recorder(shop.store, str(shop.top), 0):
            pass


def test_a_staged_version_comes_back_after_git_has_pruned_it_and_no_hook_runs(tmp_path):
    top, store = make_repository(tmp_path / "shop", {"a": "committed", "b": "committed"}), str(tmp_path / "undo")
    write(top, {"a": "staged"})
    git(top, "add", "a")
    write(top, {"a": "edited"})
    copy = set_aside(store, Loss([str(top / "a"), str(top / "b")], staged=True), what="git rm -f", by="you")
    git(top, "reset", "-q", "--hard")
    git(top, "prune")
    write(top, {"b": "later", ".git/hooks/post-index-change": "#!/bin/sh\n: >ran\n"})
    (top / ".git/hooks/post-index-change").chmod(0o755)
    assert not restore(store, copy).problems
    assert texts(top) == {"a": "edited", "b": "later"}
    assert git(top, "show", ":a") == "staged"


def test_gits_own_files_and_those_in_the_way_of_a_checkout_are_only_copies(tmp_path):
    top = make_repository(tmp_path / "shop", {"file": "a", "folder/a": "a"})
    (top / "file").unlink()
    shutil.rmtree(top / "folder")
    write(top, {"file/mine": "work", "folder": "work"})
    assert find_only_copies(Loss([str(top)], [EDITED])).names() == ["file/mine", "folder"]
    assert list(find_only_copies(Loss([str(top / ".git/config")])).files) == [str(top / ".git/config")]


async def test_a_folder_that_cannot_be_listed_does_not_count_as_empty(tmp_path, monkeypatch):
    def deny(_folder: str) -> None:
        raise PermissionError

    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", deny)
        with pytest.raises(Refused, match="cannot be read"):
            await has_only_copies(Loss([str(tmp_path)]))
