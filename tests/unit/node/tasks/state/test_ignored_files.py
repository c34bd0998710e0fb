"""Links among the ignored files that are compared between two machines."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.tasks.state import ignored_files
from node.tasks.state.ignored_files import find_ignored
from tests.fakes.trees import write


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
