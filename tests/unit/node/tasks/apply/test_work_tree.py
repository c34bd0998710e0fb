"""Tests of file access to a work tree with obstacles such as links and changed files."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from node.base.git.untracked import HALF_WRITTEN
from node.tasks.apply import work_tree
from node.tasks.apply.work_tree import FileChanged, NewFile, WorkTree, open_for_writing
from node.tasks.state.ignored_files import OF_EDITOR
from tests.support.fakes.recorded_calls import texts
from tests.support.fakes.trees import write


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
            lambda: tree.put({b"a": NewFile(source, seen)}),
            lambda: tree.remove(b"a", seen),
            lambda: tree.put({b"a": NewFile(source, None)}),
        ):
            with pytest.raises(FileChanged):
                act()
        assert (tmp_path / "top" / "a").read_text() == "newer\n"
        tree.put({b"a": NewFile(source, tree.stamp(b"a"))})
        assert (tmp_path / "top" / "a").read_text() == "new\n"
    assert os.listdir(tmp_path / "top") == ["a"], "nothing half written is left"


def test_the_files_before_a_changed_one_are_written_and_nothing_is_left_of_the_others(tmp_path: Path, source: Path):
    write(tmp_path / "top", {"b": "mine"})
    with WorkTree(tmp_path / "top") as tree, pytest.raises(FileChanged, match="b"):
        tree.put(dict.fromkeys((b"a", b"b", b"c", b"d/e"), NewFile(source, None)))
    assert texts(tmp_path / "top") == {"a": "new\n", "b": "mine"}


def test_no_file_has_its_name_before_it_is_synced_and_its_folders_are_synced_after(tmp_path, source, monkeypatch):
    synced = []
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append((os.fstat(fd).st_ino, (tmp_path / "top/a").exists())))
    with WorkTree(tmp_path / "top") as tree:
        tree.put(dict.fromkeys((b"a", b"d/e"), NewFile(source, None)))
    inodes = [(tmp_path / "top" / path).stat().st_ino for path in ("a", "d/e", "", "d")]
    assert synced == list(zip(inodes, (False, False, True, True), strict=True))


KILLED = """
import os, sys
from pathlib import Path
from node.tasks.apply.work_tree import NewFile, open_for_writing

folder, real, calls = Path(sys.argv[1]), getattr(os, sys.argv[2]), []

def die_at_second(*words, **named):
    real(*words, **named)
    calls.append(words)
    if len(calls) == 2:
        os.kill(os.getpid(), 9)

setattr(os, sys.argv[2], die_at_second)
paths = (b"a", b"d[1]/b", b"d[1]/c")
with open_for_writing(folder / "top", paths, folder) as tree:
    tree.put({path: NewFile(folder / "source", tree.stamp(path)) for path in paths})
"""


@pytest.mark.parametrize(("call", "named"), [("fchmod", []), ("link", ["a", "d[1]/b"])])
def test_a_kill_leaves_only_whole_files_and_the_next_write_removes_the_temporary_ones(tmp_path, source, call, named):
    write(top := tmp_path / "top", {"d[1]/c": "old\n"})
    killed = subprocess.run([sys.executable, "-c", KILLED, tmp_path, call], check=False, timeout=60)
    assert killed.returncode == -signal.SIGKILL
    left = {path: text for path, text in texts(top).items() if ".hivemesh-" not in path}
    assert left == dict.fromkeys(named, "new\n") | {"d[1]/c": "old\n"} != texts(top)
    paths = (b"a", b"d[1]/b", b"d[1]/c")
    with open_for_writing(top, paths, tmp_path) as tree:
        tree.put({path: NewFile(source, tree.stamp(path)) for path in paths})
    assert texts(top) == dict.fromkeys(("a", "d[1]/b", "d[1]/c"), "new\n")


def test_few_bytes_are_in_temporary_files_at_once_and_no_run_sends_them(tmp_path, source, monkeypatch):
    top, temporary = tmp_path / "top", []
    monkeypatch.setattr(work_tree, "BATCH_BYTES", 8)
    monkeypatch.setattr(work_tree, "sync_together", lambda *_: temporary.append(list(top.rglob(".*"))))
    with WorkTree(top) as tree:
        written = tree.put({b"d/%d" % number: NewFile(source, None) for number in range(5)})
    assert list(map(len, temporary)) == [2, 2, 1, 0]
    assert texts(top) == dict.fromkeys(map(os.fsdecode, written), "new\n")
    assert len(written) == 5
    assert all(HALF_WRITTEN.search(bytes(file)) and OF_EDITOR.fullmatch(file.name) for file in temporary[0])


def test_new_files_get_the_permissions_of_their_directory(tmp_path: Path, source: Path):
    source.chmod(0o700)
    with WorkTree(tmp_path / "top") as tree:
        tree.put({b"deep/er/run": NewFile(source, None)})
        path = tmp_path / "top" / "deep" / "er" / "run"
        assert (path.stat().st_mode & 0o777, path.parent.stat().st_mode & 0o777) == (0o750, 0o750)
        source.chmod(0o600)
        tree.put({b"deep/er/run": NewFile(source, tree.stamp(b"deep/er/run"))})
        assert path.stat().st_mode & 0o777 == 0o640, "it is no program any more"
        tree.remove(b"deep/er/run", tree.stamp(b"deep/er/run"))
        assert not list((tmp_path / "top").iterdir()), "folders that are empty without it go too"


def test_no_link_in_a_path_is_followed(tmp_path: Path, source: Path):
    (tmp_path / "outside").mkdir()
    (tmp_path / "top" / "link").symlink_to(tmp_path / "outside")
    with WorkTree(tmp_path / "top") as tree:
        with pytest.raises(OSError, match="link"):
            tree.put({b"link/x": NewFile(source, None)})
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
        tree.put({b"folder/link": NewFile(source, None)})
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
            tree.put({b"out/report.txt": NewFile(source, None)})
    assert caught.value.filename == b"out/report.txt"


def test_a_link_with_the_name_of_the_temporary_file_is_not_written_through(tmp_path: Path, source: Path):
    (tmp_path / "key").write_text("mine")
    with WorkTree(tmp_path / "top") as tree:
        (tmp_path / "top" / os.fsdecode(tree.temporary + b"-0~")).symlink_to(tmp_path / "key")
        with pytest.raises(FileChanged):
            tree.put({b"a": NewFile(source, None)})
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
