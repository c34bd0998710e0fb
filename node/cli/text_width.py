"""Text on a terminal: its width in columns, and line breaks between words that leave each command whole."""

from __future__ import annotations

import re
import unicodedata
from functools import lru_cache

_COMMAND = r"""\bhivemesh(?: (?:'[^']*'|"[^"]*"|[^\s,;'"`])+)+"""
_WORD = re.compile(rf"\s*(?:(?<!\S)\$ .*|`[^`]*`|{_COMMAND}|\S)+")
"""A word with the spaces before it; a command is one word, so that it can be copied: after ``$ ``, in backticks, or of
HiveMesh.
"""
_ZERO_WIDTH = ("Mn", "Me", "Cf")
"""Unicode categories of characters that are drawn on the character before them."""


def width_of(text: str) -> int:
    """Return the width of a text on a terminal, in columns."""
    if text.isascii():
        return len(text)
    return len(text) + sum(_beyond_one(c) for c in text if c > "\x7f")


@lru_cache(4096)
def _beyond_one(c: str) -> int:
    """Return the columns of a character beyond the first: 1 for a wide one, -1 for one without a width."""
    return -1 if unicodedata.category(c) in _ZERO_WIDTH else int(unicodedata.east_asian_width(c) in "WF")


def wrapped(text: str, columns: int, indent: int | None = None) -> list[str]:
    """Break a line between words.

    Args:
        text: The line.
        columns: Width of the terminal. A longer word gets a line of its own and is not broken.
        indent: Spaces before each further line; default: two more than before the first.

    Returns:
        The lines.
    """
    if indent is None:
        indent = len(text) - len(text.lstrip(" ")) + 2
    lines, used = [""], 0
    for found in _WORD.finditer(text):
        word = found.group()
        width = width_of(word)
        begin = used + len(word) - len(word.lstrip(" "))
        if used + width > columns and begin > indent:
            word = " " * indent + word.lstrip(" ")
            width = width_of(word)
            lines.append("")
            used = 0
        lines[-1] += word
        used += width
    return lines
