"""A home that a released version made on macOS is found, and moved whole or not at all."""

from __future__ import annotations

import fcntl
import os
import sys
from pathlib import Path

import pytest

from node.base.home.paths import find_home, mac_folders
from node.machines.upkeep.purge import purge_home
from node.migrations.relocate import relocate


@pytest.fixture
def folders(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "platform", "darwin")
    first, usual = map(Path, mac_folders(str(tmp_path)))
    for name in ("identity/node.key", "tasks/a/lock"):
        (first / name).parent.mkdir(parents=True)
        (first / name).write_text("kept")
    return first, usual


def found(user):
    return find_home(None, {"HOME": str(user)})


def test_the_home_moves_once_and_its_old_paths_still_work(tmp_path, folders):
    first, usual = folders
    before = found(tmp_path)
    assert before.data_dir == str(first)
    inode = (first / "tasks/a").stat().st_ino
    for _ in range(2):
        home, warnings = relocate(found(tmp_path), str(tmp_path))
        assert (home.config_dir, home.data_dir, home.log_dir, warnings) == (str(usual), str(usual), before.log_dir, [])
    assert (usual / "tasks/a").stat().st_ino == inode
    assert (first / "identity/node.key").read_text() == "kept"


def test_a_crash_before_the_link_loses_nothing(tmp_path, folders):
    first, usual = folders
    usual.parent.mkdir(parents=True)
    first.rename(usual)
    assert found(tmp_path).data_dir == str(usual)


@pytest.mark.parametrize("obstacle", ["a task or terminal runs", "that exists", "is a link", "Not a directory"])
def test_a_home_that_cannot_move_stays_in_use_and_says_why(tmp_path, folders, obstacle):
    first, usual = folders
    with (first / "tasks/a/lock").open() as lock:
        if obstacle == "that exists":
            (usual / "identity").mkdir(parents=True)
        elif obstacle == "is a link":
            first.symlink_to(first.rename(tmp_path / "other disk"))
        elif obstacle == "Not a directory":
            (tmp_path / ".local").touch()
        else:
            fcntl.flock(lock, fcntl.LOCK_EX)
        home, (warning,) = relocate(found(tmp_path), str(tmp_path))
    assert obstacle in warning
    assert home.data_dir == found(tmp_path).data_dir == str(first)
    assert (home.identity_dir / "node.key").exists()


def test_a_home_that_the_user_has_named_stays(tmp_path, folders):
    home = find_home(str(folders[0]), {})
    assert relocate(home, str(tmp_path)) == (home, [])
    assert not os.path.lexists(folders[1])


def test_a_purge_deletes_the_link_that_the_move_has_left(tmp_path, folders):
    purge_home(relocate(found(tmp_path), str(tmp_path))[0])
    assert list(map(os.path.lexists, folders)) == [False, False]
