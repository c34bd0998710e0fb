"""Tests of file access to a work tree with obstacles such as links and changed files."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from node.tasks.apply.work_tree import FileChanged, WorkTree


@pytest.fixture
def source(tmp_path: Path) -> Path:
    (tmp_path / "source").write_text("new\n")
    (tmp_path / "top").mkdir(mode=0o750)
    (tmp_path / "top").chmod(0o750)
    return tmp_path / "source"


def test_a_file_is_replaced_only_in_its_recorded_state(tmp_path: Path, source: Path):
    (tmp_path / "top" / "a").write_text("old\n")
    with WorkTree(tmp_path / "top") as tree:
        seen = tree.stamp(b"a")
        assert tree.stamp(b"none") is None
        (tmp_path / "top" / "a").write_text("newer\n")
        for act in (
            lambda: tree.put(b"a", source, seen),
            lambda: tree.remove(b"a", seen),
            lambda: tree.put(b"a", source, None),
        ):
            with pytest.raises(FileChanged):
                act()
        assert (tmp_path / "top" / "a").read_text() == "newer\n"
        tree.put(b"a", source, tree.stamp(b"a"))
        assert (tmp_path / "top" / "a").read_text() == "new\n"
    assert os.listdir(tmp_path / "top") == ["a"], "nothing half written is left"


def test_new_files_get_the_permissions_of_their_directory(tmp_path: Path, source: Path):
    source.chmod(0o700)
    with WorkTree(tmp_path / "top") as tree:
        tree.put(b"deep/er/run", source, None)
        path = tmp_path / "top" / "deep" / "er" / "run"
        assert (path.stat().st_mode & 0o777, path.parent.stat().st_mode & 0o777) == (0o750, 0o750)
        source.chmod(0o600)
        tree.put(b"deep/er/run", source, tree.stamp(b"deep/er/run"))
        assert path.stat().st_mode & 0o777 == 0o640, "it is no program any more"
        tree.remove(b"deep/er/run", tree.stamp(b"deep/er/run"))
        assert not list((tmp_path / "top").iterdir()), "folders that are empty without it go too"


def test_no_link_in_a_path_is_followed(tmp_path: Path, source: Path):
    (tmp_path / "outside").mkdir()
    (tmp_path / "top" / "link").symlink_to(tmp_path / "outside")
    with WorkTree(tmp_path / "top") as tree:
        with pytest.raises(OSError, match="link"):
            tree.put(b"link/x", source, None)
        assert tree.stamp(b"link/x") is None
        assert tree.obstacle(b"link/x", ()) == b"link"
        assert tree.obstacle(b"link/x", {b"link"}) == b"", "where it goes first, it is in nobody's way"
    assert not list((tmp_path / "outside").iterdir())


def test_files_in_the_way_are_found(tmp_path: Path, source: Path):
    (tmp_path / "top" / "folder" / "in").mkdir(parents=True)
    (tmp_path / "top" / "folder" / "in" / "x").touch()
    (tmp_path / "top" / "folder" / "in" / "loop").symlink_to(".")
    with WorkTree(tmp_path / "top") as tree:
        assert tree.obstacle(b"folder", {b"folder/in/x"}) == b"folder/in/loop"
        assert tree.obstacle(b"folder", {b"folder/in/x", b"folder/in/loop"}) == b""
        assert tree.obstacle(b"folder/in/x/y", ()) == b"folder/in/x"
        assert tree.obstacle(b"free/x", ()) == b""
        source.unlink()
        source.symlink_to("in/x")
        tree.put(b"folder/link", source, None)
    assert os.readlink(tmp_path / "top" / "folder" / "link") == "in/x"


def test_a_failed_write_names_the_file_and_not_its_temporary_copy(
    tmp_path: Path, source: Path, monkeypatch: pytest.MonkeyPatch
):
    real_open = os.open

    def open_read_only(name, flags, *args, **options):  # Permissions would not stop root.
        if flags & os.O_CREAT:
            raise PermissionError(13, "Permission denied", name)
        return real_open(name, flags, *args, **options)

    with WorkTree(tmp_path / "top") as tree:
        monkeypatch.setattr(os, "open", open_read_only)
        with pytest.raises(PermissionError) as caught:
            tree.put(b"out/report.txt", source, None)
    assert caught.value.filename == b"out/report.txt"


def test_a_link_with_the_name_of_the_temporary_file_is_not_written_through(tmp_path: Path, source: Path):
    (tmp_path / "key").write_text("mine")
    with WorkTree(tmp_path / "top") as tree:
        (tmp_path / "top" / os.fsdecode(tree.temporary)).symlink_to(tmp_path / "key")
        with pytest.raises(FileChanged):
            tree.put(b"a", source, None)
    assert ((tmp_path / "key").read_text(), os.listdir(tmp_path / "top")) == ("mine", [])


def test_a_folder_that_has_just_become_a_link_is_not_listed(
    tmp_path: Path, source: Path, monkeypatch: pytest.MonkeyPatch
):
    (folder := tmp_path / "top" / "folder").mkdir()
    with WorkTree(tmp_path / "top") as tree:
        seen = tree.stamp(b"folder")
        monkeypatch.setattr(tree, "stamp", lambda path: seen)
        folder.rmdir()
        folder.symlink_to(tmp_path)
        with pytest.raises(OSError, match="folder"):
            tree.obstacle(b"folder", ())
