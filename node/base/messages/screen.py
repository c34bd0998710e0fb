"""Messages between a viewer and the machine of a terminal, for one picture or a live one: tags 180 to 189.

A picture is any number of ``Lines`` and then a ``Frame``. Stamps and times are those of
:mod:`node.base.system.late_keys`.

A live picture gets a frame at least once a second. At most 6 frames, or 32 KiB and one frame, may be unconfirmed. Lines
have only printable characters and SGR sequences, and each starts in the default style.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Registry, Size
from node.base.system.late_keys import KEYS_BYTES_MAX

CELLS_MAX = 10_000
"""Columns or rows of a picture; tmux allows no more."""
VIEWER_CELLS_MAX = 1000
"""Columns or rows that a viewer can give a terminal; a larger window is used only in part."""
HISTORY_MAX = 100_000
"""Lines of scrollback that can be asked for; more are a usage error."""
LINE_BYTES_MAX = 48 * 1024
"""Bytes of a line, and of the lines in one message; a longer line loses its colours, then its end."""
LINES_MAX = 1000
"""Lines in one message; more are sent as several."""
PICTURE_BYTES_MAX = 16 << 20
"""Bytes of one picture with its scrollback; a larger one is refused."""
PASTE_PIECE_BYTES_MAX = 16 * 1024
"""Bytes of a paste in one message."""
WORDS_CHARS_MAX = 300
"""Characters of an explanation; the rest is cut off."""

_Number = Annotated[int, Range(0, 1 << 52)]
_Cells = Annotated[int, Range(0, CELLS_MAX)]
_ViewerCells = Annotated[int, Range(1, VIEWER_CELLS_MAX)]
_Code = Annotated[str, Size(0, 32)]
_Words = Annotated[str, Size(0, 4 * WORDS_CHARS_MAX)]


@dataclass(frozen=True, slots=True)
class AskPicture:
    """Request for one picture, with up to ``history`` lines of scrollback above it."""

    terminal: Annotated[str, Size(1, 128)]
    history: Annotated[int, Range(0, HISTORY_MAX)]


@dataclass(frozen=True, slots=True)
class AskView:
    """Request for the live picture, with the size of the viewer."""

    terminal: Annotated[str, Size(1, 128)]
    cols: _ViewerCells
    rows: _ViewerCells


@dataclass(frozen=True, slots=True)
class Line:
    """A line with its number in the picture, in the form of :mod:`node.terminals.picture.styles`."""

    y: Annotated[int, Range(0, HISTORY_MAX + CELLS_MAX)]
    text: Annotated[str, Size(0, LINE_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class Lines:
    """Lines of the next frame; of a live picture only those that have changed."""

    lines: Annotated[tuple[Line, ...], Count(LINES_MAX)]


@dataclass(frozen=True, slots=True)
class ScreenState:
    """Size, cursor and modes of a terminal.

    Attributes:
        history: Lines in its scrollback.
        mouse: Events that the program wants: ``click``, ``drag``, ``move``, or empty for none.
        mouse_encoding: ``sgr``, ``utf8`` or ``x10``.
        cursor_keys: The program wants the application form of the arrow keys.
        paste: It wants markers around a paste; None if this version of tmux does not say.
        ended: The program has ended.
    """

    cols: _Cells
    rows: _Cells
    x: _Cells
    y: _Cells
    history: _Number
    cursor_visible: bool
    alternate: bool
    mouse: _Code
    mouse_encoding: _Code
    cursor_keys: bool
    paste: bool | None
    ended: bool


@dataclass(frozen=True, slots=True)
class Frame:
    """End of a picture, which shows all output until ``drawn_ms``.

    Attributes:
        read_only: Reason why the viewer may not type, or empty.
        drops: Number of losses of keys; later keys pass only if they repeat it.
        dropped: Reason for the last loss.
    """

    state: ScreenState
    at_ms: _Number = 0
    drawn_ms: _Number = 0
    read_only: _Words = ""
    drops: _Number = 0
    dropped: _Code = ""


@dataclass(frozen=True, slots=True)
class Taken:
    """Confirmation of one frame."""


@dataclass(frozen=True, slots=True)
class ViewKeys:
    """Keys or mouse reports with their stamp; ``typed`` is false for the wheel and for movements of the mouse."""

    typed_ms: _Number
    seen_ms: _Number
    drops: _Number
    data: Annotated[bytes, Size(1, KEYS_BYTES_MAX)]
    typed: bool


@dataclass(frozen=True, slots=True)
class ViewPaste:
    """A piece of a paste; nothing is written before the last one, whose stamp counts."""

    typed_ms: _Number
    seen_ms: _Number
    drops: _Number
    data: Annotated[bytes, Size(1, PASTE_PIECE_BYTES_MAX)]
    last: bool


@dataclass(frozen=True, slots=True)
class ViewSize:
    """New size of the viewer."""

    cols: _ViewerCells
    rows: _ViewerCells


@dataclass(frozen=True, slots=True)
class NoPicture:
    """Last message after an error; ``reason`` is the code of a refusal, ``unknown_terminal``, or empty for
    a failure.
    """

    reason: _Code
    message: _Words
    hint: _Words


ViewerMessage = Taken | ViewKeys | ViewPaste | ViewSize
SCREEN_MESSAGES = Registry(
    {
        180: AskPicture,
        181: AskView,
        182: Lines,
        183: Frame,
        184: Taken,
        185: ViewKeys,
        186: ViewPaste,
        187: ViewSize,
        188: NoPicture,
    }
)
"""Messages on channels with purpose 180 only."""
