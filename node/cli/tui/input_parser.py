"""Textual's parser of terminal input, changed so that a program in the main pane gets what was typed.

The original drops the Escape before most keys, which turns Alt-Enter into Enter and a quick ``Esc :`` into a colon. It
also repeats a part of a paste as keys if the paste holds an Escape.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from textual import events
from textual._xterm_parser import BRACKETED_PASTE_END, BRACKETED_PASTE_START, XTermParser
from textual.drivers import linux_driver
from textual.message import Message

ESC = "\x1b"
_WORD_KEYS = {"b": "ctrl+left", "f": "ctrl+right", "\x7f": "ctrl+w"}
"""Names under which Textual's text fields know these keys with Alt."""


class InputParser(XTermParser):
    """A key with Alt has the Escape in its ``character``, and a paste has none."""

    _tail = ""
    _in_paste = False

    def feed(self, data: str) -> Iterator[Message]:
        """Parse the next piece of input; an empty one is the end."""
        passed = self._without_pasted_escapes(data)
        if passed or not data:
            yield from super().feed(passed)

    def _without_pasted_escapes(self, data: str) -> str:
        """``_tail`` may be the start of a marker; it is held back inside a paste, and outside it was passed
        on already.
        """
        passed = ""
        while data:
            text = self._tail + data
            if self._in_paste:
                pasted, marker, data = text.partition(BRACKETED_PASTE_END)
                held = 0 if marker else _begun(pasted, BRACKETED_PASTE_END, BRACKETED_PASTE_START)
                pasted, self._tail = pasted[: len(pasted) - held], pasted[len(pasted) - held :]
                passed += pasted.replace(BRACKETED_PASTE_START, "").replace(ESC, "") + marker
            else:
                typed, marker, data = text.partition(BRACKETED_PASTE_START)
                passed += (typed + marker)[len(self._tail) :]
                self._tail = "" if marker else typed[len(typed) - _begun(typed, BRACKETED_PASTE_START) :]
            self._in_paste ^= bool(marker)
        return passed

    def _sequence_to_key_events(self, sequence: str, alt: bool = False) -> Iterable[events.Key]:
        if len(sequence) == 2 and sequence[0] == ESC and sequence[1] not in "[O":
            sequence, alt = sequence[1], True
        keys = super()._sequence_to_key_events(sequence)
        return [events.Key(_WORD_KEYS.get(sequence, f"alt+{key.key}"), ESC + sequence) for key in keys] if alt else keys


def _begun(text: str, *markers: str) -> int:
    """Return the length of the incomplete marker at the end of a text."""
    end = text[text.rfind(ESC) :] if ESC in text else ""
    return len(end) if any(marker.startswith(end) for marker in markers) else 0


def use_input_parser() -> None:
    """Make the apps that start from now on use this parser; Textual has no setting for it."""
    vars(linux_driver)["XTermParser"] = InputParser
