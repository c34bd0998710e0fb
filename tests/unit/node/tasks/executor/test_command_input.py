"""Tests of a command's input: each byte reaches it once, also if a node that was killed sends some again."""

from __future__ import annotations

import os
import select
from pathlib import Path

import pytest

from node.base.system.files import opened_folder
from node.tasks.executor.command_input import DATA_BYTES_MAX, CommandInput, input_frames, read_taken


class Given:
    """The pipes of one command."""

    def __init__(self, folder: Path) -> None:
        os.mkfifo(folder / "input")
        self.at = os.open(folder, os.O_RDONLY)
        assert read_taken(self.at) is None
        self.input = CommandInput(self.at)
        self.node = os.open(folder / "input", os.O_RDWR | os.O_NONBLOCK)
        self._poll = select.poll()
        self.stdin = self.input.open(self._poll)

    def copy(self) -> None:
        while ready := self._poll.poll(0):
            for fd, events in ready:
                self.input.handle(fd, events)

    def write(self, offset: int, data: bytes) -> None:
        for frame in input_frames(offset, data):
            os.write(self.node, frame)
        self.copy()


@pytest.fixture
def given(tmp_path: Path) -> Given:
    return Given(tmp_path)


def test_repeated_input_is_skipped_and_the_end_comes_once(given: Given):
    given.write(0, b"first")
    given.write(0, b"first second")
    given.write(3, b"st")
    assert read_taken(given.at) == (12, False)
    given.write(12, b"")
    given.write(12, b"late")
    assert read_taken(given.at) == (12, True)
    assert os.read(given.stdin, 100) + os.read(given.stdin, 100) == b"first second"


def test_a_command_that_does_not_read_stops_the_copy(given: Given):
    content = os.urandom(20 * DATA_BYTES_MAX)
    frames, got, blocked = list(input_frames(0, content)), b"", False
    while len(got) < len(content):
        try:
            while frames:
                os.write(given.node, frames[0])
                frames.pop(0)
                given.copy()
        except BlockingIOError:
            blocked = True
        got += os.read(given.stdin, 65536)
        given.copy()
    assert got == content
    assert blocked or not frames


def test_a_command_that_closes_its_input_needs_no_more(given: Given):
    os.close(given.stdin)
    given.write(0, b"x")
    given.write(1, b"y")
    taken = read_taken(given.at)
    assert taken is not None
    assert taken[1]


def test_the_count_is_not_written_into_a_hard_link(tmp_path: Path):
    (tmp_path / "key").write_text("mine")
    os.link(tmp_path / "key", tmp_path / "taken")
    os.mkfifo(tmp_path / "input")
    with opened_folder(tmp_path) as at, pytest.raises(FileExistsError):
        CommandInput(at)
    assert (tmp_path / "key").read_text() == "mine"
