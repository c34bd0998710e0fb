"""Taking a call back costs no later work, and harms neither a running program nor a database."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest

from mesh.base.errors import Refused
from node.base.system import file_writers
from node.undo import replaceable, revert
from node.undo.loss import Loss
from node.undo.outcome import note_outcome
from node.undo.replaceable import check_replaceable
from node.undo.save import set_aside
from node.undo.snapshots import selection
from node.undo.snapshots.tree_store import TreeStore, blob_id
from tests.support.fakes.recorded_calls import Project, being_written, texts
from tests.support.fakes.trees import git, make_repository, write


def test_a_file_that_has_changed_since_the_call_stays(tmp_path):
    shop = Project(tmp_path, {"edited": "first\n", "gone": "first\n", "src/a": "first\n"})
    with shop.call() as id_:
        write(shop.top, {"edited": "by the call\n"})
        (shop.top / "gone").unlink()
        (shop.top / "src/a").unlink()
        (shop.top / "src").rmdir()
    write(shop.top, {"edited": "later\n", "src": "later\n"})
    assert shop.undo(id_) == {"edited": "changed_since", "src/a": "changed_since"}
    assert texts(shop.top) == {"edited": "later\n", "gone": "first\n", "src": "later\n"}


def test_a_new_file_in_the_place_of_a_deleted_one_is_later_work(tmp_path):
    shop = Project(tmp_path, {"a": "first", "b": "first"})
    copy = set_aside(shop.store, Loss([str(shop.top)]), what="rm a b", by="claude")
    for name in "ab":
        (shop.top / name).unlink()
    note_outcome(copy.folder, [])
    write(shop.top, {"a": "later"})
    whole = shop.reversal(copy.id)
    whole.plan_whole()
    assert whole.later_work() == [str(shop.top / "a")]
    assert shop.undo(copy.id) == {"a": "changed_since"}
    assert texts(shop.top) == {"a": "later", "b": "first"}


def test_a_call_without_an_end_gives_back_only_what_is_missing(tmp_path):
    shop = Project(tmp_path, {"a": "first", "b": "first"})
    id_ = shop.begin().partition("-")[2]
    write(shop.top, {"a": "later"})
    (shop.top / "b").unlink()
    assert shop.undo(id_) == {"a": "unknown"}
    assert texts(shop.top) == {"a": "later", "b": "first"}


def test_an_edit_that_may_be_somebody_elses_stays(tmp_path):
    shop = Project(tmp_path, {"a": "one two\n"})
    with shop.call() as outer, shop.call() as inner:
        write(shop.top, {"a": "one two three\n"})
    assert shop.undo(outer) == {"a": "shared"}
    assert shop.undo(inner, only_destroyed=True) == {}
    assert texts(shop.top) == {"a": "one two three\n"}


def test_a_change_is_taken_back_only_once(tmp_path):
    shop = Project(tmp_path, {"a": "first\n"})
    with shop.call() as id_:
        write(shop.top, {"a": "1\nfirst\n"})
    assert shop.undo(id_) == {}
    write(shop.top, {"a": "1\nfirst\n\n\nlater\n"})
    shop.undo(id_)
    assert texts(shop.top) == {"a": "1\nfirst\n\n\nlater\n"}


def test_a_version_that_was_staged_since_stays_in_the_index(tmp_path):
    top = make_repository(tmp_path / "shop", {"a": "committed"})
    shop = Project(tmp_path, {"a": "staged"})
    git(top, "add", "a")
    copy = set_aside(shop.store, Loss([str(top / "a")], staged=True), what="git reset --hard", by="claude")
    note_outcome(copy.folder, [])
    write(top, {"a": "later"})
    git(top, "add", "a")
    assert shop.undo(copy.id) == {"a": "staged_since"}
    assert git(top, "show", ":a") == "later"


def test_a_damaged_content_is_not_put_back(tmp_path):
    shop = Project(tmp_path, {"a": "first"})
    with shop.call() as id_:
        write(shop.top, {"a": "second"})
    Path(TreeStore.of(shop.store, str(shop.top)).path_of(blob_id(b"first"))).write_text("fir_t")
    assert shop.undo(id_) == {"a": "damaged"}
    assert texts(shop.top) == {"a": "second"}


def test_undo_leaves_a_file_that_is_being_written(tmp_path):
    shop = Project(tmp_path, {"log": "first"})
    with shop.call() as id_:
        write(shop.top, {"log": "second"})
    with being_written(shop.top / "log"):
        assert shop.undo(id_) == {"log": "in_use"}
        assert shop.undo(id_, whole=True) == {"log": "in_use"}
    assert texts(shop.top) == {"log": "second"}


def test_a_database_is_not_put_back_beside_a_later_log(tmp_path):
    shop = Project(tmp_path, {"db": "\0first"})
    with shop.call() as id_:
        write(shop.top, {"db": "\0second"})
    write(shop.top, {"db-wal": "\0later rows"})
    assert shop.undo(id_) == {"db": "part_of_database"}
    assert texts(shop.top) == {"db": "\0second", "db-wal": "\0later rows"}
    assert shop.undo(id_, overwrites=True) == {}
    assert texts(shop.top) == {"db": "\0first"}


def test_a_database_whose_log_was_too_large_to_save_stays(tmp_path, monkeypatch):
    monkeypatch.setattr(selection, "BYTES_MAX", 5_000)
    shop = Project(tmp_path, {"db": "\0first", "db-wal": "\0" * 6_000})
    with shop.call() as id_:
        write(shop.top, {"db": "\0second", "db-wal": "\0" * 7_000})
    assert shop.undo(id_) == {"db": "database_partly_saved"}
    assert texts(shop.top)["db"] == "\0second"


def test_a_database_is_replaceable_only_with_its_log(tmp_path):
    write(tmp_path, {"db": "\0", "db-wal": "rows"})
    with pytest.raises(Refused, match="no longer fit its database"):
        check_replaceable(str(tmp_path), ["db"])
    check_replaceable(str(tmp_path), ["db", "db-wal"])


def test_nothing_is_replaceable_if_the_search_for_writers_takes_too_long(tmp_path, monkeypatch):
    def hang(*_: object) -> dict[str, file_writers.Writer]:
        raise TimeoutError

    monkeypatch.setattr(replaceable, "find_writers", hang)
    with pytest.raises(Refused, match="were not enough"):
        check_replaceable(str(tmp_path), ["a"])


@pytest.mark.parametrize("has_ended", [True, False])
def test_a_reset_of_many_files_is_told_from_later_work_without_git_for_each(tmp_path, monkeypatch, has_ended):
    names = [f"{number}.txt" for number in range(20)]
    make_repository(tmp_path / "shop", dict.fromkeys([*names, "later", "crlf"], "committed\n"))
    shop = Project(tmp_path, dict.fromkeys([*names, "later", "crlf"], "my work\n"))
    write(shop.top, {".git/info/attributes": "crlf text eol=crlf\n"})
    name = shop.begin()
    git(shop.top, "reset", "-q", "--hard")
    assert (shop.top / "crlf").read_bytes() == b"committed\r\n"
    if has_ended:
        with shop.recorder() as recorder:
            recorder.finish(name, None)
    write(shop.top, {"later": "Committed\n"})
    monkeypatch.setattr(revert, "run_git", run_git := Mock(wraps=revert.run_git))
    whole = shop.reversal(name.partition("-")[2])
    whole.plan_whole()
    assert whole.later_work() == [str(shop.top / "later")]
    assert run_git.call_count < 10
    assert not any(path.name in names for path in tmp_path.glob("tmp*/**/*")), "they need no checkout"
