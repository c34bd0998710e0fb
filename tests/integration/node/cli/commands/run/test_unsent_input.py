"""Tests of the note about input that ``run`` does not send."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.fakes.commands import call_process


@contextmanager
def opened(kind: str, folder: Path) -> Iterator[int]:
    """Open standard input of one kind, and assert that nobody has read from it."""
    writing = -1
    if kind.endswith("pipe"):
        fd, writing = os.pipe()
        if kind == "pipe":
            os.write(writing, b"x")
    elif kind == "device":
        fd = os.open(os.devnull, os.O_RDONLY)
    else:
        (folder / "input").write_text("" if kind == "empty file" else "x")
        fd = os.open(folder / "input", os.O_RDONLY)
        os.lseek(fd, int(kind == "read file"), os.SEEK_SET)
    yield fd
    assert kind not in ("pipe", "file") or os.read(fd, 9) == b"x"
    for one in {fd, writing} - {-1}:
        os.close(one)


@pytest.mark.parametrize("kind", ["pipe", "file", "empty pipe", "empty file", "read file", "device"])
def test_only_input_with_content_is_noted(tmp_path: Path, kind: str):
    with opened(kind, tmp_path) as fd:
        assert ("add -i" in call_process(tmp_path, "run", "mini", "--", "cat", stdin=fd).err) == (
            kind in ("pipe", "file")
        )
        assert "add -i" not in call_process(tmp_path, "-q", "run", "mini", "--", "cat", stdin=fd).err
