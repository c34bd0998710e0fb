"""Copies and snapshots are deleted only after their term, for lack of space or at a person's word."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from node.base.storage import disk_budget
from node.base.storage.disk_budget import EXPIRED, NEVER, PROMISED, UNAPPLIED, Deletion
from node.undo.budget_check import note_check
from node.undo.delete_file import WantedFile, delete_file
from node.undo.deleted import DELETED, Deleted, list_deleted, naming
from node.undo.history import list_entries
from node.undo.loss import Loss
from node.undo.output_copies import adopt
from node.undo.renames import find_renames
from node.undo.same_repository import SameRepository
from node.undo.save import TASK_MARK, set_aside
from node.undo.snapshots.prune import expire, fit_space
from node.undo.store import KEPT_MS, Copy, list_copies, make_room
from node.undo.stored_items import copy_items, delete_stored, keep_budget_alone
from tests.support.fakes.recorded_calls import Project, texts
from tests.support.fakes.trees import write

DAY_MS = 86_400_000


def copy_of(project: Project) -> Copy:
    return set_aside(project.store, Loss([str(project.top)]), what="rm", by="claude")


def adopted(base: Path, files: dict[str, str], path: str = "/tree") -> Copy:
    store = str(base / "undo")
    write(base / "new/files", files)
    states = {name: (base / "new/files" / name).lstat() for name in files}
    id_ = adopt(store, str(base / "new"), states, path=path, what="output", project="shop").id
    return next(copy for copy in list_copies(store) if copy.id == id_)


def test_a_copy_stays_for_its_term_and_its_deletion_is_listed(tmp_path):
    shop = Project(tmp_path, {"a": "a"})
    copy, announced = copy_of(shop), adopted(tmp_path, {"out": "out"})
    being_made = Path(shop.store, f"{copy.at_ms}-uaaaaaaa.part")
    being_made.mkdir()
    make_room(shop.store, copy.at_ms + 1)
    assert being_made.exists()
    make_room(shop.store, copy.at_ms + KEPT_MS - 1)
    make_room(shop.store, copy.at_ms + 2 * KEPT_MS, spared=copy.id)
    assert {one.id for one in list_copies(shop.store)} == {copy.id, announced.id}
    make_room(shop.store, copy.at_ms + 2 * KEPT_MS)
    assert list_copies(shop.store) == [announced]
    assert [entry.id for entry in list_deleted(shop.store)] == [copy.id]


def test_a_hook_deletes_a_copy_only_for_a_budget_that_was_set(tmp_path, monkeypatch):
    monkeypatch.setattr(disk_budget, "DEFAULT_BYTES_MIN", 1)
    monkeypatch.setattr(disk_budget, "DISK_PARTS", NEVER)
    shop = Project(tmp_path, {"a": "only here"})
    copy = copy_of(shop)
    keep_budget_alone(shop.store, 0, copy.at_ms + 2 * DAY_MS)
    assert [kept.id for kept in list_copies(shop.store)] == [copy.id]
    keep_budget_alone(shop.store, 1, copy.at_ms + 2 * DAY_MS)
    assert list_copies(shop.store) == []


def test_a_full_store_keeps_the_copies_of_the_last_day_and_the_one_being_put_back(tmp_path):
    shop = Project(tmp_path, {"a": "a" * 100})
    copy = copy_of(shop)

    def fits(days: int, spared: str = "") -> bool:
        return make_room(shop.store, copy.at_ms + days * DAY_MS, 100, like=copy, spared=spared, space_bytes=150)

    assert not fits(0)
    assert not fits(2, spared=copy.id)
    assert len(list_copies(shop.store)) == 1
    assert fits(2)
    assert list_copies(shop.store) == []


def test_the_snapshot_of_a_loss_outlasts_a_lowered_size_but_not_its_term(tmp_path):
    shop = Project(tmp_path, {"a": "work"})
    with shop.call() as id_:
        (shop.top / "a").unlink()
    with shop.call():
        pass
    at_ms = list_entries(shop.store)[0].about.at_ms
    fit_space(shop.store, 1, at_ms + 1_000)
    expire(shop.store, at_ms + KEPT_MS - DAY_MS)
    assert shop.undo(id_) == {}
    assert texts(shop.top) == {"a": "work"}
    expire(shop.store, at_ms + KEPT_MS + DAY_MS)
    assert list_entries(shop.store, id_) == []


def test_saving_output_again_loses_no_earlier_file_or_version(tmp_path):
    adopted(tmp_path, {"model": "1" * 5_000, "data": "once"})
    adopted(tmp_path, {"model": "2" * 5_000})
    adopted(tmp_path, {"model": "3" * 5_000}, "/another tree")
    stored = [sorted(texts(f"{copy.folder}/files").values()) for copy in list_copies(str(tmp_path / "undo"))]
    assert sorted(stored) == [["1" * 5_000], ["2" * 5_000, "once"], ["3" * 5_000]]


def test_the_budget_takes_neither_promised_copies_nor_uncollected_work(tmp_path):
    shop = Project(tmp_path, {"a": "a", TASK_MARK: ""})
    promised = copy_of(shop)._replace(is_budgeted=False)
    work = set_aside(shop.store, Loss([str(shop.top)]), what="clean-up", by="hivemesh", link=True)
    assert [item.worth for copy in (promised, work) for item in copy_items(copy, 1)] == [PROMISED, UNAPPLIED]


def test_a_file_leaves_the_store_only_after_a_yes_and_only_for_its_own_project(tmp_path):
    shop = Project(tmp_path, {".env": "shop's secret", ".env.example": "example"})
    other = Project(tmp_path, {".env": "other secret"}, "other")
    for project in (shop, other):
        copy_of(project)
        project.begin()
    # By its name, the other project may or may not be a clone of this repository.
    wanted = WantedFile(str(shop.top / ".env"), SameRepository("other", "o1", []), ".env")

    def stored() -> list[int]:
        contents = [path.read_bytes() for path in Path(shop.store).rglob("*") if path.is_file()]
        return [contents.count(text) for text in (b"shop's secret", b"example", b"other secret")]

    delete_file(shop.store, wanted, 0, is_confirmed=False)
    assert stored() == [2, 2, 2]
    delete_file(shop.store, wanted, 0, is_confirmed=True)
    assert stored() == [0, 2, 2]


def test_a_call_that_still_runs_keeps_its_snapshot_in_a_full_store(tmp_path):
    shop = Project(tmp_path, {"a": "work"})
    id_ = shop.begin().partition("-")[2]
    (shop.top / "a").unlink()
    fit_space(shop.store, 1, list_entries(shop.store)[0].about.at_ms)
    assert shop.undo(id_) == {}
    assert texts(shop.top) == {"a": "work"}


def test_the_end_of_an_earlier_files_term_takes_no_newer_file_along(tmp_path):
    adopted(tmp_path, {"earlier": "1"})
    copy = adopted(tmp_path, {"newer": "2"})
    [earlier] = [item for item in copy_items(copy, 2) if item.part]
    delete_stored([Deletion(earlier, EXPIRED)], copy.at_ms)
    assert texts(f"{copy.folder}/files") == {"newer": "2"}


def test_a_shared_first_commit_does_not_make_two_projects_one():
    shop = SameRepository("shop", "r1234", [])
    assert (shop.by_identity("r1234", "shop"), shop.by_identity("r1234", "from the same template")) == (True, None)


def test_an_entry_follows_its_renamed_project_but_not_into_a_copy(tmp_path):
    shop = Project(tmp_path, {"a": "a"})
    shop.begin()
    write(tmp_path, {"copy/a": "a"})
    shop.top.rename(tmp_path / "renamed")
    [entry] = list_entries(shop.store, here=str(tmp_path / "copy"))
    assert entry.about.path == str(tmp_path / "renamed")


def test_the_time_of_a_check_is_not_noted_through_a_link(tmp_path):
    write(tmp_path, {"undo/a": "", "mine": ""})
    os.utime(tmp_path / "mine", (5, 5))
    (tmp_path / "undo/checked").symlink_to(tmp_path / "mine")
    note_check(str(tmp_path / "undo"), DAY_MS)
    assert (tmp_path / "mine").stat().st_mtime == 5


def test_a_deletion_is_not_listed_through_a_link(tmp_path):
    write(tmp_path, {f"undo/{DELETED}/seen": "", "mine": "mine"})
    (tmp_path / "undo" / DELETED / "1").symlink_to(tmp_path / "mine")
    entry = Deleted("uaaaaaaa", DAY_MS, 0, EXPIRED, "copy", "shop", "rm", ["a"], 1, 1)
    with pytest.raises(OSError, match="symbolic links"), naming(str(tmp_path / "undo"), [entry]):
        pass
    assert (tmp_path / "mine").read_text() == "mine"


def test_a_link_in_earlier_output_is_carried_over_as_a_link(tmp_path):
    write(tmp_path, {"outside": "secret", "new/files/a": "a"})
    link = tmp_path / "new/files/link"
    link.symlink_to(tmp_path / "outside")
    adopt(str(tmp_path / "undo"), str(tmp_path / "new"), {"link": link.lstat()}, path="/tree", what="", project="shop")
    copy = adopted(tmp_path, {"newer": "2"})
    assert Path(copy.folder, "files/link").is_symlink()
    assert (tmp_path / "outside").stat().st_nlink == 1


def test_an_entry_does_not_follow_its_project_through_a_link_next_door(tmp_path):
    shop = Project(tmp_path, {"a": "a"})
    shop.begin()
    (tmp_path / "far").mkdir()
    (tmp_path / "link").symlink_to(moved := shop.top.rename(tmp_path / "far/shop"))
    assert find_renames(shop.store, [str(shop.top)], "") == {}
    assert find_renames(shop.store, [str(shop.top)], str(moved)) == {str(shop.top): str(moved)}


def test_a_destroyed_file_is_not_exported_through_a_link(tmp_path):
    shop = Project(tmp_path, {"a": "work"})
    with shop.call() as id_:
        (shop.top / "a").unlink()
    [entry] = list_entries(shop.store, id_)
    entry.export(str(tmp_path / "out"))
    assert texts(tmp_path / "out") == {"a": "work"}
    (tmp_path / "out/a").unlink()
    (tmp_path / "out/a").symlink_to(tmp_path / "elsewhere")
    with pytest.raises(FileExistsError):
        entry.export(str(tmp_path / "out"))
    assert not (tmp_path / "elsewhere").exists()
