"""What exists nowhere else is found and saved, privately and within bounds, or the caller learns that it was not."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.projects.work_tree import WorkTree
from node.base.system.open_at import open_file
from node.tasks.state.set_aside import has_only_copies
from node.undo import only_copies, save
from node.undo.history import list_entries
from node.undo.loss import EDITED, Deadline, Limits, Loss, NotSaved
from node.undo.only_copies import find_only_copies
from node.undo.repository import Repository, matches
from node.undo.restore import restore
from node.undo.save import save_only_copies, set_aside
from node.undo.snapshots import scan, tree_store
from node.undo.snapshots.recorder import Recorder
from node.undo.store import list_copies
from tests.support.fakes.recorded_calls import Project, texts
from tests.support.fakes.trees import git, make_repository, write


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


def test_a_file_that_has_just_become_a_link_is_not_compared_by_its_target(tmp_path):
    top = make_repository(tmp_path / "shop", {"a": "committed"})
    [entry] = Repository(WorkTree(str(top)), Deadline(600)).index(["a"])["a"]
    status = (top / "a").lstat()
    assert matches(str(top / "a"), status, entry, 0)
    (top / "a").symlink_to((top / "a").rename(tmp_path / "outside"))
    assert not matches(str(top / "a"), status, entry, 0)


def test_a_file_that_has_just_become_a_link_does_not_bring_its_target_into_the_store(tmp_path, monkeypatch):
    def find_and_swap(*arguments: object) -> only_copies.OnlyCopies:
        found = find_only_copies(*arguments)
        (tmp_path / "shop/a").unlink()
        (tmp_path / "shop/a").symlink_to(tmp_path / "outside")
        return found

    write(tmp_path, {"shop/a": "a", "outside": "secret"})
    monkeypatch.setattr(save, "find_only_copies", find_and_swap)
    copy = set_aside(str(tmp_path / "undo"), Loss([str(tmp_path / "shop")]), what="rm", by="you", link=True)
    assert [path.is_symlink() for path in Path(copy.folder).rglob("a")] == [True]
    assert (tmp_path / "outside").stat().st_nlink == 1


def test_a_copy_is_not_written_through_a_link_in_its_place(tmp_path, monkeypatch):
    def plant_and_open(at: int, name: str) -> int:
        [folder] = tmp_path.glob("undo/*.part/files")
        (folder / name).symlink_to(tmp_path / "outside")
        return open_file(at, name)

    write(tmp_path, {"shop/a": "a", "outside": "mine"})
    monkeypatch.setattr(save, "open_file", plant_and_open)
    with pytest.raises(NotSaved, match="File exists"):
        set_aside(str(tmp_path / "undo"), Loss([str(tmp_path / "shop/a")]), what="rm", by="you")
    assert (tmp_path / "outside").read_text() == "mine"


def test_the_target_of_a_saved_link_is_not_opened_to_be_synced(tmp_path, monkeypatch):
    write(tmp_path, {"shop/a": "a", "outside": ""})
    (tmp_path / "shop/link").symlink_to(tmp_path / "outside")
    synced = set()
    monkeypatch.setattr(os, "fsync", lambda handle: synced.add(os.fstat(handle).st_ino))
    copy = set_aside(str(tmp_path / "undo"), Loss([str(tmp_path / "shop")]), what="rm", by="you")
    assert next(Path(copy.folder).rglob("a")).stat().st_ino in synced
    assert (tmp_path / "outside").stat().st_ino not in synced


def test_a_snapshot_does_not_look_through_a_link_that_replaced_the_project(tmp_path, monkeypatch):
    monkeypatch.setattr(scan, "TICK_NS", 0)
    monkeypatch.setattr(scan, "COARSE_TICK_NS", 0)
    write(tmp_path, {"code/shop/a": "a"})
    top, store, state = tmp_path / "code/shop", tree_store.TreeStore(str(tmp_path / "undo")), scan.new_state()
    os.close(store.lock(Deadline(600)))
    scan.Scan(str(top), store, state, 600).run(None, [], 1_000)
    assert list(scan.files_of(state["folders"][""])) == ["a"]
    top.parent.rename(tmp_path / "other")  # The project's folder keeps its times.
    top.parent.mkdir()
    top.symlink_to(tmp_path / "other/shop")
    scan.Scan(str(top), store, state, 600).run(None, [], 1_000)
    assert state["folders"] == {}


def test_the_lock_of_the_snapshots_is_not_made_through_a_link(tmp_path):
    (tmp_path / "lock").symlink_to(tmp_path / "elsewhere")
    with pytest.raises(OSError, match="symbolic links"):
        tree_store.TreeStore(str(tmp_path)).lock(Deadline(600))
    assert not (tmp_path / "elsewhere").exists()
