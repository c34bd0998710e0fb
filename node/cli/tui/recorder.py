"""``fleet tui --record``: copies the screen whenever it changes, and writes the copies as an animation at the end."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable
from typing import Any

from rich.color import Color, ColorSystem
from rich.segment import Segment
from rich.style import Style
from textual.app import App
from textual.pilot import Pilot

from node.cli.commands.session.record.frames import (
    BACKGROUND,
    FOREGROUND,
    GREY,
    LAST_FRAME_MS,
    Animation,
    Frame,
    Line,
    Span,
)
from node.cli.commands.session.record.mask import masked
from node.cli.text_width import width_of

LOOK_S = 0.2
"""Time between two looks at the screen."""
IDLE_MS = 2000
"""Longest time for which a frame stays; the rest of a pause is cut."""
FRAMES_MAX = 1500
"""Frames of one animation; then the recording ends, and the screen goes on."""


class Recorder:
    """The frames so far. They stay in memory until their secrets are blanked.

    Args:
        duration_s: Time after which the screen is left, or None.
    """

    def __init__(self, duration_s: float | None) -> None:
        self._duration_s = duration_s
        self._shots: list[tuple[float, tuple[Line, ...]]] = []
        self._lines: dict[Line, Line] = {}

    @property
    def is_full(self) -> bool:
        """True if later changes were left out."""
        return len(self._shots) >= FRAMES_MAX

    def take_first_picture(self, app: App[Any]) -> None:
        """Copy the first picture as it is drawn; on a busy machine the user may leave before :meth:`watch` has its
        turn.
        """
        app.post_display_hook = lambda: None if self._shots else self._look(app)  # type: ignore[method-assign]

    async def watch(self, pilot: Pilot[Any]) -> None:
        """Look at the screen until it is left."""
        app, start_s = pilot.app, time.monotonic()
        while app.is_running:
            if not self.is_full and app.screen_stack:
                self._look(app)
            if self._shots and self._duration_s is not None and time.monotonic() - start_s >= self._duration_s:
                app.exit()
                return
            await asyncio.sleep(LOOK_S)

    def _look(self, app: App[Any]) -> None:
        # As in Textual's export_screenshot, which gives only its own SVG.
        update: Any = app.screen._compositor.render_update(full=True, screen_stack=app._background_screens)
        rows = (_line(segment for strip in strips for segment in strip) for strips in getattr(update, "strips", ()))
        lines = tuple(self._lines.setdefault(line, line) for line in rows)
        if any(span.text.strip() for line in lines for span in line) and (
            not self._shots or self._shots[-1][1] != lines
        ):
            self._shots.append((time.monotonic(), lines))

    def animation(self) -> Animation | None:
        """Return the animation without secrets; None if nothing was shown."""
        if not self._shots:
            return None
        frames = [
            Frame(lines, min(IDLE_MS, round(1000 * (end_s - start_s))))
            for (start_s, lines), (end_s, _) in zip(self._shots, self._shots[1:], strict=False)
        ]
        frames.append(Frame(self._shots[-1][1], LAST_FRAME_MS))
        columns = max(sum(width_of(span.text) for span in line) for line in self._lines)
        return Animation("hivemesh", columns, max(len(frame.lines) for frame in frames), masked(frames))


def _line(segments: Iterable[Segment]) -> Line:
    spans: list[Span] = []
    for text, style, _ in (segment for segment in segments if not segment.control):
        span = _span("".join(char if char.isprintable() else " " * width_of(char) for char in text), style or Style())
        if spans and spans[-1][1:] == span[1:]:
            span = span._replace(text=spans.pop().text + span.text)
        spans.append(span)
    return tuple(spans)


def _span(text: str, style: Style) -> Span:
    colour, background = _index(style.color, FOREGROUND), _index(style.bgcolor, BACKGROUND)
    colour = GREY if style.dim and colour == FOREGROUND else colour
    colour, background = (background, colour) if style.reverse else (colour, background)
    return Span(" " * width_of(text) if style.conceal else text, colour, bool(style.bold), background)


def _index(colour: Color | None, default: int) -> int:
    number = None if colour is None else colour.downgrade(ColorSystem.STANDARD).number
    return default if number is None else number
