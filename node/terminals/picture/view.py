"""Live view of one pane for one viewer: sends the lines that change, and writes the viewer's keys.

A picture is read only when the viewer has room for it, so nothing piles up behind a slow one. Each picture and each
write is a short run of an ordinary tmux client, so no state of the node can hold up or harm the server.
"""

from __future__ import annotations

import math
import re
import secrets
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace

import trio

from mesh.base.codec import Struct
from mesh.base.errors import PeerFault, Unreachable
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel
from node.base.messages.screen import SCREEN_MESSAGES, WORDS_CHARS_MAX, Frame, Taken, ViewKeys, ViewPaste, ViewSize
from node.base.system.late_keys import (
    BEAT_S,
    DRAW_MS,
    INTERRUPT,
    KEYS_BYTES_MAX,
    LATE_MS,
    TEXT_BYTES_MAX,
    Stamp,
    steady_ms,
)
from node.base.wakeup import Wakeup
from node.terminals.keystroke_guard import LINE_BYTES_MAX, LOOK_S, QUIET_LOOKS, Keyboard
from node.terminals.picture.capture import COLOURED_BYTES_MAX, Capture, LineConverter, capture_once, in_messages
from node.terminals.picture.output_watch import OutputWatch
from node.terminals.tmux import Pane, TmuxFailed

FRAME_S = 0.05
"""Shortest time between two pictures."""
ECHO_S = 0.004
"""Shortest pause after a picture that does not yet show the effect of a key."""
POLL_S = 0.3
"""Longest time between two pictures where output cannot be watched."""
REST_FACTOR = 4
"""Multiple of the time for converting a picture that passes before the next one, so that a costly one cannot occupy the
node.
"""
UNTAKEN_MAX = 6
"""Frames that a viewer has not confirmed; then none is read until it does."""
UNTAKEN_BYTES_MAX = 32 * 1024
"""Bytes of such frames, with the same effect."""
TAKE_S = 30.0
"""Longest wait for a confirmation; then the view ends, since nobody watches."""
INPUTS_MAX = 256
"""Messages of keys that wait for the guard; then the viewer has to wait."""
_Input = ViewKeys | ViewPaste | ViewSize
_NOT_PASTED = re.compile(rb"(?:\x1b\[|\xc2\x9b)20[01]~|[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]|\xc2[\x80-\x9f]")


@dataclass(frozen=True, slots=True)
class Port:
    """One end of the exchange between a viewer and the machine of a terminal; unknown messages are skipped."""

    channel: Channel

    async def send(self, message: Struct) -> None:
        """Send a message."""
        self._note_keys(message)
        await self.channel.send(SCREEN_MESSAGES.encode(message))

    async def receive(self) -> object:
        """Wait for the next message; None at the end."""
        while (data := await self.channel.receive()) is not None:
            if (message := SCREEN_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)) is not None:
                self._note_keys(message)
                return message
        return None

    def _note_keys(self, message: object) -> None:
        if isinstance(message, ViewKeys) and message.typed:
            self.channel.note_typing()


def pasted_untrusted(data: bytes) -> bytes:
    """Remove paste markers and control characters, by which a paste could end itself and go on as keys."""
    return _NOT_PASTED.sub(b"", data.decode(errors="replace").encode()).replace(b"\r\n", b"\n")


def joined(inputs: list[_Input]) -> list[_Input]:
    """Join keys that have waited together, under the oldest stamp, so that fast ones do not need a tmux client each."""
    result: list[_Input] = []
    for one in inputs:
        last = result[-1] if result else None
        if (
            isinstance(last, ViewKeys)
            and isinstance(one, ViewKeys)
            and (last.drops, last.typed) == (one.drops, one.typed)
            and last.typed_ms <= one.typed_ms
            and last.seen_ms <= one.seen_ms
            and INTERRUPT not in (last.data, one.data)
            and len(last.data + one.data) <= KEYS_BYTES_MAX
        ):
            result[-1] = replace(last, data=last.data + one.data)
        else:
            result.append(one)
    return result


class View:
    """Serves one viewer.

    Args:
        pane: The pane.
        output: Watches its terminal.
        port: Leads to the viewer.
        keyboard: Its way through the guard; None if the program has ended.
        size: Its columns and rows.
        read_only: Returns the reason why it may not type at this moment, or an empty text.
    """

    def __init__(
        self,
        pane: Pane,
        output: OutputWatch,
        port: Port,
        keyboard: Keyboard | None,
        size: tuple[int, int],
        read_only: Callable[[], str],
    ) -> None:
        self._pane, self._output = pane, output
        self._port, self._keyboard, self._size, self._check = port, keyboard, size, read_only
        self._read_only = read_only()
        self._last: Capture | None = None
        self._dropped = ""
        self._beat_s = 0.0
        self._prompt_s = 0.0
        self._active_s = self._written_s = -math.inf
        self._untaken: deque[int] = deque()
        self._changed, self._taken = Wakeup(), Wakeup()
        if keyboard is not None:
            keyboard.notify = self._notified

    def check_rights(self) -> None:
        """Find out again if the viewer may type, and tell it of a change."""
        before, self._read_only = self._read_only, self._check()
        if before != self._read_only:
            self._wake()

    async def run(self) -> None:
        """Serve the viewer until it leaves.

        Raises:
            MeshError: The pane is gone, or the viewer broke the protocol or takes nothing; as part of an exception
                group.
        """
        post, inputs = trio.open_memory_channel[_Input](INPUTS_MAX)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._send_frames)
            nursery.start_soon(self._write_inputs, inputs)
            while (message := await self._port.receive()) is not None:
                if isinstance(message, _Input):
                    await post.send(message)
                elif isinstance(message, Taken) and self._untaken:
                    self._untaken.popleft()
                    self._taken.set()
                else:
                    raise PeerFault("the viewer sent an unexpected message")
            nursery.cancel_scope.cancel()

    def _wake(self) -> None:
        self._active_s = trio.current_time()
        self._changed.set()

    def _notified(self, reason: str) -> None:
        """Report a loss of keys; after a prompt, prove to the viewer that its picture is new enough to answer it."""
        if not reason:
            self._prompt_s = trio.current_time() + DRAW_MS / 1000 + FRAME_S
        elif reason != "behind":
            self._dropped = reason
        self._wake()

    async def _send_frames(self) -> None:
        converter, shown, last = LineConverter(), list[str](), None
        while True:
            await self._wait_for_room()
            with suppress(TmuxFailed):  # The capture explains it.
                await self._take_size(typed=False)
            self._changed.clear()
            drawn_ms, started_s = steady_ms(), trio.current_time()
            self._output.clear()
            capture = self._last = await capture_once(self._pane, 0)
            captured_s = trio.current_time()
            lines = await converter.convert(capture.lines, coloured=sum(map(len, capture.lines)) <= COLOURED_BYTES_MAX)
            rest_s = REST_FACTOR * (trio.current_time() - captured_s)
            changed = [(y, line) for y, line in enumerate(lines) if line != (shown[y] if y < len(shown) else "")]
            state = capture.state if self._keyboard else replace(capture.state, ended=True, cursor_visible=False)
            frame = Frame(
                state,
                0,
                0,
                self._read_only[:WORDS_CHARS_MAX],
                self._keyboard.drops if self._keyboard else 0,
                self._dropped,
            )
            if is_new := bool(changed) or frame != last:
                self._active_s = started_s
            if is_new or started_s >= self._beat_s:
                self._untaken.append(sum(len(line) for _, line in changed))
                for message in in_messages(changed):
                    await self._port.send(message)
                await self._port.send(replace(frame, at_ms=steady_ms(), drawn_ms=drawn_ms))
                shown, last, self._beat_s = lines, frame, started_s + BEAT_S
            awaits_echo = not is_new and started_s < self._written_s + FRAME_S
            await trio.sleep_until(
                max(captured_s + ECHO_S if awaits_echo else started_s + FRAME_S, captured_s + rest_s)
            )
            if self._prompt_s > started_s:
                self._beat_s = min(self._beat_s, self._prompt_s)
            await self._wait_for_change(started_s)

    async def _wait_for_change(self, looked_s: float) -> None:
        """Wait for a sign of a change. Signs can be early or missing, so look again anyway, the later the longer
        nothing has happened.
        """
        pause_s = min(2 * (looked_s - self._active_s), POLL_S if self._output.handle is None else BEAT_S)

        async def watch() -> None:
            await self._output.wait()
            self._wake()

        with trio.move_on_at(min(self._beat_s, looked_s + pause_s)):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(watch)
                await self._changed.wait()
                nursery.cancel_scope.cancel()

    async def _wait_for_room(self) -> None:
        with trio.move_on_after(TAKE_S):
            while len(self._untaken) >= UNTAKEN_MAX or sum(self._untaken) > UNTAKEN_BYTES_MAX:
                await self._taken.wait()
            return
        raise Unreachable("the viewer takes no pictures")

    async def _write_inputs(self, inputs: trio.MemoryReceiveChannel[_Input]) -> None:
        paste = bytearray()
        async for first in inputs:
            for message in joined(
                [first, *(inputs.receive_nowait() for _ in range(inputs.statistics().current_buffer_used))]
            ):
                if isinstance(message, ViewSize):
                    self._size = message.cols, message.rows
                    await self._take_size(typed=False)
                elif isinstance(message, ViewKeys):
                    if await self._admit(message):
                        await self._write(
                            f"send-keys -t {self._pane.id} -H {message.data.hex(' ')}", typed=message.typed
                        )
                else:
                    paste += message.data
                    if len(paste) > TEXT_BYTES_MAX:
                        raise PeerFault("the viewer sent a paste that is too long")
                    if message.last:
                        await self._paste(message, pasted_untrusted(bytes(paste)))
                        paste.clear()

    async def _admit(self, message: ViewKeys | ViewPaste) -> bool:
        self.check_rights()
        if self._keyboard is None or self._read_only:
            return False
        stamp = Stamp(message.typed_ms, message.seen_ms, message.drops)
        if reason := await self._keyboard.admit(
            stamp, message.data[:KEYS_BYTES_MAX], typed=isinstance(message, ViewPaste) or message.typed
        ):
            self._notified(reason)
        return not (reason or self._read_only)

    async def _write(self, command: str, *, typed: bool) -> bool:
        """Run a command that writes to the program; returns True if it ran. Copy mode, which a picture does not show,
        would take the keys.
        """
        assert self._keyboard is not None
        if reason := await self._pane.write(f"copy-mode -q -t {self._pane.id} ; {command}"):
            self._notified(self._keyboard.refuse(reason))
            return False
        self._written_s = trio.current_time()
        self._wake()
        if typed:
            await self._take_size(typed=True)
        return True

    async def _paste(self, last: ViewPaste, text: bytes) -> None:
        """Paste through a buffer of tmux, which alone knows if the program wants markers."""
        keyboard = self._keyboard
        if not text or keyboard is None or self._read_only:
            return
        if keyboard.reads_lines() and max(map(len, text.splitlines())) > LINE_BYTES_MAX:
            self._notified(keyboard.refuse("long"))
            return
        pane, buffer = self._pane, f"hivemesh-{secrets.token_hex(8)}"
        written = False
        try:
            await pane.tmux.run("load-buffer", "-b", buffer, "-", stdin=text)
            if await self._admit(last):
                written = await self._write(f"paste-buffer -d -p -b {buffer} -t {pane.id}", typed=True)
        finally:
            if not written:
                with trio.move_on_after(1, shield=True), suppress(TmuxFailed):
                    await pane.tmux.run("delete-buffer", "-b", buffer)
        if written and len(text) > KEYS_BYTES_MAX and not await _is_read(keyboard):
            await keyboard.flush()
            self._notified(keyboard.refuse("unread"))

    async def _take_size(self, *, typed: bool) -> None:
        """Give the terminal the viewer's size if it is its turn. A window of the user's own tmux changes only for
        typing, unless split or in use.
        """
        pane, last, (cols, rows) = self._pane, self._last, self._size
        if self._keyboard is None or self._read_only:
            return
        resize = "resize-window", "-t", pane.id, "-x", str(cols), "-y", str(rows)
        if pane.own:
            if self._keyboard.claim_size(self._size, typed=typed):
                await pane.tmux.run(*resize)
                self._wake()
        elif typed and last is not None and last.alone and (last.state.cols, last.state.rows) != self._size:
            # resize-window sets this option. Without it the size stays until a client of the user comes.
            option = "-w", "-t", pane.id, "window-size"
            if not await pane.tmux.run("show-options", *option):
                await pane.tmux.run(*resize, ";", "set-option", "-u", *option)
                self._wake()


async def _is_read(keyboard: Keyboard) -> bool:
    """Wait until a program has read its input; returns False if it stops for LATE_MS, since even Ctrl-C would wait
    behind the rest.
    """
    unread, since_ms, quiet = None, steady_ms(), 0
    while quiet < QUIET_LOOKS:
        await trio.sleep(LOOK_S)
        before, unread = unread, keyboard.unread()
        quiet = 0 if unread else quiet + 1
        if unread != before:
            since_ms = steady_ms()
        elif unread and steady_ms() - since_ms > LATE_MS:
            return False
    return True
