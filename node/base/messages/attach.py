"""Messages between ``terminal attach`` or ``terminal type`` and the machine of a terminal; the command's own node
passes them on unchanged.

Times are of the steady clock of the terminal's machine, as :mod:`node.base.system.late_keys` describes.

That machine sends ``Output`` at least once a second. At most 64 KiB of output may be unconfirmed.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Range, Registry, Size
from node.base.system.late_keys import KEYS_BYTES_MAX

CELLS_MAX = 1000
"""Columns or rows of a viewer; a larger window is used only in part."""
PIECE_BYTES_MAX = 16 * 1024
"""Bytes of output or text in one message."""
SCROLLBACK_BYTES_MAX = 2 << 20
"""Bytes of scrollback that a viewer gets at one time; older lines are left out."""
MESSAGE_BYTES_MAX = PIECE_BYTES_MAX + 256
WINDOW_BYTES = 64 * 1024
"""Bytes of output that a viewer has not confirmed; then tmux skips output and redraws later."""
WORDS_CHARS_MAX = 300
"""Characters of a title or explanation; the rest is cut off."""

_Time = Annotated[int, Range(0, 1 << 52)]
_Number = Annotated[int, Range(0, 1 << 60)]
_Cells = Annotated[int, Range(1, CELLS_MAX)]
_Colour = Annotated[int, Range(0, 0xFFFFFF)]
_Words = Annotated[str, Size(0, 4 * WORDS_CHARS_MAX)]


@dataclass(frozen=True, slots=True)
class Enter:
    """Request that opens the channel; ``mode`` is ``attach``, ``watch`` or ``type``, ``mark`` and ``alternate``
    repeat the last ``Output``, and ``clipboard`` asks for the text that the program copies.
    """

    terminal: Annotated[str, Size(1, 128)]
    mode: Annotated[str, Size(1, 16)]
    cols: _Cells
    rows: _Cells
    truecolor: bool
    mark: _Number = 0
    alternate: bool = False
    clipboard: bool = False


@dataclass(frozen=True, slots=True)
class Entered:
    """First reply, repeated when rights change; ``read_only`` explains why the viewer may not type, or is empty."""

    title: _Words
    read_only: _Words


@dataclass(frozen=True, slots=True)
class Output:
    """Bytes for the viewer's terminal, possibly none; with them it has all that was drawn until ``drawn_ms``.

    Attributes:
        alternate: The program uses the alternate screen.
        scrolled: The ``Text`` so far goes into the viewer's scrollback, and ``alternate`` takes effect; the whole
            picture follows.
        mark: Identifies the last lines of that scrollback, so that a new connection continues there.
    """

    at_ms: _Time
    drawn_ms: _Time
    data: Annotated[bytes, Size(0, PIECE_BYTES_MAX)]
    alternate: bool = False
    scrolled: bool = False
    mark: _Number = 0


@dataclass(frozen=True, slots=True)
class Shown:
    """Confirmation of the bytes of ``Output``, ``Text`` and ``Copied`` up to an offset."""

    offset: _Number


@dataclass(frozen=True, slots=True)
class Keys:
    """A frame of keys with its stamp.

    Attributes:
        typed: False for reports of focus and mouse movement.
        extended: ``data`` is one key and lacks its modifiers; this is its whole form, ``CSI code ; modifiers u``.
    """

    typed_ms: _Number
    seen_ms: _Number
    drops: _Number
    data: Annotated[bytes, Size(1, KEYS_BYTES_MAX)]
    typed: bool
    extended: Annotated[bytes, Size(0, 16)] = b""


@dataclass(frozen=True, slots=True)
class Colours:
    """The default colours of the viewer's window, as 0xRRGGBB."""

    foreground: _Colour
    background: _Colour


@dataclass(frozen=True, slots=True)
class Copied:
    """A piece of a text that the program has copied, for a viewer that has asked for such."""

    data: Annotated[bytes, Size(1, PIECE_BYTES_MAX)]
    last: bool


@dataclass(frozen=True, slots=True)
class Resize:
    """Size of the viewer's window; the whole picture is drawn again, also if the size is the same."""

    cols: _Cells
    rows: _Cells


@dataclass(frozen=True, slots=True)
class Dropped:
    """Notice that keys were dropped; later frames pass only if they repeat ``drops``."""

    reason: Annotated[str, Size(1, 32)]
    drops: _Number


@dataclass(frozen=True, slots=True)
class Text:
    """A piece of a text to type, which waits for ``Submit``; towards a viewer, a piece of scrollback."""

    data: Annotated[bytes, Size(1, PIECE_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class Submit:
    """End of the text of ``type`` or of a paste, with its stamp; for ``type``, ``seen_ms`` is when the
    command started.
    """

    typed_ms: _Number
    seen_ms: _Number
    drops: _Number
    enter: bool


@dataclass(frozen=True, slots=True)
class Closed:
    """Last message; ``reason`` is ``done``, or that of a refusal."""

    reason: Annotated[str, Size(1, 32)]
    message: _Words
    hint: _Words


ATTACH_MESSAGES = Registry(
    {
        168: Copied,
        169: Colours,
        170: Enter,
        171: Entered,
        172: Output,
        173: Shown,
        174: Keys,
        175: Resize,
        176: Dropped,
        177: Text,
        178: Submit,
        179: Closed,
    }
)
"""Messages on channels with purpose 170 only."""
