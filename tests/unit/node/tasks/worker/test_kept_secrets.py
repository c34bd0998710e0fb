"""Logins that an earlier version saved with a run's output."""

from __future__ import annotations

from pathlib import Path

from node.tasks.worker.kept_secrets import name_earlier_logins
from node.tasks.worker.workspace_parts import OTHER_FILES
from node.undo.output_copies import adopt, update_about
from node.undo.store import list_copies
from tests.support.fakes.trees import write


def test_a_login_in_a_copy_that_was_not_screened_is_named_once_with_the_way_to_delete_it(tmp_path: Path):
    write(tmp_path, {"old/files/home/.npmrc": "token"})
    store, place = str(tmp_path / "undo"), str(tmp_path / "tasks/old" / OTHER_FILES)
    files = {"home/.npmrc": (tmp_path / "old/files/home/.npmrc").stat()}
    adopt(store, str(tmp_path / "old"), files, path=place, what="", project="", series="a")
    [copy] = list_copies(store)
    update_about(copy, {"is_screened": False})
    note = name_earlier_logins(store)
    assert "~/.npmrc" in note
    assert f"self disk --free {copy.id}" in note
    assert name_earlier_logins(store) == ""
