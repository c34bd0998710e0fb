"""The short TMPDIR of macOS."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.tasks.launcher import temporary
from node.tasks.launcher.executor_handle import prepare_folder
from node.tasks.launcher.temporary import drop_unused_links, temporary_folder


@pytest.fixture(autouse=True)
def _on_a_mac(tmp_path, monkeypatch):
    monkeypatch.setattr(temporary, "DARWIN", True)
    monkeypatch.setattr(temporary, "LINKS", tmp_path / "private/t")


def test_a_link_lasts_as_long_as_its_tasks_folder(tmp_path):
    for name in ("ended", "running"):
        prepare_folder(tmp_path / name)
    ended, running = (Path(temporary_folder(tmp_path / name)) for name in ("ended", "running"))
    assert (running.parent.parent, running.resolve()) == (temporary.LINKS, tmp_path / "running/tmp")
    assert temporary_folder(tmp_path / "running") == str(running)
    ended.rmdir()
    drop_unused_links()
    assert list(temporary.LINKS.iterdir()) == [running.parent]


def test_a_place_that_others_can_change_is_neither_used_nor_emptied(tmp_path):
    temporary.LINKS.mkdir(mode=0o700, parents=True)
    temporary.LINKS.parent.chmod(0o777)
    (temporary.LINKS / "theirs").touch()
    assert temporary_folder(tmp_path / "task") == str(tmp_path / "task/tmp")
    drop_unused_links()
    assert [one.name for one in temporary.LINKS.iterdir()] == ["theirs"]
