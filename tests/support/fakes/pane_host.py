"""A screen that holds one main pane, without a terminal."""

from __future__ import annotations

import asyncio
import functools
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from textual import events
from textual.app import App, ComposeResult

from node.cli.tui.lines import LinesView
from node.cli.tui.messages import ClosePane, HintsChanged, Notice
from node.cli.tui.panes.pane import Act, Pane

NEAR_S = 60.0


def in_asyncio(test: Callable[..., Any]) -> Callable[..., None]:
    """Run a test on Textual's event loop."""

    def run(*args: Any, **kwargs: Any) -> None:
        asyncio.run(test(*args, **kwargs))

    return functools.wraps(test)(run)


class Host(App[None]):
    """Gives the pane its keys as the screen does, draws its hints, and keeps what it posts."""

    CSS = "#hints { dock: bottom; height: 1; }"

    def __init__(self, pane: Pane) -> None:
        super().__init__()
        self.theme = "ansi-dark"
        self.pane, self.notices, self.acts, self.closed = pane, list[str](), list[Act](), False
        self._hints = LinesView(id="hints")

    def compose(self) -> ComposeResult:
        yield self.pane
        if isinstance(self.pane, Pane):
            yield self._hints

    async def on_event(self, event: events.Event) -> None:
        if not isinstance(self.pane, Pane) or not isinstance(event, (events.Key, events.Paste)):
            await super().on_event(event)
        elif isinstance(event, events.Paste):
            self.pane.paste(event.text)
        elif self.pane.take_key(event.key, event.time):
            self.on_hints_changed(HintsChanged())
        elif event.key in ("q", "escape"):
            self.closed = True

    def on_hints_changed(self, _: HintsChanged) -> None:
        self._hints.show([self.pane.hint_line([], self.size.width)])

    async def choose(self, label: str) -> None:
        """Run the first command whose line in the menu begins with some words."""
        command = next(command for command in self.pane.commands() if command.label.startswith(label))
        assert not command.refused
        command.run()

    def on_notice(self, notice: Notice) -> None:
        self.notices.append(notice.text)

    def on_act(self, act: Act) -> None:
        self.acts.append(act)

    def on_close_pane(self, _: ClosePane) -> None:
        self.closed = True

    @property
    def picture(self) -> str:
        """The text on the screen."""
        return "\n".join(strip.text.rstrip() for strip in self.screen._compositor.render_strips())

    async def until(self, what: str, true: Callable[[], Any]) -> Any:
        end_s = time.monotonic() + NEAR_S
        while not (found := true()):
            assert time.monotonic() < end_s, f"not within {NEAR_S:.0f} s: {what}\n{self.picture}\n{self.notices}"
            await asyncio.sleep(0.02)
        return found

    async def sees(self, *texts: str) -> None:
        await self.until(f"the screen has {texts}", lambda: all(text in self.picture for text in texts))

    async def told(self, text: str) -> None:
        await self.until(f"a notice has {text!r}", lambda: any(text in notice for notice in self.notices))
        self.notices.clear()

    async def press(self, *keys: str, late_s: float = 0.0, at_s: float = 0.0) -> None:
        """Press keys, each once the last has been handled; they are dated ``late_s`` after ``at_s``, or after now."""
        for key in keys:
            event = events.Key("space" if key == " " else key, key if len(key) == 1 else None)
            event.time = (at_s or event.time) + late_s
            event.set_sender(self)
            self.post_message(event)
            for pump in (self, self.pane):
                handled = asyncio.Event()
                pump.call_later(handled.set)
                await handled.wait()


@asynccontextmanager
async def hosting(pane: Pane, size: tuple[int, int] = (49, 23)) -> AsyncIterator[Host]:
    """Show a pane at the size that it has beside the list on 80x24."""
    host = Host(pane)
    async with host.run_test(size=size):
        host.screen.set_focus(pane)
        yield host
        if not isinstance(pane, Pane):  # A terminal's pane has no such requests.
            return
        # A request that outlives its pane still draws and reloads it.
        await pane.remove()
        pane.draw()
        pane.reload()
        assert all(worker.is_cancelled or worker.is_finished for worker in host.workers if worker.node is pane)
