"""Atomic and durable writes."""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.base.system.disk import Descriptor, lock_folder, make_folders, replace_file


def test_a_file_is_private_unless_its_mode_is_kept_and_its_name_may_be_long(tmp_path: Path) -> None:
    path = tmp_path / ("a" * 255)
    assert replace_file(path, [b"ab", b"c"], durable=False, mode=None) == 3
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"abc", 0o600)
    path.chmod(0o666)
    replace_file(path, b"d", durable=True, mode=None)
    assert path.stat().st_mode & 0o777 == 0o666
    replace_file(path, b"e", durable=True)
    assert (path.read_bytes(), path.stat().st_mode & 0o777, list(tmp_path.iterdir())) == (b"e", 0o600, [path])


def test_an_interrupted_write_leaves_only_the_old_file(tmp_path: Path) -> None:
    def pieces() -> Iterator[bytes]:
        yield b"new"
        raise KeyboardInterrupt

    (path := tmp_path / "a").write_bytes(b"old")
    with pytest.raises(KeyboardInterrupt):
        replace_file(path, pieces(), durable=True)
    assert (path.read_bytes(), list(tmp_path.iterdir())) == (b"old", [path])


def test_only_a_file_system_that_syncs_no_folder_is_excused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fsync(handle: int) -> None:
        if stat.S_ISDIR(os.fstat(handle).st_mode):
            raise OSError(number, os.strerror(number))

    monkeypatch.setattr(os, "fsync", fsync)
    number = errno.EINVAL
    replace_file(tmp_path / "a", b"", durable=True)
    number = errno.EIO
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        replace_file(tmp_path / "a", b"", durable=True)


def test_new_folders_are_private_and_durable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    synced: list[int] = []
    monkeypatch.setattr(os, "fsync", lambda handle: synced.append(os.fstat(handle).st_ino))
    for _ in range(2):
        make_folders(tmp_path / "a/b")
    assert synced == [tmp_path.stat().st_ino, (tmp_path / "a").stat().st_ino]
    assert {(tmp_path / name).stat().st_mode & 0o777 for name in ("a", "a/b")} == {0o700}


def test_a_locked_folder_has_no_second_writer(tmp_path: Path) -> None:
    with Descriptor(lock_folder(str(tmp_path), 0.004)), pytest.raises(TimeoutError):
        lock_folder(str(tmp_path), 0.004)


def test_a_link_at_the_temporary_name_is_not_followed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "urandom", bytes)
    (tmp_path / "outside").write_text("kept")
    (tmp_path / "file.000000000000.tmp").symlink_to(tmp_path / "outside")
    with pytest.raises(FileExistsError):
        replace_file(tmp_path / "file", b"new", durable=False)
    assert (tmp_path / "outside").read_text() == "kept"
