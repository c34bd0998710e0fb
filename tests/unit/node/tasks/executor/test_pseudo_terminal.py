"""Tests of the terminal of ``run -t``: a real one, whose program is the test, with a clock that the test sets."""

from __future__ import annotations

import os
import select
import termios
import tty
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.base.system.files import opened_folder
from node.base.system.late_keys import LATE_MS
from node.base.system.tty_frames import KEYS_BYTES_MAX, WINDOW_BYTES, TtyFrame, split_frames_untrusted
from node.tasks.executor.pseudo_terminal import AWAY_MS, PseudoTerminal, read_losses
from tests.process.nodes import until


class Rig:
    def __init__(self, folder: Path) -> None:
        os.mkfifo(folder / "input")
        self.at = os.open(folder, os.O_RDONLY)
        self.fifo = os.open(folder / "input", os.O_RDWR)
        self.now_ms = 10_000
        self.log = b""
        self.terminal = PseudoTerminal(self.at, (80, 24), self._store, lambda: self.now_ms)
        self.device = self.terminal.device
        self.poll = select.poll()
        tty.setraw(self.device)
        os.set_blocking(self.device, False)

    def _store(self, data: bytes) -> int:
        self.log += data
        return len(self.log)

    def turn(self) -> bool:
        self.terminal.prepare(self.poll)
        return any([self.terminal.handle(fd) for fd, _ in self.poll.poll(0)])

    def send(
        self,
        keys: bytes,
        *,
        age_ms: int = 0,
        drops: int = 0,
        shown: int | None = None,
        size: tuple[int, int] = (80, 24),
    ) -> None:
        os.write(
            self.fifo,
            TtyFrame(self.now_ms - age_ms, len(self.log) if shown is None else shown, drops, *size, keys).encode(),
        )
        self.turn()
        select.select([self.device], [], [], 0)  # This waits until the kernel has passed the input on.

    def read(self) -> bytes:
        got = b""
        while select.select([self.device], [], [], 0)[0]:
            got += os.read(self.device, 1 << 16)
        return got

    def prints(self, output: bytes) -> None:
        os.write(self.device, output)
        until("it is stored", lambda: (self.turn(), self.log.endswith(output))[1])


@pytest.fixture
def rig(tmp_path: Path) -> Iterator[Rig]:
    made = Rig(tmp_path)
    yield made
    made.terminal.close()
    for fd in (made.at, made.fifo):
        os.close(fd)


def test_late_keys_and_those_behind_them_are_dropped_until_the_viewer_knows(rig: Rig):
    rig.send(b"a", age_ms=LATE_MS)
    rig.send(b"rm x", age_ms=LATE_MS + 1)
    rig.send(b"\r")
    assert (rig.read(), read_losses(rig.at)) == (b"a", (1, "late"))
    rig.send(b"b", drops=1)
    assert rig.read() == b"b"


@pytest.mark.parametrize("lines", [False, True])
def test_an_enter_that_the_program_does_not_read_answers_no_later_prompt(rig: Rig, lines: bool):
    modes = termios.tcgetattr(rig.device)
    modes[3] |= termios.ICANON * lines
    termios.tcsetattr(rig.device, termios.TCSANOW, modes)
    rig.send(b"yy\x7f\n")
    rig.now_ms += 1000
    rig.send(b"more keys")
    rig.now_ms += 1001
    until("the loss is counted", lambda: (rig.turn(), read_losses(rig.at))[1] != (0, ""))
    assert (rig.read(), read_losses(rig.at)) == (b"", (1, "unread"))


def test_a_line_that_is_typed_slowly_stays(rig: Rig):
    modes = termios.tcgetattr(rig.device)
    modes[3] |= termios.ICANON
    termios.tcsetattr(rig.device, termios.TCSANOW, modes)
    rig.send(b"first\n")
    assert rig.read() == b"first\n"
    for keys in (b"slow", b"ly", b"\n"):
        rig.now_ms += 1000
        rig.send(keys)
    rig.turn()
    assert (rig.read(), read_losses(rig.at)) == (b"slowly\n", (0, ""))


def test_a_viewer_that_has_not_seen_the_prompt_can_only_interrupt(rig: Rig):
    rig.prints(b"Delete all? ")
    rig.now_ms += LATE_MS + 1
    rig.send(b"\x03", shown=0)
    rig.send(b"\r", shown=0)
    assert (rig.read(), read_losses(rig.at)) == (b"\x03", (1, "unseen"))


def test_a_paste_waits_for_a_reader_and_arrives_whole(rig: Rig):
    pieces = [bytes([65 + at % 26]) * KEYS_BYTES_MAX for at in range(100)]
    for piece in pieces:
        rig.send(piece)
    got = b""
    while piece := rig.read():
        got += piece
        rig.turn()
    assert got == b"".join(pieces)


def test_a_flood_waits_for_its_viewer_unless_that_is_away(rig: Rig):
    while len(rig.log) <= WINDOW_BYTES:
        os.write(rig.device, b"y" * 2048)
        rig.turn()
    os.write(rig.device, b"more")
    assert not rig.turn()
    rig.now_ms += AWAY_MS
    rig.prints(b"end")


def test_queries_are_answered_where_the_program_runs(rig: Rig):
    rig.send(b"", size=(100, 30))
    assert termios.tcgetwinsize(rig.device) == (30, 100)
    for piece in (b"\x1b[c\x1b[999;999H\x1b[", b"6n", b"x\x1b[6n\x1b[21t\x1b]52;c;?\x07"):
        rig.prints(piece)
    assert rig.read() == b"\x1b[?62;22c\x1b[30;100R\x1b[30;1R"


def test_frames_are_found_in_any_pieces_and_fit_every_fifo():
    frame = TtyFrame(1, 2, 3, 80, 24, b"k" * KEYS_BYTES_MAX)
    assert len(frame.encode()) <= 512
    assert split_frames_untrusted(frame.encode() + frame.encode()[:30]) == ([frame], frame.encode()[:30])
    assert split_frames_untrusted(frame._replace(cols=0).encode() + frame.encode()) == ([], b"")


def test_the_losses_are_not_written_into_a_hard_link(tmp_path: Path):
    (tmp_path / "key").write_text("mine")
    os.link(tmp_path / "key", tmp_path / "taken")
    os.mkfifo(tmp_path / "input")
    with opened_folder(tmp_path) as at, pytest.raises(FileExistsError):
        PseudoTerminal(at, (80, 24), len)
    assert (tmp_path / "key").read_text() == "mine"
