"""Many files are synced together, but not together with much data of other programs."""

from __future__ import annotations

import errno
import io
import os
import sys
from pathlib import Path

import pytest

from node.base.system import batch_sync
from node.base.system.files import opened_user_folder
from tests.support.fakes.trees import write

NAMES = [str(number) for number in range(batch_sync.FILES_MIN)]


def sync(folder: Path) -> None:
    write(folder, dict.fromkeys(NAMES, "new"))
    with opened_user_folder(folder) as top:
        batch_sync.sync_together(top, list(map(os.fsencode, NAMES)))


@pytest.mark.parametrize(
    ("platform", "dirty_kb", "works", "expected"),
    [
        ("linux", 1_000, True, ["all"]),
        ("linux", 1_000, False, ["all", *len(NAMES) * ["file"]]),
        ("linux", 1_000_000, True, len(NAMES) * ["file"]),
        ("darwin", 0, True, [*len(NAMES) * ["file"], "cache"]),
    ],
)
def test_each_file_is_covered_by_a_sync(tmp_path, monkeypatch, platform, dirty_kb, works, expected):
    calls = []
    memory = io.StringIO(f"Dirty: {dirty_kb} kB\nWriteback: 0 kB\n")
    monkeypatch.setattr(batch_sync, "open", lambda path: memory, raising=False)
    monkeypatch.setattr(batch_sync, "_sync_file_system", lambda top, paths: calls.append("all") or works)
    monkeypatch.setattr(batch_sync, "sync_to_disk", lambda handle: calls.append("cache"))
    monkeypatch.setattr(os, "fsync", lambda handle: calls.append("file"))
    monkeypatch.setattr(os, "posix_fadvise", lambda *_: None, raising=False)
    monkeypatch.setattr(os, "POSIX_FADV_DONTNEED", 4, raising=False)
    monkeypatch.setattr(sys, "platform", platform)
    sync(tmp_path)
    assert calls == expected


def test_a_failed_write_is_reported(tmp_path, monkeypatch):
    def fail(handle: int) -> None:
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(batch_sync, "_WITH_SYNCFS", ())
    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(OSError, match="Input/output"):
        sync(tmp_path)
