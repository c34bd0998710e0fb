"""A recording as frames of styled lines, from which every format is written."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from node.cli.text_width import width_of

PALETTE = (
    "#16181d", "#f47067", "#6bc46d", "#e0b341", "#6cb6ff", "#dcbdfb", "#56d4dd", "#d1d7e0",
    "#848d9a", "#ff938a", "#8ddb8c", "#f2cc60", "#96d0ff", "#eedcff", "#b3f0ff", "#ffffff",
)  # fmt: skip
"""The sixteen colours of a terminal."""
BACKGROUND, RED, GREEN, YELLOW, BLUE, MAGENTA, CYAN, FOREGROUND, GREY = range(9)
LAST_FRAME_MS = 4000
"""Time for which the last frame stays before an animation begins again."""


class Span(NamedTuple):
    """Printable text of one style; colours are indexes of PALETTE."""

    text: str
    colour: int = FOREGROUND
    bold: bool = False
    background: int = BACKGROUND


Line = tuple[Span, ...]


class Frame(NamedTuple):
    """A whole screen, and the time for which it stays."""

    lines: tuple[Line, ...]
    stays_ms: int


@dataclass(frozen=True, slots=True)
class Animation:
    """At least one frame, none larger than the screen; the title is printable."""

    title: str
    columns: int
    rows: int
    frames: tuple[Frame, ...]

    @property
    def length_ms(self) -> int:
        """Time that it takes to play."""
        return sum(frame.stays_ms for frame in self.frames)


def placed(line: Line) -> Iterator[tuple[int, int, Span]]:
    """Yield the spans of a line with first column and width; a character beyond ASCII is one of its own, since fonts
    give it any width.
    """
    column = 0
    for span in line:
        pieces: list[str] = []
        for char in span.text:
            if pieces and ((char.isascii() and pieces[-1].isascii()) or not width_of(char)):
                pieces[-1] += char
            else:
                pieces.append(char)
        for piece in pieces:
            yield column, (width := width_of(piece)), span._replace(text=piece)
            column += width


def pieces_of(text: str, columns: int) -> list[str]:
    """Break a text into pieces of at most a width, wherever that falls."""
    pieces, used = [""], 0
    for char in text:
        if used + (width := width_of(char)) > columns:
            pieces.append("")
            used = 0
        pieces[-1] += char
        used += width
    return pieces
