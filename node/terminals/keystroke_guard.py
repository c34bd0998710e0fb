"""Guard that all keys pass before they reach a terminal of this machine.

It applies :mod:`node.base.system.late_keys`, admits no more than the kernel holds for a program that does not read,
and discards unread input when an agent shows a prompt.
"""

from __future__ import annotations

import fcntl
import os
import sys
import termios
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import Refused
from node.base.system.late_keys import DRAW_MS, INTERRUPT, LATE_MS, KeyJudge, Stamp, steady_ms

VIEWERS_MAX = 8
"""Viewers of one terminal; a further one is refused."""
TERMINALS_MAX = 512
"""Terminals whose last prompt is remembered; then the least recently used one without a viewer is forgotten."""
LINE_BYTES_MAX = 4095 if sys.platform == "linux" else 1023
"""Bytes of input that the kernel holds for a terminal."""
UNREAD_BYTES_MAX = LINE_BYTES_MAX * 3 // 4
"""Unread bytes at which keys wait. The kernel acts on Ctrl-C only while it has room."""
HOLD_MS = 1000
"""Longest time that keys wait after the start of a tool call, until it is known whether it shows a prompt."""
LOOK_S = 0.002
"""Time between two looks at the unread input; the kernel has no event for it."""
QUIET_LOOKS = 10
"""Looks without unread input after which tmux is taken to hold none either."""


@dataclass(slots=True)
class _Input:
    """State of one terminal's input; ``device`` identifies the terminal that keys were last admitted to, since names
    are reused.
    """

    on_key: Callable[[], None] = lambda: None
    keyboards: list[Keyboard] = field(default_factory=list)
    prompt_ms: int | None = None
    hold_ms: int = 0
    device: int | None = None
    flushing: bool = False
    sized: tuple[Keyboard, tuple[int, int]] | None = None


class Keyboard:
    """One viewer's way through the guard.

    Attributes:
        notify: Called when a prompt appears, with an empty text, and with a reason when admitted keys were discarded
            unread.
    """

    def __init__(self, state: _Input, fd: int, *, viewer: bool) -> None:
        self.viewer = viewer
        self.notify: Callable[[str], None] = lambda reason: None
        self._state, self._fd = state, fd
        self._judge = KeyJudge()
        self._has_typed = False

    @property
    def drops(self) -> int:
        """Number of losses, which the viewer has to repeat in its frames."""
        return self._judge.drops

    @property
    def prompt_ms(self) -> int | None:
        """Time at which the last prompt was announced."""
        return self._state.prompt_ms

    def refuse(self, reason: str) -> str:
        """Count a loss that the caller has decided on, and return its reason."""
        return self._judge.drop(reason)

    def unread(self) -> int | None:
        """Return the number of bytes that the program could read; None if it has ended."""
        return _unread(self._fd)

    def reads_lines(self) -> bool:
        """Return True if the kernel collects whole lines for the program, and so cuts long ones."""
        try:
            return bool(termios.tcgetattr(self._fd)[3] & termios.ICANON)
        except termios.error:
            return False

    async def admit(self, stamp: Stamp, data: bytes, *, typed: bool = True) -> str:
        """Wait until keys may be written, at most until they are late; returns the reason to drop them, or an empty
        text.
        """
        state, full = self._state, False
        while True:
            now_ms, unread = steady_ms(), self.unread()
            if unread is None:
                return self._judge.drop("ended")
            if reason := self._judge.judge(stamp, now_ms, state.prompt_ms):
                if not (reason == "late" and full):
                    return reason
                await self.flush()
                return "unread"
            full = unread + len(data) > UNREAD_BYTES_MAX
            if not state.flushing and (data == INTERRUPT or not (full or now_ms < state.hold_ms)):
                break
            await trio.sleep(LOOK_S)
        state.device = os.fstat(self._fd).st_ctime_ns
        self._has_typed = self._has_typed or typed
        if typed and self.viewer:
            state.on_key()
        return ""

    async def flush(self) -> None:
        """Discard the input that the program has not read."""
        if await _flush(self._fd):
            for other in self._state.keyboards:
                if other is not self:
                    other.discarded("unread")

    def discarded(self, reason: str) -> None:
        """Tell the viewer that unread input was discarded, if some may have been its own."""
        if self._has_typed:
            self._has_typed = False
            self.notify(self._judge.drop(reason))

    def claim_size(self, size: tuple[int, int], *, typed: bool) -> bool:
        """Return True if the terminal has to take this viewer's size: it has typed, or no other present viewer has set
        the size.
        """
        last = self._state.sized
        if last == (self, size) or not (typed or last is None or last[0] is self):
            return False
        self._state.sized = (self, size)
        return True


class KeyGuard:
    """The guard of all terminals of this machine, each named by the path of its tty.

    Attributes:
        on_change: Called when a viewer has come or gone.
        on_key: Called when a viewer types.
    """

    def __init__(self) -> None:
        self.on_change: Callable[[], None] = lambda: None
        self.on_key: Callable[[], None] = lambda: None
        self._inputs: dict[str, _Input] = {}
        self._sent_keys_ms = 0
        self._post, self._flushes = trio.open_memory_channel[tuple[_Input, int]](TERMINALS_MAX)

    def viewers(self, tty: str) -> int:
        """Count the viewers of a terminal."""
        return sum(one.viewer for one in self._inputs[tty].keyboards) if tty in self._inputs else 0

    def sent_keys_ms(self) -> int:
        """Return the last time of day at which something other than a viewer may have typed into any terminal."""
        if any(not one.viewer for state in self._inputs.values() for one in state.keyboards):
            return read_clock().wall_ms
        return self._sent_keys_ms

    @contextmanager
    def open_keyboard(self, tty: str, *, viewer: bool = True) -> Iterator[Keyboard]:
        """Register a viewer, or a command that only types, during the block.

        Raises:
            Refused: The terminal has VIEWERS_MAX viewers, or its program has ended.
        """
        if viewer and self.viewers(tty) >= VIEWERS_MAX:
            raise Refused(
                f"this terminal already has {VIEWERS_MAX} viewers", reason="limit", hint="leave it in another window"
            )
        fd = _open(tty)
        if fd is None:
            raise Refused("the program in this terminal has ended", reason="ended")
        state = self._input(tty)
        state.on_key, keyboard = self.on_key, Keyboard(state, fd, viewer=viewer)
        state.keyboards.append(keyboard)
        try:
            self.on_change()
            yield keyboard
        finally:
            os.close(fd)
            state.keyboards.remove(keyboard)
            if not viewer:
                self._sent_keys_ms = read_clock().wall_ms
            if state.sized is not None and state.sized[0] is keyboard:
                state.sized = None
            self.on_change()

    def prompt_may_appear(self, tty: str, *, own: bool = False) -> None:
        """Hold keys back at the start of a tool call and discard unread ones, because Claude Code draws a prompt before
        its hook reports it.
        """
        state = self._input(tty)
        state.hold_ms = steady_ms() + HOLD_MS
        self._discard_unread(state, tty, own=own, surely=False)

    def no_prompt(self, tty: str) -> None:
        """Release the keys that were held back for a tool call."""
        self._input(tty).hold_ms = 0

    def prompt_appears(self, tty: str, *, own: bool = False) -> None:
        """Drop the keys of viewers that have not seen a new prompt, and discard unread input.

        Args:
            tty: The agent's terminal.
            own: It is one of this node's. The input of any other is discarded only if the guard has admitted keys to
                it.
        """
        state = self._input(tty)
        state.prompt_ms, state.hold_ms = steady_ms(), 0
        for keyboard in state.keyboards:
            keyboard.notify("")
        self._discard_unread(state, tty, own=own, surely=True)

    def _discard_unread(self, state: _Input, tty: str, *, own: bool, surely: bool) -> None:
        """Discard the program's unread input; without ``surely``, only if the kernel has some."""
        fd = None if state.flushing or not (own or state.device) else _open(tty)
        if fd is None:
            return
        if (surely or _unread(fd)) and (own or os.fstat(fd).st_ctime_ns == state.device):
            if _discard(fd):
                _report_discarded(state)
            with suppress(trio.WouldBlock):
                self._post.send_nowait((state, fd))
                state.flushing = True
                return
        os.close(fd)

    async def run(self) -> None:
        """Discard the input that tmux still holds when a prompt appears, until cancelled."""

        async def finish(state: _Input, fd: int) -> None:
            try:
                if await _flush(fd):
                    _report_discarded(state)
            finally:
                state.flushing = False
                os.close(fd)

        async with trio.open_nursery() as nursery:
            async for state, fd in self._flushes:
                nursery.start_soon(finish, state, fd)

    def _input(self, tty: str) -> _Input:
        state = self._inputs.pop(tty, None) or _Input()
        if len(self._inputs) >= TERMINALS_MAX:
            self._inputs.pop(next((name for name, one in self._inputs.items() if not one.keyboards), ""), None)
        self._inputs[tty] = state
        return state


def _report_discarded(state: _Input) -> None:
    for keyboard in state.keyboards:
        keyboard.discarded("prompt")


def _open(tty: str) -> int | None:
    try:
        return os.open(tty, os.O_RDONLY | os.O_NOCTTY | os.O_NONBLOCK)
    except OSError:
        return None


def _unread(fd: int) -> int | None:
    try:
        return int.from_bytes(fcntl.ioctl(fd, termios.FIONREAD, bytes(4)), sys.byteorder)
    except OSError:
        return None


def _discard(fd: int) -> bool:
    """Discard the input that the kernel holds; returns True if there was some."""
    found = bool(_unread(fd))
    with suppress(termios.error):
        termios.tcflush(fd, termios.TCIFLUSH)
    return found


async def _flush(fd: int) -> bool:
    """Discard input until no more comes, because tmux refills the kernel's buffer from its own; returns True if there
    was some.
    """
    found, quiet = False, 0
    with trio.move_on_after(LATE_MS / 1000):
        while quiet < QUIET_LOOKS:
            found, quiet = (True, 0) if _discard(fd) else (found, quiet + 1)
            await trio.sleep(DRAW_MS / 2000 / QUIET_LOOKS if quiet else LOOK_S)
    return found
