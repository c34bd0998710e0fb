"""The tmux options of one of this node's panes that serve its viewers: the pipe for copied text, and their colours.

Before version 3.4, tmux answers a program's query for the default colours only from the pane's style. It then also
paints the pane in them, which :meth:`PaneOptions.unpainted` takes back.
"""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import trio

from node.base.messages.attach import Colours
from node.terminals.attach import copies
from node.terminals.tmux import Pane, TmuxFailed

LEAVE_S = 2.0
"""Longest wait for tmux when a viewer leaves; the next viewer sets all options anew."""


@dataclass(eq=False, slots=True)
class Window:
    """A viewer's window.

    Attributes:
        device: The terminal of its tmux client.
        clipboard: It gets the text that the program copies.
        colours: Its colours, if tmux has to learn them from the pane's style.
        fifo: The open FIFO from which that text is read, if the pane is one of this node's.
    """

    device: str
    truecolor: bool
    clipboard: bool
    colours: Colours | None = None
    fifo: int | None = None
    _held: bytes = b""

    async def wait_copy(self) -> bytes:
        """Wait for a text that the program copies; of those that are not taken in time, only the last counts."""
        assert self.fifo is not None
        while True:
            await trio.lowlevel.wait_readable(self.fifo)
            text, self._held = copies.last_copy_untrusted(self._held + os.read(self.fifo, copies.HELD_BYTES_MAX))
            if text:
                return text


@dataclass(slots=True, weakref_slot=True)
class PaneOptions:
    """The options of one pane; a pane of the user's own tmux is left as it is. The FIFOs are made in ``folder``."""

    pane: Pane
    folder: Path
    windows: list[Window] = field(default_factory=list)
    _style: Colours | None = None
    _fifos: list[str] | None = None
    _changing: trio.Lock = field(default_factory=trio.Lock)

    @asynccontextmanager
    async def open_window(self, window: Window) -> AsyncIterator[None]:
        """Count a window during the block; raises OSError."""
        with ExitStack() as stack:
            if window.clipboard and self.pane.own:
                window.fifo = _open_fifo(self._fifo_of(window), stack)
            self.windows.append(window)
            try:
                await self.apply()
                yield
            finally:
                self.windows.remove(window)
                with trio.move_on_after(LEAVE_S, shield=True):
                    await self.apply()

    def _fifo_of(self, window: Window) -> Path:
        return self.folder / os.path.basename(window.device)

    async def apply(self) -> None:
        """Tell tmux what has changed."""
        async with self._changing:
            # For a window without true colour, tmux would paint in similar colours, which cannot be told from others.
            exact = all(one.truecolor for one in self.windows)
            style = next((one.colours for one in self.windows if one.colours and exact), None)
            fifos = [str(self._fifo_of(one)) for one in self.windows if one.clipboard]
            words = []
            if self._fifos is None or style != self._style:
                words += [";", "set-option", "-p", "-t", self.pane.id, *_style_words(style)]
            if fifos != self._fifos:
                words += [";", "pipe-pane", "-t", self.pane.id, *([_copy_command(fifos)] if fifos else [])]
            if words and self.pane.own:
                self._style, self._fifos = style, fifos
                with suppress(TmuxFailed):  # The end of the viewer's client shows that the pane is gone.
                    await self.pane.tmux.run(*words[1:])

    def unpainted(self, output: bytes) -> bytes:
        """Replace the colours of the pane's style by the window's defaults, which may be transparent, or others."""
        if self._style is not None:
            for layer, colour in ((3, self._style.foreground), (4, self._style.background)):
                output = output.replace(b"\x1b[%d8;2;%d;%d;%dm" % (layer, *colour.to_bytes(3)), b"\x1b[%d9m" % layer)
        return output


def _open_fifo(path: Path, stack: ExitStack) -> int:
    path.parent.mkdir(exist_ok=True)
    path.unlink(missing_ok=True)
    os.mkfifo(path, 0o600)
    stack.callback(path.unlink, missing_ok=True)
    fd = os.open(path, os.O_RDWR | os.O_NONBLOCK)  # As a writer too, so that it does not end with one that is replaced.
    stack.callback(os.close, fd)
    return fd


def _copy_command(fifos: list[str]) -> str:
    command = shlex.join(["exec", sys.executable, "-I", "-S", copies.__file__, *fifos])
    return command.replace("#", "##").replace("%", "%%")  # tmux expands formats and times in it.


def _style_words(style: Colours | None) -> list[str]:
    if style is None:
        return ["-u", "window-style"]
    return ["window-style", f"fg=#{style.foreground:06x},bg=#{style.background:06x}"]
