"""The loop of ``terminal attach``: shows a terminal, sends keys while they can arrive in time, and connects again after
every loss.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from mesh.base.codec import Struct
from mesh.base.errors import MeshError
from node.base.messages.attach import (
    CELLS_MAX,
    PIECE_BYTES_MAX,
    SCROLLBACK_BYTES_MAX,
    Closed,
    Colours,
    Copied,
    Dropped,
    Entered,
    Keys,
    Output,
    Resize,
    Shown,
    Submit,
    Text,
)
from node.base.system.late_keys import DROPS, KEYS_BYTES_MAX, TEXT_BYTES_MAX, KeySender, steady_ms
from node.cli.client import NodeError
from node.cli.commands.terminal.extended_keys import Key
from node.cli.commands.terminal.local_terminal import LOOK_S, LocalTerminal
from node.cli.commands.terminal.node_link import NodeLink
from node.cli.commands.terminal.output_filter import COPY_BYTES_MAX, styled_text_untrusted
from node.cli.commands.terminal.prefix_key import Colour, KeyReader, PasteReader, Prefix, is_report

SILENT_MS = 3000
"""Time without a message after which the connection is shown as lost, and keys are refused."""
DEAD_MS = 15_000
"""Time without a message after which a new connection is made."""
RETRY_MS = 300
UNKNOWN_MS = 15_000
"""Time that a restarted node has to find the terminal again."""
NOTICE_MS = 4000
ESCAPE_S = 0.02
"""Wait for the rest of an escape sequence or of a paste."""
CONFIRM_BYTES = 4096
"""Output that is confirmed together."""
_ASK_COLOURS = b"\x1b]10;?\x1b\\\x1b]11;?\x1b\\"
_PASSING = ("limit", "unreachable", "caller_unknown")
"""Reasons of refusals that a later attempt may not meet."""

_CLEAR = b"\x1b[1;2H\x1b[J\x1b[H\x1b[K"
_HOLD, _RELEASE = b"\x1b[?2026h", b"\x1b[?2026l"
"""Synchronized output: the terminal shows the old picture until the new one is there."""


class AttachView:
    """One run of ``attach``.

    Args:
        link: The first connection, which the node has accepted.
        size: The size that it was made for.
        connect: Makes a new connection for a size, the mark of the scrollback and the screen in use.
        machine: Name of the terminal's machine.
        copies: The terminal may write the clipboard, while this viewer may type.
    """

    def __init__(
        self,
        terminal: LocalTerminal,
        link: NodeLink,
        size: tuple[int, int],
        connect: Callable[[tuple[int, int], int, bool], NodeLink],
        prefix: Prefix,
        machine: str,
        *,
        copies: bool,
    ) -> None:
        self._terminal, self._connect, self._prefix = terminal, connect, prefix
        self._link: NodeLink | None = link
        self._picture, self._keys, self._pastes, self._sender = (
            Picture(terminal),
            KeyReader(prefix),
            PasteReader(),
            KeySender(),
        )
        terminal.filter.machine, terminal.filter.links = machine, True
        self._copies, self._copied = copies, bytearray()
        self._colours: dict[int, int] = {}
        self._entered: Entered | None = None
        self._size = size
        self._received = self._confirmed = self._mark = self._retry_ms = 0
        self._heard_ms = self._tried_ms = steady_ms()
        self._unknown_ms: int | None = None
        self._lost_since = ""
        self._notice, self._notice_ms, self._drawn_notice = "", 0, ""

    def run(self, first: list[object]) -> Closed | None:
        """Show the terminal, beginning with some messages; returns why its machine ended that, or None if the user
        left.

        Raises:
            MeshError: A new connection was refused for good.
        """
        try:
            messages, data = first, b""
            while True:
                try:
                    if self._read_keys(data):  # Before the output, which the user has not seen.
                        return None
                    if closed := self._take_all(messages):
                        return closed
                    self._tend()
                except MeshError as error:
                    self._lose(error)
                self._draw_notice(again=bool(messages))
                link, waits = self._link, self._pastes.is_waiting or self._size == (0, 0)
                data, ready = self._terminal.wait(
                    [link.fd] if link else [],
                    ESCAPE_S if waits and link else LOOK_S,
                    writing=[link.fd] if link and link.unsent else [],
                )
                messages = link.receive() if link and ready else []
        finally:
            if self._link is not None:
                self._link.close()
            self._picture.finish()

    def _send(self, message: Struct) -> None:
        if self._link is not None and self._entered is not None:
            self._link.send(message)

    def _tend(self) -> None:
        """Send what is due, notice a silence, and connect again."""
        now_ms = steady_ms()
        if now_ms - self._heard_ms > SILENT_MS:
            self._note_loss()
        if self._link is None:
            if now_ms >= self._retry_ms:
                self._tried_ms, self._size = now_ms, self._terminal.size_within(CELLS_MAX)
                self._link = self._connect(self._size, self._mark, self._picture.alternate)
            return
        if now_ms - max(self._heard_ms, self._tried_ms) > DEAD_MS:
            raise MeshError("the connection is silent")
        self._link.flush()
        if self._received - self._confirmed >= CONFIRM_BYTES:
            self._confirmed = self._received
            self._send(Shown(self._received))
        if self._entered is not None and self._size != (size := self._terminal.size_within(CELLS_MAX)):
            self._size = size
            self._send(Resize(*size))

    def _note_loss(self) -> None:
        self._lost_since = self._lost_since or time.strftime(
            "%H:%M:%S %Z", time.localtime(time.time() - (steady_ms() - self._heard_ms) / 1000)
        )

    def _lose(self, error: MeshError) -> None:
        now_ms = steady_ms()
        if error.kind in ("unknown_terminal", "unknown_machine"):  # The latter if its machine was removed.
            self._unknown_ms = self._unknown_ms or now_ms
            if now_ms - self._unknown_ms > UNKNOWN_MS:
                raise error
        elif isinstance(error, NodeError) and error.kind == "refused" and error.reason not in _PASSING:
            raise error
        if self._link is not None:
            self._link.close()
        self._link, self._entered, self._retry_ms = None, None, now_ms + RETRY_MS
        self._sender.disconnected()
        self._note_loss()

    def _take_all(self, messages: list[object]) -> Closed | None:
        for message in messages:
            if isinstance(message, MeshError):
                raise message
            self._heard_ms = steady_ms()
            if isinstance(message, Closed):
                if message.reason not in _PASSING:
                    return message
                raise MeshError(message.message)
            self._take(message)
        return None

    def _take(self, message: object) -> None:
        if isinstance(message, Output):
            self._sender.heard(message.at_ms, self._heard_ms)
            self._picture.show(message)
            self._tell_of_copy()
            self._received += len(message.data)
            self._sender.seen_ms, self._mark, self._lost_since = message.drawn_ms, message.mark, ""
        elif isinstance(message, Text):
            self._picture.add_scrollback(message.data)
            self._received += len(message.data)
        elif isinstance(message, Copied):
            self._copied += message.data[: COPY_BYTES_MAX + 1 - len(self._copied)]
            self._received += len(message.data)
            if message.last:
                self._terminal.write(self._terminal.filter.copy(bytes(self._copied)).encode())
                self._copied.clear()
                self._tell_of_copy()
        elif isinstance(message, Dropped):
            self._sender.dropped(message.drops, self._heard_ms)
            self._say(f"keys dropped: {DROPS.get(message.reason, message.reason)}")
        elif isinstance(message, Entered):
            if self._entered is None:
                self._received, self._confirmed, self._unknown_ms = 0, 0, None
                self._copied.clear()
                self._picture.restart()
                self._terminal.write(_ASK_COLOURS)
            self._entered = message
            self._terminal.filter.copies = self._copies and not message.read_only
            self._terminal.write(self._terminal.filter.title(message.title).encode())
            self._say(
                f"{self._terminal.filter.machine}:{message.title} - "
                f"{f'read-only: {message.read_only} - ' * bool(message.read_only)}{self._prefix.name} d leaves"
            )

    def _tell_of_copy(self) -> None:
        output = self._terminal.filter
        count, output.copied = output.copied, None
        if count:
            self._say(f"{output.machine} copied {count} character{'s' * (count != 1)} to the clipboard")
        elif count is not None:
            self._say(f"not copied: the text is empty, or larger than {COPY_BYTES_MAX >> 10} KiB")

    def _take_colour(self, colour: Colour) -> None:
        self._colours[colour.number] = colour.rgb
        if len(self._colours) == 2:
            self._send(Colours(self._colours.pop(10), self._colours.pop(11)))

    def _read_keys(self, data: bytes) -> bool:
        """Send the user's keys; returns True if the user leaves."""
        if self._terminal.stale:
            self._sender.lost(steady_ms())
            self._keys, self._pastes = KeyReader(self._prefix), PasteReader()
            self._say(f"keys dropped: {DROPS['late']}")
        for part, is_paste in self._pastes.read(data, steady_ms()):
            if is_paste:
                self._send_keys(part, is_paste=True)
                continue
            for key in self._keys.read(part) + self._keys.read(b""):
                if isinstance(key, bytes):
                    self._send_keys(key, is_paste=False)
                elif isinstance(key, Key):
                    self._send_keys(key.plain, is_paste=False, extended=key.extended)
                elif isinstance(key, Colour):
                    self._take_colour(key)
                elif key == "d":
                    return True
                elif key == "r":
                    raise MeshError("the user asks for a new connection")
                else:
                    self._say(
                        f"{self._prefix.name}, then: d leaves, r reconnects, {self._prefix.name} sends "
                        f"{self._prefix.name}"
                    )
        return False

    def _send_keys(self, data: bytes, *, is_paste: bool, extended: bytes = b"") -> None:
        typed, typed_ms = is_paste or not is_report(data), self._terminal.typed_ms
        if self._entered is None or self._lost_since or self._entered.read_only:
            if typed and self._entered is not None and self._entered.read_only:
                self._say(f"read-only: {self._entered.read_only} - {self._prefix.name} d leaves")
            elif typed:
                self._sender.lost(steady_ms())
            return
        stamp = self._sender.stamp(data, typed_ms) if typed else self._sender.current(typed_ms)
        if stamp is None:
            self._say(
                self._notice
                if self._notice.startswith("keys dropped")
                else f"keys dropped: {DROPS['behind']}; pause for a second"
            )
        elif len(data) > TEXT_BYTES_MAX:
            self._say(f"keys dropped: {DROPS['large']}")
        elif is_paste:
            for start in range(0, len(data), PIECE_BYTES_MAX):
                self._send(Text(data[start : start + PIECE_BYTES_MAX]))
            self._send(Submit(*stamp, enter=False))
        else:
            for start in range(0, len(data), KEYS_BYTES_MAX):
                self._send(Keys(*stamp, data[start : start + KEYS_BYTES_MAX], typed, extended))

    def _say(self, text: str) -> None:
        self._notice, self._notice_ms = text, steady_ms() + NOTICE_MS

    def _draw_notice(self, *, again: bool) -> None:
        """Draw the notice that is due, and ask for the picture under the one before."""
        if steady_ms() > self._notice_ms:
            self._notice = ""
        text = self._notice
        if self._lost_since:
            text = f"no connection since {self._lost_since}; keys are not sent - {self._prefix.name} d leaves"
        if text != self._drawn_notice and self._drawn_notice:
            self._size = (0, 0)
        if text and (again or text != self._drawn_notice):
            self._terminal.notice(text)
        self._drawn_notice = text


class Picture:
    """Draws on the main screen, and on the alternate one while the program does.

    Attributes:
        alternate: The alternate screen is in use.
    """

    def __init__(self, terminal: LocalTerminal) -> None:
        self._terminal = terminal
        self._scrollback = bytearray()
        self.alternate = self._held = False
        terminal.write(b"\r" + b"\n" * (terminal.size()[1] - 1))

    def restart(self) -> None:
        """Begin the stream of a new connection."""
        self._scrollback.clear()
        self._terminal.use_screen(alternate=self.alternate)
        self._terminal.write(self._terminal.filter.extend_keys())

    def add_scrollback(self, piece: bytes) -> None:
        """Keep a piece of scrollback until its end arrives."""
        self._scrollback += piece[: SCROLLBACK_BYTES_MAX - len(self._scrollback)]

    def show(self, output: Output) -> None:
        """Draw output."""
        terminal = self._terminal
        if output.scrolled:
            self.alternate, self._held = output.alternate, True
            terminal.write(_HOLD + terminal.filter.end_link())
            terminal.switch_screen(alternate=False)
            lines = styled_text_untrusted(bytes(self._scrollback)).removesuffix(b"\r\n")
            scrolled = lines + b"\x1b[m\r" + b"\n" * terminal.size()[1] if self._scrollback else b""
            self._scrollback.clear()
            # The main screen is left empty, because it has the first pictures of a program that has moved to the
            # alternate one.
            terminal.write(b"\x1b7\x1b[m" + _CLEAR + scrolled + (b"\x1b[H" if output.alternate else b"\x1b8"))
            terminal.switch_screen(alternate=output.alternate)
            terminal.write(terminal.filter.extend_keys())
        else:
            terminal.write(terminal.filter.take_untrusted(output.data) + (_RELEASE if self._held else b""))
            self._held = False

    def finish(self) -> None:
        """Put the cursor on a free line of the main screen."""
        self._terminal.use_screen(alternate=False)
        self._terminal.write(b"\r\n\x1b[J")
