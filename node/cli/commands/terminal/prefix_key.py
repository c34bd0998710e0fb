"""The prefix key, and a reader that separates it and the window's replies from the keys for the program."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from mesh.base.errors import Usage
from node.base.system.late_keys import PASTE_END as PASTE_END
from node.base.system.late_keys import PASTE_START as PASTE_START
from node.base.system.late_keys import TEXT_BYTES_MAX
from node.base.system.late_keys import without_paste_markers as without_paste_markers
from node.cli.commands.terminal.extended_keys import Key, decode_key

_SETTING = re.compile(r"(?:\^|(?:c|ctrl|control)[-+])([a-z\\\]^_@]|space)")
_REPLY = rb"\x1b\]1[01];[0-9A-Za-z:/#]{0,40}"
_COLOUR = re.compile(rb"\x1b\](1[01]);rgba?:([0-9a-f]{1,4})/([0-9a-f]{1,4})/([0-9a-f]{1,4})[/\x07\x1b].*", re.I)
_KEY = re.compile(
    _REPLY + rb"(?:\x07|\x1b\\)?|\x1b\[M...|\x1b\[[0-?]{0,32}[@-~]|\x1bO[@-~]|[\xc0-\xff][\x80-\xbf]{0,3}|.", re.DOTALL
)
_INCOMPLETE = re.compile(_REPLY + rb"\x1b?\Z|\x1b(?:\[M.{0,2}|\[[0-?]{0,32}|O|\](?:1[01]?)?)?\Z", re.DOTALL)
_REPORTS = re.compile(rb"(?:\x1b\[(?:[IO]|<35;\d+;\d+[Mm]|MC..))+", re.DOTALL)
QUIET_MS = 20
"""Time without input that ends an escape sequence, or a paste with an end marker."""
PASTE_QUIET_MS = 2000
"""Time without input after which a paste without an end marker is dropped, and so is half a reply."""


class Prefix(NamedTuple):
    """A prefix key: its control character, and its name for people."""

    code: int
    name: str


class Colour(NamedTuple):
    """The window's reply to a query for its foreground (10) or background (11), as 0xRRGGBB."""

    number: int
    rgb: int


def _colour_of(reply: bytes) -> Colour | None:
    if (found := _COLOUR.fullmatch(reply)) is None:
        return None
    channels = bytes(round(int(digits, 16) * 255 / (16 ** len(digits) - 1)) for digits in found.groups()[1:])
    return Colour(int(found[1]), int.from_bytes(channels))


def parse_prefix(setting: str, environ: Mapping[str, str]) -> Prefix:
    """Parse ``terminals.prefix``; empty is Ctrl-b, and Ctrl-] inside tmux or one of our terminals, which take Ctrl-b
    themselves.

    Raises:
        Usage: It is no control key, or the same as Tab, Enter or Backspace.
    """
    nested = environ.get("TMUX") or environ.get("HIVEMESH_TERMINAL")
    found = _SETTING.fullmatch(setting.strip().lower() or ("^]" if nested else "^b"))
    if found is None or found[1] in ("h", "i", "j", "m"):
        raise Usage(
            f"terminals.prefix is {setting[:40]!r}, which is no usable control key",
            hint="hivemesh config set terminals.prefix C-a",
        )
    return Prefix(0 if found[1] == "space" else ord(found[1]) & 0x1F, f"Ctrl-{found[1]}")


def is_report(data: bytes) -> bool:
    """Return True for input that only reports the focus, or movement of the mouse."""
    return _REPORTS.fullmatch(data) is not None


class KeyReader:
    """Splits input into keys for the program and commands.

    Attributes:
        held: Start of an escape sequence whose rest may follow.
        pasting: The input is inside a bracketed paste, where the prefix has no meaning.
    """

    def __init__(self, prefix: Prefix) -> None:
        self.held = b""
        self.pasting = False
        self._prefix = bytes([prefix.code])
        self._after_prefix = False

    def read(self, data: bytes) -> list[bytes | Key | Colour | str]:
        """Return keys as bytes, or as a Key where those lack a modifier; replies; and each key that followed the prefix
        as text. Empty ``data`` releases what is held.
        """
        whole = self.held + data
        begun = _INCOMPLETE.search(whole) if data else None
        whole, self.held = (whole[: begun.start()], begun[0]) if begun else (whole, b"")
        found: list[bytes | Key | Colour | str | None] = []
        keys = bytearray()
        for key in _KEY.findall(whole):
            if key in (PASTE_START, PASTE_END):
                keys += key if self.pasting != (key == PASTE_START) else b""
                self.pasting, self._after_prefix = key == PASTE_START, False
            elif self.pasting or is_report(key):
                keys += key
            elif key.startswith(b"\x1b]"):
                found.append(_colour_of(key))
            elif (decoded := decode_key(key)).plain == self._prefix:
                keys += self._prefix if self._after_prefix else b""
                self._after_prefix = not self._after_prefix
            elif not (self._after_prefix or decoded.extended):
                keys += decoded.plain
            elif decoded.plain:
                found += [bytes(keys), decoded.plain.decode(errors="replace") if self._after_prefix else decoded]
                keys, self._after_prefix = bytearray(), False
        return [one for one in (*found, bytes(keys)) if one]


class PasteReader:
    """Separates bracketed pastes from keys.

    A paste ends at the last end marker before a pause, so that a marker inside the pasted text cannot turn the rest
    into keys.
    """

    def __init__(self) -> None:
        self._held = bytearray()
        self._last_ms = 0

    @property
    def is_waiting(self) -> bool:
        """True while input is held back."""
        return bool(self._held)

    def read(self, data: bytes, now_ms: int) -> list[tuple[bytes, bool]]:
        """Return whole keys and whole pastes, the latter with True and without markers; call it without data too."""
        held, found = self._held, []
        held += data
        self._last_ms = now_ms if data else self._last_ms
        quiet_ms = now_ms - self._last_ms
        if not held.startswith(PASTE_START):
            begun = _INCOMPLETE.search(held)
            if begun and quiet_ms >= (PASTE_QUIET_MS if begun[0].startswith(b"\x1b]1") else QUIET_MS):
                begun = None
            end = held.index(PASTE_START) if PASTE_START in held else begun.start() if begun else len(held)
            found.append((bytes(held[:end]), False))
            del held[:end]
        elif quiet_ms >= QUIET_MS and PASTE_END in held:
            paste, _, keys = bytes(held).rpartition(PASTE_END)
            found += [
                (paste if len(paste) > TEXT_BYTES_MAX + len(PASTE_START) else without_paste_markers(paste), True),
                (keys, False),
            ]
            held.clear()
        elif quiet_ms >= PASTE_QUIET_MS:
            held.clear()
        else:
            del held[TEXT_BYTES_MAX + 64 : -4096]  # Enough stays to show that it is too large, and where it ends.
        return [part for part in found if part[0]]
