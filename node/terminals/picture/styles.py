"""Lines of text with colours, the only form in which the content of a terminal travels.

A line holds printable characters and SGR sequences (ECMA-48, 8.3.117). It starts and ends in the default style, so it
can be sent and drawn alone; ``capture-pane -e`` instead carries the style on from line to line.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

RESET = "\x1b[0m"
TAB_CELLS = 8
_SGR = r"\x1b\[([0-9;:]{0,128})m"
_STYLE = re.compile(_SGR)
_HARM = re.compile(
    rf"(?!{_SGR})(?:\x1b(?:\][^\x07\x1b]*+(?:\x07|\x1b\\)?|\[[ -?]*+[@-~]?)?)"
    r"|[\x00-\x1a\x1c-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]"
)
_CONTROL = re.compile(r"([\t\x0e\x0f])")
_GRAPHICS = str.maketrans("+,-.0`abcdefghijklmnopqrstuvwxyz{|}~", "→←↑↓▮◆▒␉␌␍␊°±␤␋┘┐┌└┼⎺⎻─⎼⎽├┤┴┬│≤≥π≠£·")
"""DEC's special graphics, which tmux puts between SO and SI."""
_ATTRIBUTES = frozenset({1, 2, 3, 4, 5, 7, 8, 9, 53})
_ENDS = {22: {1, 2}, 23: {3}, 24: {4}, 25: {5}, 27: {7}, 28: {8}, 29: {9}, 55: {53}}


class Style(NamedTuple):
    """Attributes and colours, each as its SGR parameters; no parameters are the default colour."""

    attributes: frozenset[int] = frozenset()
    foreground: tuple[int, ...] = ()
    background: tuple[int, ...] = ()


DEFAULT = Style()


class Pen(NamedTuple):
    """State that ``capture-pane -e`` carries from one line to the next."""

    style: Style = DEFAULT
    graphics: bool = False


def harmless_untrusted(line: str) -> str:
    """Remove all from a line but printable characters and SGR sequences."""
    return line if line.isprintable() else _HARM.sub("", line)


def plain(line: str) -> str:
    """Remove the colours of a line, and the spaces at its end."""
    return _STYLE.sub("", line).rstrip(" ")


def runs_untrusted(line: str, style: Style = DEFAULT) -> Iterator[tuple[Style, str]]:
    """Yield the pieces of a line with their styles; a piece is empty where no text follows a change of the style."""
    parts = _STYLE.split(harmless_untrusted(line))
    yield style, parts[0]
    for parameters, text in zip(parts[1::2], parts[2::2], strict=True):
        style = _changed(style, parameters)
        yield style, text


def standalone_untrusted(captured: str, pen: Pen) -> tuple[str, Pen]:
    """Convert a line of ``capture-pane -e``; returns it with the pen for the next line."""
    if pen == Pen() and captured.isprintable():
        return captured.rstrip(" "), pen
    (style, graphics), written, tab_at = pen, DEFAULT, 0
    pieces: list[str] = []
    for part in _CONTROL.split(captured):
        if part in ("\x0e", "\x0f"):
            graphics = part == "\x0e"
            continue
        spaces = ""
        if part == "\t":  # Newer versions of tmux keep tabs.
            spaces, tab_at = " " * (TAB_CELLS - _cells("".join(pieces[tab_at + 1 :: 2])) % TAB_CELLS), len(pieces) + 2
        for style, text in runs_untrusted(spaces or part, style):  # noqa: B020
            if text:
                pieces += [
                    "" if style == written else _sequence(style),
                    text.translate(_GRAPHICS) if graphics else text,
                ]
                written = style
    line = "".join(pieces)
    return line.rstrip(" ") if written == DEFAULT else line + RESET, Pen(style, graphics)


def _cells(text: str) -> int:
    return sum(
        0 if unicodedata.category(c) in ("Mn", "Me", "Cf") else 1 + (unicodedata.east_asian_width(c) in "WF")
        for c in text
    )


@lru_cache(4096)
def _sequence(style: Style) -> str:
    return f"\x1b[{';'.join(map(str, (0, *sorted(style.attributes), *style.foreground, *style.background)))}m"


@lru_cache(4096)
def _changed(style: Style, parameters: str) -> Style:
    """Apply one SGR sequence; unknown parameters are ignored, and every kind of underline is the simple one."""
    attributes, foreground, background = style
    codes = iter(parameters.split(";"))
    for word in codes:
        code, *rest = (int(number or 0) for number in word.split(":"))
        if code == 0:
            attributes, foreground, background = DEFAULT
        elif code in (38, 48, 58):
            colour = _colour(code, rest, codes)
            foreground, background = colour if code == 38 else foreground, colour if code == 48 else background
        elif 30 <= code <= 39 or 90 <= code <= 97:
            foreground = () if code == 39 else (code,)
        elif 40 <= code <= 49 or 100 <= code <= 107:
            background = () if code == 49 else (code,)
        elif code in _ENDS or (code, rest) == (4, [0]):
            attributes -= _ENDS.get(code, {4})
        elif (code, rest) == (5, [3]):  # tmux writes the overline, 53, in this way.
            attributes |= {53}
        elif code in _ATTRIBUTES:
            attributes |= {code}
    return Style(attributes, foreground, background)


def _colour(code: int, rest: list[int], codes: Iterator[str]) -> tuple[int, ...]:
    """Read an indexed or RGB colour, whose numbers follow after colons or as further parameters; an invalid one is the
    default.
    """
    numbers = (int(word.partition(":")[0] or 0) for word in codes)
    kind = rest[0] if rest else next(numbers, 0)
    count = {2: 3, 5: 1}.get(kind, 0)
    values = rest[1:][-count:] if rest else [next(numbers, 256) for _ in range(count)]
    return (code, kind, *values) if count and len(values) == count and max(values) < 256 else ()
