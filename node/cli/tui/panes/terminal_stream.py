"""Stream of ``terminal.view``: keeps the last picture, connects again for ever, and sends keys at once or
not at all.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable
from typing import Any

from mesh.base.errors import MeshError, NotRunning, explained
from node.base.messages.screen import (
    PASTE_PIECE_BYTES_MAX,
    SCREEN_MESSAGES,
    VIEWER_CELLS_MAX,
    ScreenState,
    Taken,
    ViewerMessage,
    ViewKeys,
    ViewPaste,
    ViewSize,
)
from node.base.system.late_keys import DROPS, KEYS_BYTES_MAX, TEXT_BYTES_MAX, KeySender, steady_ms
from node.cli.client import NodeError, NodeGone
from node.cli.tui.client import RETRY_S, Exchange, NodeClient

SILENT_S = 3.0
"""Time without a frame after which the connection counts as lost; a frame comes every second."""
RENEW_S = 20.0
"""Time without a frame after which the stream is opened again."""
REFUSED_RETRY_S = 5.0
"""Pause after the same refusal has come twice."""
WAITING_MAX = 1024
"""Messages that wait for the node to read them; further keys are refused."""


class TerminalStream:
    """The live picture of one terminal.

    Attributes:
        lines: The rows of the last picture.
        state: Its size, cursor and modes; None before the first.
        read_only: Reason why keys are not taken, or empty.
        lost: Explanation of a lost connection, or empty.
        hidden: The viewer shows something else, so keys must not answer a prompt that appears meanwhile.
        heard_s: Wall time of the last frame.
        on_change: Called after a frame or a loss, with a function to call once that is drawn.
        on_refusal: Called with a sentence when keys were not delivered.
    """

    def __init__(self, client: NodeClient, terminal: str) -> None:
        self.lines: list[str] = []
        self.state: ScreenState | None = None
        self.read_only = self.lost = ""
        self.hidden = False
        self.heard_s = time.time()
        self.on_change: Callable[[Callable[[], None]], None] = lambda drawn: drawn()
        self.on_refusal: Callable[[str], None] = lambda text: None
        self._client, self._terminal = client, terminal
        self._size = (80, 24)
        self._keys = KeySender()
        self._outbox: asyncio.Queue[ViewerMessage] | None = None
        self._live = False

    async def run(self) -> None:
        """Follow the terminal until cancelled."""
        while True:
            pause_s = RETRY_S
            try:
                await self._follow()
                pause_s /= 10
            except (NotRunning, NodeGone):
                self._lose("the node is not running")
            except MeshError as error:
                why = explained(error)
                if why == self.lost and isinstance(error, NodeError) and error.reason not in ("", "starting"):
                    pause_s = REFUSED_RETRY_S
                self._lose(why)
            except OSError:
                self._lose("no answer")
            await asyncio.sleep(pause_s)

    def resize(self, cols: int, rows: int) -> None:
        """Tell the size of the viewer."""
        size = max(1, min(cols, VIEWER_CELLS_MAX)), max(1, min(rows, VIEWER_CELLS_MAX))
        if size != self._size:
            self._size = size
            self._post([ViewSize(*size)])

    def type(self, data: bytes, *, age_s: float = 0) -> None:
        """Send keys that were typed ``age_s`` ago, or refuse them."""
        if stamp := self._stamp(data, age_s):
            self._post(
                ViewKeys(*stamp, data[at : at + KEYS_BYTES_MAX], typed=True)
                for at in range(0, len(data), KEYS_BYTES_MAX)
            )

    def paste(self, data: bytes, *, age_s: float = 0) -> None:
        """Send a paste, or refuse it."""
        size = PASTE_PIECE_BYTES_MAX
        if len(data) > TEXT_BYTES_MAX:
            self._refuse(DROPS["large"])
        elif stamp := self._stamp(data, age_s):
            self._post(
                ViewPaste(*stamp, data[at : at + size], last=at + size >= len(data)) for at in range(0, len(data), size)
            )

    def report(self, data: bytes) -> None:
        """Send a movement of the mouse or its wheel, which is not worth a refusal."""
        if data and not self.obstacle():
            self._post([ViewKeys(*self._keys.current(steady_ms()), data, typed=False)])

    def obstacle(self) -> str:
        """Return the reason why no keys can be sent now, or an empty text."""
        if self.state is None and not self.lost:
            return "the terminal was still connecting"
        if not self._live or self._outbox is None or self._outbox.qsize() >= WAITING_MAX:
            return "there is no connection to the terminal"
        return DROPS["ended"] if self.state is not None and self.state.ended else self.read_only

    def _stamp(self, data: bytes, age_s: float) -> tuple[int, int, int] | None:
        if obstacle := self.obstacle():
            self._refuse(obstacle)
            return None
        stamp = self._keys.stamp(data, steady_ms() - int(age_s * 1000))
        if stamp is None:
            self.on_refusal("not sent: keys before them were lost; pause for a second")
        return stamp

    def _refuse(self, reason: str) -> None:
        self._keys.lost(steady_ms())
        self.on_refusal(f"not sent: {reason}")

    def _post(self, messages: Iterable[ViewerMessage]) -> None:
        if self._outbox is not None:
            for message in messages:
                self._outbox.put_nowait(message)

    def _lose(self, why: str) -> None:
        self._live = False
        if why != self.lost:
            self.lost = why
            self.on_change(lambda: None)

    async def _follow(self) -> None:
        """Take the frames of one stream, which ends without an error when the program ends or starts again."""
        loop, args = (
            asyncio.get_running_loop(),
            {"terminal": self._terminal, "cols": self._size[0], "rows": self._size[1]},
        )
        outbox = self._outbox = asyncio.Queue()
        lines: list[str] = []
        drops = 0
        silence = loop.call_later(SILENT_S, self._lose, self.lost or "no answer")
        writer = None
        try:
            async with (
                asyncio.timeout(RENEW_S) as renewal,
                self._client.open("terminal.view", args, data=True) as exchange,
            ):
                writer = loop.create_task(_write(exchange, outbox))
                async for frame, _ in exchange.events():
                    silence.cancel()
                    silence = loop.call_later(SILENT_S, self._lose, "no answer")
                    renewal.reschedule(loop.time() + RENEW_S)
                    if frame["drops"] != drops:
                        drops = frame["drops"]
                        self._keys.dropped(drops, steady_ms())
                        self.on_refusal(f"keys were dropped: {DROPS.get(frame['dropped'], DROPS['behind'])}")
                    self._take(frame, lines, outbox)
        finally:
            silence.cancel()
            if writer is not None:
                writer.cancel()
            self._outbox, self._live = None, False
            self._keys.disconnected()

    def _take(self, frame: dict[str, Any], lines: list[str], outbox: asyncio.Queue[ViewerMessage]) -> None:
        state = ScreenState(**frame["state"])
        lines[:] = [*lines[: state.rows], *[""] * (state.rows - len(lines))]
        for y, text in frame["lines"]:
            if y < state.rows:
                lines[y] = text
        self.lines, self.state, self.read_only, self.lost, self.heard_s, self._live = (
            lines,
            state,
            frame["read_only"],
            "",
            time.time(),
            True,
        )
        self._keys.heard(frame["at_ms"], steady_ms())

        def drawn() -> None:
            if outbox is self._outbox:
                if not self.hidden:
                    self._keys.seen_ms = max(self._keys.seen_ms, frame["drawn_ms"])
                outbox.put_nowait(Taken())

        self.on_change(drawn)


async def _write(exchange: Exchange, outbox: asyncio.Queue[ViewerMessage]) -> None:
    while True:
        await exchange.send(SCREEN_MESSAGES.encode(await outbox.get()))
