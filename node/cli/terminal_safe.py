"""Filter for task output on a terminal: colours stay, codes that hide or show the cursor are dropped, and other escape
sequences and control characters become visible text.

Escape sequences can overwrite earlier lines, set the clipboard, or make the terminal send input as if the user typed
it. Output to a pipe or file is not filtered.
"""

from __future__ import annotations

import codecs
import re

HELD_CHARS_MAX = 64
"""Characters of an incomplete escape sequence that are held back for the next piece; a longer one is printed as text.
"""
_SAFE = re.compile(r"(?P<kept>\x1b\[[0-9;:]*[mK])|\x1b\[(?:\?(?:12|25|12;25)[hl]|34h)")
"""Sequences that stay, and those that are dropped: terminfo's ``civis`` and ``cnorm`` for xterm and tmux."""
_BEGUN = re.compile(rf"\x1b(?:\[[0-9;:]{{0,{HELD_CHARS_MAX - 2}}}|\[\?[125;]{{0,5}})?\Z")
_HARM = re.compile(r"[\x00-\x07\x0b\x0c\x0e-\x1f\x7f-\x9f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]")


class TerminalFilter:
    """Filters one stream in pieces; an escape sequence or character that is split between two pieces is held back."""

    def __init__(self) -> None:
        self._decode = codecs.getincrementaldecoder("utf-8")("backslashreplace").decode
        self._held = ""

    def take(self, piece: bytes, *, last: bool = False) -> str:
        """Filter the next piece.

        Args:
            piece: The next bytes.
            last: Nothing follows, so nothing is held back.

        Returns:
            Text with colours and "erase to the end of the line" unchanged, without the codes for the cursor's
            visibility, and with every other control character as a visible escape.
        """
        text = self._held + self._decode(piece, last)
        begun = None if last else _BEGUN.search(text)
        self._held = begun.group() if begun is not None else ""
        text = text[: len(text) - len(self._held)]
        shown, at = [], 0
        for safe in _SAFE.finditer(text):
            shown += [_escaped(text[at : safe.start()]), safe["kept"] or ""]
            at = safe.end()
        return "".join([*shown, _escaped(text[at:])])


def _escaped(text: str) -> str:
    return _HARM.sub(lambda found: found.group().encode("unicode_escape").decode(), text)
