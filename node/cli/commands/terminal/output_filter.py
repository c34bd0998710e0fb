"""Allow-list for the output of another machine on the user's terminal.

Text, colours, and the control of cursor, screen, keyboard, mouse and paste modes pass; on request also web links and
writes to the clipboard, both built anew. Queries, and sequences for files, notices, windows and pass-through do not.
Only whole sequences pass, so that no cut joins two into a third.

Sources: xterm's "Control Sequences", and "Hyperlinks (a.k.a. HTML-like anchors) in terminal emulators".
"""

from __future__ import annotations

import base64
import codecs
import re
import string
from urllib.parse import quote

from mesh.base.printable import escaped

HELD_CHARS_MAX = 4096
"""Characters of an incomplete sequence that are held back; a longer one is dropped."""
TITLE_CHARS_MAX = 120
LINK_CHARS_MAX = 2048
"""Characters of a link's address; the text of a longer one is shown without the link."""
COPY_BYTES_MAX = 256 << 10
"""Bytes of a text for the clipboard; a larger one is not copied."""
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
    rf"(?P<plain>(?>{_PLAIN})++)"
    r"|(?P<open>\x1b(?:\[[ -?]*+|\][^\x07\x18\x1a\x1b\x9c]*+\x1b?|[PX^_k][^\x18\x1a\x1b\x9c]*+|[ -/]*+)\Z)"
    r"|\x1b\[(?P<control>[ -?]*+[@-~]?)"
    r"|\x1b\](?P<command>[^\x07\x18\x1a\x1b\x9c]*+(?:\x07|\x1b\\)?)"
    r"|\x1b[PX^_k][^\x18\x1a\x1b\x9c]*+|\x1b[ -/]*+[0-~]?|.",
    re.DOTALL,
)
_NOT_STYLE = re.compile(rb"\x1b(?!\[[0-9;:]*m|\]8;|\\)(?:\[[ -?]*[@-~]|\][^\x07]*\x07|[()].|.)|[\x07\x08\x0b-\x0f]")
_WEB = re.compile(r"https?://[A-Za-z0-9._:\[\]-]+(?:[/?#][!-~]*)?", re.IGNORECASE | re.ASCII)
"""An address without a user's name, which could pass for the host. Other schemes open local files or start programs."""
_LINK_ID = re.compile(r"id=[A-Za-z0-9_-]{1,64}")
_END_LINK = "\x1b]8;;\x1b\\"
_COPY = re.compile(r"(?:[pq0-7]*+[cs][cpqs0-7]*+)?;([A-Za-z0-9+/=]*+)")
_NOT_TEXT = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")
_SET_MODES = re.compile(r"\?([0-9;]{1,64})([hl])")
_KEYBOARD_STACK = re.compile(r"([<>])([0-9]{0,2})u")
_UNDONE = ((re.compile(r"[0-6]? q"), "\x1b[0 q"), (re.compile(r">4(?:;[0-2]?)?m"), "\x1b[>4m"))
"""Cursor shape and xterm's extended keys, with their resets. Not every terminal knows those, so they are sent only if
needed.
"""


def styled_text_untrusted(text: bytes) -> bytes:
    """Return only the characters, line ends, colours and links of a text."""
    one = OutputFilter()
    one.links = True
    passed = one.take_untrusted(text) + one.end_link()
    return _NOT_STYLE.sub(b"", passed).replace(b"\n", b"\r\n")


class OutputFilter:
    """Filters one stream in pieces, and remembers what has to be reset.

    Args:
        switches_screens: The stream may enter and leave the alternate screen.

    Attributes:
        machine: Name that precedes every title.
        links: Links to the web pass.
        copies: Writes to the clipboard pass.
        copied: Characters of the last such write, or 0 if it was refused; the caller sets it back to None.
    """

    def __init__(self, *, switches_screens: bool = True) -> None:
        self.machine = ""
        self.links = self.copies = self._in_link = False
        self.copied: int | None = None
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
                self._hold(token[0])
            elif token.lastgroup == "control":
                passed.append(self._control(token["control"]))
            elif token.lastgroup == "command":
                passed.append(self._command(token["command"]))
        return "".join(passed).encode()

    def _hold(self, begun: str) -> None:
        # No allowed sequence is that long, so the cut cannot produce one. The last character may begin the end.
        room = 2 * COPY_BYTES_MAX if self.copies and begun.startswith("\x1b]52;") else HELD_CHARS_MAX
        self._held = begun if len(begun) <= room else begun[: room - 1] + begun[-1]

    def _command(self, command: str) -> str:
        body = command.removesuffix("\x07").removesuffix("\x1b\\")
        number, separator, rest = body.partition(";")
        if number in ("0", "2") and separator:
            return self.title(rest)
        if number == "8" and self.links:
            return self._link(rest if body != command else "")
        return self._copy(rest) if number == "52" and self.copies and body != command else ""

    def _link(self, body: str) -> str:
        parameters, _, address = body.partition(";")
        address = quote(address, safe=string.punctuation) if address.isprintable() else ""
        if len(parameters) + len(address) > LINK_CHARS_MAX or not _WEB.fullmatch(address):
            return self.end_link().decode()
        self._in_link = True
        return f"\x1b]8;{parameters if _LINK_ID.fullmatch(parameters) else ''};{address}\x1b\\"

    def _copy(self, body: str) -> str:
        if (found := _COPY.fullmatch(body)) is None:
            return ""
        try:
            data = base64.b64decode(found[1], validate=True) if len(body) < 3 * COPY_BYTES_MAX // 2 else b""
        except ValueError:
            data = b""
        return self.copy(data)

    def copy(self, data: bytes) -> str:
        """Return the sequence that copies a text, if that is allowed; without control characters, which could end a
        paste early and go on as keys.
        """
        if not self.copies:
            return ""
        text = _NOT_TEXT.sub("", data.decode(errors="replace")) if len(data) <= COPY_BYTES_MAX else ""
        self.copied = len(text)
        return text and f"\x1b]52;c;{base64.b64encode(text.encode()).decode()}\x07"

    def end_link(self) -> bytes:
        """Return the sequence that ends an open link, so that no other text becomes a part of it."""
        was_open, self._in_link = self._in_link, False
        return _END_LINK.encode() if was_open else b""

    def extend_keys(self) -> bytes:
        """Return the sequences that ask for extended keys on the present screen, in kitty's way and in xterm's, unless
        that was done. They are reset like the stream's own.
        """
        # The flags ask for keys without ambiguity, and with their shifted and their Latin form.
        return b"" if self._pushed[bool(self._alternate)] else (self._control(">5u") + self._control(">4;1m")).encode()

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
        return self.end_link() + text.encode()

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
