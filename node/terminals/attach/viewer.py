"""Serves one viewer: tmux's output and the scrollback go to it, and its keys come back through the guard."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

import trio

from mesh.base.errors import Unreachable
from node.base.agents.catalog import agent_of_process
from node.base.messages.attach import (
    PIECE_BYTES_MAX,
    WINDOW_BYTES,
    Colours,
    Copied,
    Dropped,
    Enter,
    Keys,
    Output,
    Resize,
    Shown,
    Submit,
    Text,
)
from node.base.system.late_keys import (
    BEAT_S,
    DRAW_MS,
    KEYS_BYTES_MAX,
    LATE_MS,
    PASTE_END,
    PASTE_START,
    TEXT_BYTES_MAX,
    Stamp,
    steady_ms,
    without_paste_markers,
)
from node.base.system.process_table import process_table
from node.base.system.process_terminal import tty_of
from node.base.wakeup import Wakeup
from node.terminals.attach.pane_options import PaneOptions, Window
from node.terminals.attach.scrollback import NEAR_ROWS, ROWS_MAX, Scrollback, capture
from node.terminals.attach.text import feed
from node.terminals.attach.tmux_client import COLOURS_SINCE, TmuxClient, colour_replies
from node.terminals.attach.wire import Wire
from node.terminals.keystroke_guard import Keyboard
from node.terminals.tmux import TmuxFailed

MODIFIERS_SINCE = (3, 5)
"""From this version of tmux on, a program without extended keys gets Shift-Enter as Enter; before, it gets nothing."""
_SHIFT_ENTER, _ALT_ENTER = b"\x1b[13;2u", b"\x1b\r"

STALL_S = 60.0
"""Time for which a viewer may confirm nothing of a full window; then it is disconnected, and can connect again."""
FLOOD_BYTES_PER_S = 1 << 20
"""Rate above which output is read more slowly, so that tmux skips pictures instead of drawing them."""
FRAME_S = 0.016
"""Shortest time between two pictures of a flood."""
BURST_BYTES = 32 * 1024
"""Output that passes at once after a pause."""
BACKLOG_BYTES = 256 * 1024
"""Most output that waits between tmux and the node."""
LOOK_S = 0.25
"""Shortest time between two looks at the scrollback."""
EXPIRY_S = 0.1
"""Time between two looks at keys that were written to tmux."""
FRAMES_MAX = 64
"""Frames of keys that wait for the guard; then the viewer's messages are not read."""


async def keys_for(frame: Keys, version: tuple[int, int], tty: str, *, has_agent: bool) -> bytes:
    """Return the bytes for a frame.

    Claude Code and Codex ask for extended keys in kitty's way, which tmux ignores. Both take Alt-Enter for a new line.

    Args:
        frame: The viewer's keys.
        version: Version of tmux.
        tty: The pane's terminal.
        has_agent: An agent is known to run there; Codex has no session before its first prompt.
    """
    if frame.extended == _SHIFT_ENTER and (has_agent or await trio.to_thread.run_sync(_runs_agent, tty)):
        return _ALT_ENTER
    return frame.extended if frame.extended and version >= MODIFIERS_SINCE else frame.data


def _runs_agent(tty: str) -> bool:
    table = process_table()
    return any(agent_of_process(table, pid) and tty_of(pid) == tty for pid in table.pids())


class Viewer:
    """One viewer of a pane.

    Args:
        may_type: Returns True while the viewer has the right.
        has_agent: Returns True while an agent runs in the pane.
    """

    def __init__(
        self,
        wire: Wire,
        request: Enter,
        options: PaneOptions,
        client: TmuxClient,
        keyboard: Keyboard,
        may_type: Callable[[], bool],
        has_agent: Callable[[], bool],
    ) -> None:
        self._wire, self._pane, self._client, self._keyboard = wire, options.pane, client, keyboard
        self._options, self._may_type, self._has_agent = options, may_type, has_agent
        self._window = Window(client.device, request.truecolor, request.clipboard)
        self._size = request.cols, request.rows
        self._scrollback = Scrollback(request.mark)
        self._mark = request.mark
        self._alternate = request.alternate
        self._sent = self._shown = self._unlooked = self._drawn_ms = self._unread_ms = 0
        self._room = trio.lowlevel.ParkingLot()
        self._scrolled, self._noticed, self._written = Wakeup(), Wakeup(), trio.Event()
        self._loss = ""

    async def run(self) -> None:
        """Serve until tmux's client ends.

        Raises:
            MeshError: The connection has ended, or the viewer broke the protocol.
        """
        self._keyboard.notify = self._notify
        post, frames = trio.open_memory_channel[object](FRAMES_MAX)
        await self._claim_size(typed=False)
        async with self._options.open_window(self._window), trio.open_nursery() as nursery:
            nursery.start_soon(self._run_receive, post)
            nursery.start_soon(self._run_keys, frames)
            nursery.start_soon(self._run_beats)
            nursery.start_soon(self._run_expiry)
            if self._window.fifo is not None:
                nursery.start_soon(self._run_copies)
            if self._client.in_place:
                nursery.start_soon(self._run_scrollback)
            else:
                await self._send_scrollback(b"", alternate=True)
            with suppress(EOFError):
                await self._run_output()
            nursery.cancel_scope.cancel()

    async def _send_output(self, data: bytes = b"", *, scrolled: bool = False) -> None:
        self._sent += len(data)
        await self._wire.send(Output(steady_ms(), self._drawn_ms, data, self._alternate, scrolled, self._mark))

    async def _wait_room(self, window_bytes: int) -> None:
        while self._sent - self._shown >= window_bytes:
            with trio.move_on_after(STALL_S) as stalled:
                await self._room.park()
            if stalled.cancelled_caught:
                raise Unreachable("the viewer takes no output")

    async def _run_output(self) -> None:
        paid_s, waiting = 0.0, (0, 0)
        while True:
            await self._wait_room(WINDOW_BYTES)
            with trio.move_on_after(DRAW_MS / 3000 if self._owes_picture() else BEAT_S):
                await self._client.wait_output()
            now_ms = steady_ms()
            data, is_all = self._client.read_nowait()
            if is_all or self._sent - waiting[1] > BACKLOG_BYTES:
                self._drawn_ms, waiting = now_ms if is_all else waiting[0], (now_ms, self._sent)
            await self._send_output(self._options.unpainted(data))
            self._unlooked += len(data)
            if self._unlooked > 3 * min(self._size[1], 20):  # More than the echo of a key.
                self._scrolled.set()
            now_s = trio.current_time()
            paid_s = max(paid_s, now_s - BURST_BYTES / FLOOD_BYTES_PER_S) + len(data) / FLOOD_BYTES_PER_S
            if paid_s > now_s:
                await trio.sleep(max(FRAME_S, paid_s - now_s))

    def _owes_picture(self) -> bool:
        """Return True if the viewer's keys are dropped until it hears that it has seen the last prompt."""
        return self._drawn_ms < (self._keyboard.prompt_ms or 0) + DRAW_MS

    def _notify(self, reason: str) -> None:
        if self._client.has_unread_keys(discard=True):
            reason = reason or self._keyboard.refuse("prompt")
        self._loss = reason or self._loss
        self._noticed.set()

    async def _write(self, keys: bytes, typed_ms: int) -> None:
        self._unread_ms = self._unread_ms or typed_ms
        self._written.set()
        with trio.move_on_after(max(0, self._unread_ms + LATE_MS - steady_ms()) / 1000 + EXPIRY_S / 2):
            await self._client.write(keys)

    async def _run_expiry(self) -> None:
        """Take back the keys that tmux does not read in time."""
        while True:
            await self._written.wait()
            await trio.sleep(EXPIRY_S)
            is_late = steady_ms() - self._unread_ms > LATE_MS
            if (waiting := self._client.has_unread_keys(discard=is_late)) and is_late:
                self._notify(self._keyboard.refuse("late"))
            if is_late or not waiting:
                self._written, self._unread_ms = trio.Event(), 0

    async def _run_beats(self) -> None:
        """Report discarded keys, and show that the link stands while the window is full."""
        while True:
            await self._noticed.wait(BEAT_S)
            loss, self._loss = self._loss, ""
            if loss:
                await self._wire.send(Dropped(loss, self._keyboard.drops))
            elif self._sent - self._shown >= WINDOW_BYTES:
                await self._send_output()

    async def _run_scrollback(self) -> None:
        previous = None
        while True:
            self._unlooked = 0
            with suppress(TmuxFailed):  # The end of the client shows that the pane is gone.
                near = await capture(self._pane, NEAR_ROWS)
                text = self._scrollback.advance(near, whole=False)
                if text is None and previous in (None, near):
                    text = self._scrollback.advance(await capture(self._pane, ROWS_MAX), whole=True)
                elif text is None:
                    self._scrolled.set()
                previous = near
                await self._send_scrollback(text or b"", alternate=near.alternate)
            await trio.sleep(LOOK_S)
            await self._scrolled.wait()

    async def _send_scrollback(self, text: bytes, *, alternate: bool) -> None:
        for start in range(0, len(text), PIECE_BYTES_MAX):
            await self._wait_room(WINDOW_BYTES * 3 // 4)  # The rest is for the picture.
            piece = text[start : start + PIECE_BYTES_MAX]
            self._sent += len(piece)
            await self._wire.send(Text(piece))
        on_main = not (alternate or self._alternate)
        changes = bool(text) or alternate != self._alternate
        self._mark, self._alternate = self._scrollback.mark, alternate
        if changes:
            await self._send_output(scrolled=True)
            if on_main and not self._pane.own:
                await self._client.redraw()
            else:
                self._client.resize(*self._size)

    async def _run_copies(self) -> None:
        while True:
            text = await self._window.wait_copy()
            for start in range(0, len(text), PIECE_BYTES_MAX):
                await self._wait_room(WINDOW_BYTES * 3 // 4)
                piece = text[start : start + PIECE_BYTES_MAX]
                self._sent += len(piece)
                await self._wire.send(Copied(piece, last=start + len(piece) == len(text)))

    async def _run_receive(self, post: trio.MemorySendChannel[object]) -> None:
        while True:
            message = await self._wire.receive()
            if isinstance(message, Shown):
                self._shown = min(message.offset, self._sent)
                self._room.unpark_all()
            else:
                await post.send(message)

    async def _run_keys(self, frames: trio.MemoryReceiveChannel[object]) -> None:
        paste = bytearray()
        async for frame in frames:
            reason = ""
            if isinstance(frame, Resize):
                self._size = frame.cols, frame.rows
                self._client.resize(*self._size)
                await self._claim_size(typed=False)
            elif isinstance(frame, Text):
                paste += frame.data[: TEXT_BYTES_MAX + 1 - len(paste)]
            elif isinstance(frame, Submit):
                reason = (
                    await self._paste(Stamp(frame.typed_ms, frame.seen_ms, frame.drops), bytes(paste))
                    if self._may_type()
                    else ""
                )
                paste.clear()
            elif isinstance(frame, Colours) and self._may_type():
                await self._take_colours(frame)
            elif isinstance(frame, Keys) and self._may_type():
                keys = await keys_for(frame, self._client.version, self._pane.tty, has_agent=self._has_agent())
                reason = await self._keyboard.admit(
                    Stamp(frame.typed_ms, frame.seen_ms, frame.drops), keys, typed=frame.typed
                )
                if not reason:
                    await self._write(keys, frame.typed_ms)
                    await self._claim_size(typed=frame.typed)
            if reason not in ("", "behind"):
                await self._wire.send(Dropped(reason, self._keyboard.drops))

    async def _take_colours(self, colours: Colours) -> None:
        if self._client.version >= COLOURS_SINCE:
            await self._client.write(colour_replies(colours))
        else:
            self._window.colours = colours
            await self._options.apply()

    async def _paste(self, stamp: Stamp, text: bytes) -> str:
        if len(text) > TEXT_BYTES_MAX:
            return self._keyboard.refuse("large")
        start = PASTE_START

        async def write(piece: bytes) -> None:
            nonlocal start
            await self._write(start + piece, steady_ms())
            start = b""
            await trio.sleep(0.001)  # The guard counts only the keys that tmux has passed on.

        reason = (await feed(self._keyboard, stamp, without_paste_markers(text), write, 2 * KEYS_BYTES_MAX))[1]
        if not start:
            await self._client.write(PASTE_END)
            await self._claim_size(typed=True)
        return reason

    async def _claim_size(self, *, typed: bool) -> None:
        """Give our own terminal this viewer's size if it is due; the user's tmux decides by its own options."""
        if self._pane.own and self._may_type() and self._keyboard.claim_size(self._size, typed=typed):
            await self._pane.tmux.run(
                "resize-window", "-t", self._pane.id, "-x", str(self._size[0]), "-y", str(self._size[1])
            )
