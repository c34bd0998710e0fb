"""Allow-list for the output of another machine on the user's terminal.

Text, colours, and the control of cursor, screen, keyboard, mouse and paste modes pass. Queries, and sequences for the
clipboard, files, notices, windows and pass-through do not. Only whole sequences pass, so that no cut joins two into a
third.

Source: xterm's "Control Sequences".
"""

from __future__ import annotations

import codecs
import re

from mesh.base.printable import escaped

HELD_CHARS_MAX = 512
"""Characters of an incomplete sequence that are held back; a longer one is dropped."""
TITLE_CHARS_MAX = 120
KEYBOARD_DEPTH_MAX = 8
"""Entries that a program may push on the terminal's stack of keyboard modes; further ones are dropped."""
_MODES_OFF = ("1", "5", "9", "12", "66", "1000", "1002", "1003", "1004", "1005", "1006", "1015", "1016", "2004", "2026")
_MODES = frozenset({*_MODES_OFF, "6", "7", "25"})
_ALTERNATE = ("47", "1047", "1049")
_RESET = (
    "".join(f"\x1b[?{mode}l" for mode in _MODES_OFF)
    + "\x1b7\x1b[r\x1b8\x1b[?7h\x1b[?25h\x1b[4l\x1b>\x1b(B\x1b)B\x0f\x1b[m"
)

_PLAIN = (
    r"[^\x00-\x06\x10-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]++"
    r"|\x1b(?:\[(?:[0-9;:]{0,128}m|[0-9]{0,4}(?:;[0-9]{0,4})?[Hfr]|[0-9]{0,4}[@A-GILMPSTXZ`abde]|[012]?[JK]|4[hl]|"
    r"[su])|[78=>DEM]|[()][0AB])"
)
_TOKEN = re.compile(
    rf"(?P<plain>(?:{_PLAIN})++)"
    r"|(?P<open>\x1b(?:\[[ -?]*+|\][^\x07\x18\x1a\x1b\x9c]*+|[PX^_k][^\x18\x1a\x1b\x9c]*+|[ -/]*+)\Z)"
    r"|\x1b\[(?P<control>[ -?]*+[@-~]?)"
    r"|\x1b\](?P<command>[^\x07\x18\x1a\x1b\x9c]*+)\x07?"
    r"|\x1b[PX^_k][^\x18\x1a\x1b\x9c]*+|\x1b[ -/]*+[0-~]?|.",
    re.DOTALL,
)
_NOT_STYLE = re.compile(rb"\x1b(?!\[[0-9;:]*m)(?:\[[ -?]*[@-~]|\][^\x07]*\x07|[()].|.)|[\x07\x08\x0b-\x0f]")
_SET_MODES = re.compile(r"\?([0-9;]{1,64})([hl])")
_KEYBOARD_STACK = re.compile(r"([<>])([0-9]{0,2})u")
_UNDONE = ((re.compile(r"[0-6]? q"), "\x1b[0 q"), (re.compile(r">4(?:;[0-2]?)?m"), "\x1b[>4m"))
"""Cursor shape and xterm's extended keys, with their resets. Not every terminal knows those, so they are sent only if
needed.
"""


def styled_text_untrusted(text: bytes) -> bytes:
    """Return only the characters, line ends and colours of a text."""
    passed = OutputFilter().take_untrusted(text)
    return _NOT_STYLE.sub(b"", passed).replace(b"\n", b"\r\n")


class OutputFilter:
    """Filters one stream in pieces, and remembers what has to be reset.

    Args:
        switches_screens: The stream may enter and leave the alternate screen.

    Attributes:
        machine: Name that precedes every title.
    """

    def __init__(self, *, switches_screens: bool = True) -> None:
        self.machine = ""
        self._switches_screens = switches_screens
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        self._held = ""
        self._alternate = ""
        self._pushed = [0, 0]  # The main and the alternate screen each have a stack of keyboard modes.
        self._undo: set[str] = set()

    def take_untrusted(self, piece: bytes) -> bytes:
        """Return the allowed part of the next piece."""
        text, self._held = self._held + self._decoder.decode(piece), ""
        passed = []
        for token in _TOKEN.finditer(text):
            if token.lastgroup == "plain":
                passed.append(token[0])
            elif token.lastgroup == "open":
                # No allowed control sequence is that long, so the cut cannot produce one.
                self._held = token[0][:HELD_CHARS_MAX]
            elif token.lastgroup == "control":
                passed.append(self._control(token["control"]))
            elif token.lastgroup == "command" and token["command"].startswith(("0;", "2;")):
                passed.append(self.title(token["command"][2:]))
        return "".join(passed).encode()

    def title(self, text: str) -> str:
        """Return the sequence that sets the window's title, after saving the user's own."""
        save = "" if "\x1b[23;2t" in self._undo else "\x1b[22;2t"
        self._undo.add("\x1b[23;2t")
        return f"{save}\x1b]2;{escaped(f'{self.machine}: {text[:TITLE_CHARS_MAX]}')}\x07"

    def reset(self) -> bytes:
        """End the stream: forget an incomplete sequence, and return the sequences that reset all modes."""
        leave = self._mode(self._alternate, "l") if self._alternate else ""
        text = leave + self._pop(KEYBOARD_DEPTH_MAX) + "".join(sorted(self._undo)) + _RESET
        self._decoder.reset()
        self._held, self._undo = "", set()
        return text.encode()

    def pop_keyboard_modes(self) -> bytes:
        """Return the sequence that removes the keyboard modes which the stream has pushed on the present screen."""
        return self._pop(KEYBOARD_DEPTH_MAX).encode()

    def _control(self, body: str) -> str:
        if found := _SET_MODES.fullmatch(body):
            return "".join(self._mode(mode, found[2]) for mode in found[1].split(";"))
        if found := _KEYBOARD_STACK.fullmatch(body):
            if found[1] == "<":
                return self._pop(int(found[2] or 1))
            if self._pushed[bool(self._alternate)] < KEYBOARD_DEPTH_MAX:
                self._pushed[bool(self._alternate)] += 1
                return f"\x1b[{body}"
        for pattern, undo in _UNDONE:
            if pattern.fullmatch(body):
                self._undo.add(undo)
                return f"\x1b[{body}"
        return ""

    def _mode(self, mode: str, state: str) -> str:
        sequence = f"\x1b[?{mode}{state}"
        if mode in _ALTERNATE and self._switches_screens:
            popped = self._pop(KEYBOARD_DEPTH_MAX) if self._alternate and state == "l" else ""
            self._alternate = mode if state == "h" else ""
            return popped + sequence
        if (mode, state) == ("6", "h"):  # Resetting the origin mode moves the cursor.
            self._undo.add("\x1b[?6l\x1b[999H")
        return sequence if mode in _MODES else ""

    def _pop(self, count: int) -> str:
        count = min(count, self._pushed[bool(self._alternate)])
        self._pushed[bool(self._alternate)] -= count
        return f"\x1b[<{count}u" if count else ""
