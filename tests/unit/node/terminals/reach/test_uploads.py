"""Tests of the store of ``put``, in a folder that hostile code can change."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.terminals.reach import uploads
from node.terminals.reach.uploads import KEEP_D, PARTIAL_S, STORE_BYTES_MAX, Upload, file_name_untrusted, sweep


@pytest.fixture
def home(tmp_path: Path) -> Iterator[int]:
    for name in ("home", "outside"):
        (tmp_path / name).mkdir()
    fd = os.open(tmp_path / "home", os.O_RDONLY)
    yield fd
    os.close(fd)


def put(home: int, tmp_path: Path, content: bytes = b"abc") -> Path:
    with closing(Upload(home, f"{tmp_path}/home", len(content), time.time())) as upload:
        upload.write(content)
        return Path(upload.commit("a.png"))


@pytest.mark.parametrize(
    ("name", "safe"),
    [
        (b"../../.ssh/authorized_keys", "authorized_keys"),
        (b"..", "file"),
        (b"a/", "file"),
        (b"-rf", "rf"),
        (b"Screen Shot $(x)\n\x1b\0\xff.png", "Screen_Shot_x_.png"),
        ("Übung\u202e.txt".encode(), "Übung_.txt"),
        (b"a" * 250 + b".jpeg", "a" * 55 + ".jpeg"),
    ],
)
def test_a_hostile_name_becomes_a_plain_one(name: bytes, safe: str):
    assert file_name_untrusted(name) == safe


def test_a_file_and_its_folders_are_synced_before_its_path_is_told(
    home: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    synced = []
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append(os.fstat(fd).st_ino))
    path, second = put(home, tmp_path), put(home, tmp_path, b"")
    assert synced[:4] == [one.stat().st_ino for one in (path, *path.parents[:3])]
    assert (path.read_bytes(), second.read_bytes(), path.stat().st_mode & 0o777) == (b"abc", b"", 0o600)


def test_no_link_is_followed(home: int, tmp_path: Path):
    store, outside = tmp_path / "home/put", tmp_path / "outside"
    (outside / "a.png").write_text("kept")
    store.symlink_to(outside)
    with pytest.raises(NotADirectoryError):
        put(home, tmp_path)
    store.unlink()
    with closing(Upload(home, "", 3, time.time())) as upload:
        (slot,) = store.iterdir()
        (slot / "a.png").symlink_to(outside / "a.png")
        slot.rename(store / "moved")
        slot.symlink_to(outside)
        upload.write(b"new")
        upload.commit("a.png")
    os.mkfifo(store / "0123abcd")
    sweep(home, time.time() + 1e9)
    assert [(path.name, path.read_text()) for path in outside.iterdir()] == [("a.png", "kept")]


def test_files_that_still_arrive_count_for_the_quota(home: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(uploads, "DISK_FREE_BYTES_MIN", -STORE_BYTES_MAX)
    with closing(Upload(home, "", STORE_BYTES_MAX - 2, time.time())), pytest.raises(Refused, match="limit"):
        put(home, tmp_path)
    assert list((tmp_path / "home/put").iterdir()) == []
    monkeypatch.setattr(uploads, "FILES_MAX", 1)
    put(home, tmp_path)
    with pytest.raises(Refused, match="limit"):
        put(home, tmp_path)


def test_a_nearly_full_disk_is_refused(home: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(uploads, "DISK_FREE_BYTES_MIN", 1 << 60)
    with pytest.raises(Refused, match="full"):
        put(home, tmp_path)


def test_what_a_crash_left_goes_first_and_files_after_their_time(home: int, tmp_path: Path):
    path = put(home, tmp_path)
    with closing(Upload(home, "", 10, time.time())):
        assert sweep(home, time.time()) == (2, 13)
        assert sweep(home, time.time() + PARTIAL_S + 1) == (1, 3)
    assert sweep(home, time.time() + KEEP_D * 86_400 + 1) == (0, 0)
    assert not path.parent.exists()


def test_a_file_is_not_written_through_a_hard_link_in_its_new_folder(
    home: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    def plant_and_open(at: int, name: str, flags: int) -> int:
        os.link(victim, name, dst_dir_fd=at)
        return open_file(at, name, flags)

    (victim := tmp_path / "outside/victim").write_text("mine")
    open_file = uploads.open_file
    monkeypatch.setattr(uploads, "open_file", plant_and_open)
    with pytest.raises(FileExistsError):
        put(home, tmp_path)
    assert victim.read_text() == "mine"
