"""Tests of the guard of keys and of the hook events that drive it, on a real pseudo-terminal."""

from __future__ import annotations

import os
import tty
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import trio

from mesh.base.errors import Refused
from node.base.system.late_keys import INTERRUPT, LATE_MS, Stamp
from node.hooks.event import HookEvent
from node.terminals import keystroke_guard
from node.terminals.attach import prompts, text
from node.terminals.attach.prompts import PromptWatch
from node.terminals.attach.text import feed, pieces
from node.terminals.keystroke_guard import HOLD_MS, LINE_BYTES_MAX, UNREAD_BYTES_MAX, VIEWERS_MAX, KeyGuard
from tests.process.nodes import until


def now_ms() -> int:
    return 10_000 + int(trio.current_time() * 1000)


class Program:
    """A terminal whose program reads nothing."""

    def __init__(self, stack: ExitStack) -> None:
        self.master, self.slave = os.openpty()
        for fd in (self.master, self.slave):
            stack.callback(os.close, fd)
        self.tty, self.guard, self.told = os.ttyname(self.slave), KeyGuard(), []
        self.keyboard = stack.enter_context(self.guard.open_keyboard(self.tty))
        self.keyboard.notify = self.told.append
        self.watch = PromptWatch(self.guard, lambda _: (self.tty, False))

    def stamp(self) -> Stamp:
        return Stamp(now_ms(), now_ms(), self.keyboard.drops)

    def hook(self, name: str, call: str = "") -> None:
        self.watch.observe(HookEvent("claude", name, "s", 0, tool="Bash", call_id=call))

    async def write(self, keys: bytes) -> None:
        expected = self.keyboard.unread() + os.write(self.master, keys)
        until("the kernel has the keys", lambda: self.keyboard.unread() == expected)


@pytest.fixture
def program(monkeypatch: pytest.MonkeyPatch) -> Iterator[Program]:
    for module in (keystroke_guard, prompts, text):
        monkeypatch.setattr(module, "steady_ms", now_ms)
    with ExitStack() as stack:
        yield Program(stack)


@pytest.mark.parametrize("event", ["PreToolUse", "PermissionRequest"])
async def test_unread_keys_are_discarded_before_a_prompt_unless_the_user_typed_them_elsewhere(
    program: Program, autojump_clock: object, event: str
) -> None:
    await program.write(b"\n")
    program.hook(event)
    assert program.keyboard.unread() == 1
    await trio.sleep(2)
    assert await program.keyboard.admit(program.stamp(), b"\n") == ""
    program.hook(event)
    assert (program.keyboard.unread(), program.told[-1]) == (0, "prompt")


@pytest.mark.parametrize(
    ("end", "reason", "waited_ms"),
    [("PermissionRequest", "prompt", 100), ("PostToolUse", "", 100), ("Stop", "", HOLD_MS)],
)
async def test_keys_wait_until_it_is_known_whether_a_call_asks(
    program: Program, autojump_clock: object, end: str, reason: str, waited_ms: int
) -> None:
    async def later() -> None:
        program.hook("PostToolUse", "other")
        await trio.sleep(0.1)
        program.hook(end, "mine")

    stamp = program.stamp()
    program.hook("PreToolUse", "mine")
    program.hook("PreToolUse", "other")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(later)
        assert await program.keyboard.admit(stamp, b"\r") == reason
        assert now_ms() - stamp.typed_ms == pytest.approx(waited_ms, abs=5)


async def test_a_program_that_never_reads_keeps_no_text_and_can_be_interrupted(
    program: Program, autojump_clock: object
) -> None:
    assert await feed(program.keyboard, program.stamp(), b"x" * (LINE_BYTES_MAX + 1), program.write, 512) == (0, "long")
    tty.setraw(program.slave)
    written, reason = await feed(program.keyboard, program.stamp(), b"x" * 100_000, program.write, 512)
    assert (0 < written <= UNREAD_BYTES_MAX, reason, program.keyboard.unread()) == (True, "unread", 0)
    await program.write(b"x" * UNREAD_BYTES_MAX)
    assert await program.keyboard.admit(program.stamp(), INTERRUPT) == ""
    assert await program.keyboard.admit(program.stamp()._replace(typed_ms=now_ms() - LATE_MS - 1), INTERRUPT) == "late"


async def test_viewers_are_limited_and_the_last_who_typed_sets_the_size(
    program: Program, autojump_clock: object
) -> None:
    with ExitStack() as stack:
        first, second, *_ = [
            stack.enter_context(program.guard.open_keyboard(program.tty)) for _ in range(VIEWERS_MAX - 1)
        ]
        with pytest.raises(Refused, match="8 viewers"):
            stack.enter_context(program.guard.open_keyboard(program.tty))
        claims = [(first, False), (second, False), (second, True), (second, True), (first, False), (first, True)]
        assert [one.claim_size((80, 24), typed=typed) for one, typed in claims] == [
            True,
            False,
            True,
            False,
            False,
            True,
        ]
    assert program.guard.viewers(program.tty) == 1


def test_a_text_is_split_between_characters() -> None:
    assert [piece.decode() for piece in pieces("a\u20ac\U0001f600b".encode(), 5)] == ["a\u20ac", "\U0001f600b"]
    assert list(pieces(b"\x80" * 9, 5)) == [b"\x80" * 5, b"\x80" * 4]


async def test_a_text_waits_for_the_guard_and_a_line_that_the_kernel_would_cut_is_refused(
    program: Program, autojump_clock: object
):
    written: list[bytes] = []

    async def write(piece: bytes) -> None:
        written.append(piece)

    late = program.stamp()._replace(typed_ms=now_ms() - LATE_MS - 1)
    assert await feed(program.keyboard, late, b"y", write, 512) == (0, "late")
    assert await feed(program.keyboard, program.stamp(), b"x" * (LINE_BYTES_MAX + 1), write, 512) == (0, "long")
    assert await program.keyboard.admit(program.stamp(), b"x" * (UNREAD_BYTES_MAX + 1)) == "unread"
    assert written == []


def test_a_terminal_whose_device_is_gone_gets_no_viewer(tmp_path: Path) -> None:
    guard, gone = KeyGuard(), str(tmp_path / "gone")
    with pytest.raises(Refused, match="has ended"), guard.open_keyboard(gone):
        pass
    assert guard.viewers(gone) == 0
