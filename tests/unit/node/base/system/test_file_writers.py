"""Finding who writes to a file."""

from __future__ import annotations

import os
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from node.base.system import file_writers
from node.base.system.file_writers import find_deleted, find_writers


def test_a_file_has_a_writer_while_it_is_open_for_writing_even_if_it_was_replaced(tmp_path: Path):
    log, read = tmp_path.resolve() / "log", tmp_path.resolve() / "read"
    read.touch()
    with log.open("w"), read.open():
        assert {path: one.pid for path, one in find_writers([str(log), str(read)]).items()} == {str(log): os.getpid()}
        read.replace(log)
        assert [one.writer.pid for one in find_deleted([str(log)])] == [os.getpid()]


def test_a_lock_proves_a_hidden_writer_of_a_database(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    (tmp_path / "shop.db").touch()
    paths = [str(tmp_path / "shop.db")]
    monkeypatch.setattr(file_writers, "_is_locked", lambda path: True)  # A process does not see its own locks.
    assert find_writers(paths, paths) == {paths[0]: file_writers.Writer()}


def test_a_search_that_hangs_does_not_pass_for_one_without_writers(monkeypatch: pytest.MonkeyPatch):
    over = threading.Event()
    monkeypatch.setattr(file_writers, "SEARCH_S", 0)
    monkeypatch.setattr(file_writers, "_search", lambda *_: over.wait(10))
    try:
        with pytest.raises(TimeoutError):
            find_writers(["log"])
    finally:
        over.set()


def test_a_link_to_a_locked_database_has_no_writer(tmp_path: Path):
    database, link = paths = [str(tmp_path / name) for name in ("shop.db", "link.db")]
    os.symlink(database, link)
    lock = "import fcntl, sys; f = open(sys.argv[1], 'w'); fcntl.lockf(f, fcntl.LOCK_EX); print(); sys.stdin.read()"
    with subprocess.Popen(
        [sys.executable, "-ISuc", lock, database], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as writer:
        writer.stdout.readline()
        assert list(find_writers(paths, paths)) == [database]
