"""Durable writes: on macOS they pass the disk's cache. Its answers are constructed from fcntl(2)."""

from __future__ import annotations

import errno
import fcntl
import os
from pathlib import Path

import pytest

from mesh.base.db import replace_private
from mesh.base.disk import sync_to_disk


@pytest.mark.parametrize(
    ("platform", "error", "asked"),
    [("linux", 0, []), ("darwin", 0, [51]), ("darwin", errno.ENOTSUP, [51]), ("darwin", errno.EIO, [51])],
)
def test_macos_is_asked_to_empty_the_disks_cache(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, platform: str, error: int, asked: list[int]
):
    calls, raised = [], 0

    def control(fd: int, command: int) -> None:
        calls.append(command)
        if error:
            raise OSError(error, "")

    with (tmp_path / "file").open("wb") as file, monkeypatch.context() as patch:
        patch.setattr("mesh.base.disk._DARWIN", platform == "darwin")
        patch.setattr(fcntl, "fcntl", control)
        try:
            sync_to_disk(file.fileno())
        except OSError as fault:
            raised = fault.errno
    assert (calls, raised) == (asked, errno.EIO if error == errno.EIO else 0)


def test_a_disk_that_cannot_keep_the_data_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    def fail(fd: int) -> None:
        raise OSError(errno.EIO, "the disk failed")

    path = tmp_path / "file"
    path.write_bytes(b"old")
    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(OSError, match="the disk failed"):
        replace_private(path, [b"new"])
    assert [one.read_bytes() for one in tmp_path.iterdir()] == [b"old"]


def test_a_replaced_file_is_private_and_never_written_through_a_link(tmp_path: Path):
    path, other = tmp_path / "file", tmp_path / "other"
    replace_private(path, [b"secret"], durable=False)
    assert path.stat().st_mode & 0o777 == 0o600
    other.write_bytes(b"kept")
    (tmp_path / f".file.{os.getpid()}.new").symlink_to(other)
    with pytest.raises(OSError, match="link"):
        replace_private(path, [b"new"], durable=False)
    assert (path.read_bytes(), other.read_bytes()) == (b"secret", b"kept")
