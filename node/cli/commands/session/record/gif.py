"""Writes an animation as a GIF with Pillow, one frame at a time, so that its length costs no memory."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from itertools import zip_longest
from typing import TYPE_CHECKING

from mesh.base.errors import Usage
from mesh.base.extras import extra_command
from node.cli.commands.session.record.frames import BACKGROUND, PALETTE, Animation, Line, placed

if TYPE_CHECKING:
    from PIL import ImageFont

CELL_X, CELL_Y, MARGIN, FONT_SIZE = 9, 19, 14, 15
FONTS = (
    ("DejaVuSansMono.ttf", "DejaVuSansMono-Bold.ttf"),
    ("Menlo.ttc", "Menlo.ttc"),
    ("LiberationMono-Regular.ttf", "LiberationMono-Bold.ttf"),
    ("NotoSansMono-Regular.ttf", "NotoSansMono-Bold.ttf"),
)
"""Regular and bold fonts; the first pair in the system's folders is used."""
_SHADES = 16
"""Steps from the background to each of the sixteen colours, which smooth the glyphs."""


def find_fonts() -> list[ImageFont.FreeTypeFont]:
    """Load the regular and the bold font; ``Usage`` without the extra, or if the system has none."""
    try:
        from PIL import ImageFont
    except ImportError:
        raise Usage("a GIF needs Pillow; install it, or record as .svg", hint=extra_command("gif")) from None
    for regular, bold in FONTS:
        with suppress(OSError):
            return [
                ImageFont.truetype(regular, FONT_SIZE),
                ImageFont.truetype(bold, FONT_SIZE, index=int(bold == regular)),
            ]
    raise Usage("a GIF needs a monospaced font: install DejaVu Sans Mono (fonts-dejavu-core), or record as .svg")


def encode_animation(animation: Animation) -> Iterator[bytes]:
    """Yield the file; each frame holds only the rows from the first to the last that has changed."""
    from PIL import GifImagePlugin, Image, ImageDraw

    fonts, width = find_fonts(), animation.columns * CELL_X

    @lru_cache(4096)
    def glyph(text: str, bold: bool, colour: int, background: int, cells: int) -> Image.Image:
        cover = Image.new("L", (cells * CELL_X, CELL_Y))
        ImageDraw.Draw(cover).text((0, CELL_Y - 5), text, 255, fonts[bold], "ls")
        return cover.point([_index(colour, background, level * _SHADES // 256) for level in range(256)])

    @lru_cache(4 * animation.rows)
    def strip(line: Line) -> Image.Image:
        image = Image.new("L", (width, CELL_Y))
        for column, cells, span in placed(line):
            for at, text in enumerate(span.text if span.text.isascii() else [span.text] * bool(cells)):
                image.paste(
                    glyph(text, span.bold, span.colour, span.background, 1 if text.isascii() else cells),
                    ((column + at) * CELL_X, 0),
                )
        return image

    # Pictures are drawn as grey ones, whose values are the indexes of the one palette.
    screen = Image.new("L", (width + 2 * MARGIN, animation.rows * CELL_Y + 2 * MARGIN))
    yield _header(*screen.size)
    before: tuple[Line, ...] | None = None
    for frame in animation.frames:
        changed = {
            row: new
            for row, (old, new) in enumerate(zip_longest(before or (), frame.lines, fillvalue=()))
            if old != new
        }
        for row, line in changed.items():
            screen.paste(strip(line), (MARGIN, MARGIN + row * CELL_Y))
        top, bottom = (MARGIN + row * CELL_Y for row in (min(changed, default=0), max(changed, default=0) + 1))
        box = (0, 0, *screen.size) if before is None else (MARGIN, top, MARGIN + width, bottom)
        yield b"".join(
            pieces := GifImagePlugin.getdata(screen.crop(box), box[:2], duration=max(20, frame.stays_ms), disposal=1)
        )
        pieces.clear()  # Pillow keeps the list until the next collection of cycles.
        before = frame.lines
    yield b";"


def _index(colour: int, background: int, shade: int) -> int:
    """Return the index of a pixel that a glyph covers in part; the palette has shades only between the usual
    background and each colour.
    """
    if background == BACKGROUND:
        return colour * _SHADES + shade
    if colour == BACKGROUND:
        return background * _SHADES + _SHADES - 1 - shade
    return (colour if 2 * shade >= _SHADES else background) * _SHADES + _SHADES - 1


def _header(width: int, height: int) -> bytes:
    """Return the screen descriptor, the palette, and the extension that repeats the animation for ever."""
    ground = bytes.fromhex(PALETTE[BACKGROUND][1:])
    ends = (list(zip(ground, bytes.fromhex(colour[1:]), strict=True)) for colour in PALETTE)
    palette = bytes(
        low + (high - low) * shade // (_SHADES - 1) for pairs in ends for shade in range(_SHADES) for low, high in pairs
    )
    return (
        b"GIF89a"
        + width.to_bytes(2, "little")
        + height.to_bytes(2, "little")
        + b"\xf7\0\0"
        + palette
        + b"!\xff\x0bNETSCAPE2.0\x03\x01\0\0\0"
    )
