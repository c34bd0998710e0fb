"""The picture of ``terminal attach`` on the user's terminal: the program's output, the scrollback above it, and a
notice over it.
"""

from __future__ import annotations

from node.base.messages.attach import SCROLLBACK_BYTES_MAX, Output
from node.cli.commands.terminal.local_terminal import LocalTerminal
from node.cli.commands.terminal.output_filter import styled_text_untrusted

_CLEAR = b"\x1b[1;2H\x1b[J\x1b[H\x1b[K"
_HOLD, _RELEASE = b"\x1b[?2026h", b"\x1b[?2026l"
"""Synchronized output: the terminal shows the old picture until the new one is there."""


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
        if not output.scrolled:
            terminal.write(terminal.filter.take_untrusted(output.data) + (_RELEASE if self._held else b""))
            self._held = False

    def finish(self) -> None:
        """Put the cursor on a free line of the main screen."""
        self._terminal.use_screen(alternate=False)
        self._terminal.write(b"\r\n\x1b[J")
