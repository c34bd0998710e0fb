"""Converts keys in kitty's and xterm's extended encodings to what tmux understands.

A window that was asked to tell Shift-Enter from Enter also encodes Escape, Ctrl-C and the keypad anew, in forms of
which tmux knows only some.

Sources: kitty's "Comprehensive keyboard handling in terminals", and ``modifyOtherKeys`` in xterm's "Control Sequences".
"""

from __future__ import annotations

import re
from typing import NamedTuple

_KITTY = re.compile(
    rb"\x1b\[(?P<code>\d+)(?::(?P<shifted>\d*)(?::(?P<base>\d*))?)?(?:;(?P<held>\d*)(?::(?P<event>\d))?[;:\d]*)?u"
)
_XTERM = re.compile(rb"\x1b\[27;(?P<held>\d+);(?P<code>\d+)~")
_FUNCTION = re.compile(rb"\x1b\[(?:(?P<number>\d+)(?:;(?P<held>\d+)(?::(?P<event>\d))?|(?=~)))?(?P<final>[A-DFHP-S~])")
_SHIFT, _ALT, _CONTROL, _SUPER, _LOCKS = 1, 2, 4, 8, 64 | 128
_RELEASE = b"3"
_KEYPAD_TEXT = dict(enumerate(b"0123456789./*-+\r=,", 57399))
_KEYPAD_FUNCTIONS = dict(enumerate((b"1D", b"1C", b"1A", b"1B", b"5~", b"6~", b"1H", b"1F", b"2~", b"3~"), 57417))
_NO_TEXT = range(0xD800, 0xF900)
"""Surrogates, and the private area in which kitty numbers keys such as Shift or Volume Up."""
_CONTROLS = {
    **{code: code & 0x1F for code in (*range(0x40, 0x60), *range(0x61, 0x7F))},
    **dict(zip(b" 2345678/-?\x7f", b"\0\0\x1b\x1c\x1d\x1e\x1f\x7f\x1f\x1f\x7f\b", strict=True)),
    **{code: code for code in range(0x20)},
}
"""The character that Ctrl makes of another."""
_AMBIGUOUS = ("\r", "\t", "\x1b", " ")


class Key(NamedTuple):
    """A key.

    Attributes:
        plain: What a window without extended keys sends; empty for a release, or a key that tmux does not know.
        extended: The form ``CSI code ; modifiers u`` if ``plain`` is that of another key too, as for Shift-Enter.
    """

    plain: bytes
    extended: bytes = b""


def decode_key(key: bytes) -> Key:
    """Decode one character or escape sequence; one that is no extended key stays as it is."""
    found = _KITTY.fullmatch(key) or _XTERM.fullmatch(key) or _FUNCTION.fullmatch(key)
    if found is None:
        return Key(key)
    parts = found.groupdict()
    held = max(0, int(parts["held"] or 1) - 1) & ~_LOCKS
    if parts.get("event") == _RELEASE:
        return Key(b"")
    if found.re is _FUNCTION:
        return Key(_function_key(parts["number"] or b"1", parts["final"], held))
    if found.re is _XTERM and held & _SUPER:  # There, this bit is Meta.
        held = held & ~_SUPER | _ALT
    code = int(parts["code"])
    if function := _KEYPAD_FUNCTIONS.get(code):
        return Key(_function_key(function[:1], function[1:], held))
    if held & _CONTROL and code > 0x7F and parts.get("base"):  # As Ctrl-C on a Cyrillic keyboard.
        return _text_key(int(parts["base"]), 0, held)
    return _text_key(_KEYPAD_TEXT.get(code, code), int(parts.get("shifted") or 0), held)


def _function_key(number: bytes, final: bytes, held: int) -> bytes:
    if (number, final) == (b"13", b"~"):  # F3
        number, final = b"1", b"R"
    if held:
        return b"\x1b[%s;%d%s" % (number, held + 1, final)
    return b"\x1b[%s~" % number if final == b"~" else (b"\x1bO" if final in b"PQRS" else b"\x1b[") + final


def _text_key(code: int, shifted: int, held: int) -> Key:
    if held >= _SUPER or any(one in _NO_TEXT or one > 0x10FFFF for one in (code, shifted)):
        return Key(b"")
    extended, text = b"\x1b[%d;%du" % (code, held + 1), chr(code)
    if held & _SHIFT:
        text = "\x1b[Z" if text == "\t" else chr(shifted) if shifted else text.upper()
    if held & _CONTROL and text != "\x1b[Z":
        if code > 0x7F:
            return Key(b"")
        if ord(text) not in _CONTROLS or (held & _SHIFT and text.isalpha()):
            return Key(extended)  # There is no other form; tmux passes it to a program that wants it.
        text = chr(_CONTROLS[ord(text)])
    plain = (b"\x1b" if held & _ALT else b"") + text.encode()
    return Key(plain, extended if held & (_SHIFT | _CONTROL) and text in _AMBIGUOUS else b"")
