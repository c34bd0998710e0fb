"""The recording of the full screen."""

import asyncio

from textual.app import App, ComposeResult
from textual.widgets import Static

from node.cli.tui.recorder import Recorder


class Hello(App[None]):
    def compose(self) -> ComposeResult:
        yield Static("hello")


def test_a_screen_that_is_left_at_once_has_its_first_picture():
    async def show() -> None:
        recorder.take_first_picture(app := Hello())
        async with app.run_test() as pilot:
            await pilot.pause()

    recorder = Recorder(None)
    asyncio.run(show())
    assert "hello" in "".join(span.text for span in recorder.animation().frames[0].lines[0])
