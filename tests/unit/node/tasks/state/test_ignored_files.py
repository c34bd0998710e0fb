"""Links among the ignored files that are compared between two machines."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.tasks.state import ignored_files
from node.tasks.state.ignored_files import find_ignored
from tests.support.fakes.trees import write


def test_a_link_named_like_output_does_not_count_for_the_size_of_a_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(ignored_files, "FOLDER_FILES_MAX", 1)
    write(tmp_path, {"local/settings": "a", "outside/key": ""})
    (tmp_path / "local/main.o").symlink_to(tmp_path / "outside")
    assert list(find_ignored(tmp_path, ["local/"], {}, lambda path: False)) == ["local/settings"]


def test_a_file_that_has_just_left_the_tree_is_not_read_through_a_link(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    write(tmp_path, {"tree/settings": "a"})
    place = tmp_path / "tree/settings"
    listed = place.lstat()
    monkeypatch.setattr(ignored_files._Search, "_state", lambda search, path: listed)
    assert find_ignored(place.parent, ["settings"], {}, lambda path: False)["settings"].content
    place.symlink_to(place.rename(tmp_path / "outside"))
    assert not find_ignored(place.parent, ["settings"], {}, lambda path: False)["settings"].content


def test_a_folder_that_is_not_searched_is_listed_as_unread(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(ignored_files, "FOLDER_FILES_MAX", 2)
    write(tmp_path, dict.fromkeys(["many/a", "many/b", "many/c", "clone/.git/HEAD", "few/a", "few/b"], "1"))
    found = find_ignored(tmp_path, ["many/", "clone/", "few/"], {}, lambda path: False)
    is_read = {path: bool(file.content) for path, file in found.items()}
    assert is_read == {"many/": False, "clone/": False, "few/a": True, "few/b": True}


def test_the_files_of_an_editor_are_left_out_but_not_a_namesake(tmp_path: Path):
    write(tmp_path, {"tags": "!_TAG_FILE_FORMAT", "own/tags": "red, green", "own/.app.py.swp": "1"})
    assert list(find_ignored(tmp_path, ["tags", "own/"], {}, lambda path: False)) == ["own/tags"]
