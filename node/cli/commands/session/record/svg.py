"""Writes an animation as one SVG without scripts: a strip of frames that a style sheet moves past a window."""

from __future__ import annotations

from collections.abc import Iterator
from html import escape
from itertools import accumulate

from node.cli.commands.session.record.frames import BACKGROUND, PALETTE, Animation, Line, placed

CELL_X, CELL_Y, MARGIN = 9, 19, 14
_FONTS = "ui-monospace,Menlo,Consolas,'DejaVu Sans Mono',monospace"


def encode_animation(animation: Animation) -> Iterator[bytes]:
    """Yield the file. Each different line is defined once; a viewer without animation shows the last frame."""
    width, height, total_ms = (
        animation.columns * CELL_X + 2 * MARGIN,
        animation.rows * CELL_Y + 2 * MARGIN,
        animation.length_ms,
    )
    starts = accumulate((frame.stays_ms for frame in animation.frames[:-1]), initial=0)
    last = len(animation.frames) - 1
    steps = "".join(
        f"{100 * start / total_ms:.4f}%{{transform:translateY({(last - at) * height}px)}}"
        for at, start in enumerate(starts)
    )
    colours = "".join(f".c{at}{{fill:{colour}}}" for at, colour in enumerate(PALETTE))
    yield (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" '
        'xml:space="preserve">'
        f"<title>{escape(animation.title)}</title><style>text{{font:15px "
        f"{_FONTS};white-space:pre;font-variant-ligatures:none}}.b{{font-weight:bold}}{colours}"
        f"@keyframes play{{{steps}}}#film{{animation:play {total_ms}ms step-end infinite}}"
        "@media (prefers-reduced-motion){#film{animation:none}}</style><defs>\n"
    ).encode()
    ids = {
        line: at
        for at, line in enumerate(dict.fromkeys(line for frame in animation.frames for line in frame.lines if line))
    }
    for line, at in ids.items():
        yield f'<g id="l{at}">{"".join(_elements(line))}</g>\n'.encode()
    yield (
        f'</defs><rect width="{width}" height="{height}" rx="8" class="c{BACKGROUND}"/><svg width="{width}" '
        f'height="{height}"><g id="film">\n'
    ).encode()
    for at, frame in enumerate(animation.frames):
        uses = "".join(
            f'<use href="#l{ids[line]}" y="{row * CELL_Y}"/>' for row, line in enumerate(frame.lines) if line
        )
        yield f'<g transform="translate({MARGIN} {(at - last) * height + MARGIN})">{uses}</g>\n'.encode()
    yield b"</g></svg></svg>\n"


def _elements(line: Line) -> Iterator[str]:
    for column, width, span in placed(line):
        if span.background != BACKGROUND:
            yield f'<rect x="{column * CELL_X}" width="{width * CELL_X}" height="{CELL_Y}" class="c{span.background}"/>'
        if text := span.text.strip(" "):
            x = (column + len(span.text) - len(span.text.lstrip(" "))) * CELL_X
            length = f' textLength="{len(text) * CELL_X}"' if text.isascii() and len(text) > 1 else ""
            yield (
                f'<text x="{x}" y="{CELL_Y - 5}"{length} class="c{span.colour}{" b" * span.bold}">{escape(text)}</text>'
            )
