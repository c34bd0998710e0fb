"""Bytes that a terminal sends for keys and the mouse, from Textual's names. Source: xterm's "Control Sequences"."""

from __future__ import annotations

from textual.keys import key_to_character

WHEEL_UP, WHEEL_DOWN = 64, 65
NO_BUTTON = 3
_CURSOR = {"up": "A", "down": "B", "right": "C", "left": "D", "kp_begin": "E"}
_LETTER = {**_CURSOR, "home": "H", "end": "F", "f1": "P", "f2": "Q", "f3": "R", "f4": "S"}
_NUMBER = {
    "insert": 2,
    "delete": 3,
    "pageup": 5,
    "pagedown": 6,
    "f5": 15,
    "f6": 17,
    "f7": 18,
    "f8": 19,
    "f9": 20,
    "f10": 21,
    "f11": 23,
    "f12": 24,
}
_TMUX_HOME_AND_END = {"home": 1, "end": 4}
"""The program's terminal is tmux, whose description has these forms."""
_SIMPLE = {
    "enter": "\r",
    "tab": "\t",
    "escape": "\x1b",
    "backspace": "\x7f",
    "space": " ",
    "slash": "/",
    "backslash": "\\",
    "at": "@",
    "minus": "-",
    "plus": "+",
    "underscore": "_",
}
_WITH_CTRL = {
    " ": "\0",
    "2": "\0",
    "3": "\x1b",
    "4": "\x1c",
    "5": "\x1d",
    "6": "\x1e",
    "7": "\x1f",
    "8": "\x7f",
    "/": "\x1f",
    "-": "\x1f",
    "?": "\x7f",
    "\x7f": "\b",
}
_MODIFIERS = {"shift": 1, "alt": 2, "ctrl": 4}


def key_bytes(key: str, character: str | None, *, cursor_keys: bool = False) -> bytes:
    """Encode a key event; empty for a key that sends nothing, such as Shift alone.

    Args:
        key: Its name with modifiers, as ``ctrl+left``.
        character: Its text, if Textual has one.
        cursor_keys: The program wants the application form of the arrow keys.
    """
    *held, name = key.split("+") if key != "+" else (key,)
    if name in ("enter", "\r") and "shift" in held:  # Both agents take this for a new line.
        return b"\x1b\r"
    if character:
        return character.encode(errors="replace")
    if not _MODIFIERS.keys() >= set(held):
        return b""
    if name[:1] == "f" and name[1:].isdecimal() and 13 <= int(name[1:]) <= 24:
        held, name = [*held, "shift"], f"f{int(name[1:]) - 12}"
    if name in _LETTER or name in _NUMBER:
        return _function_key(name, sum(_MODIFIERS[one] for one in set(held)), cursor_keys=cursor_keys).encode()
    text = _SIMPLE.get(name) or (name if len(name) == 1 else key_to_character(name)) or ""
    if "shift" in held:
        text = "\x1b[Z" if name == "tab" else text.upper()
    if "ctrl" in held and len(text) == 1:
        text = chr(ord(text) & 31) if "@" <= text <= "~" else _WITH_CTRL.get(text, text if text.isascii() else "")
    return ("\x1b" + text if text and "alt" in held else text).encode(errors="replace")


def _function_key(name: str, modifiers: int, *, cursor_keys: bool) -> str:
    if modifiers:
        return f"\x1b[{_NUMBER.get(name, 1)};{modifiers + 1}{_LETTER.get(name, '~')}"
    if number := _NUMBER.get(name) or _TMUX_HOME_AND_END.get(name):
        return f"\x1b[{number}~"
    return f"\x1b{'[' if name in _CURSOR and not cursor_keys else 'O'}{_LETTER[name]}"


def mouse_bytes(encoding: str, button: int, x: int, y: int, *, release: bool = False) -> bytes:
    """Encode a mouse event; empty if the encoding cannot express its cell.

    Args:
        encoding: ``sgr``, ``utf8`` or ``x10``.
        button: 0 to 2, NO_BUTTON or a wheel's number; plus 8 for Alt, 16 for Ctrl and 32 for a movement.
        x: Column, from 0.
        y: Row, from 0.
        release: The button was released.
    """
    if encoding == "sgr":
        return f"\x1b[<{button};{x + 1};{y + 1}{'m' if release else 'M'}".encode()
    numbers = (32 + (button | NO_BUTTON if release else button), 33 + x, 33 + y)
    if encoding == "utf8":
        return b"\x1b[M" + "".join(map(chr, numbers)).encode() if max(numbers) < 2048 else b""
    return b"\x1b[M" + bytes(numbers) if max(numbers) < 256 else b""
